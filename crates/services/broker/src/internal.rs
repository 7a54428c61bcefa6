//! The broker's internal gRPC service, which gateways and other nodes call.
//!
//! The rules are those of the Kafka listener: the same checks, the same admission, and the same limit on unsent responses. A gateway keeps
//! one append stream to each broker. [`append`] keeps a partition's batches in order when the gateway has to resend them.

mod append;
mod configs;
mod convert;
mod drain;
mod fetch;
mod keys;
mod markers;
mod mirrors;
mod records;
mod replicas;

use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use futures_util::{FutureExt as _, StreamExt as _, TryStreamExt as _};
use thalweg_metadata_core::Endpoint;
use thalweg_proto::admin::v1 as admin;
use thalweg_proto::internal::broker::v1 as proto;
use thalweg_proto::internal::broker::v1::broker_server::BrokerServer;
use thalweg_proto::mirror::v1 as mirror;
use thalweg_routes::wire;
use thalweg_rpc::frames::Protocol;
use thalweg_rpc::nodes::role_of;
use thalweg_rpc::{Error, MESSAGE_BYTES_MAX, REQUEST_BYTES_MAX, Routes, slices};
use thalweg_share_core::Leaders as _;
use thalweg_types::LogIndex;
use tokio::sync::watch;
use tonic::body::Body;
use tonic::codegen::{Service, http};
use tonic::server::NamedService;
use tonic::{Request, Response, Status, Streaming};

use crate::broker::{Broker, TopicRef};
use crate::error::FetchError;
use crate::fetch::{FetchMemory, list_offset};

/// `thalweg.internal.broker.v1.Broker`, for the internal listener. Wraps the generated server, but encodes fetch responses itself so that
/// records are not copied. Clones share the memory budget for responses.
#[derive(Debug, Clone)]
pub struct InternalService {
    calls: InternalCalls,
    generated: BrokerServer<InternalCalls>,
}

/// Implements the service's methods.
#[derive(Debug, Clone)]
struct InternalCalls {
    broker: Arc<Broker>,
    memory: Arc<FetchMemory>,
    /// True once the streams must end.
    closing: watch::Receiver<bool>,
}

/// Ends the streams of an [`InternalService`] when it is closed or dropped. Do that before the listener is shut down.
#[derive(Debug)]
pub struct InternalStreams(watch::Sender<bool>);

impl InternalService {
    /// Returns the service, and the handle that ends its streams.
    pub fn new(broker: Arc<Broker>) -> (Self, InternalStreams) {
        let memory = Arc::new(FetchMemory::new(broker.options().fetch_memory_bytes_max));
        let (close, closing) = watch::channel(false);
        let calls = InternalCalls { broker, memory, closing };
        let generated = BrokerServer::new(calls.clone())
            .max_decoding_message_size(REQUEST_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX);
        (Self { calls, generated }, InternalStreams(close))
    }

    /// Adds the service, and its streams in frames.
    pub fn add_to(self, routes: Routes) -> Routes {
        let (appending, fetching) = (self.calls.clone(), self.calls.clone());
        routes
            .with(self)
            .with_frames_for(Protocol::Appends, wire::appends::PATH, move |connection| {
                append::serve_frames(appending.clone(), connection)
            })
            .with_frames_for(Protocol::Fetches, wire::fetch::PATH, move |connection| {
                fetch::stream::serve(fetching.clone(), connection)
            })
    }
}

impl InternalCalls {
    async fn wait_for_share(&self, request: proto::AwaitShareRequest) -> Result<(), Error> {
        let partitions =
            request.partitions.into_iter().map(Some).map(wire::share::decode_partition);
        let partitions = partitions.collect::<Result<Vec<_>, _>>()?;
        let (group, wait) =
            (request.group.as_str().into(), Duration::from_millis(request.max_wait_ms.into()));
        self.broker.share_partitions.await_share(&group, &partitions, wait).await;
        Ok(())
    }
}

