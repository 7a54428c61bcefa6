//! Injects the faults that a test has ordered into gRPC calls, and so into the HTTP API. Only `thalweg dev` has them.
//!
//! | method | what counts as a call |
//! |---|---|
//! | unary | the call |
//! | `ProduceStream` | each request. The pipeline injects these, because an error fails only its own request. |
//! | another stream | its opening together with its first response, and each later response |

use std::future::pending;
use std::sync::Arc;

use futures_util::stream;
use http::{HeaderMap, Request, Response};
use http_body::Frame;
use http_body_util::{BodyExt as _, StreamBody};
use thalweg_kafka::faults::{CloseFlag, Fault, Faults, Target};
use thalweg_rpc::{ClientId, Error, GrpcService};
use tokio::time::sleep;
use tonic::Status;
use tonic::body::Body;
use tower::{Service as _, service_fn};

use crate::streams::{FETCH_STREAM_PATH, PRODUCE_STREAM_PATH, READ_PATH, STREAM_PATHS};

/// The faults of one call or stream.
pub(crate) struct Injector {
    faults: Faults,
    path: String,
    client_id: ClientId,
    close_flag: Option<CloseFlag>,
}

/// The client gets this in place of a response.
pub(crate) enum Failure {
    Error(Error),
    Closed,
}

/// Follows the messages in a body. A stream that ended within one would look corrupt to its client.
#[derive(Default)]
struct Framing {
    prefix: Vec<u8>,
    missing_bytes: usize,
}

pub(crate) fn faulty(service: GrpcService, faults: Faults) -> GrpcService {
    GrpcService::new(service_fn(move |request: Request<Body>| {
        let path = match request.extensions().get() {
            Some(Target::Grpc(path)) => path,
            _ => request.uri().path(),
        };
        let injector = Injector {
            faults: faults.clone(),
            path: path.to_owned(),
            client_id: ClientId::of(request.headers()),
            close_flag: request.extensions().get().cloned(),
        };
        injector.call(service.clone(), request)
    }))
}

/// Whether a call with this fault takes effect.
pub(crate) fn is_applied(fault: Option<Fault>) -> bool {
    !matches!(fault, Some(Fault::Silent | Fault::Close | Fault::Error(_)))
}

impl Injector {
    pub(crate) fn strike(&self) -> Option<Fault> {
        let strike = |path: &str| self.faults.strike_grpc(path, self.client_id.as_str());
        // Users' tests order the faults of an event stream under the name of FetchStream. Only requests over HTTP have the flag.
        let is_event_stream = self.path == READ_PATH && self.close_flag.is_some();
        strike(&self.path).or_else(|| is_event_stream.then(|| strike(FETCH_STREAM_PATH))?)
    }

    /// Holds a response back for as long as its fault says. Returns `Ok` if it may then be sent.
    pub(crate) async fn hold(&self, fault: Option<Fault>) -> Result<(), Failure> {
        let error = |code| Error::new(code, "a test has ordered this fault");
        let waited = match fault {
            None => Some(()),
            Some(Fault::Error(code)) => return Err(Failure::Error(error(code))),
            // Clients rely on the outcome, so it must be true whatever the code is.
            Some(Fault::ErrorAfterApplying(code)) => {
                return Err(Failure::Error(error(code).outcome_unknown()));
            }
            Some(Fault::Delay(delay)) => self.faults.unless_stopping(sleep(delay)).await,
            Some(Fault::Silent | Fault::SilentAfterApplying) => {
                self.faults.unless_stopping(pending()).await
            }
            Some(_) => None,
        };
        waited.ok_or_else(|| {
            self.close_flag.iter().for_each(CloseFlag::set);
            Failure::Closed
        })
    }

    async fn call(
        self,
        mut service: GrpcService,
        mut request: Request<Body>,
    ) -> Result<Response<Body>, !> {
        if self.path == PRODUCE_STREAM_PATH {
            request.extensions_mut().insert(Arc::new(self));
            return service.call(request).await;
        }
        let (fault, mut response) = (self.strike(), Response::default());
        if is_applied(fault) {
            response = service.call(request).await?;
            let is_refused = response.headers().contains_key("grpc-status");
            if STREAM_PATHS.contains(&self.path.as_str()) && !is_refused {
                return Ok(response.map(|body| self.responses(body, fault)));
            }
        }
        Ok(match self.hold(fault).await {
            Ok(()) => response,
            Err(failure) => Status::from(failure).into_http(),
        })
    }

    /// `first` has struck the stream's opening.
    fn responses(self, body: Body, first: Option<Fault>) -> Body {
        let state = Some((self, body, Framing::default(), first));
        Body::new(StreamBody::new(stream::unfold(state, |state| async move {
            let (injector, mut body, mut framing, mut first) = state?;
            let frame = body.frame().await?;
            let data = frame.as_ref().ok().and_then(Frame::data_ref);
            if data.is_some_and(|data| framing.begins_message(data))
                && let Err(failure) =
                    injector.hold(first.take().or_else(|| injector.strike())).await
            {
                let mut trailers = HeaderMap::new();
                let added = Status::from(failure).add_header(&mut trailers);
                return Some((added.map(|()| Frame::trailers(trailers)), None));
            }
            Some((frame, Some((injector, body, framing, first))))
        })))
    }
}

impl From<Failure> for Status {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::Error(error) => error.into(),
            // gRPC libraries report a lost connection with this code, and without our detail.
            Failure::Closed => Self::unavailable("the connection was lost, as a test has ordered"),
        }
    }
}

impl Framing {
    /// Takes the body's next bytes, and returns whether the first of them begins a message.
    fn begins_message(&mut self, mut data: &[u8]) -> bool {
        let begins = self.prefix.is_empty() && self.missing_bytes == 0 && !data.is_empty();
        loop {
            let skipped = self.missing_bytes.min(data.len());
            self.missing_bytes -= skipped;
            let [byte, rest @ ..] = &data[skipped..] else { return begins };
            data = rest;
            self.prefix.push(*byte);
            if let [_is_compressed, a, b, c, d] = self.prefix[..] {
                self.missing_bytes = u32::from_be_bytes([a, b, c, d]) as usize;
                self.prefix.clear();
            }
        }
    }
}
