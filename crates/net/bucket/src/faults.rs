//! What a test can do to a bucket in memory.

use std::time::Duration;

use bytes::Bytes;
use tokio::sync::watch;

use crate::error::Failure;
use crate::metrics::{Metrics, Operation};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// Calls wait until their deadline, or until the fault is changed.
    Hang,
    /// Calls fail and have no effect.
    Refuse,
    /// Calls take effect, and then fail.
    LoseAnswers,
    /// Reads return their middle byte with one bit wrong. What is stored stays whole.
    FlipBits,
    /// Calls wait this long before they take effect.
    Delay(Duration),
}

/// The controls of a bucket in memory.
#[derive(Debug, Clone)]
pub struct Faults {
    fault: watch::Sender<Option<Fault>>,
    metrics: Metrics,
}

impl Faults {
    pub(crate) fn new(metrics: Metrics) -> Self {
        Self { fault: watch::Sender::new(None), metrics }
    }

    pub fn set(&self, fault: Option<Fault>) {
        self.fault.send_replace(fault);
    }

    /// How many calls have begun, whatever became of them.
    pub fn requests(&self, operation: Operation) -> u64 {
        self.metrics.requests(operation)
    }

    pub(crate) async fn disturb<T>(
        &self,
        work: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        let mut changes = self.fault.subscribe();
        let fault = changes.wait_for(|it| *it != Some(Fault::Hang)).await.ok().and_then(|it| *it);
        match fault {
            Some(Fault::Refuse) => Err(Failure::Other("the request was refused".to_owned())),
            Some(Fault::LoseAnswers) => {
                drop(work.await);
                Err(Failure::Other("the answer was lost".to_owned()))
            }
            Some(Fault::Delay(delay)) => {
                tokio::time::sleep(delay).await;
                work.await
            }
            Some(Fault::Hang | Fault::FlipBits) | None => work.await,
        }
    }

    pub(crate) fn damage(&self, read: Bytes) -> Bytes {
        if *self.fault.borrow() != Some(Fault::FlipBits) {
            return read;
        }
        let mut damaged = read.to_vec();
        if let Some(byte) = damaged.get_mut(read.len() / 2) {
            *byte ^= 1;
        }
        damaged.into()
    }
}