impl NamedService for InternalService {
    const NAME: &'static str = <BrokerServer<InternalCalls> as NamedService>::NAME;
}

impl Service<http::Request<Body>> for InternalService {
    type Response = http::Response<Body>;
    type Error = !;
    type Future = BoxFuture<'static, Result<http::Response<Body>, !>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), !>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        if request.uri().path() != wire::fetch::PATH {
            return self.generated.call(request);
        }
        let calls = self.calls.clone();
        async move {
            let answer = async {
                let wanted = slices::read_request(request).await?;
                proto::broker_server::Broker::fetch(&calls, Request::new(wanted)).await
            };
            Ok(match answer.await {
                Ok(pieces) => slices::response(pieces.into_inner().map_ok(wire::fetch::sliced)),
                Err(status) => status.into_http(),
            })
        }
        .boxed()
    }
}

impl InternalStreams {
    /// Asks gateways to stop sending. Each stream ends once all its requests are answered.
    pub fn close(&self) {
        self.0.send_replace(true);
    }
}

#[tonic::async_trait]
impl proto::broker_server::Broker for InternalCalls {
    thalweg_rpc::unary! { self, request;
        find_epoch_ends(proto::FindEpochEndsRequest) -> proto::FindEpochEndsResponse
            = records::epoch_ends(&self.broker, request.into_inner()).await?;
        find_keys(proto::FindKeysRequest) -> proto::FindKeysResponse
            = keys::find(&self.broker, request.into_inner()).await?;
        write_key(proto::WriteKeyRequest) -> proto::AppendResult
            = keys::write(&self.broker, request.into_inner()).await?;
        delete_records(proto::DeleteRecordsRequest) -> proto::DeleteRecordsResponse
            = records::delete(&self.broker, request.into_inner()).await?;
        describe_mirrored_logs(mirror::DescribeLogsRequest) -> mirror::DescribeLogsResponse
            = mirrors::describe(&self.broker, request.get_ref())?;
        append_mirrored(mirror::AppendRequest) -> mirror::AppendResponse
            = mirrors::append(&self.broker, request.into_inner()).await?;
        describe_configs(proto::DescribeConfigsRequest) -> proto::DescribeConfigsResponse
            = configs::describe(&self.broker, request.into_inner())?;
        describe_replicas(proto::DescribeReplicasRequest) -> proto::DescribeReplicasResponse
            = replicas::describe(&self.broker, request.into_inner()).await?;
        drain_leaders(proto::DrainLeadersRequest) -> proto::DrainLeadersResponse
            = drain::drain(&self.broker, request.into_inner()).await?;
        probe_bucket(proto::ProbeBucketRequest) -> admin::BrokerBucket
            = self.broker.backups()?.probe_bucket(request.into_inner()).await;
        list_backups(admin::ListBackupsRequest) -> admin::ListBackupsResponse
            = self.broker.backups()?.list_backups(request.into_inner()).await.map_err(Error::from)?;
        create_backup(admin::CreateBackupRequest) -> admin::CreateBackupResponse
            = self.broker.backups()?.create_backup(request.into_inner()).await.map_err(Error::from)?;
        restore_cluster(admin::RestoreClusterRequest) -> admin::RestoreClusterResponse
            = self.broker.backups()?.restore_cluster(request.into_inner()).await.map_err(Error::from)?;
        release_hold(admin::ReleaseHoldRequest) -> admin::ReleaseHoldResponse
            = self.broker.backups()?.release_hold(request.into_inner()).await.map_err(Error::from)?;
        adopt_source(admin::AdoptSourceRequest) -> admin::AdoptSourceResponse
            = self.broker.backups()?.adopt_source(request.into_inner()).await.map_err(Error::from)?;
        verify_backups(admin::VerifyBackupsRequest) -> admin::VerifyBackupsResponse
            = self.broker.backups()?.verify_backups(request.into_inner()).await.map_err(Error::from)?;
        remove_folder(admin::RemoveFolderRequest) -> admin::RemoveFolderResponse
            = self.broker.backups()?.remove_folder(request.into_inner()).await.map_err(Error::from)?;
        mend_archives(proto::MendArchivesRequest) -> proto::MendArchivesResponse
            = self.broker.backups()?.repair_replicas(&*self.broker, request.into_inner()).await.map_err(Error::from)?;
    }

