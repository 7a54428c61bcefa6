//! How Thalweg's own nodes learn from OffsetFetch which partitions were added after a group first used their topic.
//!
//! The question and the answer are values that mean nothing in Kafka's protocol, so the messages stay Kafka's.

use thalweg_types::{LeaderEpoch, MemberEpoch};

/// The member epoch of a request that names no member, and asks for marks. Its answer does not depend on the group's configs.
pub const ASKING_EPOCH: MemberEpoch = MemberEpoch(i32::MIN);

/// The leader epoch in the answer for an added partition without an offset. The offset is -1. No commit can store this epoch.
pub const MARK: LeaderEpoch = LeaderEpoch(i32::MIN);
