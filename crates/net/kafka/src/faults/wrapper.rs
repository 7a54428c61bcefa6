//! A backend whose calls pass the ordered faults first.

use std::future::pending;
use std::sync::Arc;

use thalweg_types::ErrorCode;
use tokio::time::sleep;

use super::{Fault, Faults};
use crate::api::ApiTable;
use crate::backend::{Backend, Features, Reply, RequestContext};
use crate::messages::{FetchResponse, Request, Response};
use crate::recall::Recalls;

pub struct Faulty<B> {
    backend: Arc<B>,
    faults: Faults,
}

impl<B: Backend> Faulty<B> {
    pub fn new(backend: Arc<B>, faults: Faults) -> Self {
        Self { backend, faults }
    }

    /// The call's fault, or the reply that prepares the client's next call for it.
    fn strike(
        &self,
        context: &RequestContext,
        request: &Request,
    ) -> Result<Option<Fault>, Box<Reply>> {
        let mut orders = self.faults.orders.lock();
        let Some(placed) = orders.receive(context.api_key, context.client_id.as_deref()) else {
            return Ok(None);
        };
        let is_error = matches!(placed.order.fault, Fault::Error(_) | Fault::ErrorAfterApplying(_));
        // An incremental fetch need not name a partition that could carry the error. Without its session, the client names them all.
        if is_error && matches!(request, Request::Fetch(fetch) if fetch.session_epoch > 0) {
            let error_code = ErrorCode::FetchSessionIdNotFound.code();
            return Err(Box::new(FetchResponse { error_code, ..Default::default() }.into()));
        }
        placed.struck += 1;
        Ok(Some(placed.order.fault))
    }

    /// Nothing waits before the backend is called, so produce requests and commits keep their order.
    async fn inject(&self, fault: Fault, context: RequestContext, request: Request) -> Reply {
        let apply = |request| Box::pin(self.backend.handle(context.clone(), request));
        let (code, mut request) = match fault {
            Fault::Silent => return self.unless_stopping(pending()).await,
            Fault::SilentAfterApplying => {
                apply(request).await;
                return self.unless_stopping(pending()).await;
            }
            Fault::Close => return Reply::Close,
            Fault::CloseAfterApplying => {
                apply(request).await;
                return Reply::Close;
            }
            Fault::Delay(delay) => {
                let reply = apply(request).await;
                let delayed = async {
                    sleep(delay).await;
                    reply
                };
                return self.unless_stopping(delayed).await;
            }
            Fault::Error(code) => (code, request),
            Fault::ErrorAfterApplying(code) => {
                apply(request.clone()).await;
                (code, request)
            }
        };
        match &mut request {
            // Without a response, closing the connection is the only way to report an error.
            Request::Produce(produce) if produce.acks == 0 => Reply::Close,
            // Clients drop a response that lists no broker, so the real one is changed.
            Request::Metadata(metadata) => {
                metadata.allow_auto_topic_creation = false;
                refuse_topics(apply(request).await, code)
            }
            request => {
                request.refuse(code, context.api_version).map_or(Reply::Close, Reply::Response)
            }
        }
    }

    async fn unless_stopping(&self, reply: impl Future<Output = Reply>) -> Reply {
        self.faults.unless_stopping(reply).await.unwrap_or(Reply::Close)
    }
}

impl<B: Backend> Backend for Faulty<B> {
    fn apis(&self) -> &ApiTable {
        self.backend.apis()
    }

    fn features(&self) -> Features {
        self.backend.features()
    }

    fn is_short_of_memory(&self) -> bool {
        self.backend.is_short_of_memory()
    }

    fn recalls(&self) -> Option<&Recalls> {
        self.backend.recalls()
    }

    async fn handle(self: &Arc<Self>, context: RequestContext, request: Request) -> Reply {
        match self.strike(&context, &request) {
            Ok(None) => self.backend.handle(context, request).await,
            Ok(Some(fault)) => Box::pin(self.inject(fault, context, request)).await,
            Err(reply) => *reply,
        }
    }
}

fn refuse_topics(mut reply: Reply, code: ErrorCode) -> Reply {
    if let Reply::Response(Response::Metadata(metadata)) = &mut reply {
        for topic in &mut metadata.topics {
            topic.error_code = code.code();
            topic.partitions.clear();
        }
    }
    reply
}
