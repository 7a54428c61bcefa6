//! The Consumer service: reading by position or as a member of a group, and keeping how far groups have read.

mod credit;
mod fetch;
#[cfg(feature = "fuzzing")]
pub(crate) mod fuzzing;
mod get;
mod messages;
mod offsets;
mod read;
mod reader;
mod search;
mod stream;
mod subscribe;
mod table;

use std::sync::Arc;

use thalweg_proto::consumer::v1 as proto;
use thalweg_proto::stubs::Encoded;
use thalweg_rpc::context_of;
use tonic::{Request, Response, Status, Streaming};

use crate::groups::commit;
use crate::registry::Registry;
use crate::room::ResponseRoom;
use crate::shared::Shared;
use crate::streams::{self, Responses};
use messages::WAITING_MAX;

/// Implements `thalweg.consumer.v1.Consumer`.
pub(crate) struct ConsumerService(pub(crate) Arc<Shared>, pub(crate) Arc<Registry>);

#[tonic::async_trait]
impl proto::consumer_server::Consumer for ConsumerService {
    type ReadStream = Responses<Encoded<proto::ReadResponse>>;

    async fn read(
        &self,
        request: Request<proto::ReadRequest>,
    ) -> Result<Response<Self::ReadStream>, Status> {
        let (shared, registry) = (Arc::clone(&self.0), Arc::clone(&self.1));
        streams::open(request, |request, context, room| {
            streams::spawn(WAITING_MAX, |to| {
                read::read(shared, registry, request.into_inner(), context, room, to)
            })
        })
        .await
    }

    async fn fetch(
        &self,
        request: Request<proto::FetchRequest>,
    ) -> Result<Response<Encoded<proto::FetchResponse>>, Status> {
        let (context, room) = (context_of(&request), ResponseRoom::of(&request));
        let fetched = fetch::fetch(&self.0, request.into_inner(), &context, room);
        Ok(Response::new(fetched.await?))
    }

    type FetchStreamStream = Responses<Encoded<proto::FetchStreamResponse>>;

    async fn fetch_stream(
        &self,
        request: Request<Streaming<proto::FetchStreamRequest>>,
    ) -> Result<Response<Self::FetchStreamStream>, Status> {
        streams::open(request, |request, context, room| {
            streams::spawn(WAITING_MAX, |to| {
                stream::stream(Arc::clone(&self.0), request.into_inner(), context, room, to)
            })
        })
        .await
    }

    async fn search(
        &self,
        request: Request<proto::SearchRequest>,
    ) -> Result<Response<Encoded<proto::SearchResponse>>, Status> {
        let (context, room) = (context_of(&request), ResponseRoom::of(&request));
        let found = search::search(&self.0, &self.1, request.into_inner(), &context, room);
        Ok(Response::new(Encoded::of(&found.await?)))
    }

    async fn get(
        &self,
        request: Request<proto::GetRequest>,
    ) -> Result<Response<proto::GetResponse>, Status> {
        let (context, room) = (context_of(&request), ResponseRoom::of(&request));
        Ok(Response::new(get::get(&self.0, request.into_inner(), &context, &room).await?))
    }

    async fn list_offsets(
        &self,
        request: Request<proto::ListOffsetsRequest>,
    ) -> Result<Response<proto::ListOffsetsResponse>, Status> {
        let context = context_of(&request);
        Ok(Response::new(offsets::list(&self.0, request.into_inner(), &context).await?))
    }

    async fn commit(
        &self,
        request: Request<proto::CommitRequest>,
    ) -> Result<Response<proto::CommitResponse>, Status> {
        let context = context_of(&request);
        Ok(Response::new(commit::commit(&self.0, request.into_inner(), &context).await?))
    }

    async fn committed_offsets(
        &self,
        request: Request<proto::CommittedOffsetsRequest>,
    ) -> Result<Response<proto::CommittedOffsetsResponse>, Status> {
        let context = context_of(&request);
        Ok(Response::new(commit::committed(&self.0, request.into_inner(), &context).await?))
    }

    type SubscribeStream = Responses<Encoded<proto::SubscribeResponse>>;

    async fn subscribe(
        &self,
        request: Request<Streaming<proto::SubscribeRequest>>,
    ) -> Result<Response<Self::SubscribeStream>, Status> {
        streams::open(request, |request, context, room| {
            streams::spawn(WAITING_MAX, |to| {
                let (shared, registry) = (Arc::clone(&self.0), Arc::clone(&self.1));
                subscribe::subscribe(shared, registry, request.into_inner(), context, room, to)
            })
        })
        .await
    }
}
