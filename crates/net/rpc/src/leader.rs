//! A channel that finds the leader: calls go to whichever of several nodes answers them.
//!
//! One of the nodes is the leader, and the others point to it. The channel remembers which node answered the last call, follows the
//! [`crate::LeaderHint`] of a refusal, and otherwise tries each node in turn, with growing waits, until the caller's deadline.
//!
//! ```text
//!  refused, surely not applied ──► the node named, or the next one
//!  nobody there                ──► the next one
//!  outcome unknown             ──► the next one if the call may be repeated; otherwise the call fails as unknown
//!  anything else               ──► the answer
//! ```
//!
//! When no node has answered the caller's heartbeats for longer than an election takes, calls that a client waits for fail at once.
//!
//! It replaces a [`Channel`] under a generated client. It looks only at the start of a response: if a stream breaks later, its reader must
//! open it again.

use std::collections::HashMap;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use http::{Request, Response};
use http_body_util::{BodyExt as _, Full};
use parking_lot::Mutex;
use thalweg_tls::Role;
use thalweg_types::{ErrorCode, Outcome};
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tonic::body::Body;
use tonic::transport::Channel;
use tonic::{Code, Status};
use tower::{Service, ServiceExt as _};

use crate::channel::InvalidEndpoint;
use crate::dialer::Dialer;
use crate::error::Error;
use crate::limits::REQUEST_BYTES_MAX;
use crate::stack::deadline::grpc_timeout;
use crate::stack::refusal;

/// Connections kept: those it began with, and where hints have pointed.
const CHANNELS_MAX: usize = 32;

/// A call given up sooner says nothing about the node that was asked.
const SILENCE_MIN: Duration = Duration::from_millis(200);

/// Longer than an election takes, even on a busy machine.
const ELECTION_TIME_MAX: Duration = Duration::from_secs(5);

/// For a call that any node can answer, while there is no leader.
const BRIEF_TIME_MAX: Duration = Duration::from_secs(2);

/// What a method does while there is no leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Leaderless {
    /// It keeps trying, and its answer shows that there is a leader again.
    Probes,
    /// It keeps trying.
    Waits,
    /// It tries for a moment, because any node can answer it.
    TriesBriefly,
    Fails,
}

/// How calls are tried.
#[derive(Debug, Clone, Copy)]
pub struct LeaderOptions {
    /// Whether the method of this path (`/package.Service/Method`) may be carried out twice without harm.
    pub repeatable: fn(&str) -> bool,
    pub leaderless: fn(&str) -> Leaderless,
    /// Longest time for a call that does not come with a time of its own.
    pub call_time_max: Duration,
    /// Longest time for one try of a call that may be repeated: then another node is asked.
    pub try_time_max: Duration,
    /// Wait after the first failed round of tries; doubled after every further one.
    pub wait_first: Duration,
    pub wait_max: Duration,
}

impl Default for LeaderOptions {
    fn default() -> Self {
        Self {
            repeatable: |_| false,
            leaderless: |_| Leaderless::Waits,
            call_time_max: Duration::from_secs(15),
            try_time_max: Duration::from_secs(2),
            wait_first: Duration::from_millis(50),
            wait_max: Duration::from_secs(1),
        }
    }
}

/// Cheap to clone: clones share connections and what was learnt.
#[derive(Debug, Clone)]
pub struct LeaderChannel(Kind);

#[derive(Debug, Clone)]
enum Kind {
    /// The only node there is: whatever it says is the answer.
    Fixed(Channel),
    Several(Arc<Several>),
}

#[derive(Debug)]
struct Several {
    dialer: Dialer,
    options: LeaderOptions,
    /// Those that it began with.
    endpoints: Vec<String>,
    known: Mutex<Known>,
    /// When the oldest probe began that has had no answer.
    probed_since: Mutex<Option<Instant>>,
}

#[derive(Debug)]
struct Known {
    /// Where the next call goes.
    current: String,
    /// The endpoints that it began with, then those that it has learnt.
    round: Vec<String>,
    /// Which of the round is asked when that does not help.
    next: usize,
    channels: HashMap<String, Channel>,
}

/// No endpoint was given, or one is not an address.
#[derive(Debug, thiserror::Error)]
pub enum InvalidEndpoints {
    #[error("at least one address is required")]
    Empty,
    #[error(transparent)]
    Invalid(#[from] InvalidEndpoint),
}

/// What one try came to.
enum Tried {
    Answered(Response<Body>),
    /// The call was not applied there, and this other node may be able to serve it.
    Elsewhere {
        hint: Option<String>,
        error: Error,
    },
    Unknown(Error),
}

impl LeaderChannel {
    /// Calls whichever of the controllers at `endpoints` (`host:port`) answers. Must be called within a tokio runtime.
    pub fn new(
        dialer: Dialer,
        endpoints: Vec<String>,
        options: LeaderOptions,
    ) -> Result<Self, InvalidEndpoints> {
        let current = endpoints.first().cloned().ok_or(InvalidEndpoints::Empty)?;
        let mut channels = HashMap::new();
        for endpoint in &endpoints {
            channels.insert(endpoint.clone(), dialer.channel(endpoint, Role::Controller)?);
        }
        let known = Mutex::new(Known { current, round: endpoints.clone(), next: 0, channels });
        let several = Several { dialer, options, endpoints, known, probed_since: Mutex::default() };
        Ok(Self(Kind::Several(Arc::new(several))))
    }

