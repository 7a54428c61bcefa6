//! The answering side of every service.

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

const ENCODINGS: [(&str, CompressionEncoding); 2] =
    [("gzip", CompressionEncoding::Gzip), ("zstd", CompressionEncoding::Zstd)];

/// Serves the methods `M` of one service, which `T` implements.
pub struct Server<M, T> {
    service: Arc<T>,
    options: Options,
    methods: PhantomData<M>,
}

#[derive(Debug, Clone, Copy, Default)]
struct Options {
    encodings: EnabledCompressionEncodings,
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
pub type Answer = BoxFuture<'static, Result<http::Response<Body>, !>>;

/// A method of `T` that takes `Q` and answers with `R`.
type Method<T, Q, R> = for<'a> fn(&'a T, Request<Q>) -> Reply<'a, R>;

/// A method together with its service, in the form that tonic calls.
struct Handler<T, Q, R>(Arc<T>, Method<T, Q, R>);

/// A handler that gets this body in place of the messages that tonic has read.
struct WithBody<T, R>(Handler<T, Body, R>, Body);

// ---- Server ------------------------------------------------------------------------------------------------------------------------

impl<M, T> Server<M, T> {
    pub fn new(service: T) -> Self {
        Self::from_arc(Arc::new(service))
    }

    pub fn from_arc(service: Arc<T>) -> Self {
        Self { service, options: Options::default(), methods: PhantomData }
    }

    /// Accepts requests in gzip and zstd, and compresses the responses of the callers that use one of them.
    #[must_use]
    pub fn with_compression(mut self) -> Self {
        ENCODINGS.into_iter().for_each(|(_, encoding)| self.options.encodings.enable(encoding));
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
    type Error = !;
    type Future = Answer;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), !>> {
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
        let sent = self.encodings(request.headers()).and_then(|[_, sent]| sent);
        let sent = sent.map(|_| self.encodings).unwrap_or_default();
        Grpc::new(Codec::server(request.extensions()))
            .apply_compression_config(self.encodings, sent)
            .apply_max_message_size_config(self.request_bytes_max, self.response_bytes_max)
    }

    fn requests<Q: Decode>(
        self,
        request: http::Request<Body>,
        encoding: Option<CompressionEncoding>,
    ) -> Request<Streaming<Q>> {
        let decoder = Codec::<Untyped, Q>::server(request.extensions());
        let bytes_max = self.request_bytes_max;
        Request::from_http(
            request.map(|it| Streaming::new_request(decoder, it, encoding, bytes_max)),
        )
    }

    /// The encodings of a call's requests and of its responses. `None` if the requests have one that is not accepted.
    ///
    /// Only a caller that compresses gets compressed responses. Many libraries announce gzip without being asked to, and records are often
    /// compressed already, so it would cost every fetch seconds of processor time per gigabyte.
    fn encodings(self, headers: &http::HeaderMap) -> Option<[Option<CompressionEncoding>; 2]> {
        let text = |name| headers.get(name).map(|value| value.to_str().unwrap_or_default());
        let named = |name: &str| {
            let encoding = ENCODINGS.into_iter().find(|(known, _)| *known == name.trim());
            encoding.map(|(_, encoding)| encoding).filter(|it| self.encodings.is_enabled(*it))
        };
        let Some(name) = text("grpc-encoding").filter(|name| *name != "identity") else {
            return Some([None; 2]);
        };
        let mut understood = text("grpc-accept-encoding").unwrap_or_default().split(',');
        Some([Some(named(name)?), understood.find_map(named)])
    }

