//! What consumer groups and streams groups have in common: members that live by heartbeats, and that the coordinator moves towards their
//! targets. The former hold partitions and the latter tasks; these rules call both *items*.
//!
//! | question | file |
//! |---|---|
//! | when may a member be given an item (G3)? | `membership/reconcile.rs` |
//! | what is known of one member, and when is it overdue? | `membership/member.rs` |
//! | who may send a heartbeat or commit (G2)? | `membership/members.rs` |

mod member;
mod members;
mod reconcile;

use std::fmt::Debug;

use thalweg_types::{ErrorCode, GroupEpoch, InstanceId, MemberEpoch};

use crate::Refusal;
pub(crate) use member::{Member, Metadata};
pub(crate) use members::{Caller, Members, Sender};
pub(crate) use reconcile::{Current, MemberState, Report, Target};

/// Epoch of a member that leaves, and of one whose record is gone.
pub(crate) const LEAVING: MemberEpoch = MemberEpoch(-1);

/// Epoch of a static member that has left temporarily. It keeps its items until its session ends.
pub(crate) const AWAY: MemberEpoch = MemberEpoch(-2);

/// A set of partitions or of tasks.
pub(crate) trait Set: Clone + Debug + Default + Eq + FromIterator<Self::Item> {
    type Item: Clone + Debug + Ord;

    /// In ascending order.
    fn items(&self) -> impl Iterator<Item = Self::Item>;
    fn has(&self, item: &Self::Item) -> bool;
    fn plus(&self, other: &Self) -> Self;

    /// Whether a member that was assigned this set may still own the item.
    fn covers(&self, item: &Self::Item) -> bool {
        self.has(item)
    }

    fn select(&self, keep: impl Fn(&Self::Item) -> bool) -> Self {
        self.items().filter(keep).collect()
    }

    fn any(&self, test: impl Fn(&Self::Item) -> bool) -> bool {
        self.items().any(|item| test(&item))
    }
}

/// A group's state, as tools show it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, strum::IntoStaticStr)]
#[strum(const_into_str)]
pub(crate) enum State {
    Empty,
    /// Streams groups only: a topic is missing, or has the wrong size.
    NotReady,
    Assigning,
    Reconciling,
    Stable,
}

/// The next epoch. It saturates, and the group then stops rebalancing; that takes decades at one rebalance a second.
pub(crate) fn after(epoch: GroupEpoch) -> GroupEpoch {
    epoch.next().unwrap_or(epoch)
}

/// Checks the fields of a heartbeat that name its sender.
pub(crate) fn check_names(
    group: &str,
    member: &str,
    epoch: MemberEpoch,
    instance: Option<&InstanceId>,
    rack: Option<&str>,
) -> Result<(), Refusal> {
    let invalid = |message: &str| Err(Refusal::new(ErrorCode::InvalidRequest, message));
    if group.is_empty() {
        return invalid("the group id must not be empty");
    }
    if instance.is_some_and(InstanceId::is_empty) {
        return invalid("the instance id must not be empty");
    }
    if rack.is_some_and(str::is_empty) {
        return invalid("the rack id must not be empty");
    }
    if epoch.0 < AWAY.0 {
        return invalid("invalid member epoch");
    }
    if epoch == AWAY && instance.is_none() {
        return invalid("leaving temporarily (member epoch -2) requires an instance id");
    }
    check_lengths([group, member, instance.map_or("", InstanceId::as_str), rack.unwrap_or("")])
}

/// Checks that a record can hold each of the texts.
pub(crate) fn check_lengths<'a>(texts: impl IntoIterator<Item = &'a str>) -> Result<(), Refusal> {
    let limit = crate::ID_BYTES_MAX;
    if texts.into_iter().any(|text| text.len() > limit) {
        let message = format!("an id in the request exceeds the limit of {limit} bytes");
        return Err(Refusal::new(ErrorCode::InvalidRequest, message));
    }
    Ok(())
}
