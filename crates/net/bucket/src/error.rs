//! Why a bucket could not be opened, and why a call failed. No error holds a secret.

use std::error::Error;
use std::io;
use std::time::Duration;

use object_store::client::HttpError;

use crate::transport::Refusal;

/// A setting that cannot work.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{setting}: {problem}")]
pub struct OpenError {
    pub setting: &'static str,
    pub problem: String,
}

/// A put or delete that failed or timed out may still take effect, also later.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BucketError {
    /// The bucket is there, and the object is not.
    #[error("the bucket has no object {path}")]
    NotFound { path: String },
    #[error("the bucket {bucket} does not exist")]
    NoBucket { bucket: String },
    #[error("the bucket denies access to {path}: {cause}")]
    Denied { path: String, cause: String },
    #[error("the bucket did not answer for {path} within {after:.1?}")]
    TimedOut { path: String, after: Duration },
    #[error("{path} has {bytes} bytes, too many to read at once")]
    TooLarge { path: String, bytes: u64 },
    #[error("the bucket failed for {path}: {cause}")]
    Failed { path: String, cause: String },
}

/// What went wrong in a call, before it is known as a failure for a certain path.
#[derive(Debug)]
pub(crate) enum Failure {
    NotFound,
    NoBucket,
    Denied(String),
    TimedOut(Duration),
    TooLarge(u64),
    Other(String),
}

impl OpenError {
    pub(crate) fn new(setting: &'static str, problem: impl Into<String>) -> Self {
        Self { setting, problem: problem.into() }
    }
}

impl BucketError {
    pub fn is_not_found(&self) -> bool {
        matches!(self, Self::NotFound { .. })
    }
}

impl Failure {
    pub(crate) fn at(self, bucket: &str, path: &str) -> BucketError {
        let path = if path.is_empty() { "/" } else { path }.to_owned();
        match self {
            Self::NotFound => BucketError::NotFound { path },
            Self::NoBucket => BucketError::NoBucket { bucket: bucket.to_owned() },
            Self::Denied(cause) => BucketError::Denied { path, cause },
            Self::TimedOut(after) => BucketError::TimedOut { path, after },
            Self::TooLarge(bytes) => BucketError::TooLarge { path, bytes },
            Self::Other(cause) => BucketError::Failed { path, cause },
        }
    }
}

impl From<object_store::Error> for Failure {
    fn from(error: object_store::Error) -> Self {
        if let Some(refusal) = cause::<Refusal>(&error) {
            return refusal.failure();
        }
        if let Some(broken) = cause::<HttpError>(&error) {
            // The outer layers say only that a request failed.
            return Self::Other(chain(broken).last().unwrap_or(broken).to_string());
        }
        let text = error.to_string();
        match error {
            // Azure deletes in batches, whose inner answers the transport does not see.
            object_store::Error::NotFound { .. } if text.contains("container does not exist") => {
                Self::NoBucket
            }
            object_store::Error::NotFound { .. } => Self::NotFound,
            _ if has_io_cause(&error, io::ErrorKind::PermissionDenied) => Self::Denied(text),
            _ => Self::Other(text),
        }
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::PermissionDenied => Self::Denied(error.to_string()),
            _ => Self::Other(error.to_string()),
        }
    }
}

pub(crate) fn has_io_cause(error: &object_store::Error, kind: io::ErrorKind) -> bool {
    cause::<io::Error>(error).is_some_and(|cause| cause.kind() == kind)
}

fn cause<T: Error + 'static>(error: &object_store::Error) -> Option<&T> {
    chain(error).find_map(|cause| cause.downcast_ref())
}

fn chain<'a>(error: &'a (dyn Error + 'static)) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    std::iter::successors(Some(error), |&error| error.source())
}
