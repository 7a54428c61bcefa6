//! Writes to each partition at the plan's pace, and notes the outcomes in its ledger.

use futures_util::future::try_join_all;
use thalweg_checker::history::Clock;
use tokio::time::{Instant, MissedTickBehavior, interval_at, sleep};

use super::Partition;
use super::plan::Plan;
use super::request_ids::RequestIds;
use crate::records::Protocol;
use crate::records::write::Writer;
use crate::run::Run;
use crate::step::{BROKER, Problem, Steps};

pub(super) struct Writers<'a> {
    /// Counts from the start of the load.
    pub(super) clock: Clock,
    run: &'a Run<'a>,
    stop: &'a Steps,
    plan: &'a Plan,
    by_grpc: Writer,
    by_kafka: Writer,
    /// `None` if the cluster lacks them.
    request_ids: &'a RequestIds,
}

impl<'a> Writers<'a> {
    pub(super) async fn open(
        run: &'a Run<'a>,
        stop: &'a Steps,
        plan: &'a Plan,
        request_ids: &'a RequestIds,
    ) -> Result<Self, Problem> {
        let by_grpc = Writer::open(run, Protocol::Grpc).await?;
        let by_kafka = Writer::open(run, Protocol::Kafka).await?;
        Ok(Self { clock: Clock::new(), run, stop, plan, by_grpc, by_kafka, request_ids })
    }

    /// Returns when the time is over or `stop` is interrupted, and every write has ended. It fails only if the run is interrupted.
    pub(super) async fn write_all(&self, partitions: &[Partition]) -> Result<(), Problem> {
        try_join_all(partitions.iter().map(|it| self.keep_writing(it))).await.map(drop)
    }

    async fn keep_writing(&self, partition: &Partition) -> Result<(), Problem> {
        let Self { clock, stop, plan, .. } = self;
        let is_grpc = partition.writer == Protocol::Grpc;
        let mut writer = if is_grpc { &self.by_grpc } else { &self.by_kafka }.clone();
        let index = partition.ledger.borrow().place.partition as usize;
        // An added partition is written at once, before the group can notice it.
        let delay = plan.first_delay(if index < plan.initial_count { index } else { 0 });
        let mut ticks = interval_at(Instant::now() + delay, plan.interval);
        // Records that were due during a pause are not made up for, because a burst would burden a recovering cluster.
        ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
        // Even the shortest load writes to each partition, so that every check has a record.
        ticks.tick().await;
        for turn in 0.. {
            self.write(&mut writer, partition, plan.batch(turn)).await?;
            tokio::select! {
                biased;
                () = stop.interruption() => break,
                () = sleep(plan.duration.saturating_sub(clock.now())) => break,
                _ = ticks.tick() => {}
            }
            if clock.now() >= plan.duration {
                break;
            }
        }
        Ok(())
    }

    async fn write(
        &self,
        writer: &mut Writer,
        Partition { ledger, .. }: &Partition,
        count: u64,
    ) -> Result<(), Problem> {
        if count == 0 {
            return Ok(());
        }
        let (place, begun) = (ledger.borrow().place.clone(), self.clock.now());
        let values = ledger.borrow_mut().begin(count, begun);
        // Every second partition of those that gRPC writes uses request ids in place of sequence numbers.
        let written = match (place.partition % 4 == 2).then_some(self.request_ids) {
            Some(request_ids) => request_ids.write(self.run, &place, &values).await,
            None => writer.write(self.run, BROKER, &place, &values).await,
        };
        match written {
            Ok(offsets) => ledger.borrow_mut().acknowledge(&offsets, begun, self.clock.now()),
            Err(Problem::Interrupted) => return Err(Problem::Interrupted),
            Err(problem) => ledger.borrow_mut().fail(count, problem, begun, self.clock.now()),
        }
        Ok(())
    }
}
