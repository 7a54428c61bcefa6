//! Tracks the parameters and headers of a request that had no effect. The response names them in warnings.
//!
//! A route takes its parameters and headers from here. Any that it leaves are reported automatically, so a new route cannot forget one.

use std::sync::{Mutex, MutexGuard, PoisonError};

use http::request::Parts as Head;
use http::{HeaderMap, HeaderName, HeaderValue, Method, header};
use thalweg_rpc::{CLIENT_ID_HEADER, REQUEST_ID_HEADERS};

use crate::media::text;
use crate::problem::Problem;
use crate::query::Query;

const WARNING_HEADER: HeaderName = HeaderName::from_static("thalweg-warning");
pub(crate) const WARNINGS_MAX: usize = 10;

/// A header with one of these prefixes asks for some behaviour. The others describe the client, or come from a proxy.
const DEMANDS: [&str; 19] = [
    "thalweg-",
    "connect-",
    "grpc-",
    "kafka",
    "ce-",
    "if-",
    "idempotency-key",
    "x-idempotency-key",
    "nats-",
    "last-event-id",
    "prefer",
    "range",
    "content-range",
    "content-md5",
    "content-digest",
    "repr-digest",
    "digest",
    "x-http-method",
    "x-method-override",
];

/// Every route honours these.
const COMMON: [&str; 2] = ["content-type", CLIENT_ID_HEADER];

pub(crate) struct Heed<'a> {
    head: &'a Head,
    taken: Mutex<Taken>,
}

#[derive(Default)]
struct Taken {
    has_query: bool,
    headers: Vec<&'static str>,
    warnings: Vec<String>,
}

impl<'a> Heed<'a> {
    pub(crate) fn of(head: &'a Head) -> Self {
        Self { head, taken: Mutex::default() }
    }

    /// The returned query refuses any parameter that the route does not take from it.
    pub(crate) fn query(&self) -> Result<Query, Problem> {
        self.taken().has_query = true;
        Query::of(&self.head.uri)
    }

    /// For a route that warns of the parameters that it leaves, instead of refusing them.
    pub(crate) fn parameters(&self) -> impl Iterator<Item = (String, String)> + use<'a> {
        self.taken().has_query = true;
        form_urlencoded::parse(self.head.uri.query().unwrap_or_default().as_bytes()).into_owned()
    }

    pub(crate) fn header(&self, name: &'static str) -> Option<&'a str> {
        self.taken().headers.push(name);
        text(&self.head.headers, name)
    }

    /// The name of a header that gives a write its request id. The gateway's `Produce` gets these headers, and reads them.
    pub(crate) fn request_id_header(&self) -> Option<&'static str> {
        self.taken().headers.extend(REQUEST_ID_HEADERS);
        REQUEST_ID_HEADERS.into_iter().find(|name| self.head.headers.contains_key(*name))
    }

    pub(crate) fn warn(&self, warning: impl Into<String>) {
        self.taken().warnings.push(warning.into());
    }

    pub(crate) fn warnings(&self) -> Vec<String> {
        let (taken, headers) = (self.taken(), &self.head.headers);
        let of_header = |name: &HeaderName| {
            let (name, mut values) = (name.as_str(), headers.get_all(name).iter());
            let first = values.next();
            if COMMON.contains(&name) || taken.headers.contains(&name) {
                values
                    .any(|value| Some(value) != first)
                    .then(|| format!("header {name} is given twice, and only the first counts"))
            } else {
                DEMANDS
                    .iter()
                    .any(|start| name.starts_with(start))
                    .then(|| format!("header {name:.40} is ignored"))
            }
        };
        let query = self.head.uri.query().filter(|_| !taken.has_query).unwrap_or_default();
        let parameters = form_urlencoded::parse(query.as_bytes())
            .map(|(name, _)| format!("parameter {name:.40} is ignored; this path takes none"));
        let has_body = headers.contains_key(header::TRANSFER_ENCODING)
            || headers.get(header::CONTENT_LENGTH).is_some_and(|length| length != "0");
        let body = (has_body && self.head.method == Method::GET)
            .then(|| "the body of a GET is ignored".to_owned());
        let own = taken.warnings.iter().cloned().chain(body).chain(parameters);
        own.chain(headers.keys().filter_map(of_header)).take(WARNINGS_MAX).collect()
    }

    pub(crate) fn add_warnings(&self, response: &mut HeaderMap) {
        for warning in self.warnings() {
            let printable = warning.replace(|it: char| !it.is_ascii_graphic() && it != ' ', "?");
            if let Ok(value) = HeaderValue::try_from(printable) {
                response.append(WARNING_HEADER, value);
            }
        }
    }

    fn taken(&self) -> MutexGuard<'_, Taken> {
        self.taken.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
