//! One step of a check: a call, or a wait for a state. It has a time limit, and names the service that does its work.
//!
//! A check ends at its first failed step, so every failure comes in bounded time.

use std::error::Error as _;
use std::time::Duration;

use thalweg_client::ErrorKind;
use thalweg_proto::common::v1::ErrorDetail;
use thalweg_types::ErrorCode;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout_at};

use crate::report::millis;

pub(crate) const GATEWAY: &str = "gateway";
pub(crate) const CONTROLLER: &str = "controller";
pub(crate) const BROKER: &str = "broker";
pub(crate) const COORDINATOR: &str = "coordinator";

const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// The Kafka client has the same time limit as a step. This margin lets it report its own last error.
const MARGIN: Duration = Duration::from_secs(1);

/// After a signal, a call under way may still end. If it were dropped, it could create something after the cleanup.
const GRACE: Duration = Duration::from_secs(2);

#[derive(Debug, Clone)]
pub(crate) struct Steps {
    pub(crate) time_max: Duration,
    /// How many signals the process has received.
    signals: watch::Receiver<usize>,
    /// More signals than this interrupt the steps.
    tolerated_count: usize,
}

/// Why a check has not passed.
#[derive(Debug, Clone, PartialEq, Eq, derive_more::Display)]
pub(crate) enum Problem {
    #[display("{text}")]
    Failed {
        service: Option<String>,
        text: String,
    },
    Skipped(String),
    #[display("it was interrupted")]
    Interrupted,
}

/// Why one attempt has failed.
#[derive(Debug, Clone, derive_more::Display)]
#[display("{text}")]
pub(crate) struct Fault {
    text: String,
    code: Option<ErrorCode>,
    is_retriable: bool,
    /// The gRPC connection has failed, so the service behind the gateway is not to blame.
    is_gateways: bool,
}

// ---- Steps ----

impl Steps {
    pub(crate) fn new(time_max: Duration, signals: watch::Receiver<usize>) -> Self {
        Self { time_max, signals, tolerated_count: 0 }
    }

    /// Steps that only the signal after the next one interrupts.
    pub(crate) fn outlasting_a_signal(&self) -> Self {
        Self { tolerated_count: self.tolerated_count + 1, ..self.clone() }
    }

    /// Steps that only a further signal interrupts. The first signal never does, because it asks for the cleanup.
    pub(crate) fn for_cleanup(&self) -> Self {
        Self { tolerated_count: (*self.signals.borrow()).max(1), ..self.clone() }
    }

    /// Repeats `attempt` while it fails in a retriable way. `what` completes "cannot".
    pub(crate) async fn retried<T>(
        &self,
        service: &str,
        what: &str,
        attempt: impl AsyncFnMut() -> Result<T, Fault>,
    ) -> Result<T, Problem> {
        self.repeat(service, what, &format!("cannot {}", self.in_time(what)), attempt).await
    }

    /// The same for a state that must end. `state` is a whole clause, such as "the cluster is not ready".
    pub(crate) async fn outlast<T>(
        &self,
        service: &str,
        state: &str,
        attempt: impl AsyncFnMut() -> Result<T, Fault>,
    ) -> Result<T, Problem> {
        let late = format!("after {} s, {state}", self.time_max.as_secs_f64());
        self.repeat(service, "describe the cluster", &late, attempt).await
    }