    /// Asks these too from now on, instead of those that it learnt before. The first ones stay, because they may be other names of the same nodes.
    pub fn learn(&self, endpoints: &[String]) {
        let Kind::Several(several) = &self.0 else { return };
        let new = endpoints.iter().filter(|endpoint| !several.endpoints.contains(endpoint));
        let round = several.endpoints.iter().chain(new.take(CHANNELS_MAX / 2));
        several.known.lock().round = round.cloned().collect();
    }

    /// False for a channel to a single node that lives and dies with the caller.
    pub fn can_be_lost(&self) -> bool {
        matches!(self.0, Kind::Several(_))
    }

    /// How this node reaches the controllers, and so how it reaches all other nodes.
    pub fn dialer(&self) -> Dialer {
        match &self.0 {
            Kind::Fixed(_) => Dialer::default(),
            Kind::Several(several) => several.dialer.clone(),
        }
    }
}

impl From<Channel> for LeaderChannel {
    fn from(channel: Channel) -> Self {
        Self(Kind::Fixed(channel))
    }
}

impl Service<Request<Body>> for LeaderChannel {
    type Response = Response<Body>;
    type Error = !;
    type Future = Pin<Box<dyn Future<Output = Result<Response<Body>, !>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), !>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let kind = self.0.clone();
        Box::pin(async move {
            Ok(match kind {
                Kind::Fixed(channel) => match channel.oneshot(request).await {
                    Ok(response) => response,
                    Err(error) => Status::from_error(Box::new(error)).into_http(),
                },
                Kind::Several(several) => several.call(request).await,
            })
        })
    }
}

impl Several {
    /// The error for a call that is not tried, or not tried again.
    fn no_quorum(&self) -> Option<Error> {
        let silence = self.probed_since.lock().map(|at| at.elapsed());
        let message = format!(
            "no controller has been active for {} s: the controllers have no quorum, or this node \
             cannot reach them. Metadata cannot change until then; run `thalweg doctor`",
            silence.filter(|time| *time >= ELECTION_TIME_MAX)?.as_secs()
        );
        Some(Error::new(ErrorCode::NotController, message).not_applied())
    }

    async fn call(&self, request: Request<Body>) -> Response<Body> {
        let leaderless = (self.options.leaderless)(request.uri().path());
        if leaderless == Leaderless::Probes {
            self.probed_since.lock().get_or_insert_with(Instant::now);
        }
        match self.no_quorum().filter(|_| leaderless == Leaderless::TriesBriefly) {
            Some(error) => timeout(BRIEF_TIME_MAX, self.try_in_turn(request, leaderless))
                .await
                .unwrap_or_else(|_| refusal(error)),
            None => self.try_in_turn(request, leaderless).await,
        }
    }

    async fn try_in_turn(&self, request: Request<Body>, leaderless: Leaderless) -> Response<Body> {
        let (parts, body) = request.into_parts();
        let body = match collect(body).await {
            Ok(body) => body,
            Err(status) => return status.into_http(),
        };
        let patience = grpc_timeout(&parts.headers).ok().flatten();
        let end = Instant::now() + patience.unwrap_or(self.options.call_time_max);
        let repeatable = (self.options.repeatable)(parts.uri.path());
        let mut wait = self.options.wait_first;
        let (mut tries, mut earlier) = (0, None::<String>);
        loop {
            // An earlier try with an unknown outcome does not matter, because only a call that may be repeated gets here after one.
            if let Some(error) = self.no_quorum().filter(|_| leaderless == Leaderless::Fails) {
                return refusal(error);
            }
            let target = self.known.lock().current.clone();
            let until =
                if repeatable { end.min(Instant::now() + self.options.try_time_max) } else { end };
            let mut given_up =
                GivenUp { several: self, target: &target, since: Some(Instant::now()) };
            let tried = self.try_at(&target, &parts, &body, until).await;
            given_up.since = None;
            drop(given_up);
            let (hint, mut error) = match tried {
                Tried::Answered(response) => {
                    self.probed_since.lock().take_if(|_| leaderless == Leaderless::Probes);
                    return response;
                }
                Tried::Elsewhere { hint, error } => (hint, error),
                Tried::Unknown(error) if repeatable => (None, error),
                Tried::Unknown(error) => return refusal(error),
            };
            // The last try may have had only a moment, and its timeout would hide why the others failed.
            match (error.code, &earlier) {
                (ErrorCode::RequestTimedOut, Some(earlier)) => {
                    error.message += &format!("; before that: {earlier}")
                }
                (ErrorCode::RequestTimedOut, None) => {}
                _ => earlier = Some(error.message.clone()),
            }
            tries += 1;
            let was_told = self.turn(&target, hint);
            // A round of tries that led nowhere, or a hint that may be going in circles.
            let pause =
                if was_told { tries > 1 } else { tries % self.known.lock().round.len() == 0 };
            let waited = if pause { jittered(wait) } else { Duration::ZERO };
            if Instant::now() + waited >= end {
                return refusal(error);
            }
            if pause {
                sleep(waited).await;
                wait = (wait * 2).min(self.options.wait_max);
                // The wait may have been longer than asked for: a try without time would only make a sure outcome an unknown one.
                if Instant::now() >= end {
                    return refusal(error);
                }
            }
        }
    }

