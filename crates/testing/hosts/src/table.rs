//! The keys of the compacted topic, and the table that a reader builds from a compacted log.

use std::collections::BTreeMap;

use thalweg_record::Record;
use thalweg_testkit::history::{Outcome, Place, Send, Value};

/// The offset and value of each key that is not deleted.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Table(BTreeMap<Vec<u8>, (i64, Vec<u8>)>);

/// A producer writes each key four times and never again, so no later write hides a mistake.
pub(crate) fn key_of(value: &Value) -> String {
    format!("{}-{}-{}", value.producer, value.number / 32, value.number % 8)
}

/// Whether a tombstone is sent instead of this value.
pub(crate) fn is_tombstone(value: &Value) -> bool {
    value.number.is_multiple_of(3)
}

impl Table {
    pub(crate) fn apply(&mut self, record: &Record<'_>) {
        let Some(key) = record.key else { return };
        match record.value {
            Some(value) => self.0.insert(key.to_vec(), (record.offset.0, value.to_vec())),
            None => self.0.remove(key),
        };
    }

    /// K2, K4: each key is as its last acknowledged write left it, or as a write with an unknown outcome did.
    pub(crate) fn check(&self, place: &Place, sends: &[Send]) -> Result<(), String> {
        let mut writes: BTreeMap<_, Vec<_>> =
            self.0.keys().map(|key| (key.clone(), Vec::new())).collect();
        for send in sends.iter().filter(|send| send.value.place == *place) {
            writes.entry(key_of(&send.value).into_bytes()).or_default().push(send);
        }
        for (key, sends) in writes {
            let found = self.0.get(&key);
            if !is_explained(found, &sends) {
                let key = String::from_utf8_lossy(&key);
                return Err(match found {
                    Some((at, _)) => {
                        format!("K4: {place} has an obsolete value of key {key} at {at}")
                    }
                    None => format!("K2: {place} lacks the last value of key {key}"),
                });
            }
        }
        Ok(())
    }
}

/// Whether these writes of one key can have left `found`.
fn is_explained(found: Option<&(i64, Vec<u8>)>, sends: &[&Send]) -> bool {
    let offset_of = |send: &Send| match send.outcome {
        Outcome::Acknowledged(offset) => Some(offset),
        Outcome::Failed | Outcome::Unknown => None,
    };
    let last = sends.iter().filter_map(|send| offset_of(send)).max();
    let leaves_it = |send: &&Send| {
        let is_last = last.is_some() && offset_of(send) == last;
        let is_unknown = send.outcome == Outcome::Unknown;
        let Some((offset, bytes)) = found else {
            return is_tombstone(&send.value) && (is_last || is_unknown);
        };
        ((is_last && Some(*offset) == last) || (is_unknown && Some(*offset) > last))
            && *bytes == send.value.to_bytes()
    };
    (found.is_none() && last.is_none()) || sends.iter().any(leaves_it)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use Outcome::{Acknowledged, Failed, Unknown};

    /// Numbers 8 and 16 are values of one key, and 24 is its tombstone.
    fn accepts(found: Option<(u64, i64)>, sends: &[(u64, Outcome)]) -> bool {
        let place = Place { topic: "state".to_owned(), partition: 0 };
        let value = |number| Value { place: place.clone(), producer: 1, number };
        let entry =
            |(number, at)| (key_of(&value(number)).into_bytes(), (at, value(number).to_bytes()));
        let (begun, ended) = (Duration::ZERO, Duration::ZERO);
        let send = |&(number, outcome)| Send { value: value(number), begun, ended, outcome };
        let sends: Vec<_> = sends.iter().map(send).collect();
        Table(found.map(entry).into_iter().collect()).check(&place, &sends).is_ok()
    }

    #[test]
    fn only_the_last_acknowledged_write_may_remain() {
        let sends = [(8, Acknowledged(1)), (16, Acknowledged(2)), (24, Acknowledged(3))];
        assert!(accepts(None, &sends) && !accepts(Some((16, 2)), &sends));
        assert!(accepts(Some((16, 2)), &sends[..2]));
        for wrong in [None, Some((8, 1)), Some((8, 2)), Some((16, 3))] {
            assert!(!accepts(wrong, &sends[..2]), "{wrong:?}");
        }
        assert!(!accepts(Some((8, 1)), &[]));
    }

    #[test]
    fn a_write_with_an_unknown_outcome_may_count_but_a_refused_one_may_not() {
        for (outcome, counts) in [(Unknown, true), (Failed, false)] {
            let sends = [(8, Acknowledged(1)), (16, outcome), (24, outcome)];
            assert!(accepts(Some((8, 1)), &sends) && !accepts(Some((16, 0)), &sends));
            assert_eq!([accepts(None, &sends), accepts(Some((16, 2)), &sends)], [counts; 2]);
        }
    }
}
