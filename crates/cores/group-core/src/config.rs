//! Limits and timeouts of groups.
//!
//! The shell fills them from its settings. The defaults are Kafka's where Kafka has one. All state that a client can create has a limit
//! here.

use thalweg_client_core::assignor::Assignor;

/// Longest group, member and instance id, protocol name and client id, in bytes. The stored format cannot hold more.
pub const ID_BYTES_MAX: usize = thalweg_client_core::codec::TEXT_BYTES_MAX;

/// The settings for all groups of one coordinator.
#[derive(Debug, Clone, PartialEq)]
pub struct GroupConfig {
    /// Groups of one partition that have members or had some; those that only commit offsets do not count.
    pub groups_max: usize,
    /// Members of one classic group (`group.max.size`). Pending member ids are limited to the same number.
    pub group_members_max: usize,
    /// Wait for more members when the first one joins an empty group (`group.initial.rebalance.delay.ms`).
    pub initial_rebalance_delay_ms: u64,
    /// Session timeouts that members of the classic protocol may ask for (`group.min.session.timeout.ms`, `group.max.session.timeout.ms`).
    pub session_timeout_min_ms: i32,
    pub session_timeout_max_ms: i32,
    /// How long a new classic member stays in the group while its first JoinGroup is pending.
    pub new_member_timeout_ms: u64,
    /// Protocols that one member may offer. Clients offer one to four.
    pub member_protocols_max: usize,
    /// Metadata of all protocols of one member, in bytes.
    pub member_metadata_bytes_max: usize,
    /// Metadata of all members of one group, in bytes. This also bounds the leader's JoinGroup answer.
    pub group_metadata_bytes_max: usize,
    /// Limit on a single record, and on the records of one request that must be stored together. It must be less than one batch of the
    /// internal topic. It does not apply to work that can be split, such as deleting a group's offsets.
    pub records_bytes_max: usize,
    /// Members that one request may remove, and groups that one request may describe or delete.
    pub call_items_max: usize,

    /// Metadata stored with an offset (`offset.metadata.max.bytes`).
    pub offset_metadata_bytes_max: usize,
    /// Partitions that one call may commit, fetch or delete, and that one transaction may commit.
    pub call_partitions_max: usize,
    /// Offsets of all open transactions together.
    pub pending_offsets_max: usize,
    /// Entries in each of two tables: verification guards and marker authors. The oldest are evicted.
    pub producers_max: usize,
    /// How long offsets outlive the last use of their group (`offsets.retention.minutes`).
    pub offsets_retention_ms: u64,
    /// Groups of one partition that keep offsets beyond that time, because their topics keep records longer.
    pub idle_groups_max: usize,
    /// The interval between checks for expired offsets (`offsets.retention.check.interval.ms`).
    pub offsets_check_interval_ms: u64,

    /// The heartbeat interval and session timeout of the consumer protocol (`group.consumer.*`), and of share groups without their own.
    pub consumer_heartbeat_interval_ms: u64,
    pub consumer_session_timeout_ms: u64,
    /// Members of one group of the consumer protocol (`group.consumer.max.size`), and of one streams group.
    pub consumer_members_max: usize,
    /// The assignor used if no member asks for one (the first of `group.consumer.assignors`).
    pub consumer_assignor: Assignor,
    /// Which groups may change their protocol while they run (`group.consumer.migration.policy`).
    pub consumer_migration: Migration,
}

/// The directions in which a group with members may change its protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Migration {
    /// Members of the two protocols never share a group.
    Disabled,
    /// To the consumer protocol, when the first member that uses it joins.
    Upgrade,
    /// To the classic protocol, when the last consumer-protocol member leaves.
    Downgrade,
    #[default]
    Bidirectional,
}

impl Migration {
    pub fn may_upgrade(self) -> bool {
        matches!(self, Self::Upgrade | Self::Bidirectional)
    }

    pub fn may_downgrade(self) -> bool {
        matches!(self, Self::Downgrade | Self::Bidirectional)
    }
}

impl Default for GroupConfig {
    fn default() -> Self {
        Self {
            groups_max: 1_000_000,
            group_members_max: 10_000,
            initial_rebalance_delay_ms: 3_000,
            session_timeout_min_ms: 6_000,
            session_timeout_max_ms: 1_800_000,
            new_member_timeout_ms: 300_000,
            member_protocols_max: 64,
            member_metadata_bytes_max: 2 * 1024 * 1024,
            group_metadata_bytes_max: 8 * 1024 * 1024,
            records_bytes_max: 880 * 1024,
            call_items_max: 10_000,
            offset_metadata_bytes_max: 4_096,
            call_partitions_max: 100_000,
            pending_offsets_max: 250_000,
            producers_max: 100_000,
            offsets_retention_ms: 7 * 24 * 3_600_000,
            idle_groups_max: 1_000,
            offsets_check_interval_ms: 600_000,
            consumer_heartbeat_interval_ms: 5_000,
            consumer_session_timeout_ms: 45_000,
            consumer_members_max: 10_000,
            consumer_assignor: Assignor::Uniform,
            consumer_migration: Migration::Bidirectional,
        }
    }
}
