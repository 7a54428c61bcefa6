//! Groups of the consumer protocol (KIP-848). The coordinator computes the assignment and sends it in the answers to heartbeats.
//!
//! | question | file |
//! |---|---|
//! | what is a group, and what do its records say? | `consumer/group.rs`, `consumer/member.rs` |
//! | how is a heartbeat checked and answered? | `consumer/request.rs`, `consumer/heartbeat.rs` |
//! | how is the target assignment computed? | `consumer/target.rs`, `assignor.rs` in `client-core` |
//! | when may a member be given a partition (G3)? | `membership/reconcile.rs` |
//! | when is a member removed? | `consumer/removal.rs` |
//! | how is a change of subscriptions or topics detected? | `consumer/subscription.rs` |
//! | what may clients of the classic protocol do in such a group? | `consumer/classic_members.rs` |
//! | when does a group change its protocol? | `consumer/convert.rs` |
//! | when is a subscription too large? | `consumer/sizes.rs` |
//! | who may commit (G2)? | `membership/members.rs`, `consumer/offsets.rs` |

mod calls;
mod classic_members;
mod convert;
mod describe;
mod group;
mod heartbeat;
mod member;
mod offsets;
mod removal;
mod request;
mod sizes;
mod subscription;
mod target;

pub(crate) use group::Group;

#[cfg(test)]
mod tests;
