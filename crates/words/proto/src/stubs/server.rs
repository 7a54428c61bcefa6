//! The answering side of every service.

use std::convert::Infallible;
use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::{Stream, TryStreamExt as _, stream};
use tonic::body::Body;
use tonic::codec::{CompressionEncoding, EnabledCompressionEncodings};
use tonic::codegen::{Service, http};
use tonic::server::{Grpc, NamedService};
use tonic::{Request, Response, Status, Streaming};

use super::codec::{Codec, Decode, Encode, Untyped};
use super::{Encoded, Reply, slices};

/// In tonic's words, so that the error does not depend on who has read the request.
const MISSING_MESSAGE: &str = "Missing request message.";

/// Serves the methods `M` of one service, which `T` implements.
pub struct Server<M, T> {
    service: Arc<T>,
    options: Options,
    methods: PhantomData<M>,
}

#[derive(Debug, Clone, Copy, Default)]
struct Options {
    accepted: EnabledCompressionEncodings,
    sent: EnabledCompressionEncodings,
    request_bytes_max: Option<usize>,
    response_bytes_max: Option<usize>,
}

/// Finds the method that a call names. The build script implements it for each service.
pub trait Dispatch<T> {
    fn dispatch(call: Call<T>) -> Answer;
}

/// A call that has arrived.
pub struct Call<T> {
    service: Arc<T>,
    options: Options,
    request: http::Request<Body>,
}

/// The HTTP response to a [`Call`].
pub type Answer = BoxFuture<'static, Result<http::Response<Body>, Infallible>>;

/// A method of `T` that takes `Q` and answers with `R`.
type Method<T, Q, R> = for<'a> fn(&'a T, Request<Q>) -> Reply<'a, R>;

/// A method together with its service, in the form that tonic calls.
struct Handler<T, Q, R>(Arc<T>, Method<T, Q, R>);

// ---- Server ------------------------------------------------------------------------------------------------------------------------

impl<M, T> Server<M, T> {
    pub fn new(service: T) -> Self {
        Self::from_arc(Arc::new(service))
    }

    pub fn from_arc(service: Arc<T>) -> Self {
        Self { service, options: Options::default(), methods: PhantomData }
    }

    /// Accepts requests that are compressed in this way.
    #[must_use]
    pub fn accept_compressed(mut self, encoding: CompressionEncoding) -> Self {
        self.options.accepted.enable(encoding);
        self
    }

    /// Compresses responses for callers that accept this encoding.
    #[must_use]
    pub fn send_compressed(mut self, encoding: CompressionEncoding) -> Self {
        self.options.sent.enable(encoding);
        self
    }

    /// Limits a request, in bytes. The default is 4 MiB.
    #[must_use]
    pub fn max_decoding_message_size(mut self, bytes: usize) -> Self {
        self.options.request_bytes_max = Some(bytes);
        self
    }

    /// Limits a response, in bytes. By default there is no limit.
    #[must_use]
    pub fn max_encoding_message_size(mut self, bytes: usize) -> Self {
        self.options.response_bytes_max = Some(bytes);
        self
    }
}

impl<M: Dispatch<T>, T> Service<http::Request<Body>> for Server<M, T> {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = Answer;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Answer {
        M::dispatch(Call { service: Arc::clone(&self.service), options: self.options, request })
    }
}

impl<M: NamedService, T> NamedService for Server<M, T> {
    const NAME: &'static str = M::NAME;
}

impl<M, T> Clone for Server<M, T> {
    fn clone(&self) -> Self {
        Self { service: Arc::clone(&self.service), ..*self }
    }
}

impl<M: NamedService, T> fmt::Debug for Server<M, T> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_tuple(M::NAME).field(&self.options).finish()
    }
}

impl Options {
    fn grpc<E: Encode, D: Decode>(self, request: &http::Request<Body>) -> Grpc<Codec<E, D>> {
        Grpc::new(Codec::server(request.extensions()))
            .apply_compression_config(self.accepted, self.sent)
            .apply_max_message_size_config(self.request_bytes_max, self.response_bytes_max)
    }

    fn uncompressed<Q: Decode>(self, request: http::Request<Body>) -> Request<Streaming<Q>> {
        let decoder = Codec::<Untyped, Q>::server(request.extensions());
        let bytes_max = self.request_bytes_max;
        Request::from_http(request.map(|it| Streaming::new_request(decoder, it, None, bytes_max)))
    }

    fn sliced<R: 'static, S>(self, messages: Result<S, Status>) -> http::Response<Body>
    where
        S: Stream<Item = Result<Encoded<R>, Status>> + Send + 'static,
    {
        let bytes_max = self.response_bytes_max.unwrap_or(u32::MAX as usize);
        match messages {
            Ok(messages) => slices::response(messages.map_ok(|it| it.0), bytes_max),
            Err(status) => status.into_http(),
        }
    }
}