    fn sliced<R: 'static, S>(
        self,
        messages: Result<S, Status>,
        encoding: Option<CompressionEncoding>,
    ) -> http::Response<Body>
    where
        S: Stream<Item = Result<Encoded<R>, Status>> + Send + 'static,
    {
        let bytes_max = self.response_bytes_max.unwrap_or(u32::MAX as usize);
        let name = ENCODINGS.into_iter().find(|(_, known)| Some(*known) == encoding);
        match (messages.map(|messages| messages.map_ok(|it| it.0)), name) {
            (Ok(messages), None) => slices::response(messages, bytes_max),
            (Ok(messages), Some((name, encoding))) => {
                let mut response = slices::compressed_response(messages, encoding, bytes_max);
                response
                    .headers_mut()
                    .insert("grpc-encoding", http::HeaderValue::from_static(name));
                response
            }
            (Err(status), _) => status.into_http(),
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

    /// Leaves it to the method to cut the request's body into messages. tonic still checks the encoding, and writes the responses.
    pub(crate) fn streaming_unread<R: Encode, S>(self, method: Method<T, Body, S>) -> Answer
    where
        S: Stream<Item = Result<R, Status>> + Send + 'static,
    {
        let Self { service, options, mut request } = self;
        let handler = WithBody(Handler(service, method), std::mem::take(request.body_mut()));
        Box::pin(async move { Ok(options.grpc(&request).streaming(handler, request).await) })
    }

    /// Sends the response without a copy, unless the caller compresses. No buffer outlives it.
    pub(crate) fn unary_encoded<Q: Decode, R: Send + 'static>(
        self,
        method: Method<T, Q, Encoded<R>>,
    ) -> Answer {
        let Some([received, sent]) = self.options.encodings(self.request.headers()) else {
            return self.refuse_encoding();
        };
        let Self { service, options, request } = self;
        let response = async move {
            let response = method(&service, only(options.requests(request, received)).await?);
            Ok(stream::iter([Ok(response.await?.into_inner())]))
        };
        Box::pin(async move { Ok(options.sliced(response.await, sent)) })
    }

    /// The same for a stream. tonic's encoder would keep a buffer of the largest message's size for as long as the stream is open.
    pub(crate) fn streaming_encoded<Q: Decode, R: 'static, S>(
        self,
        method: Method<T, Streaming<Q>, S>,
    ) -> Answer
    where
        S: Stream<Item = Result<Encoded<R>, Status>> + Send + 'static,
    {
        let Some([received, sent]) = self.options.encodings(self.request.headers()) else {
            return self.refuse_encoding();
        };
        let Self { service, options, request } = self;
        Box::pin(async move {
            let response = method(&service, options.requests(request, received)).await;
            Ok(options.sliced(response.map(Response::into_inner), sent))
        })
    }

    /// The same for a stream that answers one request.
    pub(crate) fn server_streaming_encoded<Q: Decode, R: 'static, S>(
        self,
        method: Method<T, Q, S>,
    ) -> Answer
    where
        S: Stream<Item = Result<Encoded<R>, Status>> + Send + 'static,
    {
        let Some([received, sent]) = self.options.encodings(self.request.headers()) else {
            return self.refuse_encoding();
        };
        let Self { service, options, request } = self;
        let response = async move {
            let response = method(&service, only(options.requests(request, received)).await?);
            response.await.map(Response::into_inner)
        };
        Box::pin(async move { Ok(options.sliced(response.await, sent)) })
    }

    /// tonic refuses the call before it reaches the method, in the same words as for any other.
    fn refuse_encoding(self) -> Answer {
        self.unary(|_, _| Box::pin(std::future::ready(Err(Status::unimplemented("")))))
    }

    pub(crate) fn unimplemented(self) -> Answer {
        Box::pin(std::future::ready(Ok(Status::unimplemented("").into_http())))
    }
}

/// The request of a call that has just one.
async fn only<Q: Decode>(requests: Request<Streaming<Q>>) -> Result<Request<Q>, Status> {
    let (metadata, extensions, mut messages) = requests.into_parts();
    let message = messages.message().await?;
    let message = message.ok_or_else(|| Status::internal(MISSING_MESSAGE))?;
    // HTTP/2 would reset a call that is answered before its request has ended.
    messages.trailers().await?;
    Ok(Request::from_parts(metadata, extensions, message))
}

/// The requests of an uncompressed stream, for a method that a service answers without its generated server.
pub fn requests<Q: Decode>(request: http::Request<Body>, bytes_max: usize) -> Streaming<Q> {
    let options = Options { request_bytes_max: Some(bytes_max), ..Options::default() };
    options.requests(request, None).into_inner()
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

impl<T: Send + Sync + 'static, R: 'static> Service<Request<Streaming<Bytes>>> for WithBody<T, R> {
    type Response = Response<R>;
    type Error = Status;
    type Future = Reply<'static, R>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Status>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Streaming<Bytes>>) -> Self::Future {
        self.0.call(request.map(|_| std::mem::take(&mut self.1)))
    }
}
