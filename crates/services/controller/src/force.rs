//! Makes a stopped controller the whole quorum (C10), after asking the other controllers and the brokers whether that is needed.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use thalweg_metadata_core::{Endpoint, Image};
use thalweg_proto::internal::replication::v1::replication_client::ReplicationClient;
use thalweg_proto::internal::replication::v1::{PingRequest, PingResponse};
use thalweg_raft::{Quorum, QuorumOptions};
use thalweg_rpc::{Dialer, Role};
use thalweg_types::{LogIndex, NodeId};
use tokio::time::timeout;

use crate::machine::MetadataMachine;
use crate::service::{Controller, ControllerOptions};
use crate::time::Timekeeper;
use crate::transport::GrpcTransport;

const PING_TIME_MAX: Duration = Duration::from_secs(3);

/// What a forced quorum leaves behind.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Forcing {
    /// The voters that did not respond with their disks.
    pub lost: Vec<u64>,
    /// The brokers that have seen metadata which the survivor lacks.
    pub brokers_ahead: Vec<NodeId>,
    pub responding_broker_count: usize,
}

#[derive(Debug, thiserror::Error)]
pub enum ForceError {
    #[error(transparent)]
    Quorum(#[from] thalweg_raft::ForceError),
    #[error(
        "the cluster has a quorum, or had one seconds ago, as broker {0} reports; start this controller as usual"
    )]
    BrokerHasController(NodeId),
    #[error("{0}; stop this controller first")]
    Running(thalweg_raft::StartError),
}

impl From<thalweg_raft::StartError> for ForceError {
    fn from(error: thalweg_raft::StartError) -> Self {
        match error {
            thalweg_raft::StartError::InUse { .. } => Self::Running(error),
            error => Self::Quorum(error.into()),
        }
    }
}

impl Controller {
    /// Without `execute`, it only makes the checks.
    pub async fn force_quorum(
        options: ControllerOptions,
        execute: bool,
    ) -> Result<Forcing, ForceError> {
        let ControllerOptions { quorum: member, features, clock, dialer, .. } = options;
        let (machine, state) = MetadataMachine::new(features);
        let time = Timekeeper::open(&member, clock, state.feed.clone(), Arc::default());
        let transport = GrpcTransport::new(dialer.clone(), state.feed.clone(), Arc::new(time));
        let quorum = Quorum::open(member.clone(), machine, transport).await?;
        let forcing =
            force(&quorum, execute.then_some(&member), &state.feed.image(), &dialer).await;
        quorum.shutdown().await;
        forcing
    }
}

async fn force(
    quorum: &Quorum,
    execute: Option<&QuorumOptions>,
    image: &Image,
    dialer: &Dialer,
) -> Result<Forcing, ForceError> {
    let lost = quorum.check_force().await?;
    let answers = ping_brokers(image, dialer).await;
    if let Some((broker, _)) = answers.iter().find(|(_, answer)| answer.has_lease) {
        return Err(ForceError::BrokerHasController(*broker));
    }
    let last = quorum.describe().last;
    let ahead = answers.iter().filter(|(_, answer)| Some(LogIndex(answer.applied_index)) > last);
    let brokers_ahead = ahead.map(|(broker, _)| *broker).collect();
    if let Some(options) = execute {
        quorum.force(options).await?;
    }
    Ok(Forcing { lost, brokers_ahead, responding_broker_count: answers.len() })
}

async fn ping_brokers(image: &Image, dialer: &Dialer) -> Vec<(NodeId, PingResponse)> {
    let pings = image.live_brokers().map(async |broker| {
        let address = broker.endpoint(Endpoint::INTERNAL)?.address();
        let mut client = ReplicationClient::new(dialer.channel(&address, Role::Broker).ok()?);
        let answer =
            timeout(PING_TIME_MAX, client.ping(PingRequest::default())).await.ok()?.ok()?;
        Some((broker.id, answer.into_inner()))
    });
    join_all(pings).await.into_iter().flatten().collect()
}
