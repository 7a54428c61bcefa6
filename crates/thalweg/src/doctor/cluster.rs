//! A running cluster, as a gateway tells of it.

mod rules;

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use thalweg_proto::admin::v1 as proto;

use super::finding::Finding;
use crate::client::{Failure, Server};

/// Topics described in one call.
const TOPICS_PER_CALL: usize = 1_000;

/// Everything that is judged. Where the cluster could not say, the reason stands instead.
#[derive(Debug)]
struct Facts {
    cluster: proto::DescribeClusterResponse,
    topics: Vec<proto::TopicDescription>,
    quorum: Result<proto::DescribeQuorumResponse, String>,
    features: Vec<proto::FeatureDescription>,
    storage: proto::DescribeStorageResponse,
    /// This machine's clock when `storage` was answered, and how long that took.
    now_ms: i64,
    asked_for_ms: u64,
    /// `None`: the gateway is of a release without transactions.
    blocking: Option<Result<proto::ListBlockingTransactionsResponse, String>>,
    /// Moves that were under way at the first look and at the second.
    moves: Vec<Watched>,
    watched_for: Duration,
}

/// One move at two looks.
#[derive(Debug, Clone, Default)]
struct Watched {
    first: proto::OngoingReassignment,
    second: proto::OngoingReassignment,
    /// What the replicas that are being added hold, together; absent: not known.
    first_bytes: Option<u64>,
    second_bytes: Option<u64>,
}

/// Which cluster it is, and what was found.
pub(super) async fn examine(
    server: &Server,
    watch: Duration,
) -> Result<(String, Vec<Finding>), Failure> {
    let facts = gather(server, watch).await?;
    let of = format!("cluster {}", facts.cluster.cluster_id);
    Ok((of, rules::judge(&facts)))
}

async fn gather(server: &Server, watch: Duration) -> Result<Facts, Failure> {
    let first_moves = moves(server).await?;
    let first_sizes = match first_moves.is_empty() {
        true => None,
        false => Some(storage(server).await?),
    };
    if !first_moves.is_empty() {
        tokio::time::sleep(watch).await;
    }
    let mut admin = server.admin();
    let cluster = admin.describe_cluster(proto::DescribeClusterRequest {}).await;
    let cluster = cluster.map_err(|status| server.failed(status))?.into_inner();
    let quorum = admin.describe_quorum(proto::DescribeQuorumRequest {}).await;
    let features = admin.describe_features(proto::DescribeFeaturesRequest {}).await;
    let features = features.map_err(|status| server.failed(status))?.into_inner().features;
    let asked_at = tokio::time::Instant::now();
    let storage = storage(server).await?;
    let asked_for_ms = u64::try_from(asked_at.elapsed().as_millis()).unwrap_or(u64::MAX);
    let now_ms = now_ms();
    let second_moves = if first_moves.is_empty() { Vec::new() } else { moves(server).await? };
    let moves = first_moves.into_iter().filter_map(|first| {
        let same = |second: &&proto::OngoingReassignment| second.partition == first.partition;
        let second = second_moves.iter().find(same)?.clone();
        let first_bytes = first_sizes.as_ref().and_then(|sizes| added_bytes(sizes, &second));
        let second_bytes = added_bytes(&storage, &second);
        Some(Watched { first, second, first_bytes, second_bytes })
    });
    Ok(Facts {
        moves: moves.collect(),
        cluster,
        topics: topics(server).await?,
        quorum: match quorum {
            Ok(quorum) => Ok(quorum.into_inner()),
            Err(status) => Err(thalweg_rpc::Error::from(status).message),
        },
        features,
        storage,
        now_ms,
        blocking: blocking(server).await,
        asked_for_ms,
        watched_for: watch,
    })
}

fn now_ms() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
}

async fn moves(server: &Server) -> Result<Vec<proto::OngoingReassignment>, Failure> {
    let request = proto::ListReassignmentsRequest { partitions: Vec::new() };
    let listed = server.admin().list_reassignments(request).await;
    Ok(listed.map_err(|status| server.failed(status))?.into_inner().reassignments)
}

async fn storage(server: &Server) -> Result<proto::DescribeStorageResponse, Failure> {
    let request = proto::DescribeStorageRequest { node_ids: Vec::new(), sizes: true };
    let told = server.admin().describe_storage(request).await;
    Ok(told.map_err(|status| server.failed(status))?.into_inner())
}

async fn blocking(
    server: &Server,
) -> Option<Result<proto::ListBlockingTransactionsResponse, String>> {
    let request = proto::ListBlockingTransactionsRequest::default();
    match server.admin().list_blocking_transactions(request).await {
        Ok(listed) => Some(Ok(listed.into_inner())),
        Err(status) if status.code() == tonic::Code::Unimplemented => None,
        Err(status) => Some(Err(thalweg_rpc::Error::from(status).message)),
    }
}

/// What the replicas that a move adds hold by now.
fn added_bytes(
    storage: &proto::DescribeStorageResponse,
    ongoing: &proto::OngoingReassignment,
) -> Option<u64> {
    let adding = storage.brokers.iter().filter(|broker| ongoing.adding.contains(&broker.node_id));
    let sizes = adding.flat_map(|broker| &broker.replicas);
    let sizes = sizes.filter(|size| size.partition == ongoing.partition);
    sizes.map(|size| size.size_bytes).reduce(u64::saturating_add)
}

/// Every topic with its partitions.
async fn topics(server: &Server) -> Result<Vec<proto::TopicDescription>, Failure> {
    let mut topics = Vec::new();
    let mut page_token = String::new();
    loop {
        let request = proto::ListTopicsRequest {
            include_internal: true,
            page_size: TOPICS_PER_CALL as u32,
            page_token,
        };
        let page = server.admin().list_topics(request).await;
        let page = page.map_err(|status| server.failed(status))?.into_inner();
        let names: Vec<_> = page.topics.into_iter().map(|topic| topic.name).collect();
        if !names.is_empty() {
            let request = proto::DescribeTopicsRequest { names, topic_ids: Vec::new() };
            let described = server.admin().describe_topics(request).await;
            let described = described.map_err(|status| server.failed(status))?.into_inner();
            // One that was deleted meanwhile is no trouble.
            topics.extend(described.topics.into_iter().filter(|topic| topic.error.is_none()));
        }
        if page.next_page_token.is_empty() {
            return Ok(topics);
        }
        page_token = page.next_page_token;
    }
}
