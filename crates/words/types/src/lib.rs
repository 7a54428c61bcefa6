//! The vocabulary: ids, offsets, epochs, timestamps and error codes.
//!
//! Every position, fencing number and identity of the system has its own type here, so that no two of them can be mixed up and a
//! reader always knows what a number is relative to. The crate depends on nothing of the workspace and on no I/O.
//!
//! Rules that hold for every type: positions are exclusive ends or next positions unless the name says `last`; the wire value
//! `-1` ("none" in the Kafka protocol) is a named constant, never a bare literal; conversions to raw integers are explicit.

pub mod access;
mod agreed_time;
mod bookkeeping;
mod caller;
pub mod coordination;
mod coordinator_key;
mod credential;
mod epoch;
mod error_code;
mod group;
mod holder;
mod id;
mod modes;
mod name;
mod offset;
mod producer;
mod remote_log;
mod share_start;
mod time;
mod topic;
mod transaction;
mod uuid;

pub use agreed_time::{AgreedTime, CLOCK_SKEW_MS_MAX, ClusterTime, FutureTimes};
pub use bookkeeping::{Bookkeeping, RETURN_GROUP, progress_group};
pub use caller::{Caller, Identity, Proof};
pub use coordinator_key::{CoordinatorKey, OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
pub use credential::{SCRAM_ITERATIONS, ScramCredential, ScramMechanism};
pub use epoch::{
    AssignmentEpoch, BrokerEpoch, ControllerEpoch, CoordinatorEpoch, GenerationId, GroupEpoch,
    LeaderEpoch, MemberEpoch, PartitionEpoch,
};
pub use error_code::{ErrorCode, Outcome};
pub use group::{GroupId, InstanceId, MemberId, coordinator_partition};
pub use holder::{Claim, HOLDER_SILENCE_MS, Holder};
pub use id::{ClusterId, DirId, IncarnationId, NodeId};
pub use modes::{Acks, CompressionType, Durability, IsolationLevel, TimestampType, UnknownMode};
pub use offset::{LogIndex, Offset};
pub use producer::{ProducerEpoch, ProducerId, Sequence};
pub use remote_log::{
    Backup, BackupName, BackupStage, ForeignName, ObjectId, ObjectName, RemoteLog,
};
pub use share_start::ShareStart;
pub use time::{Moment, Timestamp};
pub use topic::{
    BATCH_BYTES_MAX, InvalidTopicName, PartitionIndex, TOPIC_NAME_BYTES_MAX, TopicId,
    TopicIdPartition, TopicName, TopicPartition,
};
pub use transaction::{
    AbortedRange, Marker, TRANSACTIONAL_ID_BYTES_MAX, TransactionProtocol, TransactionResult,
    TransactionalId,
};
pub use uuid::{ParseUuidError, Uuid};
