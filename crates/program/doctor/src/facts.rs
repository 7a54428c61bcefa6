//! Gathers the state of a running cluster through a gateway.

use std::cmp::Reverse;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use thalweg_proto::admin::v1 as proto;
use thalweg_proto::admin::v1::admin_client::AdminClient;
use thalweg_proto::mirror::v1::mirror_client::MirrorClient;
use thalweg_proto::mirror::v1::{DescribeMirrorsRequest, DescribeMirrorsResponse};
use thalweg_proto::security::v1::security_client::SecurityClient;
use thalweg_proto::security::v1::{
    AuditEvent, ListAuditEventsRequest, ListUsersRequest, Mode, WhoAmIRequest,
};
use thalweg_proto::stubs::Transport;
use tonic::Status;

use crate::view::View;

/// Topics described in one call.
const TOPICS_PER_CALL: usize = 1_000;

/// The other findings must not wait for a controller that has just vanished.
const CONTROLLER_WAIT_MAX: Duration = Duration::from_secs(5);
const SILENT_CONTROLLER: &str = "the active controller did not respond in time";

/// The audit log may be among the partitions that are offline.
const AUDIT_WAIT_MAX: Duration = Duration::from_secs(1);
const OUTAGES_MAX: u32 = 10_000;
const DAY_MS: i64 = 86_400_000;

/// Two nodes that record one outage see it begin within this time.
const SAME_OUTAGE_MS: i64 = 3_000;

/// The inputs of all checks. Where the cluster could not answer, a field holds the reason instead.
#[derive(Debug)]
pub struct Facts {
    pub cluster: proto::DescribeClusterResponse,
    pub topics: Vec<proto::TopicDescription>,
    /// Whether `topics` are all that the cluster has.
    pub view: View,
    /// Whether ACLs are enforced. `None` if they are not, and no client is known to authenticate.
    pub acls: Option<Result<Mode, String>>,
    pub quorum: Result<proto::DescribeQuorumResponse, String>,
    pub features: Vec<proto::FeatureDescription>,
    pub storage: proto::DescribeStorageResponse,
    /// This machine's clock when `storage` was answered, and how long that took.
    pub now_ms: i64,
    pub asked_for_ms: u64,
    /// `None`: the gateway is of a release without transactions.
    pub blocking: Option<Result<proto::ListBlockingTransactionsResponse, String>>,
    /// Empty while no topic is tiered.
    pub bucket: Result<proto::DescribeBucketResponse, String>,
    /// Empty until the cluster can have mirror topics.
    pub mirrors: Result<DescribeMirrorsResponse, String>,
    /// `None`: no controller is active.
    pub balance: Option<Result<proto::DescribeBalanceResponse, String>>,
    /// Reassignments that were in progress in both samples.
    pub moves: Vec<Watched>,
    pub watched_for: Duration,
    /// Of the last day, the newest first. Empty also if the audit log cannot be read.
    pub outages: Vec<AuditEvent>,
}

impl Facts {
    /// What the controller's planner has reported, if anything.
    pub fn known_balance(&self) -> Option<&proto::DescribeBalanceResponse> {
        self.balance.as_ref()?.as_ref().ok()
    }
}

/// One move at two looks.
#[derive(Debug, Clone, Default)]
pub struct Watched {
    pub first: proto::OngoingReassignment,
    pub second: proto::OngoingReassignment,
    /// The total size of the replicas that are being added. `None` if it is unknown.
    pub first_bytes: Option<u64>,
    pub second_bytes: Option<u64>,
}

