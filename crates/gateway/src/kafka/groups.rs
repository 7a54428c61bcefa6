//! Calls about groups: each goes to its group's coordinator, and one about several groups is split and put together again.
//!
//! When no coordinator answers, the client is told `COORDINATOR_NOT_AVAILABLE`, on which it looks for the coordinator and asks again.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{self, StreamExt as _};
use thalweg_kafka::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, DeleteGroupsRequest,
    DeleteGroupsResponse, DescribeGroupsRequest, DescribeGroupsResponse, ListGroupsRequest,
    ListGroupsResponse, OffsetCommitRequest, OffsetFetchRequest, OffsetFetchResponse,
};
use thalweg_kafka::{ApiKey, KafkaString, Reply, Request, RequestContext, Response};
use thalweg_kafka_cluster::{Member as _, refuse_group_call};
use thalweg_routes::ClientRef;
use thalweg_types::ErrorCode;
use tokio::time::timeout;

use super::KafkaBackend;

/// The calls answered here.
pub(super) const APIS: &[ApiKey] = &[
    ApiKey::OffsetCommit,
    ApiKey::OffsetFetch,
    ApiKey::JoinGroup,
    ApiKey::Heartbeat,
    ApiKey::LeaveGroup,
    ApiKey::SyncGroup,
    ApiKey::DescribeGroups,
    ApiKey::ListGroups,
    ApiKey::DeleteGroups,
    ApiKey::OffsetDelete,
    ApiKey::ConsumerGroupHeartbeat,
    ApiKey::ConsumerGroupDescribe,
];

/// First version of OffsetFetch that is about several groups (KIP-709).
const FETCHES_MANY_SINCE: i16 = 8;

/// Groups of one request that are asked for at a time.
const ASKED_AT_ONCE: usize = 64;

/// How long a commit waits for those before it. Clients wait for its answer three times as long by default.
const TURN_WAIT_MAX: Duration = Duration::from_secs(10);

/// On whose behalf, and in which version.
struct Forwarder<'a> {
    backend: &'a KafkaBackend,
    client: ClientRef,
    version: i16,
}

pub(super) async fn answer(
    backend: &KafkaBackend,
    context: &RequestContext,
    request: Request,
) -> Reply {
    let forwarder = Forwarder {
        backend,
        client: ClientRef {
            id: context.client_id.clone().unwrap_or_default(),
            // As Kafka shows it.
            host: KafkaString::from(format!("/{}", context.peer.ip())),
            caller: Arc::clone(&context.caller),
        },
        version: context.api_version,
    };
    match request {
        Request::OffsetFetch(request) if forwarder.version >= FETCHES_MANY_SINCE => {
            forwarder.fetch_offsets(request).await.into()
        }
        Request::OffsetCommit(request) => forwarder.commit(context.connection, request).await,
        Request::DescribeGroups(request) => forwarder.describe(request).await.into(),
        Request::ConsumerGroupDescribe(request) => {
            forwarder.describe_consumer(request).await.into()
        }
        Request::DeleteGroups(request) => forwarder.delete(request).await.into(),
        Request::ListGroups(request) => forwarder.list(request).await.into(),
        request => match group_of(&request) {
            Some(group) => forwarder.ask(&group, request).await,
            None => Reply::Close,
        },
    }
}

