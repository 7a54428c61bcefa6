//! Authorization of gRPC clients. They need the same permissions as Kafka clients, and get the same errors.
//!
//! [`guarded`] wraps each public service. It admits the client and looks up the method in the table (S2). Permissions on topics, groups and
//! transactional ids depend on the message, so the method checks those itself, before it looks anything up (S3). A stream checks again for
//! each message (S4).

mod table;

use std::future::{Ready, ready};
use std::sync::Arc;
use std::task::{Context, Poll};

use futures_util::future::Either;
use http::{Request, Response};
use thalweg_access::Authorizer;
use thalweg_metadata_core::access::Mode;
use thalweg_rpc::Error;
use thalweg_types::{Caller, ErrorCode};
use tonic::Status;
use tonic::body::Body;
use tonic::server::NamedService;
use tower::Service;

use table::Row;

/// A service whose calls are checked against the table of permissions.
#[derive(Clone)]
pub(crate) struct Guarded<S> {
    service: S,
    authorizer: Authorizer,
}

/// The items of a request in their order, with an answer for each one that was refused.
pub(crate) struct Refused<R>(Vec<Option<R>>);

pub(crate) fn guarded<S>(service: S, authorizer: &Authorizer) -> Guarded<S> {
    Guarded { service, authorizer: authorizer.clone() }
}

impl<S> Service<Request<Body>> for Guarded<S>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = !>,
{
    type Response = Response<Body>;
    type Error = !;
    type Future = Either<S::Future, Ready<Result<Response<Body>, !>>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), !>> {
        self.service.poll_ready(context)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let caller = request.extensions().get::<Arc<Caller>>().cloned();
        let caller = caller.unwrap_or_else(|| Arc::new(Caller::local()));
        match check(&self.authorizer, &caller, request.uri().path()) {
            Ok(()) => Either::Left(self.service.call(request)),
            Err(error) => Either::Right(ready(Ok(Status::from(error).into_http()))),
        }
    }
}

impl<S: NamedService> NamedService for Guarded<S> {
    const NAME: &'static str = S::NAME;
}

/// Keeps the items that the caller may see, and returns whether there were others (S3).
///
/// Call it before a page, a prefix or another name of the request narrows the list. Otherwise a client could spell out a hidden name by
/// asking again and again.
pub(crate) fn keep_visible<T>(items: &mut Vec<T>, may_see: impl Fn(&T) -> bool) -> bool {
    let count = items.len();
    items.retain(may_see);
    items.len() < count
}

/// Whether a guarded service has this method.
pub(crate) fn is_guarded_method(path: &str) -> bool {
    table::row(path).is_some()
}

fn check(authorizer: &Authorizer, caller: &Caller, path: &str) -> Result<(), Error> {
    let rights = authorizer.admit(caller)?;
    if rights.mode() == Mode::Off {
        return Ok(());
    }
    match table::row(path) {
        Some(Row::Known | Row::Named) => Ok(()),
        Some(Row::Needs(right)) => Ok(rights.check(right)?),
        None => {
            let message = format!("unknown gRPC method: {path}");
            Err(Error::new(ErrorCode::UnsupportedVersion, message).not_applied())
        }
    }
}

impl<R> Refused<R> {
    /// Takes the items that `check` refuses out of `items`.
    pub(crate) fn take<T, E: Into<Error>>(
        items: &mut Vec<T>,
        check: impl Fn(&T) -> Result<(), E>,
        answer: impl Fn(&T, Error) -> R,
    ) -> Self {
        let mut places = Vec::with_capacity(items.len());
        items.retain(|item| {
            places.push(check(item).err().map(|refusal| answer(item, refusal.into())));
            matches!(places.last(), Some(None))
        });
        Self(places)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.iter().all(Option::is_none)
    }

    /// For a request of two lists.
    pub(crate) fn followed_by(mut self, other: Self) -> Self {
        self.0.extend(other.0);
        self
    }

    /// Puts the answers to the allowed items into the places between the refused ones.
    pub(crate) fn among(self, answers: impl IntoIterator<Item = R>) -> Vec<R> {
        let mut answers = answers.into_iter();
        self.0.into_iter().filter_map(|refused| refused.or_else(|| answers.next())).collect()
    }
}
