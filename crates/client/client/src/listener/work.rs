//! One attempt at the user's work, and what follows from its result.

use std::any::Any;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use thalweg_client_core::key_order::Order;
use thalweg_types::GroupId;
use tokio::sync::oneshot::{self, error::TryRecvError};

use super::forward::Forwarder;
use super::ledger::{Fenced, LedgerClaim};
use super::retry::Step;
use super::running::Board;
use super::{Ack, Form, Retry};
use crate::consumer::settings::ConsumerSettings;
use crate::{Error, ErrorKind, Operation, Record, Undecodable};

type Cause = Box<dyn std::error::Error + Send + Sync>;

/// Why work on a record failed. The `?` operator makes one from any error or text.
#[derive(Debug, derive_more::Display)]
#[display("{cause}")]
pub struct WorkError {
    cause: Cause,
    is_permanent: bool,
}

/// Finishes one record of a listener with a manual ack mode. Dropping it unused counts as a failure of that record.
#[derive(Debug)]
#[must_use]
pub struct Acknowledgment(oneshot::Sender<()>);

/// What all members of a listener share.
pub(super) struct Plan {
    pub(super) group: GroupId,
    pub(super) settings: ConsumerSettings,
    pub(super) workers: usize,
    pub(super) order: Order,
    pub(super) ack: Ack,
    pub(super) retry: Retry,
    pub(super) form: Form,
    pub(super) work: Box<dyn Work>,
    pub(super) forwarder: Option<Forwarder>,
    pub(super) board: Board,
}

/// The user's work, with its types erased.
pub(super) trait Work: Send + Sync {
    fn run(&self, input: Input) -> BoxFuture<'_, Result<(), WorkError>>;
}

pub(super) struct Typed<C> {
    pub(super) context: C,
    pub(super) run: Run<C>,
}

pub(super) type Run<C> = for<'a> fn(&'a C, Input) -> BoxFuture<'a, Result<(), WorkError>>;

pub(super) struct Input {
    pub(super) records: Vec<Record>,
    pub(super) acknowledgment: Option<Acknowledgment>,
    pub(super) lease: Option<Arc<LedgerClaim>>,
}

/// Records for one worker.
pub(super) struct Attempt {
    pub(super) records: Vec<Record>,
    /// How often the first record has failed in this topic.
    pub(super) failures: u32,
    pub(super) lease: Option<Arc<LedgerClaim>>,
}

pub(super) enum Verdict {
    /// Done, or safe in another topic.
    Finished,
    /// The work has returned and keeps its acknowledgment.
    Unacknowledged(Attempt, oneshot::Receiver<()>),
    /// Runs again after this delay, with this many failures.
    Retry(Duration, u32),
    /// A batch has failed. Nobody knows which record is to blame.
    Split,
    /// The ledger's row is not what this member believes, or cannot be reached.
    Fenced,
    Release,
    /// There is no retry and no dead-letter topic left.
    GivenUp(Error),
    /// The record cannot be sent on.
    Stuck(Error),
}

impl WorkError {
    /// A failure that no retry can fix. The record is given up at once.
    pub fn permanent(cause: impl Into<Cause>) -> Self {
        Self { cause: cause.into(), is_permanent: true }
    }

    fn of_panic(panic: &(dyn Any + Send)) -> Self {
        let text =
            panic.downcast_ref::<&str>().copied().or_else(|| Some(panic.downcast_ref::<String>()?));
        format!("the work panicked: {}", text.unwrap_or("no message")).into()
    }
}

impl Acknowledgment {
    /// The record is finished. If its partition has left the member meanwhile, this has no effect.
    pub fn ack(self) {
        let _ = self.0.send(());
    }
}

