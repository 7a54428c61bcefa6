//! Producing and fetching over gRPC, by the routes that gateways take.

use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use thalweg_metadata_feed::{Feed, FeedOptions, controllers};
use thalweg_routes::{
    Bounds, BrokerPort, FetchCall, FetchPartition, OffsetQuery, ProduceCall, RoutedBrokers,
    RoutedOptions, Wanted,
};
use thalweg_rpc::Error;
use thalweg_testkit::history::Place;
use thalweg_types::{
    Acks, IsolationLevel, LeaderEpoch, Offset, PartitionIndex, ProducerEpoch, ProducerId, TopicName,
};

use super::protocol::{FETCH_BYTES_MAX, FETCH_WAIT_MAX, Fetched, Protocol};
use crate::controllers::endpoints;

/// How long a leader waits for its replicas.
const REPLICAS_TIME_MAX: Duration = Duration::from_secs(5);

#[derive(Clone)]
pub(super) struct Routed {
    brokers: Arc<RoutedBrokers>,
    /// Empty to read from leaders.
    rack: String,
}

impl Routed {
    /// Starts on the running host.
    pub(super) fn start() -> turmoil::Result<Self> {
        let feed = Feed::start(controllers(endpoints())?, FeedOptions::default());
        let brokers = Arc::new(RoutedBrokers::new(feed, RoutedOptions::default()));
        Ok(Self { brokers, rack: String::new() })
    }

    pub(super) fn in_rack(&self, rack: String) -> Self {
        Self { brokers: Arc::clone(&self.brokers), rack }
    }
}

impl Protocol for Routed {
    async fn init_producer(&self) -> Option<(ProducerId, ProducerEpoch)> {
        self.brokers.init_producer().await.ok()
    }

    async fn produce(&self, place: &Place, batch: BytesMut) -> Result<i64, Error> {
        let (topic, partition) = name_of(place);
        let call = ProduceCall {
            topic,
            partition,
            batch,
            acks: Acks::All,
            timeout: REPLICAS_TIME_MAX,
            expected_offset: None,
            transaction: None,
            partition_count: None,
        };
        Ok(self.brokers.produce(call).await?.base_offset.0)
    }

    async fn fetch(&self, wanted: &[(&Place, i64)]) -> Vec<Fetched> {
        let partitions = wanted.iter().map(|(place, offset)| {
            let (topic, partition) = name_of(place);
            FetchPartition {
                topic,
                partition,
                wanted: Wanted {
                    offset: Offset(*offset),
                    max_bytes: FETCH_BYTES_MAX,
                    reader_epoch: LeaderEpoch::NONE,
                },
            }
        });
        let call = FetchCall {
            partitions: partitions.collect(),
            bounds: Bounds {
                min_bytes: 1,
                max_bytes: FETCH_BYTES_MAX,
                max_wait: FETCH_WAIT_MAX,
                isolation: IsolationLevel::ReadUncommitted,
            },
            rack: self.rack.clone(),
        };
        match self.brokers.fetch(call).await {
            Ok(answers) => answers
                .into_iter()
                .map(|one| one.result.map(|fetched| fetched.batches).map_err(|error| error.code))
                .collect(),
            Err(error) => vec![Err(error.code); wanted.len()],
        }
    }

    async fn latest_offset(&self, place: &Place) -> Option<i64> {
        let (topic, partition) = name_of(place);
        let isolation = IsolationLevel::ReadUncommitted;
        let listed = self.brokers.list_offset(topic, partition, OffsetQuery::Latest, isolation);
        Some(listed.await.ok()??.offset.0)
    }
}

fn name_of(place: &Place) -> (TopicName, PartitionIndex) {
    let name = TopicName::new(&place.topic).expect("the topics of a run have valid names");
    (name, PartitionIndex(place.partition))
}
