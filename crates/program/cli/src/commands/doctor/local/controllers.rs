//! Checks that the controllers are reachable, and fetches what the cluster knows of a node with this directory and these addresses.

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use thalweg_metadata_core::{Endpoint, Image, NodeRole};
use thalweg_metadata_feed::{Feed, FeedOptions, controllers_through};
use thalweg_proto::internal::controller::v1 as proto;
use thalweg_proto::internal::controller::v1::controller_client::ControllerClient;
use thalweg_rpc::{Dialer, Role};
use thalweg_settings::{HostPort, Service, Settings};
use thalweg_types::LogIndex;
use tokio::time::{Instant, timeout};

/// How long to wait for each controller.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(3);

/// How long the cluster's metadata is waited for.
const IMAGE_TIME_MAX: Duration = Duration::from_secs(5);

/// How long to wait for the rest of the metadata. The last entries of the log may hold no metadata, so its end cannot be detected.
const REST_TIME_MAX: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct Controllers {
    pub(super) asked: Vec<Asked>,
    /// The cluster's metadata from the controllers. `None` if they did not send it.
    pub(super) image: Option<Arc<Image>>,
    pub(super) own: Own,
}

/// One controller, and its answer or why there was none.
#[derive(Debug)]
pub(super) struct Asked {
    pub(super) endpoint: HostPort,
    pub(super) answer: Result<Answer, String>,
}

#[derive(Debug)]
pub(super) struct Answer {
    pub(super) quorum: proto::DescribeQuorumResponse,
    /// How far its clock is ahead of this machine's, and the uncertainty of that figure.
    pub(super) clock_ahead_ms: i64,
    pub(super) clock_error_ms: u64,
}

/// The details by which the cluster would recognise this node.
#[derive(Debug, Clone, Default)]
pub(super) struct Own {
    pub(super) role: Option<NodeRole>,
    /// Where others reach it; ports that the system chooses are left out.
    pub(super) endpoints: Vec<Endpoint>,
    /// A controller's number.
    pub(super) voter_id: Option<u64>,
}

impl Own {
    pub(super) fn of(service: Service, settings: &Settings) -> Self {
        match service {
            Service::Broker => {
                let (kafka, internal) = (&settings.broker.kafka, &settings.broker.internal);
                let kafka_port = port(kafka.advertised_port, kafka.address.port());
                let internal_port = port(internal.advertised_port, internal.address.port());
                let endpoints = [
                    (Endpoint::KAFKA, &kafka.advertised_host, kafka_port),
                    (Endpoint::INTERNAL, &internal.advertised_host, internal_port),
                ];
                let endpoints = endpoints.into_iter().filter(|(_, _, port)| *port != 0);
                let endpoint = |(listener, host, port): (&str, &String, u16)| Endpoint {
                    listener: listener.to_owned(),
                    host: host.clone(),
                    port,
                };
                let role = Some(NodeRole::Broker);
                Self { role, endpoints: endpoints.map(endpoint).collect(), voter_id: None }
            }
            Service::Controller => {
                let voter_id = u64::try_from(settings.controller.node_id).ok();
                Self { voter_id, ..Self::default() }
            }
            _ => Self::default(),
        }
    }
}

fn port(advertised: u16, own: u16) -> u16 {
    if advertised == 0 { own } else { advertised }
}

pub(super) async fn ask(dialer: &Dialer, endpoints: Vec<HostPort>, own: Own) -> Controllers {
    let asking = endpoints.iter().map(|endpoint| ask_one(dialer, endpoint.clone()));
    let asked = futures_util::future::join_all(asking).await;
    let answers = asked.iter().filter_map(|asked| asked.answer.as_ref().ok());
    let applied = answers.map(|answer| answer.quorum.applied_index).max();
    let image = match applied {
        Some(applied) => image(dialer, &endpoints, LogIndex(applied)).await,
        None => None,
    };
    Controllers { asked, image, own }
}

async fn ask_one(dialer: &Dialer, endpoint: HostPort) -> Asked {
    let answer = match timeout(ANSWER_TIME_MAX, answer(dialer, &endpoint.to_string())).await {
        Ok(answer) => answer,
        Err(_) => Err(format!("no response within {} s", ANSWER_TIME_MAX.as_secs())),
    };
    Asked { endpoint, answer }
}

async fn answer(dialer: &Dialer, endpoint: &str) -> Result<Answer, String> {
    let channel = dialer.channel(endpoint, Role::Controller).map_err(|error| error.to_string())?;
    let mut client = ControllerClient::new(channel);
    // The first call may have to wait for the connection, so the second one is used to compare the clocks.
    let asked = client.describe_quorum(proto::DescribeQuorumRequest {}).await;
    asked.map_err(|status| reason(&status))?;
    let asked_at = Instant::now();
    let quorum = client.describe_quorum(proto::DescribeQuorumRequest {}).await;
    let quorum = quorum.map_err(|status| reason(&status))?.into_inner();
    let half_ms = u64::try_from(asked_at.elapsed().as_millis() / 2).unwrap_or(u64::MAX);
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let now_ms = i64::try_from(since.as_millis()).unwrap_or(i64::MAX);
    let middle_ms = now_ms.saturating_sub(i64::try_from(half_ms).unwrap_or(i64::MAX));
    let clock_ahead_ms = quorum.now_ms.saturating_sub(middle_ms);
    Ok(Answer { quorum, clock_ahead_ms, clock_error_ms: half_ms + 1 })
}

fn reason(status: &tonic::Status) -> String {
    let mut cause: Option<&dyn std::error::Error> = std::error::Error::source(status);
    let mut innermost = status.message().to_owned();
    while let Some(error) = cause {
        innermost = error.to_string();
        cause = error.source();
    }
    innermost
}

/// Fetches all of the cluster's metadata as a starting node would, up to the index that a controller had applied.
async fn image(dialer: &Dialer, endpoints: &[HostPort], applied: LogIndex) -> Option<Arc<Image>> {
    let endpoints = endpoints.iter().map(ToString::to_string).collect();
    let channel = controllers_through(dialer.clone(), endpoints).ok()?;
    let feed = Feed::start(channel, FeedOptions::default());
    timeout(IMAGE_TIME_MAX, feed.wait_for(LogIndex(1))).await.ok()?.ok()?;
    let _ = timeout(REST_TIME_MAX, feed.wait_for(applied)).await;
    Some(feed.image())
}