    async fn try_at(
        &self,
        target: &str,
        parts: &http::request::Parts,
        body: &Bytes,
        until: Instant,
    ) -> Tried {
        let channel = match self.channel(target) {
            Ok(channel) => channel,
            Err(error) => {
                let error = Error::new(ErrorCode::BrokerNotAvailable, error.to_string());
                return Tried::Elsewhere { hint: None, error: error.not_applied() };
            }
        };
        let mut request = Request::new(Body::new(Full::new(body.clone())));
        *request.method_mut() = parts.method.clone();
        *request.uri_mut() = parts.uri.clone();
        *request.version_mut() = parts.version;
        *request.headers_mut() = parts.headers.clone();
        let began = Instant::now();
        match timeout_at(until, channel.oneshot(request)).await {
            Ok(Ok(response)) => judge(response),
            Ok(Err(error)) => {
                let error = Error::from(Status::from_error(Box::new(error)));
                match error.outcome {
                    Outcome::NotApplied => Tried::Elsewhere { hint: None, error },
                    Outcome::Unknown => Tried::Unknown(error),
                }
            }
            Err(_) => Tried::Unknown(Error::timed_out(began.elapsed()).outcome_unknown()),
        }
    }

    fn channel(&self, endpoint: &str) -> Result<Channel, InvalidEndpoint> {
        let mut known = self.known.lock();
        if let Some(channel) = known.channels.get(endpoint) {
            return Ok(channel.clone());
        }
        if known.channels.len() >= CHANNELS_MAX {
            known.channels.retain(|kept, _| self.endpoints.contains(kept));
        }
        let channel = self.dialer.channel(endpoint, Role::Controller)?;
        known.channels.insert(endpoint.to_owned(), channel.clone());
        Ok(channel)
    }

    /// Moves on to the node that the refusal points to, or else to the next one. Returns whether it followed a hint.
    fn turn(&self, from: &str, hint: Option<String>) -> bool {
        let mut known = self.known.lock();
        if let Some(hint) = hint.filter(|hint| hint != from) {
            known.current = hint;
            return true;
        }
        // Unless another call has found a better one meanwhile.
        if known.current == from {
            known.next = (known.next + 1) % known.round.len();
            known.current = known.round[known.next].clone();
        }
        false
    }
}

/// Moves on to the next node if the caller gives up before the try times out. Otherwise every new call would go to the same silent node.
struct GivenUp<'a> {
    several: &'a Several,
    target: &'a str,
    /// `None` once the try has ended by itself.
    since: Option<Instant>,
}

impl Drop for GivenUp<'_> {
    fn drop(&mut self) {
        if self.since.is_some_and(|since| since.elapsed() >= SILENCE_MIN) {
            self.several.turn(self.target, None);
        }
    }
}

/// The whole of a request's body, so that it can be sent again: one message, which exists already.
async fn collect(mut body: Body) -> Result<Bytes, Status> {
    let mut whole = BytesMut::new();
    while let Some(frame) = body.frame().await {
        let data = frame?.into_data().unwrap_or_default();
        if whole.len() + data.len() > REQUEST_BYTES_MAX {
            return Err(Status::resource_exhausted("the request is too large to be retried"));
        }
        whole.extend_from_slice(&data);
    }
    Ok(whole.freeze())
}

fn judge(response: Response<Body>) -> Tried {
    let failed = Status::from_header_map(response.headers()).filter(|it| it.code() != Code::Ok);
    let Some(status) = failed else { return Tried::Answered(response) };
    let error = Error::from(status);
    match (error.code, error.outcome) {
        (ErrorCode::NotController, Outcome::NotApplied) => {
            let hint = error.leader.as_ref().and_then(|leader| leader.endpoint.clone());
            Tried::Elsewhere { hint, error }
        }
        (ErrorCode::RequestTimedOut | ErrorCode::NetworkException, Outcome::Unknown) => {
            Tried::Unknown(error)
        }
        _ => Tried::Answered(response),
    }
}

/// Between half and all of it, so that callers who failed together do not come again together.
fn jittered(wait: Duration) -> Duration {
    let dice = thalweg_env::simulation::entropy() >> 32;
    wait / 2 + wait.mul_f64((dice as f64) / f64::from(u32::MAX) / 2.0)
}

#[cfg(test)]
mod tests;
