//! How a command that is under way outlasts the restart of its gateway, or a failover behind it.

use std::iter::repeat;
use std::time::Duration;

use backon::Retryable as _;
use thalweg_rpc::{Error, Setback};
use tokio::time::Instant;
use tonic::Status;

/// How long a command tries to go on, and its pause between two attempts.
pub(crate) const RESUME_WAIT_MAX: Duration = Duration::from_secs(30);
pub(crate) const RESUME_PAUSE: Duration = Duration::from_millis(100);

/// Whether the gateway, the connection to it, or the coordinator or leader behind it is gone or silent.
pub(crate) fn is_broken(status: &Status) -> bool {
    Error::from(status.clone()).is_setback(&[
        Setback::Away,
        Setback::Silent,
        Setback::NoCoordinator,
    ])
}

/// Repeats a call that changes nothing while it [`is_broken`].
pub(crate) async fn repeated<T, F: Future<Output = Result<T, Status>>>(
    call: impl Fn() -> F,
) -> Result<T, Status> {
    let mut broken_at = None;
    let is_in_time =
        move |_: &Duration| broken_at.get_or_insert_with(Instant::now).elapsed() < RESUME_WAIT_MAX;
    call.retry(repeat(RESUME_PAUSE).take_while(is_in_time)).when(is_broken).await
}