    type AppendStream = BoxStream<'static, Result<proto::AppendResponse, Status>>;

    async fn append(
        &self,
        request: Request<Streaming<proto::AppendRequest>>,
    ) -> Result<Response<Self::AppendStream>, Status> {
        Ok(Response::new(append::serve_call(self, role_of(&request), request.into_inner()).boxed()))
    }

    type FetchStream = BoxStream<'static, Result<proto::FetchResponse, Status>>;

    async fn fetch(
        &self,
        request: Request<proto::FetchRequest>,
    ) -> Result<Response<Self::FetchStream>, Status> {
        let resolved = fetch::resolve(&self.broker, request.into_inner())?;
        let pieces = fetch::pieces(self.clone(), resolved);
        Ok(Response::new(pieces.boxed()))
    }

    type WriteMarkersStream = BoxStream<'static, Result<proto::WriteMarkersResponse, Status>>;

    async fn write_markers(
        &self,
        request: Request<Streaming<proto::WriteMarkersRequest>>,
    ) -> Result<Response<Self::WriteMarkersStream>, Status> {
        let broker = Arc::clone(&self.broker);
        let role = role_of(&request);
        let answers = markers::answers(broker, role, request.into_inner(), self.closing.clone());
        Ok(Response::new(answers.boxed()))
    }

    async fn describe_producers(
        &self,
        request: Request<proto::DescribeProducersRequest>,
    ) -> Result<Response<proto::DescribeProducersResponse>, Status> {
        let (partitions, filter) = wire::transactions::decode_producers_request(request.get_ref())?;
        let found = self.broker.describe_producers(&partitions, filter, Endpoint::INTERNAL);
        let partitions = found.into_iter().map(wire::transactions::encode_producers).collect();
        Ok(Response::new(proto::DescribeProducersResponse { partitions }))
    }

    async fn describe_log(
        &self,
        request: Request<proto::DescribeLogRequest>,
    ) -> Result<Response<proto::DescribeLogResponse>, Status> {
        let request = request.into_inner();
        let at = wire::decode_partition(&request.topic, request.partition)?;
        let standing = match self.broker.partition(&TopicRef::Name(&request.topic), at.partition) {
            Ok(found) => found.standing().map_err(FetchError::from),
            Err(unknown) => Err(unknown.into()),
        };
        let standing = standing.map_err(|error| convert::unreadable(&self.broker, &error, &at))?;
        Ok(Response::new(convert::log_standing(standing)))
    }

    async fn find_offset(
        &self,
        request: Request<proto::FindOffsetRequest>,
    ) -> Result<Response<proto::FindOffsetResponse>, Status> {
        let request = request.into_inner();
        let (target, query, isolation, reader_epoch) = wire::offsets::decode_request(&request)?;
        let found = match convert::find(&self.broker, &target) {
            Ok(found) => list_offset(&found, query, isolation, reader_epoch).await,
            Err(unknown) => Err(unknown.into()),
        };
        let found = found.map_err(|error| convert::unreadable(&self.broker, &error, &target.at))?;
        Ok(Response::new(wire::offsets::encode_response(found)))
    }

    async fn count_losses(
        &self,
        request: Request<proto::CountLossesRequest>,
    ) -> Result<Response<proto::CountLossesResponse>, Status> {
        let topics = self.broker.count_losses(request.into_inner().topics).await;
        Ok(Response::new(proto::CountLossesResponse { topics }))
    }

