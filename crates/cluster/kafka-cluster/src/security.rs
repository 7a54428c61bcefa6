//! The authorized operations that a cluster without authentication and authorization reports.

// One bit for each operation, at Kafka's number of it (KIP-430).
const READ: i32 = 1 << 3;
const WRITE: i32 = 1 << 4;
const CREATE: i32 = 1 << 5;
const DELETE: i32 = 1 << 6;
const ALTER: i32 = 1 << 7;
const DESCRIBE: i32 = 1 << 8;
const CLUSTER_ACTION: i32 = 1 << 9;
const DESCRIBE_CONFIGS: i32 = 1 << 10;
const ALTER_CONFIGS: i32 = 1 << 11;
const IDEMPOTENT_WRITE: i32 = 1 << 12;
const NOT_ASKED: i32 = i32::MIN;

/// The kinds of resources that a client has permissions on.
#[derive(Debug, Clone, Copy)]
pub enum Resource {
    Topic,
    Group,
    Cluster,
}

impl Resource {
    /// Every operation that applies, if the client has asked.
    pub fn authorized_operations(self, is_asked: bool) -> i32 {
        let own = match self {
            Self::Topic => READ | WRITE | CREATE | DELETE | ALTER,
            Self::Group => READ | DELETE,
            Self::Cluster => CREATE | ALTER | CLUSTER_ACTION | IDEMPOTENT_WRITE,
        };
        if is_asked { own | DESCRIBE | DESCRIBE_CONFIGS | ALTER_CONFIGS } else { NOT_ASKED }
    }
}