impl Plan {
    pub(super) async fn attempt(&self, attempt: Attempt) -> Verdict {
        let (acknowledgment, acknowledged) =
            matches!(self.form, Form::Manual).then(oneshot::channel).unzip();
        let input = Input {
            records: attempt.records.clone(),
            acknowledgment: acknowledgment.map(Acknowledgment),
            lease: attempt.lease.clone(),
        };
        let work = self.work.run(input);
        #[cfg(feature = "opentelemetry")]
        let work = opentelemetry::context::FutureExt::with_context(work, attempt.trace());
        let result = AssertUnwindSafe(work).catch_unwind().await;
        let result = result.unwrap_or_else(|panic| Err(WorkError::of_panic(&*panic)));
        match (result, acknowledged) {
            (Ok(()), None) => Verdict::Finished,
            (Ok(()), Some(acknowledged)) => Verdict::Unacknowledged(attempt, acknowledged),
            (Err(error), mut acknowledged) => {
                match acknowledged.as_mut().map(oneshot::Receiver::try_recv) {
                    Some(Ok(())) => Verdict::Finished,
                    Some(Err(TryRecvError::Empty | TryRecvError::Closed)) | None => {
                        Box::pin(self.fail(attempt, error)).await
                    }
                }
            }
        }
    }

    pub(super) async fn await_acknowledgment(
        &self,
        attempt: Attempt,
        acknowledged: oneshot::Receiver<()>,
    ) -> Verdict {
        match acknowledged.await {
            Ok(()) => Verdict::Finished,
            Err(_) => {
                Box::pin(self.fail(attempt, "the acknowledgment was dropped unused".into())).await
            }
        }
    }

    async fn fail(&self, attempt: Attempt, error: WorkError) -> Verdict {
        if error.cause.is::<Fenced>() {
            return Verdict::Fenced;
        }
        self.board.count(|figures| figures.failures += 1);
        let [record] = attempt.records.as_slice() else { return Verdict::Split };
        tracing::warn!(partition = %record.partition, offset = %record.offset, %error, "work failed");
        let forwarder = self.forwarder.as_ref();
        let earlier =
            attempt.failures as usize + forwarder.map_or(0, |one| one.earlier_failures(record));
        let step = if error.is_permanent { Step::GiveUp } else { self.retry.after(earlier) };
        let target = match step {
            Step::Wait(delay) => return Verdict::Retry(delay, attempt.failures.saturating_add(1)),
            Step::Release => return Verdict::Release,
            Step::Topic(index) => forwarder.and_then(|one| one.retry_topic(index)),
            Step::GiveUp => forwarder.and_then(|one| one.dead_letters.as_ref()),
        };
        let ledger = match &self.form {
            Form::InLedger(books) => attempt.lease.as_deref().map(|lease| (books, lease)),
            _ => None,
        };
        if let Some((books, lease)) = ledger
            && !books.holds(lease, record.offset).await
        {
            return Verdict::Fenced;
        }
        let failure = |what: &str| {
            let message = format!("the record at offset {} {what}", record.offset);
            Error::new(Operation::Work, ErrorKind::Work, message).at(record.partition.clone())
        };
        let Some((forwarder, target)) = forwarder.zip(target) else {
            return Verdict::GivenUp(failure("was given up").caused_by(error.cause));
        };
        let deliveries = earlier + usize::from(record.delivery_count.unwrap_or(1));
        if let Err(cause) = forwarder.send(target, record, deliveries, &error.to_string()).await {
            return Verdict::Stuck(
                failure(&format!("cannot be sent to {}", target.name())).caused_by(cause),
            );
        }
        self.board.count(|figures| figures.dead_letters += u64::from(step == Step::GiveUp));
        match ledger {
            Some((books, lease)) if books.skip(lease, record.offset).await.is_err() => {
                Verdict::Fenced
            }
            _ => Verdict::Finished,
        }
    }
}

#[cfg(feature = "opentelemetry")]
impl Attempt {
    /// Work on one record continues its trace. A batch has no single parent.
    fn trace(&self) -> opentelemetry::Context {
        match self.records.as_slice() {
            [record] => record.headers.trace_context().unwrap_or_default(),
            _ => opentelemetry::Context::new(),
        }
    }
}

impl<C: Send + Sync> Work for Typed<C> {
    fn run(&self, input: Input) -> BoxFuture<'_, Result<(), WorkError>> {
        (self.run)(&self.context, input)
    }
}

/// A record that cannot be decoded fails permanently. Every other error is retried.
impl<E: Into<Cause>> From<E> for WorkError {
    fn from(cause: E) -> Self {
        let cause = cause.into();
        Self { is_permanent: cause.is::<Undecodable>(), cause }
    }
}
