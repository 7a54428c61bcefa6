//! Responses that refuse a request, or one item of it. The schema says what each one repeats of the request.

use std::fmt;

use thalweg_types::ErrorCode;

use crate::{KafkaString, Request, Response};

/// A response, or an item of one, that can refuse `Asked`.
pub trait Refused<Asked> {
    fn refused(asked: &Asked, reason: &Reason<'_>) -> Self;
}

/// Why something is refused, and in which version of its call.
#[derive(Clone, Copy)]
pub struct Reason<'a> {
    pub code: ErrorCode,
    pub version: i16,
    /// Called once for each message that the response can carry, so that the caller can limit their number.
    pub message: &'a dyn Fn() -> Option<KafkaString>,
}

impl Reason<'_> {
    /// A reason without a message.
    pub fn new(code: ErrorCode, version: i16) -> Self {
        Self { code, version, message: &|| None }
    }
}

impl Request {
    /// The response with `code` for every item of the request. `None` if the schema has no field for the code.
    pub fn refuse(&self, code: ErrorCode, version: i16) -> Option<Response> {
        Refused::refused(self, &Reason::new(code, version))
    }
}

impl fmt::Debug for Reason<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} in version {}", self.code, self.version)
    }
}
