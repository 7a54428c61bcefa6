//! The broker as one of the nodes that answer for the whole cluster.

use std::sync::Arc;

use async_trait::async_trait;
use thalweg_controller_client::ControllerClient;
use thalweg_kafka_cluster::{Member, Refusal, View};
use thalweg_metadata_core::config::{Entry, StaticConfigs};
use thalweg_metadata_core::{ConfigTarget, Image};
use thalweg_rpc::Error;
use thalweg_types::{LogIndex, NodeId, ProducerId};

use crate::broker::Broker;
use crate::disk_usage::absolute;

#[async_trait]
impl Member for Broker {
    fn image(&self) -> Arc<Image> {
        Self::image(self)
    }

    fn view<'a>(&'a self, image: &'a Image, listener: &'a str) -> View<'a> {
        View::direct(image, listener, self.node_id())
    }

    fn controller(&self) -> &ControllerClient {
        Self::controller(self)
    }

    /// Also waits until the hosted partitions have applied `index`.
    async fn served(&self, index: LogIndex) {
        Self::served(self, index).await;
    }

    fn hosting_failure(&self, topic: &str) -> Option<Error> {
        Self::hosting_failure(self, topic)
    }

    fn auto_create_topics(&self) -> bool {
        self.options().auto_create_topics
    }

    fn settings(&self) -> &StaticConfigs {
        &self.options.static_configs
    }

    async fn log_dirs(&self, _listener: &str) -> Vec<(NodeId, String)> {
        vec![(self.node_id(), absolute(self.log_dir.path()))]
    }

    async fn describe_configs(&self, target: &ConfigTarget) -> Result<Vec<Entry>, Refusal> {
        Self::describe_configs(self, target).map_err(|error| (error.code(), error.to_string()))
    }

    async fn new_producer_id(&self) -> Result<ProducerId, Error> {
        Self::new_producer_id(self).await
    }

    fn now_ms(&self) -> i64 {
        Self::now_ms(self)
    }
}
