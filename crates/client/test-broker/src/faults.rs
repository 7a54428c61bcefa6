//! The faults that a test has injected, and the calls that they apply to.

use std::collections::HashMap;
use std::time::Duration;

use thalweg_kafka::ApiKey;
use thalweg_types::ErrorCode;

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

/// An injected fault. A client cannot distinguish a fault from its `AfterApplying` variant.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Fault {
    /// The call is neither applied nor answered. Responses keep their order, so later calls on that connection get none either.
    Silent,
    /// The call is applied, and never answered.
    SilentAfterApplying,
    /// The call is not applied. Each of its partitions, topics or groups gets this code; ShareFetch and ShareAcknowledge get it as a whole.
    Error(ErrorCode),
    /// The call is applied, and answered with this code.
    ErrorAfterApplying(ErrorCode),
    /// The call is not applied, and its connection closes.
    Close,
    /// The call is applied, and its connection closes instead of the response.
    CloseAfterApplying,
    /// The call is applied at once, and answered this much later.
    Delay(Duration),
}

#[derive(Debug, Default)]
pub(crate) struct Faults {
    /// The first that matches a call applies.
    orders: Vec<Order>,
    received: HashMap<ApiKey, u64>,
}

#[derive(Debug)]
struct Order {
    key: ApiKey,
    fault: Fault,
    /// `None`: until the faults are cleared.
    calls_left: Option<u32>,
}

impl Faults {
    pub(crate) fn add_counted(&mut self, call: Call, fault: Fault, count: u32) {
        let before_lasting = self.orders.partition_point(|order| order.calls_left.is_some());
        if count > 0 {
            let order = Order { key: call.key(), fault, calls_left: Some(count) };
            self.orders.insert(before_lasting, order);
        }
    }

    pub(crate) fn set_lasting(&mut self, call: Call, fault: Fault) {
        self.orders.retain(|order| order.key != call.key() || order.calls_left.is_some());
        self.orders.push(Order { key: call.key(), fault, calls_left: None });
    }

    pub(crate) fn clear(&mut self) {
        self.orders.clear();
    }

    /// Counts a call that has arrived, and returns its fault.
    pub(crate) fn receive(&mut self, key: ApiKey) -> Option<Fault> {
        *self.received.entry(key).or_default() += 1;
        let order = self.orders.iter_mut().find(|order| order.key == key)?;
        order.calls_left = order.calls_left.map(|left| left - 1);
        let fault = order.fault;
        self.orders.retain(|order| order.calls_left != Some(0));
        Some(fault)
    }

    pub(crate) fn received(&self, call: Call) -> u64 {
        self.received.get(&call.key()).copied().unwrap_or(0)
    }
}
