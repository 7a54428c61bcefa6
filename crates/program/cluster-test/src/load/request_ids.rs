//! Writes with a request id, and repeats some of them on purpose. A repeat must get the offsets of the first attempt.
//!
//! One write of each partition is repeated for several seconds, so that some repeats reach another leader than their first attempt.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use thalweg_checker::history::Place;
use thalweg_notation::amounts::counted;
use thalweg_proto::producer::v1::ProduceRequest;
use tokio::time::{Instant, sleep, timeout};

use crate::records::write;
use crate::run::Run;
use crate::step::{BROKER, Fault, Problem};

const REPEAT_INTERVAL: Duration = Duration::from_secs(1);

/// A write is repeated until the first write after this time replaces it.
const KEPT_FOR: Duration = Duration::from_secs(10);

/// No attempt begins or waits for longer, so all end within the five minutes for which an id counts by default.
const AGE_MAX: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(super) struct RequestIds {
    sent_count: Cell<u64>,
    /// By partition.
    kept: RefCell<BTreeMap<i32, Rc<Kept>>>,
    recognised_count: Cell<u64>,
    violation: RefCell<Option<String>>,
}

/// An acknowledged write.
struct Kept {
    place: Place,
    request: ProduceRequest,
    offsets: Vec<i64>,
    begun: Instant,
}

impl RequestIds {
    /// Returns the offset of each value. After a failure, they may be stored or not.
    pub(super) async fn write(
        &self,
        run: &Run<'_>,
        place: &Place,
        values: &[Bytes],
    ) -> Result<Vec<i64>, Problem> {
        let mut run = run.clone();
        run.steps.time_max = run.steps.time_max.min(AGE_MAX);
        let request_id = format!("write-{}", self.sent_count.replace(self.sent_count.get() + 1));
        let request = ProduceRequest { request_id, ..write::request(&run, place, values) };
        let begun = Instant::now();
        let attempt = async || write::send(&run, request.clone(), values.len()).await;
        let offsets = run.steps.retried(BROKER, "write with a request id", attempt).await?;
        let mut kept = self.kept.borrow_mut();
        if kept.get(&place.partition).is_none_or(|it| it.begun.elapsed() >= KEPT_FOR) {
            let write = Kept { place: place.clone(), request, offsets: offsets.clone(), begun };
            kept.insert(place.partition, Rc::new(write));
        }
        Ok(offsets)
    }

    pub(super) async fn keep_repeating(&self, run: &Run<'_>) -> ! {
        loop {
            sleep(REPEAT_INTERVAL).await;
            // A repeat that is not answered says nothing, like a write that fails.
            let _ = timeout(run.steps.time_max.min(AGE_MAX), self.repeat_all(run)).await;
        }
    }

    /// The verdict, after the writers have stopped. That no record is stored twice is part of the load's own verdict.
    pub(super) async fn check(&self, run: &Run<'_>) -> Result<String, Problem> {
        let has_answer = || self.recognised_count.get() > 0 || self.violation.borrow().is_some();
        if !has_answer() {
            let repeat = async || self.repeat_all(run).await;
            run.steps.retried(BROKER, "repeat a write", repeat).await?;
        }
        if !has_answer() {
            return Err(Problem::Skipped("no write was acknowledged in time for a repeat".into()));
        }
        match self.violation.take() {
            Some(violation) => Err(Problem::of(BROKER, violation)),
            None => Ok(format!(
                "{} with an id, and {} that stored nothing",
                counted(self.sent_count.get(), "write"),
                counted(self.recognised_count.get(), "repeat")
            )),
        }
    }

    async fn repeat_all(&self, run: &Run<'_>) -> Result<(), Fault> {
        let mut kept: Vec<_> = self.kept.borrow().values().cloned().collect();
        kept.retain(|it| it.begun.elapsed() < AGE_MAX);
        join_all(kept.iter().map(|it| self.repeat(run, it))).await.into_iter().collect()
    }

    /// Fails only if the outcome is unknown.
    async fn repeat(&self, run: &Run<'_>, kept: &Kept) -> Result<(), Fault> {
        let Kept { place, request, offsets, begun } = kept;
        let outcome = match write::send(run, request.clone(), offsets.len()).await {
            Ok(again) if again == *offsets => {
                self.recognised_count.update(|count| count + 1);
                return Ok(());
            }
            Ok(again) => format!(
                "was stored again at offset {}; check that gateway.request_id_window_ms is \
                 longer than that time",
                again[0]
            ),
            Err(fault) if fault.is_retriable() => return Err(fault),
            Err(fault) => format!("was refused: {fault}"),
        };
        let (first, seconds) = (offsets[0], begun.elapsed().as_secs_f64());
        self.violation.borrow_mut().get_or_insert_with(|| {
            format!(
                "the write at offset {first} of {place}, repeated after {seconds:.1} s, {outcome}"
            )
        });
        Ok(())
    }
}