    async fn init_producer(
        &self,
        _: Request<proto::InitProducerRequest>,
    ) -> Result<Response<proto::InitProducerResponse>, Status> {
        let producer_id = self.broker.new_producer_id().await?;
        let answer = proto::InitProducerResponse { producer_id: producer_id.0, producer_epoch: 0 };
        Ok(Response::new(answer))
    }

    async fn describe_storage(
        &self,
        request: Request<proto::DescribeStorageRequest>,
    ) -> Result<Response<proto::DescribeStorageResponse>, Status> {
        let report = self.broker.storage_report(request.into_inner().sizes).await;
        Ok(Response::new(wire::encode_storage(report)))
    }

    async fn maintain_replicas(
        &self,
        request: Request<proto::MaintainReplicasRequest>,
    ) -> Result<Response<proto::MaintainReplicasResponse>, Status> {
        let call = wire::maintenance::decode_request(request.into_inner())?;
        let replicas = self.broker.maintain_replicas(call).await;
        Ok(Response::new(proto::MaintainReplicasResponse { replicas }))
    }

    async fn describe_bucket(
        &self,
        _: Request<admin::DescribeBucketRequest>,
    ) -> Result<Response<admin::DescribeBucketResponse>, Status> {
        Ok(Response::new(self.broker.describe_bucket().await?))
    }

    async fn erase_backups(
        &self,
        _: Request<proto::EraseBackupsRequest>,
    ) -> Result<Response<proto::Remainders>, Status> {
        Ok(Response::new(self.broker.backups()?.erase_backups().await.map_err(Error::from)?))
    }

    async fn erase_replicas(
        &self,
        request: Request<proto::EraseReplicasRequest>,
    ) -> Result<Response<proto::Remainders>, Status> {
        let proto::EraseReplicasRequest { index, topics } = request.into_inner();
        Ok(Response::new(self.broker.erase_replicas(LogIndex(index), topics).await))
    }

    async fn share(
        &self,
        request: Request<proto::ShareRequest>,
    ) -> Result<Response<proto::ShareResponse>, Status> {
        let call = wire::share::decode_call(request.into_inner())?;
        Ok(Response::new(wire::share::encode_answer(
            self.broker.share_partitions.share(call).await,
        )))
    }

    async fn await_share(
        &self,
        request: Request<proto::AwaitShareRequest>,
    ) -> Result<Response<proto::AwaitShareResponse>, Status> {
        let mut closing = self.closing.clone();
        tokio::select! {
            waited = self.wait_for_share(request.into_inner()) => waited?,
            _ = closing.wait_for(|is_closing| *is_closing) => {}
        }
        Ok(Response::new(proto::AwaitShareResponse {}))
    }

    async fn describe_windows(
        &self,
        request: Request<proto::DescribeWindowsRequest>,
    ) -> Result<Response<proto::DescribeWindowsResponse>, Status> {
        let proto::DescribeWindowsRequest { group, partitions, examine } = request.into_inner();
        let (group, manager) = (group.as_str().into(), &self.broker.share_partitions);
        let partitions = partitions.into_iter().map(|at| wire::share::decode_partition(Some(at)));
        let partitions = partitions.collect::<Result<Vec<_>, _>>()?;
        let mut found =
            if examine { manager.examine(&group, &partitions).await } else { Vec::new() };
        found
            .extend(partitions.iter().filter_map(|at| Some((*at, manager.describe(&group, *at)?))));
        let windows = found.into_iter().map(|(at, status)| proto::DescribedWindow {
            at: Some(wire::share::encode_partition(at)),
            window: Some(wire::share::encode_status(status)),
        });
        Ok(Response::new(proto::DescribeWindowsResponse { windows: windows.collect() }))
    }

    async fn await_metadata(
        &self,
        request: Request<proto::AwaitMetadataRequest>,
    ) -> Result<Response<proto::AwaitMetadataResponse>, Status> {
        self.broker.served(LogIndex(request.into_inner().index)).await;
        let index = self.broker.served_index().0;
        Ok(Response::new(proto::AwaitMetadataResponse { index }))
    }
}
