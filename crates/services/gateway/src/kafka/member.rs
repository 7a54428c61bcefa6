//! Lets the gateway answer Kafka's cluster-wide requests. Its clients see only gateways in the metadata.

use std::collections::HashMap;
use std::sync::Arc;

use async_trait::async_trait;
use thalweg_controller_client::ControllerClient;
use thalweg_kafka_cluster::{Listed, Member, Refusal, View};
use thalweg_metadata_core::config::Entry;
use thalweg_metadata_core::{ConfigTarget, Image, StaticConfigs};
use thalweg_routes::BrokerPort as _;
use thalweg_rpc::Error;
use thalweg_types::{LogIndex, NodeId, ProducerId};

use super::{Advertised, KafkaBackend, log_dirs};

#[async_trait]
impl Member for KafkaBackend {
    fn image(&self) -> Arc<Image> {
        self.parts.feed.image()
    }

    fn view<'a>(&'a self, image: &'a Image, listener: &'a str) -> View<'a> {
        let Advertised { endpoints, rack } = &self.parts.advertised;
        // Every client has connected through one of these endpoints.
        let own = endpoints.iter().find(|endpoint| endpoint.listener == listener);
        let (host, port) = own.map_or(("", 0), |own| (own.host.as_str(), own.port));
        let me = Listed {
            id: self.node_id(),
            host: host.into(),
            port,
            rack: rack.as_deref().map(Into::into),
            fenced: false,
        };
        View::through_gateways(image, listener, me)
    }

    fn controller(&self) -> &ControllerClient {
        &self.parts.controller
    }

    /// Waits until the brokers have applied `index`, so that the client's next request can write to a topic that it has just created.
    async fn served(&self, index: LogIndex) {
        self.parts.brokers.served(index).await;
    }

    fn auto_create_topics(&self) -> bool {
        self.options.auto_create_topics
    }

    fn settings(&self) -> &StaticConfigs {
        &self.options.static_configs
    }

    async fn log_dirs(&self, listener: &str) -> Vec<(NodeId, String)> {
        let none = Some(HashMap::new());
        let described = log_dirs::of_brokers(self, listener, &none).await;
        described.into_iter().map(|(id, dir)| (id, dir.log_dir.to_string())).collect()
    }

    async fn describe_configs(&self, target: &ConfigTarget) -> Result<Vec<Entry>, Refusal> {
        let entries = self.parts.brokers.describe_configs(target.clone()).await;
        entries.map_err(|error| (error.code, error.message))
    }

    async fn new_producer_id(&self) -> Result<ProducerId, Error> {
        // A new producer id always begins with epoch 0.
        self.parts.brokers.init_producer().await.map(|(id, _)| id)
    }

    fn now_ms(&self) -> i64 {
        self.parts.clock.now().0
    }
}
