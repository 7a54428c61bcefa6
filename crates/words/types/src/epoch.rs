//! Fencing numbers. Each rises when authority changes hands, and the holder of a lower number is fenced.

use std::fmt;

macro_rules! epoch {
    ($(#[$doc:meta])* $name:ident($raw:ty)) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(pub $raw);

        impl $name {
            /// "Not given" or "none yet" on the wire.
            pub const NONE: Self = Self(-1);

            /// The following epoch, or `None` when the number space is exhausted.
            #[must_use]
            pub fn next(self) -> Option<Self> {
                self.0.checked_add(1).map(Self)
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    };
}

epoch! {
    /// One leader's term over one partition; raised when the partition gets a new leader. Stored in every batch.
    LeaderEpoch(i32)
}

epoch! {
    /// Version of one partition's registration; raised when it changes in any way, in-sync replicas included (KIP-497).
    PartitionEpoch(i32)
}

epoch! {
    /// One uptime session of a broker: the metadata log index of its registration (KIP-380).
    BrokerEpoch(i64)
}

epoch! {
    /// The term of one active controller: the log index of its first entry. Every later controller has a higher epoch.
    ControllerEpoch(i64)
}

epoch! {
    /// One coordinator's term over one partition of an internal topic; raised whenever the controller gives the partition to a coordinator.
    CoordinatorEpoch(i32)
}

epoch! {
    /// One round of the classic group protocol. It is raised when all members have rejoined.
    GenerationId(i32)
}

epoch! {
    /// The version of a group's subscriptions (KIP-848). It is raised when a subscription or a subscribed topic changes.
    GroupEpoch(i32)
}

epoch! {
    /// The group epoch that the target assignment was computed for.
    AssignmentEpoch(i32)
}

epoch! {
    /// The assignment epoch that a member has reached.
    MemberEpoch(i32)
}
