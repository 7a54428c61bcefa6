//! Calls about groups: each goes to its group's coordinator, and one about several groups is split and put together again.

use std::time::Duration;

use thalweg_kafka::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, DeleteGroupsRequest,
    DeleteGroupsResponse, DescribeGroupsRequest, DescribeGroupsResponse,
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse, ListGroupsResponse,
    OffsetCommitRequest, OffsetFetchRequest, OffsetFetchResponse, ShareGroupDescribeRequest,
    ShareGroupDescribeResponse, StreamsGroupDescribeRequest, StreamsGroupDescribeResponse,
};
use thalweg_kafka::{Reply, Request, Response, served_by};
use thalweg_kafka_cluster::View;
use thalweg_types::{CoordinatorKey, ErrorCode};
use tokio::time::timeout;

use super::forwarder::{Forwarder, Listings, each, each_once};

/// First version of OffsetFetch that is about several groups (KIP-709).
const FETCHES_MANY_SINCE: i16 = 8;

/// How long a commit waits for those before it. Clients wait for its answer three times as long by default.
const TURN_WAIT_MAX: Duration = Duration::from_secs(10);

pub(super) async fn answer(forwarder: &Forwarder<'_>, connection: u64, request: Request) -> Reply {
    let group = match request {
        Request::OffsetFetch(request) if forwarder.version >= FETCHES_MANY_SINCE => {
            return forwarder.fetch_offsets(request).await.into();
        }
        Request::OffsetCommit(request) => return forwarder.commit(connection, request).await,
        Request::DescribeGroups(request) => return forwarder.describe(request).await.into(),
        Request::ConsumerGroupDescribe(request) => {
            return forwarder.describe_consumer(request).await.into();
        }
        Request::DeleteGroups(request) => return forwarder.delete(request).await.into(),
        Request::ShareGroupDescribe(request) => {
            return forwarder.describe_share(request).await.into();
        }
        Request::DescribeShareGroupOffsets(request) => {
            return forwarder.describe_share_offsets(request).await.into();
        }
        Request::StreamsGroupDescribe(request) => {
            return forwarder.describe_streams(request).await.into();
        }
        Request::StreamsGroupHeartbeat(ref heartbeat) => heartbeat.group_id.clone(),
        Request::ShareGroupHeartbeat(ref heartbeat) => heartbeat.group_id.clone(),
        Request::AlterShareGroupOffsets(ref alter) => alter.group_id.clone(),
        Request::DeleteShareGroupOffsets(ref delete) => delete.group_id.clone(),
        Request::JoinGroup(ref join) => join.group_id.clone(),
        Request::SyncGroup(ref sync) => sync.group_id.clone(),
        Request::Heartbeat(ref heartbeat) => heartbeat.group_id.clone(),
        Request::LeaveGroup(ref leave) => leave.group_id.clone(),
        Request::ConsumerGroupHeartbeat(ref heartbeat) => heartbeat.group_id.clone(),
        Request::OffsetDelete(ref delete) => delete.group_id.clone(),
        Request::OffsetFetch(ref fetch) => fetch.group_id.clone(),
        Request::ListGroups(_) | served_by!(not GroupCoordinator) => return Reply::Close,
    };
    forwarder.ask(&group, request).await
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
            Err(_) => self.unanswered(&request.into()),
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

    async fn describe_share(
        &self,
        request: ShareGroupDescribeRequest,
    ) -> ShareGroupDescribeResponse {
        let include_authorized_operations = request.include_authorized_operations;
        let groups = each(each_once(request.group_ids), |name| {
            let one = ShareGroupDescribeRequest {
                group_ids: vec![name.clone()],
                include_authorized_operations,
            };
            async move {
                match self.ask(&name, one.into()).await {
                    Reply::Response(Response::ShareGroupDescribe(answer)) => answer.groups,
                    _ => Vec::new(),
                }
            }
        });
        ShareGroupDescribeResponse { groups: groups.await, ..Default::default() }
    }

    async fn describe_streams(
        &self,
        mut request: StreamsGroupDescribeRequest,
    ) -> StreamsGroupDescribeResponse {
        let groups = each(each_once(std::mem::take(&mut request.group_ids)), |name| {
            let one =
                StreamsGroupDescribeRequest { group_ids: vec![name.clone()], ..request.clone() };
            async move {
                match self.ask(&name, one.into()).await {
                    Reply::Response(Response::StreamsGroupDescribe(answer)) => answer.groups,
                    _ => Vec::new(),
                }
            }
        });
        StreamsGroupDescribeResponse { groups: groups.await, ..Default::default() }
    }

    async fn describe_share_offsets(
        &self,
        request: DescribeShareGroupOffsetsRequest,
    ) -> DescribeShareGroupOffsetsResponse {
        let groups = each(request.groups, |group| async move {
            let name = group.group_id.clone();
            match self
                .ask(&name, DescribeShareGroupOffsetsRequest { groups: vec![group] }.into())
                .await
            {
                Reply::Response(Response::DescribeShareGroupOffsets(answer)) => answer.groups,
                _ => Vec::new(),
            }
        });
        DescribeShareGroupOffsetsResponse { groups: groups.await, ..Default::default() }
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
