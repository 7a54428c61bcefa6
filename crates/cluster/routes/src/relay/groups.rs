//! Calls about groups: each goes to its group's coordinator, and one about several groups is split and put together again.

use std::time::Duration;

use thalweg_kafka::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, DeleteGroupsRequest,
    DeleteGroupsResponse, DescribeGroupsRequest, DescribeGroupsResponse, ListGroupsResponse,
    OffsetCommitRequest, OffsetFetchRequest, OffsetFetchResponse,
};
use thalweg_kafka::{ApiKey, KafkaString, Reply, Request, Response};
use thalweg_kafka_cluster::View;
use thalweg_types::{CoordinatorKey, ErrorCode};
use tokio::time::timeout;

use super::forwarder::{Forwarder, Listings, each, each_once, unanswered};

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

/// How long a commit waits for those before it. Clients wait for its answer three times as long by default.
const TURN_WAIT_MAX: Duration = Duration::from_secs(10);

pub(super) async fn answer(forwarder: &Forwarder<'_>, connection: u64, request: Request) -> Reply {
    match request {
        Request::OffsetFetch(request) if forwarder.version >= FETCHES_MANY_SINCE => {
            forwarder.fetch_offsets(request).await.into()
        }
        Request::OffsetCommit(request) => forwarder.commit(connection, request).await,
        Request::DescribeGroups(request) => forwarder.describe(request).await.into(),
        Request::ConsumerGroupDescribe(request) => {
            forwarder.describe_consumer(request).await.into()
        }
        Request::DeleteGroups(request) => forwarder.delete(request).await.into(),
        request => match group_of(&request) {
            Some(group) => forwarder.ask(&group, request).await,
            None => Reply::Close,
        },
    }
}

impl Forwarder<'_> {
    /// Passes on a call about one group.
    async fn ask(&self, group: &str, request: Request) -> Reply {
        self.forward(CoordinatorKey::Group(group), request).await
    }

    async fn commit(&self, connection: u64, request: OffsetCommitRequest) -> Reply {
        let group = request.group_id.clone();
        let place = self.relay.commits.join(connection, group.clone());
        match timeout(TURN_WAIT_MAX, place.called()).await {
            Ok(()) => self.ask(&group, request.into()).await,
            Err(_) => unanswered(&request.into()),
        }
    }

    async fn fetch_offsets(&self, request: OffsetFetchRequest) -> OffsetFetchResponse {
        let require_stable = request.require_stable;
        let groups = each(request.groups, |group| {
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
        let groups = each(each_once(request.groups), |name| {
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
        let groups = each(each_once(request.group_ids), |name| {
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
        let results = each(each_once(request.groups_names), |name| {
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
}

/// The groups that the answering node lists.
pub(super) fn share(listings: Listings, view: &View<'_>) -> ListGroupsResponse {
    let mut whole = ListGroupsResponse::default();
    for (node, listing) in listings {
        match listing {
            Ok(Response::ListGroups(mut some)) => {
                some.groups.retain(|it| view.lists(node, CoordinatorKey::Group(&it.group_id)));
                whole.groups.extend(some.groups);
                if whole.error_code == ErrorCode::None.code() {
                    whole.error_code = some.error_code;
                }
            }
            _ => whole.error_code = ErrorCode::CoordinatorNotAvailable.code(),
        }
    }
    whole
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
