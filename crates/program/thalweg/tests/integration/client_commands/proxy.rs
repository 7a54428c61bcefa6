//! A proxy in front of a server's gRPC listener. It makes batches and offset queries fail on demand and cuts lists into pages of one entry.
//!
//! Every other call passes unread, so a new call needs no change here.

use std::collections::VecDeque;
use std::marker::PhantomData;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};

use futures_util::StreamExt as _;
use futures_util::future::BoxFuture;
use thalweg_proto::admin::v1::admin_client::AdminClient;
use thalweg_proto::admin::v1::admin_server::AdminServer;
use thalweg_proto::admin::v1::{ListGroupsRequest, ListTopicsRequest};
use thalweg_proto::consumer::v1::ListOffsetsRequest;
use thalweg_proto::consumer::v1::consumer_client::ConsumerClient;
use thalweg_proto::consumer::v1::consumer_server::ConsumerServer;
use thalweg_proto::producer::v1::produce_stream_response::Result as Answer;
use thalweg_proto::producer::v1::producer_client::ProducerClient;
use thalweg_proto::producer::v1::producer_server::ProducerServer;
use thalweg_proto::producer::v1::{ProduceRequest, ProduceStreamResponse};
use thalweg_proto::security::v1::security_server::SecurityServer;
use thalweg_rpc::{Error, MESSAGE_BYTES_MAX, Routes, Server, ServerHandle, ServerOptions, channel};
use thalweg_types::ErrorCode;
use tonic::body::Body;
use tonic::codegen::http;
use tonic::server::{Grpc, NamedService};
use tonic::transport::Channel;
use tonic::{Request, Response, Status, Streaming};
use tonic_prost::ProstCodec;
use tower::{ServiceExt as _, service_fn};

/// What happens to a batch instead of an acknowledgement.
#[derive(Clone, Copy)]
pub(crate) enum Mishap {
    /// It is not stored, and the answer says that it may work later.
    Refused,
    /// It is stored, and the answer says that nobody knows.
    Unknown,
    /// It is stored, and the stream ends before the answer.
    Broken,
}

pub(crate) struct Proxy {
    pub(crate) server: Channel,
    /// What happens to the next batches, one each; `None`: all goes well.
    mishaps: Mutex<VecDeque<Option<Mishap>>>,
    stored: AtomicUsize,
    /// So many ListOffsets calls are answered as by a leader that was just elected.
    pub(crate) unready_lists: AtomicUsize,
}

impl Proxy {
    /// Must be called within a tokio runtime.
    pub(crate) fn start(server: SocketAddr) -> (Arc<Self>, ServerHandle) {
        let server = channel(&server.to_string()).expect("an address");
        let proxy = Arc::new(Self {
            server,
            mishaps: Mutex::default(),
            stored: 0.into(),
            unready_lists: 0.into(),
        });
        let routes = Routes::new()
            .with(Named::<AdminServer<()>>(Arc::clone(&proxy), PhantomData))
            .with(Named::<ProducerServer<()>>(Arc::clone(&proxy), PhantomData))
            .with(Named::<SecurityServer<()>>(Arc::clone(&proxy), PhantomData))
            .with(Named::<ConsumerServer<()>>(Arc::clone(&proxy), PhantomData));
        let handle =
            Server::new(ServerOptions::default()).serve(([127, 0, 0, 1], 0).into(), routes);
        (proxy, handle.expect("a free port"))
    }

    /// Lets these happen to the next batches that come, one each.
    pub(crate) fn mishaps(&self, mishaps: &[Option<Mishap>]) {
        self.mishaps.lock().expect("no panic while locked").extend(mishaps);
    }

    /// How many batches were acknowledged since the last call.
    pub(crate) fn take_batch_count(&self) -> usize {
        self.stored.swap(0, Ordering::SeqCst)
    }

