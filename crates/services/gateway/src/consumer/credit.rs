//! How many bytes a stream may send.
//!
//! A client that never grants any is held back by HTTP/2's flow control alone. One that starts without credit may still mean to grant some
//! at once, or after it has set its positions, so it gets a moment for that.

use std::time::Duration;

use thalweg_rpc::Error;
use tokio::time::Instant;

const BYTES_MAX: u64 = 1 << 40;
const FIRST_GRANT_WAIT: Duration = Duration::from_millis(500);

#[derive(Debug, Clone, Copy)]
pub(super) enum Credit {
    /// Nothing was granted, and there is nothing to send yet.
    Unknown,
    /// The client has granted nothing. From this instant on, the stream sends without credit.
    Waived(Instant),
    /// Below zero when a message took more than was left.
    Granted(i128),
}

impl Credit {
    pub(super) fn new(first_bytes: u64) -> Result<Self, Error> {
        let mut credit = Self::Unknown;
        if first_bytes > 0 {
            credit.grant(first_bytes)?;
        }
        Ok(credit)
    }

    /// Starts the wait for a first grant. Called when the stream is ready to send.
    pub(super) fn begin_waiting(&mut self) {
        if let Self::Unknown = self {
            *self = Self::Waived(Instant::now() + FIRST_GRANT_WAIT);
        }
    }

    /// Ends the wait for a first grant, because none can arrive any more.
    pub(super) fn stop_waiting(&mut self) {
        if !matches!(self, Self::Granted(_)) {
            *self = Self::Waived(Instant::now());
        }
    }

    pub(super) fn grant(&mut self, bytes: u64) -> Result<(), Error> {
        let left = if let Self::Granted(left) = *self { left } else { 0 } + i128::from(bytes);
        if left > i128::from(BYTES_MAX) {
            let message = format!("outstanding credit must not exceed {BYTES_MAX} bytes");
            return Err(Error::invalid_request(message));
        }
        *self = Self::Granted(left);
        Ok(())
    }

    pub(super) fn charge(&mut self, bytes: u64) {
        if let Self::Granted(left) = self {
            *left -= i128::from(bytes);
        }
    }

    pub(super) fn left_bytes(&self) -> usize {
        match *self {
            Self::Granted(left) => usize::try_from(left.max(0)).unwrap_or(usize::MAX),
            Self::Waived(moment) if moment <= Instant::now() => usize::MAX,
            Self::Waived(_) | Self::Unknown => 0,
        }
    }

    /// The end of the wait for a first grant, while that is still ahead. Ask this before `left_bytes`, or the moment can pass in between.
    pub(super) fn waived_at(&self) -> Option<Instant> {
        match *self {
            Self::Waived(moment) => Some(moment).filter(|moment| *moment > Instant::now()),
            Self::Granted(_) | Self::Unknown => None,
        }
    }
}