/// Asks the cluster, and changes nothing. If replicas are moving, it looks again after `watch`.
pub async fn gather(
    admin: &mut AdminClient<impl Transport>,
    mirror: &mut MirrorClient<impl Transport>,
    security: &mut SecurityClient<impl Transport>,
    watch: Duration,
) -> Result<Facts, Status> {
    let first_moves = moves(admin).await?;
    let first_sizes = if first_moves.is_empty() { None } else { Some(storage(admin).await?) };
    if !first_moves.is_empty() {
        tokio::time::sleep(watch).await;
    }
    let cluster = admin.describe_cluster(proto::DescribeClusterRequest {}).await?.into_inner();
    let quorum = quorum(admin).await;
    let features =
        admin.describe_features(proto::DescribeFeaturesRequest {}).await?.into_inner().features;
    let asked_at = tokio::time::Instant::now();
    let storage = storage(admin).await?;
    let asked_for_ms = u64::try_from(asked_at.elapsed().as_millis()).unwrap_or(u64::MAX);
    let now_ms = now_ms();
    let second_moves = if first_moves.is_empty() { Vec::new() } else { moves(admin).await? };
    let moves = first_moves.into_iter().filter_map(|first| {
        let same = |second: &&proto::OngoingReassignment| second.partition == first.partition;
        let second = second_moves.iter().find(same)?.clone();
        let first_bytes = first_sizes.as_ref().and_then(|sizes| added_bytes(sizes, &second));
        let second_bytes = added_bytes(&storage, &second);
        Some(Watched { first, second, first_bytes, second_bytes })
    });
    let has_controller = quorum.as_ref().is_ok_and(|it| it.leader_id.is_some());
    let balance = async { if has_controller { balance(admin).await } else { None } };
    let (balance, mirrors, outages) =
        tokio::join!(balance, mirrors(mirror), outages(security, storage.now_ms));
    let bucket = bucket(admin).await;
    let (topics, view) = topics(admin).await?;
    Ok(Facts {
        moves: moves.collect(),
        balance,
        bucket,
        mirrors,
        outages,
        cluster,
        topics,
        view,
        acls: acls(security).await,
        quorum,
        features,
        storage,
        now_ms,
        blocking: blocking(admin).await,
        asked_for_ms,
        watched_for: watch,
    })
}

fn now_ms() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
}

async fn quorum(
    admin: &mut AdminClient<impl Transport>,
) -> Result<proto::DescribeQuorumResponse, String> {
    let call = admin.describe_quorum(proto::DescribeQuorumRequest {});
    let silent = "none has responded in time, so they may have no quorum";
    match tokio::time::timeout(CONTROLLER_WAIT_MAX, call).await.or(Err(silent))? {
        Ok(described) => Ok(described.into_inner()),
        Err(status) => {
            let message = thalweg_rpc::Error::from(status).message;
            Err(message.trim_end_matches("; run `thalweg doctor`").to_owned())
        }
    }
}

async fn moves(
    admin: &mut AdminClient<impl Transport>,
) -> Result<Vec<proto::OngoingReassignment>, Status> {
    let request = proto::ListReassignmentsRequest { partitions: Vec::new() };
    Ok(admin.list_reassignments(request).await?.into_inner().reassignments)
}

async fn storage(
    admin: &mut AdminClient<impl Transport>,
) -> Result<proto::DescribeStorageResponse, Status> {
    let request = proto::DescribeStorageRequest { node_ids: Vec::new(), sizes: true };
    Ok(admin.describe_storage(request).await?.into_inner())
}

async fn balance(
    admin: &mut AdminClient<impl Transport>,
) -> Option<Result<proto::DescribeBalanceResponse, String>> {
    let call = admin.describe_balance(proto::DescribeBalanceRequest { advise: true });
    match tokio::time::timeout(CONTROLLER_WAIT_MAX, call).await {
        Ok(Ok(described)) => Some(Ok(described.into_inner())),
        Ok(Err(status)) => Some(Err(thalweg_rpc::Error::from(status).message)),
        Err(_) => Some(Err(SILENT_CONTROLLER.to_owned())),
    }
}

async fn blocking(
    admin: &mut AdminClient<impl Transport>,
) -> Option<Result<proto::ListBlockingTransactionsResponse, String>> {
    let request = proto::ListBlockingTransactionsRequest::default();
    match admin.list_blocking_transactions(request).await {
        Ok(listed) => Some(Ok(listed.into_inner())),
        Err(status) => Some(Err(thalweg_rpc::Error::from(status).message)),
    }
}

