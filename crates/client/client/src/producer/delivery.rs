//! How a caller learns what became of a record. All records of a batch share one ticket, so a delivery allocates nothing.

use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, Waker, ready};

use parking_lot::Mutex;
use thalweg_client_core::producer::Stored;
use thalweg_types::{Offset, Timestamp, TopicPartition};

use super::invalid;
use crate::Error;

/// Ends when the leader has acknowledged a record or the producer has given it up, within `delivery.timeout.ms`.
///
/// Dropping it withdraws nothing. If the record then fails, the next `flush` or `close` says so.
///
/// A delivery fails with one of these kinds of error:
///
/// - `TooLarge`, `Authorization` or `Refused` if the leader refuses the batch. If it names the invalid records (KIP-467), each of them
///   fails with its own reason.
/// - `Dropped` if the leader names only other records of the batch as invalid. The record can be sent again.
/// - `TimedOut`, with the last error, if no acknowledgement arrives in time.
/// - `Closed` if `close` gives the record up, and `Held` after an earlier failure with `on.failure=hold`.
///
/// The outcome is unknown if any attempt may have been applied. After a failure, the partition continues in a new producer epoch.
#[derive(derive_more::Debug)]
#[debug("Delivery {{ partition: {:?}, .. }}", self.partition())]
pub struct Delivery {
    ticket: Arc<Ticket>,
    position: u32,
    /// This delivery's index among the ticket's wakers.
    waker: Option<u32>,
    timestamp: Timestamp,
}

/// Where a record is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Receipt {
    /// Its partition.
    pub partition: TopicPartition,
    /// `None` with `acks=0`, and if a leader recognised a repeated batch but no longer knew its offset.
    pub offset: Option<Offset>,
    /// The record's, or the log's if the topic has `message.timestamp.type=LogAppendTime`.
    pub timestamp: Timestamp,
}

/// The end of one batch.
pub(super) struct Ticket {
    pub(super) partition: TopicPartition,
    /// The batch's result, and its number of records.
    pub(super) result: OnceLock<(Result<Stored, Error>, u32)>,
    /// The result is set, and the callbacks have run.
    has_ended: AtomicBool,
    /// The program has seen the result.
    pub(super) is_reported: AtomicBool,
    waiters: Mutex<Waiters>,
}

#[derive(Default)]
struct Waiters {
    callbacks: Vec<Callback>,
    wakers: Vec<Waker>,
}

type Callback = Box<dyn FnOnce(&Ticket) + Send>;

impl Delivery {
    #[inline]
    pub(super) fn new(ticket: &Arc<Ticket>, position: u32, timestamp: Timestamp) -> Self {
        Self { ticket: Arc::clone(ticket), position, waker: None, timestamp }
    }

    /// The partition that the record goes to.
    pub fn partition(&self) -> &TopicPartition {
        &self.ticket.partition
    }

    /// Whether awaiting it would return at once.
    #[inline]
    pub fn has_ended(&self) -> bool {
        self.ticket.has_ended.load(Ordering::Acquire)
    }

    /// Calls `callback` with the result: at once if there is one, and otherwise in the producer's task, which it must not block. This
    /// costs an allocation.
    pub fn then_call(self, callback: impl FnOnce(Result<Receipt, Error>) + Send + 'static) {
        let (position, timestamp) = (self.position, self.timestamp);
        let call = move |ticket: &Ticket| callback(ticket.receipt(position, timestamp));
        let mut waiters = self.ticket.waiters.lock();
        if self.has_ended() {
            drop(waiters);
            call(&self.ticket);
        } else {
            waiters.callbacks.push(Box::new(call));
        }
    }

    pub(super) fn ticket(&self) -> &Arc<Ticket> {
        &self.ticket
    }
}

impl Future for Delivery {
    type Output = Result<Receipt, Error>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let Self { ticket, position, waker, timestamp } = self.get_mut();
        ready!(ticket.poll_end(cx, waker));
        Poll::Ready(ticket.receipt(*position, *timestamp))
    }
}

impl Ticket {
    pub(super) fn new(partition: &TopicPartition) -> Arc<Self> {
        Arc::new(Self {
            partition: partition.clone(),
            result: OnceLock::new(),
            has_ended: AtomicBool::new(false),
            is_reported: AtomicBool::new(false),
            waiters: Mutex::default(),
        })
    }

    /// Runs the callbacks in the order in which they were added, and wakes the tasks. The result must be set.
    pub(super) fn end(&self) {
        loop {
            let mut waiters = self.waiters.lock();
            if waiters.callbacks.is_empty() {
                self.has_ended.store(true, Ordering::Release);
                let wakers = std::mem::take(&mut waiters.wakers);
                drop(waiters);
                return wakers.into_iter().for_each(Waker::wake);
            }
            let callbacks = std::mem::take(&mut waiters.callbacks);
            drop(waiters);
            callbacks.into_iter().for_each(|callback| survive(|| callback(self)));
        }
    }

    pub(super) fn has_ended(&self) -> bool {
        self.has_ended.load(Ordering::Acquire)
    }

    pub(super) async fn ended(&self) {
        let mut waker = None;
        poll_fn(|cx| self.poll_end(cx, &mut waker)).await;
    }

    #[inline]
    fn poll_end(&self, cx: &mut Context<'_>, place: &mut Option<u32>) -> Poll<()> {
        if self.has_ended() {
            return Poll::Ready(());
        }
        let mut waiters = self.waiters.lock();
        if self.has_ended() {
            return Poll::Ready(());
        }
        match *place {
            Some(place) => waiters.wakers[place as usize].clone_from(cx.waker()),
            None => {
                *place = Some(waiters.wakers.len() as u32);
                waiters.wakers.push(cx.waker().clone());
            }
        }
        Poll::Pending
    }

    fn receipt(&self, position: u32, timestamp: Timestamp) -> Result<Receipt, Error> {
        match &self.result.get().expect("a batch has its result before it ends").0 {
            Ok(stored) => Ok(Receipt {
                partition: self.partition.clone(),
                offset: stored.base_offset.and_then(|base| base.checked_add(position.into())),
                timestamp: stored.append_time.unwrap_or(timestamp),
            }),
            Err(error) => {
                self.is_reported.store(true, Ordering::Relaxed);
                Err(invalid::of_record(error, position))
            }
        }
    }
}

/// Runs the program's code in the sender's task, where a panic would strand all other records.
pub(super) fn survive(code: impl FnOnce()) {
    if catch_unwind(AssertUnwindSafe(code)).is_err() {
        tracing::error!("a delivery callback or an interceptor panicked");
    }
}
