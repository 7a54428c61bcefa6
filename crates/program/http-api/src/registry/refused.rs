//! Errors of the REST API. The first three digits of `error_code` are the status, because some clients read only the body.

use axum::response::{IntoResponse, Response};
use http::{StatusCode, header};
use serde_json::json;
use thalweg_rpc::REGISTRY_CODE_HEADER;
use thalweg_types::Outcome;
use tonic::Status;

use super::MEDIA_TYPE;
use crate::problem::{Problem, header_of};

#[derive(Debug)]
pub(crate) struct Refused {
    code: u32,
    message: String,
}

impl Refused {
    pub(super) fn new(code: u32, message: impl Into<String>) -> Self {
        Self { code, message: message.into() }
    }

    pub(super) fn unsupported(name: &str) -> Self {
        Self::new(42205, format!("Not permitted: this registry does not support {name}"))
    }

    pub(super) fn plain(status: StatusCode, message: impl Into<String>) -> Self {
        Self::new(status.as_u16().into(), message)
    }
}

impl From<Problem> for Refused {
    fn from(Problem { status, error, .. }: Problem) -> Self {
        let code = match status.as_u16() {
            status @ (401 | 403) => u32::from(status) * 100 + 1,
            status @ (413 | 429) => status.into(),
            // Clients repeat a request only after a 5xx.
            _ if error.retriable => 50301,
            status => status.into(),
        };
        let is_in_doubt = code == 50301 && error.outcome == Outcome::Unknown;
        let doubt = if is_in_doubt { "; it may have been applied" } else { "" };
        Self::new(code, format!("{}{doubt}", error.message))
    }
}

impl From<Status> for Refused {
    fn from(status: Status) -> Self {
        let code = status.metadata().get(REGISTRY_CODE_HEADER);
        let code = code.and_then(|code| code.to_str().ok()?.parse().ok());
        let refused = Self::from(Problem::from(status));
        Self { code: code.unwrap_or(refused.code), ..refused }
    }
}

impl IntoResponse for Refused {
    fn into_response(self) -> Response {
        let status = u16::try_from(if self.code > 999 { self.code / 100 } else { self.code })
            .unwrap_or_default();
        let status = StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        let body = json!({ "error_code": self.code, "message": self.message }).to_string();
        (status, [(header::CONTENT_TYPE, MEDIA_TYPE)], header_of(status), body).into_response()
    }
}
