//! Keeps a retry policy from storing a request twice.
//!
//! A policy sees only a status. It repeats a call whose connection broke, although its records may be stored. That is safe for a request
//! that is *repeatable*: a leader recognises it by its id, its sequences or its expected offset. Any other is refused when it comes again (P7).

use thalweg_invariants::{Mutant, mutant};
use thalweg_proto::producer::v1 as proto;
use thalweg_record::BatchHeader;
use thalweg_rpc::{Error, REQUEST_ID_HEADERS};
use thalweg_types::{ErrorCode, Outcome};
use tonic::metadata::{MetadataMap, MetadataValue};
use tonic::{Code, Status};

use proto::produce_request::Payload;

/// gRPC's libraries add this to their own retries.
const RETRY_HEADER: &str = "grpc-previous-rpc-attempts";
/// With a negative time, they do not retry.
const PUSHBACK_TRAILER: &str = "grpc-retry-pushback-ms";

/// What a call's headers say about its requests.
pub(super) struct Attempt {
    is_retry: bool,
    is_stream: bool,
    request_id: Option<String>,
}

impl Attempt {
    pub(super) fn of_call(headers: &MetadataMap) -> Result<Self, Error> {
        let mut request_id = None;
        for name in REQUEST_ID_HEADERS {
            let Some(value) = headers.get(name) else { continue };
            let text = value.to_str().unwrap_or_default();
            // The standard puts the key in quotes, and most clients do not.
            let id = text.strip_prefix('"').and_then(|it| it.strip_suffix('"')).unwrap_or(text);
            if id.is_empty() {
                return Err(refusal(name, "must be ASCII text, and not empty"));
            }
            if request_id.replace(id).is_some_and(|other| other != id) {
                return Err(refusal(name, "gives the request a second id"));
            }
        }
        let is_retry = headers.contains_key(RETRY_HEADER);
        Ok(Self { is_retry, is_stream: false, request_id: request_id.map(str::to_owned) })
    }

    pub(super) fn of_stream(headers: &MetadataMap) -> Result<Self, Error> {
        let why = "cannot stand for a stream; give each request its own request_id";
        let given = REQUEST_ID_HEADERS.into_iter().find(|name| headers.contains_key(*name));
        given.map_or(Ok(()), |name| Err(refusal(name, why)))?;
        Ok(Self { is_stream: true, ..Self::of_call(headers)? })
    }

    /// Gives the request the id of the headers, and says whether it is repeatable.
    pub(super) fn admit(&mut self, request: &mut proto::ProduceRequest) -> Result<bool, Error> {
        if self.is_stream && request.expected_key_offset.is_some() {
            let message = "expected_key_offset must not be set in ProduceStream; call Produce";
            return Err(Error::invalid_request(message));
        }
        let is_idempotent = !request.request_id.is_empty()
            || !request.producer_token.is_empty()
            || request.producer.is_some()
            || matches!(&request.payload, Some(Payload::Batch(batch))
                if BatchHeader::parse(batch).is_ok_and(|header| header.has_producer()));
        // Some clients add the header to every call, so what the request itself has goes first.
        if let Some(id) = self.request_id.take().filter(|_| !is_idempotent) {
            request.request_id = id;
            return Ok(true);
        }
        let is_repeatable = is_idempotent || request.expected_offset.is_some();
        if self.is_retry && !is_repeatable && !mutant!(Mutant::M135) {
            let message = "gRPC has retried this write after its first attempt got no answer, and \
                           it could be stored twice; give it a request_id";
            let error = Error::new(ErrorCode::NetworkException, message).outcome_unknown();
            return Err(Error { status: Some(Code::Aborted), retriable: false, ..error });
        }
        Ok(is_repeatable)
    }

    /// The error as the caller must see it, who does not know how many attempts its call has made.
    pub(super) fn of_all_attempts(&self, error: Error) -> Error {
        if self.is_retry { error.outcome_unknown() } else { error }
    }
}

/// The status for a request that is not repeatable. Proxies retry UNAVAILABLE too, and without the header, so only a request that is not
/// stored gets it. gRPC is asked not to retry even that one: its retry would be refused, and the caller would not learn the cause.
pub(super) fn without_retry(mut error: Error) -> Status {
    if error.outcome == Outcome::Unknown && error.grpc_code() == Code::Unavailable {
        error.status = Some(Code::Aborted);
    }
    let mut status = Status::from(error);
    status.metadata_mut().insert(PUSHBACK_TRAILER, MetadataValue::from_static("-1"));
    status
}

fn refusal(header: &str, why: &str) -> Error {
    Error::invalid_request(format!("header {header} {why}")).not_applied()
}