impl Forwarder<'_> {
    /// Passes on a call about one group.
    async fn ask(&self, group: &str, request: Request) -> Reply {
        let unanswered = unanswered(&request);
        let coordinators = &self.backend.parts.coordinators;
        match coordinators.call(group, self.client.clone(), request, self.version).await {
            Ok(response) => Reply::Response(response),
            Err(error) => {
                tracing::debug!(
                    %error, group,
                    "failed to forward a request to the group coordinator"
                );
                unanswered
            }
        }
    }

    async fn commit(&self, connection: u64, request: OffsetCommitRequest) -> Reply {
        let group = request.group_id.clone();
        let place = self.backend.commits.join(connection, group.clone());
        match timeout(TURN_WAIT_MAX, place.called()).await {
            Ok(()) => self.ask(&group, request.into()).await,
            Err(_) => unanswered(&request.into()),
        }
    }

    async fn fetch_offsets(&self, request: OffsetFetchRequest) -> OffsetFetchResponse {
        let require_stable = request.require_stable;
        let groups = self.each(request.groups, |group| {
            let name = group.group_id.clone();
            let one =
                OffsetFetchRequest { groups: vec![group], require_stable, ..Default::default() };
            async move {
                match self.ask(&name, one.into()).await {
                    Reply::Response(Response::OffsetFetch(answer)) => answer.groups,
                    _ => Vec::new(),
                }
            }
        });
        OffsetFetchResponse { groups: groups.await, ..Default::default() }
    }

    async fn describe(&self, request: DescribeGroupsRequest) -> DescribeGroupsResponse {
        let include_authorized_operations = request.include_authorized_operations;
        let groups = self.each(each_once(request.groups), |name| {
            let groups = vec![name.clone()];
            let one = DescribeGroupsRequest { groups, include_authorized_operations };
            async move {
                match self.ask(&name, one.into()).await {
                    Reply::Response(Response::DescribeGroups(answer)) => answer.groups,
                    _ => Vec::new(),
                }
            }
        });
        DescribeGroupsResponse { groups: groups.await, ..Default::default() }
    }

    async fn describe_consumer(
        &self,
        request: ConsumerGroupDescribeRequest,
    ) -> ConsumerGroupDescribeResponse {
        let include_authorized_operations = request.include_authorized_operations;
        let groups = self.each(each_once(request.group_ids), |name| {
            let group_ids = vec![name.clone()];
            let one = ConsumerGroupDescribeRequest { group_ids, include_authorized_operations };
            async move {
                match self.ask(&name, one.into()).await {
                    Reply::Response(Response::ConsumerGroupDescribe(answer)) => answer.groups,
                    _ => Vec::new(),
                }
            }
        });
        ConsumerGroupDescribeResponse { groups: groups.await, ..Default::default() }
    }

    async fn delete(&self, request: DeleteGroupsRequest) -> DeleteGroupsResponse {
        let results = self.each(each_once(request.groups_names), |name| {
            let one = DeleteGroupsRequest { groups_names: vec![name.clone()] };
            async move {
                match self.ask(&name, one.into()).await {
                    Reply::Response(Response::DeleteGroups(answer)) => answer.results,
                    _ => Vec::new(),
                }
            }
        });
        DeleteGroupsResponse { results: results.await, ..Default::default() }
    }

    /// Clients ask every node and put the answers together: each gateway answers for its share of the coordinators.
    async fn list(&self, request: ListGroupsRequest) -> ListGroupsResponse {
        let coordinators = &self.backend.parts.coordinators;
        let answers =
            coordinators.call_each(self.client.clone(), request.into(), self.version).await;
        let image = self.backend.image();
        let view = self.backend.view(&image, &self.client.caller.listener);
        let mut whole = ListGroupsResponse::default();
        for (_, answer) in answers.into_iter().filter(|(node, _)| view.stands_for(*node)) {
            match answer {
                Ok(Response::ListGroups(share)) => {
                    whole.groups.extend(share.groups);
                    if whole.error_code == ErrorCode::None.code() {
                        whole.error_code = share.error_code;
                    }
                }
                _ => whole.error_code = ErrorCode::CoordinatorNotAvailable.code(),
            }
        }
        whole
    }

    /// Asks for every item, and puts the answers together in the order of the items.
    async fn each<T, R, F>(&self, items: Vec<T>, ask: impl Fn(T) -> F) -> Vec<R>
    where
        F: Future<Output = Vec<R>>,
    {
        stream::iter(items.into_iter().map(ask)).buffered(ASKED_AT_ONCE).concat().await
    }
}

/// Each name where it stands first: a group that is named very often is not described as often.
fn each_once(mut names: Vec<KafkaString>) -> Vec<KafkaString> {
    let mut known = HashSet::new();
    names.retain(|name| known.insert(name.clone()));
    names
}

fn unanswered(request: &Request) -> Reply {
    refuse_group_call(request, ErrorCode::CoordinatorNotAvailable)
        .map_or(Reply::Close, Reply::Response)
}

/// The group of a call that is passed on as it is.
fn group_of(request: &Request) -> Option<KafkaString> {
    let group = match request {
        Request::JoinGroup(request) => &request.group_id,
        Request::SyncGroup(request) => &request.group_id,
        Request::Heartbeat(request) => &request.group_id,
        Request::LeaveGroup(request) => &request.group_id,
        Request::ConsumerGroupHeartbeat(request) => &request.group_id,
        Request::OffsetDelete(request) => &request.group_id,
        Request::OffsetFetch(request) => &request.group_id,
        _ => return None,
    };
    Some(group.clone())
}
