//! The bucket of a run with remote logs. It is slow, and now and then it hangs, refuses, loses answers or flips bits.

use std::time::Duration;

use thalweg_bucket::{Bucket, Fault, Faults, Operation};
use thalweg_env::{Random, SeededRandom};

use crate::trace::Trace;

const HEALTHY: Fault = Fault::Delay(Duration::from_millis(30));
const FAULTS: [Fault; 5] = [
    Fault::Hang,
    Fault::Refuse,
    Fault::LoseAnswers,
    Fault::FlipBits,
    Fault::Delay(Duration::from_millis(700)),
];

pub(crate) struct Outages {
    faults: Faults,
    random: SeededRandom,
    next: Duration,
}

impl Outages {
    pub(crate) fn new(seed: u64) -> (Bucket, Self) {
        let (bucket, faults) = Bucket::in_memory();
        let random = SeededRandom::new(seed.rotate_left(32));
        (bucket, Self { faults, random, next: Duration::ZERO })
    }

    /// Changes the fault if that is due. The bucket works for two thirds of the time, so that records leave the disks.
    pub(crate) fn act(&mut self, now: Duration, trace: &Trace) {
        if now < self.next {
            return;
        }
        self.next = now + Duration::from_millis(self.random.below(1_500));
        let drawn = self.random.below(3 * FAULTS.len() as u64) as usize;
        let fault = FAULTS.get(drawn).copied().unwrap_or(HEALTHY);
        trace.note_at(now, format_args!("the bucket: {fault:?}"));
        self.faults.set(Some(fault));
    }

    pub(crate) fn heal(&self) {
        self.faults.set(Some(HEALTHY));
    }

    pub(crate) fn figures(&self) -> String {
        let [puts, gets, deletes] =
            [Operation::Put, Operation::Get, Operation::Delete].map(|it| self.faults.requests(it));
        format!("{puts} puts, {gets} gets, {deletes} deletes")
    }
}
