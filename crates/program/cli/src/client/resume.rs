//! How a command that is under way outlasts the restart of its gateway, or a failover behind it.

use std::time::Duration;

use thalweg_types::ErrorCode;
use tokio::time::{Instant, sleep};
use tonic::Status;

/// How long a command tries to go on, and its pause between two attempts.
pub(crate) const RESUME_WAIT_MAX: Duration = Duration::from_secs(30);
pub(crate) const RESUME_PAUSE: Duration = Duration::from_millis(100);

/// Whether the gateway, the connection to it, or the coordinator or leader behind it is gone or silent.
pub(crate) fn is_broken(status: &Status) -> bool {
    matches!(
        thalweg_rpc::Error::from(status.clone()).code,
        ErrorCode::NetworkException
            | ErrorCode::BrokerNotAvailable
            | ErrorCode::RequestTimedOut
            | ErrorCode::CoordinatorNotAvailable
            | ErrorCode::CoordinatorLoadInProgress
            | ErrorCode::NotCoordinator
            | ErrorCode::NotLeaderOrFollower
    )
}

/// Repeats a call that changes nothing while it [`is_broken`].
pub(crate) async fn repeated<T, F: Future<Output = Result<T, Status>>>(
    call: impl Fn() -> F,
) -> Result<T, Status> {
    let mut answer = call().await;
    let until = Instant::now() + RESUME_WAIT_MAX;
    while answer.as_ref().is_err_and(is_broken) && Instant::now() < until {
        sleep(RESUME_PAUSE).await;
        answer = call().await;
    }
    answer
}
