//! Reports on a set of certificate files to operators: a log line for each change, warnings before expiry, and metrics.

use std::sync::atomic::Ordering;

use jiff::{SignedDuration, Timestamp};

use crate::accept::Failures;
use crate::certificate::Summary;
use crate::pem::FileError;

/// A warning is logged when the certificate has less than each of these left. The last one is its expiry.
const WARNING_DAYS: [i64; 3] = [30, 7, 0];

/// What a server or node reports as metrics.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Figures {
    /// When the certificate that was read from the files expires.
    pub expires_at: Timestamp,
    /// The files cannot be used as they are now.
    pub is_reload_failing: bool,
    pub handshakes_failed: u64,
    /// Connections closed because too many handshakes were unfinished.
    pub handshakes_refused: u64,
}

pub(crate) struct Reloads {
    /// Names the files in the log.
    purpose: &'static str,
    expires_at: Timestamp,
    /// Why the last reload failed. The same reason is logged once.
    failure: Option<String>,
    /// How many of [`WARNING_DAYS`] were reported for this certificate.
    warnings: usize,
}

impl Reloads {
    pub(crate) fn new(purpose: &'static str, certificate: &Summary, now: Timestamp) -> Self {
        let expires_at = certificate.not_after;
        let mut reloads = Self { purpose, expires_at, failure: None, warnings: 0 };
        reloads.warn_of_expiry(now);
        reloads
    }

    /// Logs the outcome of a reload, and returns what it has loaded. `Ok(None)`: the files are unchanged.
    pub(crate) fn note<T>(
        &mut self,
        outcome: Result<Option<T>, FileError>,
        certificate: impl FnOnce(&T) -> &Summary,
        now: Timestamp,
    ) -> Option<T> {
        let purpose = self.purpose;
        let failure = outcome.as_ref().err().map(ToString::to_string);
        if let Some(error) = failure.as_ref().filter(|_| failure != self.failure) {
            tracing::error!(%error, "cannot reload the {purpose} files; keeping the previous ones");
        }
        self.failure = failure;
        let loaded = outcome.ok().flatten();
        if let Some(Summary { subject, not_after, .. }) = loaded.as_ref().map(certificate) {
            tracing::info!(subject, expires_at = %not_after, "{purpose} files reloaded");
            if self.expires_at != *not_after {
                (self.expires_at, self.warnings) = (*not_after, 0);
            }
        }
        self.warn_of_expiry(now);
        loaded
    }

    pub(crate) fn figures(&self, failures: &Failures) -> Figures {
        Figures {
            expires_at: self.expires_at,
            is_reload_failing: self.failure.is_some(),
            handshakes_failed: failures.failed.load(Ordering::Relaxed),
            handshakes_refused: failures.refused.load(Ordering::Relaxed),
        }
    }

    fn warn_of_expiry(&mut self, now: Timestamp) {
        let Self { purpose, expires_at, .. } = *self;
        let left = expires_at.duration_since(now);
        let due = warnings_due(left);
        if due <= self.warnings {
            return;
        }
        self.warnings = due;
        if left.is_negative() {
            tracing::error!(%expires_at, "the {purpose} certificate has expired; peers reject it");
        } else {
            let days_left = left.as_hours() / 24;
            tracing::warn!(%expires_at, days_left, "the {purpose} certificate expires soon; replace it");
        }
    }
}

fn warnings_due(left: SignedDuration) -> usize {
    WARNING_DAYS.iter().filter(|days| left < SignedDuration::from_hours(24 * **days)).count()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warnings_are_due_at_30_days_at_7_days_and_at_expiry() {
        let due = |hours| warnings_due(SignedDuration::from_hours(hours));
        assert_eq!([721, 719, 169, 167, 1, -1].map(due), [0, 1, 1, 2, 2, 3]);
    }
}