// ---- Call --------------------------------------------------------------------------------------------------------------------------

impl<T: Send + Sync + 'static> Call<T> {
    pub(crate) fn path(&self) -> &str {
        self.request.uri().path()
    }

    /// Every unary method of a service runs this one function. See [`decode_and_call`].
    #[inline(never)]
    pub(crate) fn unary(self, method: Method<T, Bytes, Untyped>) -> Answer {
        let Self { service, options, request } = self;
        Box::pin(async move {
            Ok(options.grpc(&request).unary(Handler(service, method), request).await)
        })
    }

    pub(crate) fn server_streaming<Q: Decode, R: Encode, S>(self, method: Method<T, Q, S>) -> Answer
    where
        S: Stream<Item = Result<R, Status>> + Send + 'static,
    {
        let Self { service, options, request } = self;
        let handler = Handler(service, method);
        Box::pin(async move { Ok(options.grpc(&request).server_streaming(handler, request).await) })
    }

    pub(crate) fn client_streaming<Q: Decode, R: Encode>(
        self,
        method: Method<T, Streaming<Q>, R>,
    ) -> Answer {
        let Self { service, options, request } = self;
        let handler = Handler(service, method);
        Box::pin(async move { Ok(options.grpc(&request).client_streaming(handler, request).await) })
    }

    pub(crate) fn streaming<Q: Decode, R: Encode, S>(
        self,
        method: Method<T, Streaming<Q>, S>,
    ) -> Answer
    where
        S: Stream<Item = Result<R, Status>> + Send + 'static,
    {
        let Self { service, options, request } = self;
        let handler = Handler(service, method);
        Box::pin(async move { Ok(options.grpc(&request).streaming(handler, request).await) })
    }

    /// Sends the response without a copy, unless the caller compresses.
    pub(crate) fn unary_encoded<Q: Decode, R: Encode>(
        self,
        method: Method<T, Q, Encoded<R>>,
    ) -> Answer {
        let is_compressed = self.is_compressed();
        let Self { service, options, request } = self;
        if is_compressed {
            let handler = Handler(service, method);
            return Box::pin(
                async move { Ok(options.grpc(&request).unary(handler, request).await) },
            );
        }
        let response = async move {
            let (metadata, extensions, mut messages) = options.uncompressed(request).into_parts();
            let message = messages.message().await?;
            let message = message.ok_or_else(|| Status::internal(MISSING_MESSAGE))?;
            // HTTP/2 would reset a call that is answered before its request has ended.
            messages.trailers().await?;
            let response = method(&service, Request::from_parts(metadata, extensions, message));
            Ok(stream::iter([Ok(response.await?.into_inner())]))
        };
        Box::pin(async move { Ok(options.sliced(response.await)) })
    }

    /// Sends the responses without a copy, unless the caller compresses.
    pub(crate) fn streaming_encoded<Q: Decode, R: Encode, S>(
        self,
        method: Method<T, Streaming<Q>, S>,
    ) -> Answer
    where
        S: Stream<Item = Result<Encoded<R>, Status>> + Send + 'static,
    {
        if self.is_compressed() {
            return self.streaming(method);
        }
        let Self { service, options, request } = self;
        Box::pin(async move {
            let response = method(&service, options.uncompressed(request)).await;
            Ok(options.sliced(response.map(Response::into_inner)))
        })
    }

    fn is_compressed(&self) -> bool {
        self.request.headers().get("grpc-encoding").is_some_and(|it| it != "identity")
    }

    pub(crate) fn unimplemented(self) -> Answer {
        Box::pin(std::future::ready(Ok(Status::unimplemented("").into_http())))
    }
}

/// The requests of an uncompressed stream, for a method that a service answers without its generated server.
pub fn requests<Q: Decode>(request: http::Request<Body>, bytes_max: usize) -> Streaming<Q> {
    let options = Options { request_bytes_max: Some(bytes_max), ..Options::default() };
    options.uncompressed(request).into_inner()
}

/// The part of a unary call that depends on its messages.
pub(crate) fn decode_and_call<T, Q: Decode, R: Encode>(
    service: &T,
    request: Request<Bytes>,
    method: Method<T, Q, R>,
) -> Reply<'_, Untyped> {
    let (metadata, extensions, bytes) = request.into_parts();
    let reply = Q::decode_request(bytes, extensions.get())
        .map(|message| method(service, Request::from_parts(metadata, extensions, message)));
    Box::pin(async move { Ok(reply?.await?.map(Untyped::new)) })
}

impl<T, Q, R> Service<Request<Q>> for Handler<T, Q, R>
where
    T: Send + Sync + 'static,
    Q: Send + 'static,
    R: 'static,
{
    type Response = Response<R>;
    type Error = Status;
    type Future = Reply<'static, R>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Status>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Q>) -> Self::Future {
        let (service, method) = (Arc::clone(&self.0), self.1);
        Box::pin(async move { method(&service, request).await })
    }
}
