//! The requests that any node answers: Metadata, FindCoordinator and InitProducerId.

use thalweg_env::simulation::entropy;
use thalweg_kafka::messages::metadata::MetadataRequestTopic;
use thalweg_kafka::messages::{
    FindCoordinatorRequest, FindCoordinatorResponse, InitProducerIdRequest, InitProducerIdResponse,
    MetadataRequest, MetadataResponse,
};
use thalweg_types::{ErrorCode, ProducerEpoch, ProducerId};

use super::listener::PORT;
use super::{Connection, check};

const METADATA_VERSION: i16 = 12;
const FIND_COORDINATOR_VERSION: i16 = 3;
const INIT_PRODUCER_ID_VERSION: i16 = 4;

/// The names of the hosts that have a Kafka listener. Each request goes to a random one, which may be down or out of date.
#[derive(Debug, Clone)]
pub(crate) struct Bootstrap(pub(crate) Vec<String>);

impl Bootstrap {
    /// The metadata of one topic, which is `topics[0]` of the response.
    pub(crate) async fn metadata(&self, topic: &str) -> Result<MetadataResponse, ErrorCode> {
        let topic = MetadataRequestTopic { name: Some(topic.into()), ..Default::default() };
        let request = MetadataRequest {
            topics: Some(vec![topic]),
            allow_auto_topic_creation: false,
            ..Default::default()
        };
        let response: MetadataResponse = self.any().call(METADATA_VERSION, request).await?;
        check(response.topics[0].error_code)?;
        Ok(response)
    }

    /// The `host:port` of a group's coordinator.
    pub(crate) async fn find_coordinator(&self, group: &str) -> Result<String, ErrorCode> {
        let request = FindCoordinatorRequest { key: group.into(), ..Default::default() };
        let found: FindCoordinatorResponse =
            self.any().call(FIND_COORDINATOR_VERSION, request).await?;
        check(found.error_code)?;
        Ok(format!("{}:{}", found.host, found.port))
    }

    pub(crate) async fn init_producer(&self) -> Result<(ProducerId, ProducerEpoch), ErrorCode> {
        let request = InitProducerIdRequest { transactional_id: None, ..Default::default() };
        let response: InitProducerIdResponse =
            self.any().call(INIT_PRODUCER_ID_VERSION, request).await?;
        check(response.error_code)?;
        Ok((ProducerId(response.producer_id), ProducerEpoch(response.producer_epoch)))
    }

    fn any(&self) -> Connection {
        let host = &self.0[entropy() as usize % self.0.len()];
        Connection::open(format!("{host}:{PORT}"))
    }
}
