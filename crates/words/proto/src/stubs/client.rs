//! The calling side of every service.

use std::marker::PhantomData;

use bytes::Bytes;
use futures_util::Stream;
use tonic::body::Body;
use tonic::client::{Grpc, GrpcService};
use tonic::codec::CompressionEncoding;
use tonic::codegen::StdError;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::{Request, Response, Status, Streaming};

use super::Reply;
use super::codec::{Codec, Decode, Encode, Untyped};

/// What carries calls to a service: a connection, or a service of this process.
pub trait Transport:
    GrpcService<Body, Error: Into<StdError>, Future: Send, ResponseBody = Body> + Send
{
}

impl<T> Transport for T where
    T: GrpcService<Body, Error: Into<StdError>, Future: Send, ResponseBody = Body> + Send
{
}

/// Calls the methods `M` of one service through `T`.
#[derive(Debug, Clone)]
pub struct Client<M, T> {
    grpc: Grpc<T>,
    methods: PhantomData<M>,
}

impl<M, T: Transport> Client<M, T> {
    pub fn new(transport: T) -> Self {
        Self { grpc: Grpc::new(transport), methods: PhantomData }
    }

    /// Compresses requests. A server that does not know the encoding refuses them.
    #[must_use]
    pub fn send_compressed(self, encoding: CompressionEncoding) -> Self {
        Self { grpc: self.grpc.send_compressed(encoding), ..self }
    }

    /// Lets the server compress responses.
    #[must_use]
    pub fn accept_compressed(self, encoding: CompressionEncoding) -> Self {
        Self { grpc: self.grpc.accept_compressed(encoding), ..self }
    }

    /// Limits a response, in bytes. The default is 4 MiB.
    #[must_use]
    pub fn max_decoding_message_size(self, bytes: usize) -> Self {
        Self { grpc: self.grpc.max_decoding_message_size(bytes), ..self }
    }

    /// Limits a request, in bytes. By default there is no limit.
    #[must_use]
    pub fn max_encoding_message_size(self, bytes: usize) -> Self {
        Self { grpc: self.grpc.max_encoding_message_size(bytes), ..self }
    }

    pub(crate) fn unary<R: Decode>(
        &mut self,
        path: &'static str,
        request: Request<impl Encode>,
    ) -> Reply<'_, R> {
        decoded(untyped(&mut self.grpc, path, request.map(Untyped::new)))
    }

    pub(crate) fn server_streaming<R: Decode>(
        &mut self,
        path: &'static str,
        request: Request<impl Encode>,
    ) -> Reply<'_, Streaming<R>> {
        let (grpc, request) = (&mut self.grpc, request.map(Untyped::new));
        Box::pin(async move {
            let path = ready(grpc, path).await?;
            grpc.server_streaming(request, path, Codec::CLIENT).await
        })
    }

    pub(crate) fn client_streaming<R: Decode>(
        &mut self,
        path: &'static str,
        requests: Request<impl Stream<Item: Encode> + Send + 'static>,
    ) -> Reply<'_, R> {
        let grpc = &mut self.grpc;
        Box::pin(async move {
            let path = ready(grpc, path).await?;
            grpc.client_streaming(requests, path, Codec::CLIENT).await
        })
    }

    pub(crate) fn streaming<R: Decode>(
        &mut self,
        path: &'static str,
        requests: Request<impl Stream<Item: Encode> + Send + 'static>,
    ) -> Reply<'_, Streaming<R>> {
        let grpc = &mut self.grpc;
        Box::pin(async move {
            let path = ready(grpc, path).await?;
            grpc.streaming(requests, path, Codec::CLIENT).await
        })
    }
}

/// The part of a unary call that is the same for all methods.
fn untyped<'a>(
    grpc: &'a mut Grpc<impl Transport>,
    path: &'static str,
    request: Request<Untyped>,
) -> Reply<'a, Bytes> {
    Box::pin(async move {
        let path = ready(grpc, path).await?;
        grpc.unary(request, path, Codec::CLIENT).await
    })
}

fn decoded<R: Decode>(reply: Reply<'_, Bytes>) -> Reply<'_, R> {
    Box::pin(async move {
        let (metadata, bytes, extensions) = reply.await?.into_parts();
        Ok(Response::from_parts(metadata, R::decode_response(bytes)?, extensions))
    })
}

/// Waits until the transport takes a call.
async fn ready(
    grpc: &mut Grpc<impl Transport>,
    path: &'static str,
) -> Result<PathAndQuery, Status> {
    match grpc.ready().await {
        Ok(()) => Ok(PathAndQuery::from_static(path)),
        Err(error) => Err(Status::unknown(format!("Service was not ready: {}", error.into()))),
    }
}
