//! At most so many calls at a time; the next one is refused at once.
//!
//! A call holds its place until the last frame of its answer, so streams count for as long as they live. Refusing beats queueing:
//! the caller learns within a round trip that it should slow down or go elsewhere, and the calls inside keep their speed.
//!
//! A service may have its own limit ([`Routes::with_apart`](crate::Routes::with_apart)), so that calls that wait for its calls cannot keep
//! them out. So may streams ([`StreamLimit`]), which are mostly idle.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::{FutureExt as _, TryFutureExt as _};
use http::Request;
use thalweg_types::ErrorCode;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::body::Body;

use super::{Answer, CallService, HEALTH_PATH, at_once, body, refusal};
use crate::error::Error;
use crate::routes::service_name;

/// A limit of their own for the methods whose calls stay open.
#[derive(Debug, Clone, Copy)]
pub struct StreamLimit {
    /// Each as `/package.Service/Method`.
    pub paths: &'static [&'static str],
    pub count_max: usize,
    /// What is limited, as a refusal names it after the number.
    pub name: &'static str,
}

/// Shared by all connections of a server.
#[derive(Debug, Clone)]
pub(super) struct Admission {
    places: Arc<Semaphore>,
    /// Of services that have their own, by name.
    apart: Arc<BTreeMap<&'static str, Arc<Semaphore>>>,
    calls_max: usize,
    streams: Option<(StreamLimit, Arc<Semaphore>)>,
}

impl Admission {
    /// `calls_max` is at least 1 and at most [`Semaphore::MAX_PERMITS`]; values outside are brought inside. Each service named in `apart`
    /// has as many places again.
    pub(super) fn new(
        calls_max: usize,
        apart: impl Iterator<Item = &'static str>,
        streams: Option<StreamLimit>,
    ) -> Self {
        let calls_max = calls_max.clamp(1, Semaphore::MAX_PERMITS);
        let places = |count: usize| Arc::new(Semaphore::new(count.min(Semaphore::MAX_PERMITS)));
        let apart = Arc::new(apart.map(|name| (name, places(calls_max))).collect());
        let streams = streams.map(|limit| (limit, places(limit.count_max)));
        Self { places: places(calls_max), apart, calls_max, streams }
    }

    /// A place for one call of the method with this path.
    fn admit(&self, path: &str) -> Result<OwnedSemaphorePermit, Error> {
        let (places, count_max, what) = match &self.streams {
            Some((limit, places)) if limit.paths.contains(&path) => {
                (places, limit.count_max, limit.name)
            }
            _ => {
                let places = self.apart.get(service_name(path)).unwrap_or(&self.places);
                (places, self.calls_max, "concurrent requests")
            }
        };
        Arc::clone(places).try_acquire_owned().map_err(|_| {
            let message =
                format!("the server is busy: it has reached its limit of {count_max} {what}");
            Error::new(ErrorCode::ThrottlingQuotaExceeded, message).not_applied()
        })
    }

    pub(super) fn call<S: CallService>(
        &self,
        inner: &mut S,
        request: Request<Body>,
    ) -> impl Answer + use<S> {
        let path = request.uri().path();
        let place = match (!path.starts_with(HEALTH_PATH)).then(|| self.admit(path)).transpose() {
            Ok(place) => place,
            Err(error) => return at_once(refusal(error)).left_future(),
        };
        let hold = |response| match place {
            Some(place) => body::guard(response, place),
            None => response,
        };
        inner.call(request).map_ok(hold).right_future()
    }
}

impl body::Guard for OwnedSemaphorePermit {}

#[cfg(test)]
mod tests {
    use futures_util::future::BoxFuture;
    use http::Response;
    use tonic::{Code, Status};

    use super::*;

    #[test]
    fn a_service_with_its_own_places_is_reached_while_the_others_are_taken() {
        let forever = |_| std::future::pending::<Result<Response<Body>, !>>();
        let admission = Admission::new(1, ["test.Apart"].into_iter(), None);
        let call = |path: &str| {
            let request = Request::post(path).body(Body::empty()).unwrap();
            admission.call(&mut tower::service_fn(forever), request).boxed()
        };
        let refused = |answer: BoxFuture<'_, Result<Response<Body>, !>>| {
            let answer = answer.now_or_never()?.unwrap();
            Status::from_header_map(answer.headers()).map(|status| status.code())
        };

        let _waiting = call("/test.Usual/Wait");
        assert_eq!(refused(call("/test.Other/Call")), Some(Code::ResourceExhausted));
        let apart = call("/test.Apart/Call");
        assert_eq!(refused(call("/test.Apart/Call")), Some(Code::ResourceExhausted));
        assert_eq!(refused(apart), None, "it is served");
    }
}
