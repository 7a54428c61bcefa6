//! R11: how a node without a controller tells "there is no quorum" from "I am cut off". It asks the live brokers.
//!
//! Say that there are five brokers, and broker 1 has lost the controllers:
//!
//! | brokers 2 to 5 | broker 1 |
//! |---|---|
//! | two confirm that they have no controller either, and two are silent | goes on |
//! | one confirms, and three are silent | stops: its rack may be cut off |
//! | three confirm, and one has a controller or later metadata | stops: a right may have been revoked |

use thalweg_types::Moment;

/// What a node has heard from one live broker.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Testimony {
    /// When its last confirmation was asked for.
    pub confirmed_at: Option<Moment>,
    /// Its last answer was no confirmation, and it has not fallen silent since.
    pub objects: bool,
}

/// The latest time at which a majority of the live brokers had no controller. `others` are those but the asking node.
///
/// A cluster's only broker gets `None`, because its own word cannot show that it is not cut off.
pub fn no_quorum_at(others: impl Iterator<Item = Testimony>, is_broker: bool) -> Option<Moment> {
    let others = Vec::from_iter(others);
    if others.iter().any(|it| it.objects) {
        return None;
    }
    let own = usize::from(is_broker);
    let needed = (others.len() + own) / 2 + 1 - own;
    let mut times = Vec::from_iter(others.iter().filter_map(|it| it.confirmed_at));
    times.sort_unstable();
    times.into_iter().nth_back(needed.checked_sub(1)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SILENT: Testimony = Testimony { confirmed_at: None, objects: false };

    fn confirms(at: u64) -> Testimony {
        Testimony { confirmed_at: Some(Moment(at)), objects: false }
    }

    #[test]
    fn a_majority_must_confirm_and_nobody_may_object() {
        let objects = Testimony { objects: true, ..confirms(9) };
        for (others, is_broker, expected) in [
            (&[confirms(3), SILENT, confirms(7), SILENT][..], true, Some(3)),
            (&[confirms(3), confirms(8), confirms(7), SILENT], true, Some(7)),
            (&[confirms(3), SILENT, SILENT, SILENT], true, None),
            (&[confirms(3), confirms(8), confirms(7), objects], true, None),
            (&[confirms(3), SILENT], true, Some(3)),
            (&[confirms(3), SILENT, SILENT], false, None),
            (&[confirms(3), confirms(5), SILENT], false, Some(3)),
            (&[confirms(3)], false, Some(3)),
            (&[], true, None),
            (&[], false, None),
        ] {
            let at = no_quorum_at(others.iter().copied(), is_broker);
            assert_eq!(at, expected.map(Moment), "{others:?}");
        }
    }
}
