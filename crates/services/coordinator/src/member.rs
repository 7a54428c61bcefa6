//! Lets the coordinator answer Kafka's cluster-wide requests.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use thalweg_controller_client::ControllerClient;
use thalweg_kafka_cluster::{Member, Refusal, View};
use thalweg_metadata_core::config::{Entry, StaticConfigs};
use thalweg_metadata_core::{ConfigTarget, Image};
use thalweg_routes::BrokerPort as _;
use thalweg_rpc::Error;
use thalweg_types::{ErrorCode, LogIndex, ProducerId};
use tokio::time::timeout;

use crate::coordinator::Coordinator;

/// Longest wait for a change to reach this node's metadata. A node that takes longer is behind for all of its clients anyway.
const SERVED_WAIT_MAX: Duration = Duration::from_secs(5);

#[async_trait]
impl Member for Coordinator {
    fn image(&self) -> Arc<Image> {
        self.feed.image()
    }

    fn view<'a>(&'a self, image: &'a Image, listener: &'a str) -> View<'a> {
        View::direct(image, listener, self.node_id())
    }

    fn controller(&self) -> &ControllerClient {
        &self.controller
    }

    async fn served(&self, index: LogIndex) {
        if timeout(SERVED_WAIT_MAX, self.feed.wait_for(index)).await.is_err() {
            tracing::warn!(
                %index,
                "timed out waiting for a metadata change to reach this coordinator"
            );
        }
    }

    fn auto_create_topics(&self) -> bool {
        self.options.auto_create_topics
    }

    fn settings(&self) -> &StaticConfigs {
        &self.options.static_configs
    }

    /// Asks any live broker. A broker's own configs are requested from that broker.
    async fn describe_configs(&self, target: &ConfigTarget) -> Result<Vec<Entry>, Refusal> {
        if let ConfigTarget::Broker(id) = target
            && self.feed.image().node(*id).is_none()
        {
            return Err((ErrorCode::BrokerNotAvailable, format!("node {id} is not registered")));
        }
        let entries = self.brokers.describe_configs(target.clone()).await;
        entries.map_err(|error| (error.code, error.message))
    }

    /// Asks a broker, because brokers hand out the producer ids.
    async fn new_producer_id(&self) -> Result<ProducerId, Error> {
        self.brokers.init_producer().await.map(|(id, _)| id)
    }

    fn now_ms(&self) -> i64 {
        self.clock.now().0
    }
}
