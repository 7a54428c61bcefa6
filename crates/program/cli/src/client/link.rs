//! The Rust client of `produce` and `consume`, connected in one of two ways.
//!
//! ```text
//!   --kafka       client ─── Kafka protocol ───────────────► any cluster
//!   --bootstrap   client ─── pipe ───► bridge ─── gRPC ────► a gateway
//! ```

mod bridge;
mod direct;

use std::sync::Arc;

use thalweg_client::admin::NewTopic;
use thalweg_client::{Client, ErrorKind};
use thalweg_proto::security::v1::ExplainRequest;
use thalweg_rpc::Error;
use thalweg_types::access::{Operation, ResourceType};
use thalweg_types::{ErrorCode, TopicName};

pub(crate) use self::bridge::{Bridge, Writing};
use crate::arguments::Kafka;
use crate::arguments::values::Bootstrap;
use crate::client::{Failure, Server, topic};

/// A client, and a topic that exists.
pub(crate) struct Link {
    pub(crate) client: Client,
    pub(crate) partition_count: usize,
    /// `None` with `--kafka`.
    pub(crate) bridge: Option<Arc<Bridge>>,
}

/// What a command wants from its link.
pub(crate) struct Purpose<'a> {
    pub(crate) client_id: &'a str,
    pub(crate) topic: &'a TopicName,
    pub(crate) creates_topic: bool,
    /// `None` for a command that only reads.
    pub(crate) writing: Option<Writing>,
}

impl Link {
    pub(crate) async fn open(
        bootstrap: &Bootstrap,
        kafka: &Kafka,
        purpose: Purpose<'_>,
    ) -> Result<Self, Failure> {
        match &kafka.addresses {
            Some(addresses) => {
                let builder = direct::builder(addresses, kafka.mechanism.as_deref(), bootstrap)?;
                Self::directly(
                    builder.set("client.id", purpose.client_id)?.connect().await?,
                    purpose,
                )
                .await
            }
            None => Self::through_gateway(Server::at(bootstrap)?, purpose).await,
        }
    }

    async fn directly(client: Client, purpose: Purpose<'_>) -> Result<Self, Failure> {
        let (admin, name) = (client.admin(), purpose.topic.as_str());
        let described = match admin.describe_topics(&[name]).await.all() {
            Err(error) if purpose.creates_topic && error.kind == ErrorKind::UnknownTopic => {
                match admin.create_topics(&[NewTopic::new(name)]).await.all() {
                    Err(error) if error.code != Some(ErrorCode::TopicAlreadyExists) => Err(error),
                    _ => admin.describe_topics(&[name]).await.all(),
                }
            }
            other => other,
        };
        let described =
            described.map_err(|error| Failure::of_client(format!("topic {name}"), error))?;
        let partition_count = described.values().map(|topic| topic.partitions.len()).sum();
        Ok(Self { client, partition_count, bridge: None })
    }

    async fn through_gateway(server: Server, purpose: Purpose<'_>) -> Result<Self, Failure> {
        let name = purpose.topic.as_str();
        let described = match server.describe_led_topic(name).await {
            Err(failure)
                if purpose.creates_topic && failure.is(ErrorCode::UnknownTopicOrPartition) =>
            {
                let new = topic::new_topic(purpose.topic, None, None, Vec::new());
                topic::create_one(&server, new, true).await?;
                server.describe_led_topic(name).await?
            }
            Err(failure) if failure.is(ErrorCode::TopicAuthorizationFailed) => {
                return Err(missing_right(&server, &purpose).await.unwrap_or(failure));
            }
            other => other?,
        };
        let partition_count = described.partitions.len();
        if partition_count == 0 {
            return Err(Failure::Protocol(format!("topic {name} has no partitions")));
        }
        let bridge = Bridge::new(server, purpose.topic.clone(), partition_count, purpose.writing);
        Ok(Self { client: bridge.connect().await?, partition_count, bridge: Some(bridge) })
    }

    /// Runs `work` until it ends, or until the gateway fails a call for good. Work that can go on without waiting comes first, so that
    /// records read before the failure are still written.
    pub(crate) async fn run<T>(
        &self,
        work: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        let Some(bridge) = &self.bridge else { return work.await };
        tokio::select! {
            biased;
            result = work => result,
            failure = bridge.failed() => Err(failure),
        }
    }
}

/// The refusal of the right that the command needs in the end. Looking the topic up needs only Describe, so that refusal advises too little.
async fn missing_right(server: &Server, purpose: &Purpose<'_>) -> Option<Failure> {
    let operation = if purpose.writing.is_some() { Operation::Write } else { Operation::Read };
    let request = ExplainRequest {
        operation: operation.code().into(),
        resource_type: ResourceType::Topic.code().into(),
        name: purpose.topic.to_string(),
        ..ExplainRequest::default()
    };
    let answer = server.security().explain(request).await.ok()?.into_inner();
    let error = Error::new(ErrorCode::TopicAuthorizationFailed, answer.reason).not_applied();
    (!answer.allowed).then(|| Failure::Refused { what: format!("topic {}", purpose.topic), error })
}
