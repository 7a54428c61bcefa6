//! Producing and fetching over the Kafka protocol, with one connection per partition to the leader that Metadata names.
//!
//! Nothing is retried. The error code alone tells whether a refused batch may be in the log, and the checker verifies that.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use bytes::BytesMut;
use futures_util::future::join_all;
use thalweg_kafka::messages::fetch::{FetchPartition, FetchTopic};
use thalweg_kafka::messages::list_offsets::{ListOffsetsPartition, ListOffsetsTopic};
use thalweg_kafka::messages::produce::{PartitionProduceData, TopicProduceData};
use thalweg_kafka::messages::{
    FetchRequest, FetchResponse, ListOffsetsRequest, ListOffsetsResponse, ProduceRequest,
    ProduceResponse,
};
use thalweg_rpc::Error;
use thalweg_testkit::history::Place;
use thalweg_types::{ErrorCode, ProducerEpoch, ProducerId};
use tokio::sync::Mutex;

use super::protocol::{FETCH_BYTES_MAX, FETCH_WAIT_MAX, Fetched, Protocol};
use crate::kafka::{self, Bootstrap, Connection};

const PRODUCE_VERSION: i16 = 9;
const FETCH_VERSION: i16 = 12;
const LIST_OFFSETS_VERSION: i16 = 7;

/// How long a leader waits for its replicas: less than a connection waits for a response.
const REPLICAS_TIMEOUT_MS: i32 = 2_000;

const ACKS_ALL: i16 = -1;
const LATEST_TIMESTAMP: i64 = -1;
const CONSUMER_REPLICA_ID: i32 = -1;

pub(super) struct KafkaClient {
    bootstrap: Bootstrap,
    routes: RefCell<BTreeMap<Place, Rc<Route>>>,
}

/// The lock is fair, so batches keep their order while the leader is looked up.
type Route = Mutex<Option<Rc<Leader>>>;

struct Leader {
    connection: Connection,
    epoch: i32,
    has_refused: Cell<bool>,
}

impl KafkaClient {
    pub(super) fn new(bootstrap: &Bootstrap) -> Self {
        Self { bootstrap: bootstrap.clone(), routes: RefCell::default() }
    }

    /// Replaces a failed leader only when no request is in flight to it. Otherwise a later batch could overtake an earlier one.
    async fn leader(&self, place: &Place) -> Result<Rc<Leader>, ErrorCode> {
        let route = Rc::clone(self.routes.borrow_mut().entry(place.clone()).or_default());
        let mut route = route.lock().await;
        match &*route {
            Some(leader) if !leader.has_failed() || Rc::strong_count(leader) > 1 => {
                Ok(Rc::clone(leader))
            }
            _ => Ok(Rc::clone(route.insert(Rc::new(self.look_up(place).await?)))),
        }
    }

    async fn look_up(&self, place: &Place) -> Result<Leader, ErrorCode> {
        let metadata = self.bootstrap.metadata(&place.topic).await?;
        let mut partitions = metadata.topics[0].partitions.iter();
        let partition = partitions.find(|one| one.partition_index == place.partition);
        let partition = partition.ok_or(ErrorCode::UnknownTopicOrPartition)?;
        let broker = metadata.brokers.iter().find(|one| one.node_id == partition.leader_id);
        let broker = broker.ok_or(ErrorCode::LeaderNotAvailable)?;
        let connection = Connection::open(format!("{}:{}", broker.host, broker.port));
        Ok(Leader { connection, epoch: partition.leader_epoch, has_refused: Cell::new(false) })
    }

    async fn fetch_one(&self, place: &Place, offset: i64) -> Fetched {
        let leader = self.leader(place).await?;
        let partitions = vec![FetchPartition {
            partition: place.partition,
            current_leader_epoch: leader.epoch,
            fetch_offset: offset,
            partition_max_bytes: FETCH_BYTES_MAX as i32,
            ..Default::default()
        }];
        let topic = place.topic.as_str().into();
        let request = FetchRequest {
            max_wait_ms: FETCH_WAIT_MAX.as_millis() as i32,
            min_bytes: 1,
            topics: vec![FetchTopic { topic, partitions, ..Default::default() }],
            ..Default::default()
        };
        let response: FetchResponse = leader.connection.call(FETCH_VERSION, request).await?;
        leader.check(response.error_code)?;
        let fetched = &response.responses[0].partitions[0];
        leader.check(fetched.error_code)?;
        Ok(fetched.records.clone())
    }
}

impl Leader {
    fn has_failed(&self) -> bool {
        self.has_refused.get() || self.connection.is_closed()
    }

    fn check(&self, code: i16) -> Result<(), ErrorCode> {
        kafka::check(code).inspect_err(|_| self.has_refused.set(true))
    }
}

impl Protocol for KafkaClient {
    async fn init_producer(&self) -> Option<(ProducerId, ProducerEpoch)> {
        self.bootstrap.init_producer().await.ok()
    }

    async fn produce(&self, place: &Place, batch: BytesMut) -> Result<i64, Error> {
        let failed = |code| Error::new(code, "Kafka produce failed");
        let leader = self.leader(place).await.map_err(|code| failed(code).not_applied())?;
        let partition_data =
            vec![PartitionProduceData { index: place.partition, records: Some(batch) }];
        let name = place.topic.as_str().into();
        let request = ProduceRequest {
            acks: ACKS_ALL,
            timeout_ms: REPLICAS_TIMEOUT_MS,
            topic_data: vec![TopicProduceData { name, partition_data, ..Default::default() }],
            ..Default::default()
        };
        let response: ProduceResponse =
            leader.connection.call(PRODUCE_VERSION, request).await.map_err(failed)?;
        let produced = &response.responses[0].partition_responses[0];
        leader.check(produced.error_code).map_err(failed)?;
        Ok(produced.base_offset)
    }

    async fn fetch(&self, wanted: &[(&Place, i64)]) -> Vec<Fetched> {
        join_all(wanted.iter().map(|(place, offset)| self.fetch_one(place, *offset))).await
    }

    async fn latest_offset(&self, place: &Place) -> Option<i64> {
        let leader = self.leader(place).await.ok()?;
        let partitions = vec![ListOffsetsPartition {
            partition_index: place.partition,
            current_leader_epoch: leader.epoch,
            timestamp: LATEST_TIMESTAMP,
        }];
        let request = ListOffsetsRequest {
            replica_id: CONSUMER_REPLICA_ID,
            topics: vec![ListOffsetsTopic { name: place.topic.as_str().into(), partitions }],
            ..Default::default()
        };
        let response: ListOffsetsResponse =
            leader.connection.call(LIST_OFFSETS_VERSION, request).await.ok()?;
        let listed = &response.topics[0].partitions[0];
        leader.check(listed.error_code).ok()?;
        Some(listed.offset)
    }
}
