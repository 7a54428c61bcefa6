//! The calls that a test can name.

use thalweg_kafka::ApiKey;

macro_rules! calls {
    ($($name:ident),+ $(,)?) => {
        /// A call of the Kafka protocol that the test broker serves.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
        #[non_exhaustive]
        pub enum Call {
            $(#[doc = concat!("Kafka's `", stringify!($name), "`.")] $name,)+
        }

        impl Call {
            pub(crate) const KEYS: &[ApiKey] = &[$(ApiKey::$name),+];

            pub(crate) fn key(self) -> ApiKey {
                match self {
                    $(Self::$name => ApiKey::$name,)+
                }
            }
        }
    };
}

calls! {
    Produce, Fetch, ListOffsets, OffsetForLeaderEpoch, DeleteRecords,
    Metadata, DescribeCluster, FindCoordinator, CreateTopics, DeleteTopics, CreatePartitions,
    OffsetCommit, OffsetFetch, OffsetDelete, JoinGroup, SyncGroup, Heartbeat, LeaveGroup,
    ConsumerGroupHeartbeat, ConsumerGroupDescribe, DescribeGroups, ListGroups, DeleteGroups,
    InitProducerId, AddPartitionsToTxn, AddOffsetsToTxn, TxnOffsetCommit, EndTxn,
    DescribeTransactions, ListTransactions, DescribeConfigs,
    ShareGroupHeartbeat, ShareGroupDescribe, ShareFetch, ShareAcknowledge,
    DescribeShareGroupOffsets, AlterShareGroupOffsets, DeleteShareGroupOffsets,
}