    /// `late` begins the text of a failure at the deadline.
    async fn repeat<T>(
        &self,
        service: &str,
        what: &str,
        late: &str,
        mut attempt: impl AsyncFnMut() -> Result<T, Fault>,
    ) -> Result<T, Problem> {
        let deadline = Instant::now() + self.time_max;
        let mut last = Fault::silence();
        loop {
            match self.attempt(deadline + MARGIN, Box::pin(attempt())).await? {
                Some(Ok(result)) => return Ok(result),
                Some(Err(fault)) if !fault.is_retriable => return Err(fault.blame(service, what)),
                Some(Err(fault)) => last = fault,
                None => {}
            }
            if Instant::now() >= deadline {
                return Err(last.blame_with(service, late));
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// For a call that retries by itself, or that must not be repeated.
    pub(crate) async fn once<T, E: Into<Fault>>(
        &self,
        service: &str,
        what: &str,
        call: impl Future<Output = Result<T, E>>,
    ) -> Result<T, Problem> {
        match self.attempt(Instant::now() + self.time_max + MARGIN, Box::pin(call)).await? {
            Some(result) => result.map_err(|fault| fault.into().blame(service, what)),
            None => Err(Fault::silence().blame(service, &self.in_time(what))),
        }
    }

    /// Ends when these steps are interrupted.
    pub(crate) async fn interruption(&self) {
        let mut signals = self.signals.clone();
        if signals.wait_for(|count| *count > self.tolerated_count).await.is_err() {
            std::future::pending::<()>().await;
        }
    }

    pub(crate) fn is_interrupted(&self) -> bool {
        *self.signals.borrow() > self.tolerated_count
    }

    /// For one request, so that a second one fits into the step.
    pub(crate) fn request_time_ms(&self) -> u32 {
        u32::try_from(millis(self.time_max / 2)).unwrap_or(u32::MAX)
    }

    /// `None` if the deadline passes.
    async fn attempt<T>(
        &self,
        deadline: Instant,
        call: impl Future<Output = T>,
    ) -> Result<Option<T>, Problem> {
        if self.is_interrupted() {
            return Err(Problem::Interrupted);
        }
        let given_up = async {
            self.interruption().await;
            sleep(GRACE).await;
        };
        tokio::select! {
            result = timeout_at(deadline, call) => Ok(result.ok()),
            () = given_up => Err(Problem::Interrupted),
        }
    }

    fn in_time(&self, what: &str) -> String {
        format!("{what} within {} s", self.time_max.as_secs_f64())
    }
}

// ---- Problem ----

impl Problem {
    pub(crate) fn of(service: &str, text: impl Into<String>) -> Self {
        Self::Failed { service: Some(service.to_owned()), text: text.into() }
    }
}

// ---- Fault ----

impl Fault {
    /// A result that will stay wrong.
    pub(crate) fn wrong(text: impl Into<String>) -> Self {
        Self { text: text.into(), code: None, is_retriable: false, is_gateways: false }
    }

    /// A state that may still come.
    pub(crate) fn not_yet(text: impl Into<String>) -> Self {
        Self::wrong(text).retriable()
    }

    /// Fails if a part of a response has an error.
    pub(crate) fn check(error: Option<ErrorDetail>) -> Result<(), Self> {
        error.map_or(Ok(()), |error| Err(thalweg_rpc::Error::from_detail(error).into()))
    }

    pub(crate) fn retriable(self) -> Self {
        Self { is_retriable: true, ..self }
    }

    pub(crate) fn reworded(self, reword: impl FnOnce(&str) -> String) -> Self {
        Self { text: reword(&self.text), ..self }
    }

    pub(crate) fn is(&self, code: ErrorCode) -> bool {
        self.code == Some(code)
    }

    pub(crate) fn is_retriable(&self) -> bool {
        self.is_retriable
    }

    fn silence() -> Self {
        Self::not_yet("no response")
    }

    fn blame(self, service: &str, what: &str) -> Problem {
        self.blame_with(service, &format!("cannot {what}"))
    }

    fn blame_with(self, service: &str, beginning: &str) -> Problem {
        let service = if self.is_gateways { GATEWAY } else { service };
        Problem::of(service, format!("{beginning}: {}", self.text))
    }
}

impl From<thalweg_rpc::Error> for Fault {
    fn from(error: thalweg_rpc::Error) -> Self {
        // Another gateway may not know a new topic yet.
        let is_retriable = error.retriable || error.code == ErrorCode::UnknownTopicOrPartition;
        Self { code: Some(error.code), is_retriable, ..Self::wrong(error.to_string()) }
    }
}

impl From<tonic::Status> for Fault {
    fn from(status: tonic::Status) -> Self {
        // A status that a server has sent has no source.
        let Some(mut cause) = status.source() else {
            return thalweg_rpc::Error::from(status).into();
        };
        while let Some(inner) = cause.source() {
            cause = inner;
        }
        Self { is_gateways: true, ..Self::not_yet(format!("the gRPC connection failed: {cause}")) }
    }
}

impl From<thalweg_client::Error> for Fault {
    fn from(error: thalweg_client::Error) -> Self {
        let is_retriable = error.retriable || error.kind == ErrorKind::UnknownTopic;
        Self { code: error.code, is_retriable, ..Self::wrong(error.message()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_repeated_signal_that_comes_during_the_cleanup_interrupts_it() {
        for (before, during, is_interrupted) in
            [(0, 1, false), (0, 2, true), (1, 1, true), (2, 0, false), (2, 1, true)]
        {
            let (count, signals) = watch::channel(before);
            let cleanup = Steps::new(Duration::from_secs(1), signals).for_cleanup();
            count.send_replace(before + during);
            assert_eq!(cleanup.is_interrupted(), is_interrupted, "{before} and {during}");
        }
    }
}