async fn bucket(
    admin: &mut AdminClient<impl Transport>,
) -> Result<proto::DescribeBucketResponse, String> {
    match admin.describe_bucket(proto::DescribeBucketRequest {}).await {
        Ok(described) => Ok(described.into_inner()),
        Err(status) => Err(thalweg_rpc::Error::from(status).message),
    }
}

async fn mirrors(
    mirror: &mut MirrorClient<impl Transport>,
) -> Result<DescribeMirrorsResponse, String> {
    let call = mirror.describe_mirrors(DescribeMirrorsRequest {});
    match tokio::time::timeout(CONTROLLER_WAIT_MAX, call).await.or(Err(SILENT_CONTROLLER))? {
        Ok(described) => Ok(described.into_inner()),
        Err(status) => Err(thalweg_rpc::Error::from(status).message),
    }
}

async fn outages(security: &mut SecurityClient<impl Transport>, now_ms: i64) -> Vec<AuditEvent> {
    let request = ListAuditEventsRequest {
        since_ms: now_ms - DAY_MS,
        kinds: vec!["outage".to_owned()],
        page_size: OUTAGES_MAX,
        ..Default::default()
    };
    let listed = tokio::time::timeout(AUDIT_WAIT_MAX, security.list_audit_events(request)).await;
    let mut events =
        listed.ok().and_then(Result::ok).map(|it| it.into_inner().events).unwrap_or_default();
    events.sort_by_key(|event| Reverse(event.time_ms));
    events.dedup_by(|one, other| {
        one.node != other.node
            && one.action == other.action
            && other.time_ms - one.time_ms < SAME_OUTAGE_MS
    });
    events
}

async fn acls(security: &mut SecurityClient<impl Transport>) -> Option<Result<Mode, String>> {
    let asked = async {
        let me = security.who_am_i(WhoAmIRequest {}).await?.into_inner();
        let is_secured = me.mode() == Mode::On
            || me.proof != "none"
            || !security.list_users(ListUsersRequest {}).await?.into_inner().users.is_empty();
        Ok::<_, Status>(is_secured.then(|| me.mode()))
    };
    match asked.await {
        Ok(mode) => mode.map(Ok),
        Err(status) => Some(Err(thalweg_rpc::Error::from(status).message)),
    }
}

/// The current size of the replicas that a reassignment adds.
fn added_bytes(
    storage: &proto::DescribeStorageResponse,
    ongoing: &proto::OngoingReassignment,
) -> Option<u64> {
    let adding = storage.brokers.iter().filter(|broker| ongoing.adding.contains(&broker.node_id));
    let sizes = adding.flat_map(|broker| &broker.replicas);
    let sizes = sizes.filter(|size| size.partition == ongoing.partition);
    sizes.map(|size| size.size_bytes).reduce(u64::saturating_add)
}

/// Every topic that the caller may describe, with its partitions.
pub async fn topics(
    admin: &mut AdminClient<impl Transport>,
) -> Result<(Vec<proto::TopicDescription>, View), Status> {
    let (mut topics, mut view) = (Vec::new(), View::Whole);
    let mut page_token = String::new();
    loop {
        let request = proto::ListTopicsRequest {
            include_internal: true,
            page_size: TOPICS_PER_CALL as u32,
            page_token,
        };
        let page = admin.list_topics(request).await?.into_inner();
        view.add(page.filtered);
        let names: Vec<_> = page.topics.into_iter().map(|topic| topic.name).collect();
        if !names.is_empty() {
            let request = proto::DescribeTopicsRequest { names, topic_ids: Vec::new() };
            let described = admin.describe_topics(request).await?.into_inner();
            // A topic that was deleted meanwhile is not a problem.
            topics.extend(described.topics.into_iter().filter(|topic| topic.error.is_none()));
        }
        if page.next_page_token.is_empty() {
            return Ok((topics, view));
        }
        page_token = page.next_page_token;
    }
}
