//! Errors as JSON. They are those of the Connect protocol, with what `ErrorDetail` says beside it in plain fields.

use axum::response::{IntoResponse, Response};
use base64::prelude::{BASE64_STANDARD_NO_PAD, Engine as _};
use http::{HeaderName, StatusCode, header};
use prost::Message as _;
use serde_json::{Value, json};
use thalweg_rpc::Error;
use thalweg_types::{ErrorCode, Outcome};
use tonic::{Code, Status};

use crate::media;

const CHALLENGE: &str = r#"Basic realm="thalweg", charset="UTF-8""#;

#[derive(Debug)]
pub(crate) struct Problem {
    pub(crate) status: StatusCode,
    pub(crate) error: Box<Error>,
    /// The methods that the path takes, if the request had another.
    allow: Option<&'static str>,
}

impl Problem {
    pub(crate) fn input(message: impl Into<String>) -> Self {
        Error::invalid_request(message).not_applied().into()
    }

    pub(crate) fn media(message: impl Into<String>) -> Self {
        Self::input(message).with_status(StatusCode::UNSUPPORTED_MEDIA_TYPE)
    }

    pub(crate) fn too_large(message: impl Into<String>) -> Self {
        Error::new(ErrorCode::MessageTooLarge, message).not_applied().into()
    }

    pub(crate) fn forbidden(message: &str) -> Self {
        Error::new(ErrorCode::ClusterAuthorizationFailed, message).not_applied().into()
    }

    pub(crate) fn method(allow: &'static str) -> Self {
        let problem = Self::input(format!("this path takes only {allow}"));
        Self { status: StatusCode::METHOD_NOT_ALLOWED, allow: Some(allow), ..problem }
    }

    pub(crate) fn with_status(self, status: StatusCode) -> Self {
        Self { status, ..self }
    }

    pub(crate) fn to_json(&self) -> Value {
        let mut json = summary(&self.error);
        let detail = BASE64_STANDARD_NO_PAD.encode(self.error.to_detail().encode_to_vec());
        json["code"] = in_connect(self.error.grpc_code()).0.into();
        json["details"] = json!([{ "type": "thalweg.common.v1.ErrorDetail", "value": detail }]);
        json
    }

    pub(crate) fn respond_with(&self, json: &Value) -> Response {
        let allow = self.allow.map(|methods| [(header::ALLOW, methods)]);
        let extra = header_of(self.status).or(allow);
        // A Connect client shows headers as metadata, so it finds the same there as over gRPC.
        let headers = [
            ("content-type", media::JSON),
            ("thalweg-error", self.error.code.name()),
            ("thalweg-retriable", if self.error.retriable { "true" } else { "false" }),
        ];
        (self.status, headers, extra, format!("{json}\n")).into_response()
    }
}

/// The header that goes with a status.
pub(crate) fn header_of(status: StatusCode) -> Option<[(HeaderName, &'static str); 1]> {
    match status {
        StatusCode::UNAUTHORIZED => Some([(header::WWW_AUTHENTICATE, CHALLENGE)]),
        // A refused client that kept its connection would still hold a file descriptor.
        StatusCode::TOO_MANY_REQUESTS => Some([(header::CONNECTION, "close")]),
        _ => None,
    }
}

/// The error's code for programs, and its message for people.
pub(crate) fn summary(error: &Error) -> Value {
    let mut json = json!({
        "name": error.code.name(),
        "message": error.message,
        "outcome": outcome(error),
        "retriable": error.retriable,
    });
    if !error.record_errors.is_empty() {
        let named = error.record_errors.iter();
        let named = named.map(|record| json!({ "index": record.index, "message": record.message }));
        json["record_errors"] = named.collect();
    }
    json
}

pub(crate) fn outcome(error: &Error) -> &'static str {
    match error.outcome {
        Outcome::NotApplied => "not_applied",
        Outcome::Unknown if error.is_partly_applied() => "partly_applied",
        Outcome::Unknown => "unknown",
    }
}

/// The Connect protocol's name and HTTP status for a gRPC code.
fn in_connect(code: Code) -> (&'static str, StatusCode) {
    match code {
        Code::InvalidArgument => ("invalid_argument", StatusCode::BAD_REQUEST),
        Code::FailedPrecondition => ("failed_precondition", StatusCode::BAD_REQUEST),
        Code::OutOfRange => ("out_of_range", StatusCode::BAD_REQUEST),
        Code::Unauthenticated => ("unauthenticated", StatusCode::UNAUTHORIZED),
        Code::PermissionDenied => ("permission_denied", StatusCode::FORBIDDEN),
        Code::NotFound => ("not_found", StatusCode::NOT_FOUND),
        Code::AlreadyExists => ("already_exists", StatusCode::CONFLICT),
        Code::Aborted => ("aborted", StatusCode::CONFLICT),
        Code::ResourceExhausted => ("resource_exhausted", StatusCode::TOO_MANY_REQUESTS),
        Code::Unimplemented => ("unimplemented", StatusCode::NOT_IMPLEMENTED),
        Code::Unavailable => ("unavailable", StatusCode::SERVICE_UNAVAILABLE),
        Code::DeadlineExceeded => ("deadline_exceeded", StatusCode::GATEWAY_TIMEOUT),
        Code::Internal => ("internal", StatusCode::INTERNAL_SERVER_ERROR),
        Code::DataLoss => ("data_loss", StatusCode::INTERNAL_SERVER_ERROR),
        Code::Ok | Code::Cancelled | Code::Unknown => {
            ("unknown", StatusCode::INTERNAL_SERVER_ERROR)
        }
    }
}

impl From<Error> for Problem {
    fn from(error: Error) -> Self {
        let status = match error.code {
            ErrorCode::MessageTooLarge => StatusCode::PAYLOAD_TOO_LARGE,
            ErrorCode::InvalidUpdateVersion => StatusCode::CONFLICT,
            _ => in_connect(error.grpc_code()).1,
        };
        Self { status, error: error.into(), allow: None }
    }
}

impl From<Status> for Problem {
    fn from(status: Status) -> Self {
        Error::from(status).into()
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        self.respond_with(&self.to_json())
    }
}