    async fn answer(self: Arc<Self>, call: http::Request<Body>) -> http::Response<Body> {
        let admin = || AdminClient::new(self.server.clone());
        match call.uri().path().rsplit('/').next() {
            Some("ListTopics") => {
                let list = service_fn(|asked: Request<ListTopicsRequest>| async {
                    admin()
                        .list_topics(ListTopicsRequest { page_size: 1, ..asked.into_inner() })
                        .await
                });
                Grpc::new(ProstCodec::default()).unary(list, call).await
            }
            Some("ListGroups") => {
                let list = service_fn(|asked: Request<ListGroupsRequest>| async {
                    admin()
                        .list_groups(ListGroupsRequest { page_size: 1, ..asked.into_inner() })
                        .await
                });
                Grpc::new(ProstCodec::default()).unary(list, call).await
            }
            Some("ListOffsets") if self.unready_lists.load(Ordering::SeqCst) > 0 => {
                self.unready_lists.fetch_sub(1, Ordering::SeqCst);
                let list = service_fn(|asked: Request<ListOffsetsRequest>| async {
                    let mut client = ConsumerClient::new(self.server.clone());
                    let mut listed = client.list_offsets(asked.into_inner()).await?;
                    for partition in &mut listed.get_mut().offsets {
                        partition.error =
                            Some(Error::from(ErrorCode::OffsetNotAvailable).to_detail());
                    }
                    Ok::<_, Status>(listed)
                });
                Grpc::new(ProstCodec::default()).unary(list, call).await
            }
            Some("ProduceStream") => {
                let produce = service_fn(|asked: Request<Streaming<ProduceRequest>>| {
                    let proxy = Arc::clone(&self);
                    let numbered = asked.into_inner().enumerate();
                    let answers =
                        numbered.then(move |one| Arc::clone(&proxy).produce(one.0, one.1));
                    std::future::ready(Ok(Response::new(answers.boxed())))
                });
                let grpc = Grpc::new(ProstCodec::default());
                grpc.max_decoding_message_size(MESSAGE_BYTES_MAX).streaming(produce, call).await
            }
            _ => self.server.clone().oneshot(call).await.expect("the server runs"),
        }
    }

    async fn produce(
        self: Arc<Self>,
        index: usize,
        request: Result<ProduceRequest, Status>,
    ) -> Result<ProduceStreamResponse, Status> {
        let (request, mut client) = (request?, ProducerClient::new(self.server.clone()));
        let due = self.mishaps.lock().expect("no panic while locked").pop_front().flatten();
        let error = |code| Error::new(code, "as the test wants it");
        let produced = match due {
            Some(Mishap::Refused) => Err(error(ErrorCode::NotLeaderOrFollower).not_applied()),
            _ => Box::pin(client.produce(request)).await.map_err(Error::from),
        };
        let result = match (due, produced) {
            (Some(Mishap::Broken), _) => return Err(Status::unavailable("as the test wants it")),
            (_, Err(error)) => Answer::Error(error.to_detail()),
            (Some(_), Ok(_)) => {
                Answer::Error(error(ErrorCode::RequestTimedOut).outcome_unknown().to_detail())
            }
            (None, Ok(produced)) => {
                self.stored.fetch_add(1, Ordering::SeqCst);
                Answer::Produced(produced.into_inner())
            }
        };
        Ok(ProduceStreamResponse { request_index: index as u64, result: Some(result) })
    }
}

/// The proxy under the name of the service `S`.
#[derive(Clone)]
struct Named<S>(Arc<Proxy>, PhantomData<S>);

impl<S: NamedService> NamedService for Named<S> {
    const NAME: &'static str = S::NAME;
}

impl<S> tower::Service<http::Request<Body>> for Named<S> {
    type Response = http::Response<Body>;
    type Error = !;
    type Future = BoxFuture<'static, Result<Self::Response, !>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), !>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, call: http::Request<Body>) -> Self::Future {
        let proxy = Arc::clone(&self.0);
        Box::pin(async move { Ok(proxy.answer(call).await) })
    }
}
