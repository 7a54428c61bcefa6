//! A steady load, and the verdict on all its records.
//!
//! Half of the partitions are written by gRPC, and half by Kafka's protocol. A consumer follows each partition by the other protocol.
//! At the end a new reader gets every record again by the writer's protocol, and the checker compares all three accounts.

mod followers;
mod ledger;
mod plan;
mod watch;

use std::cell::RefCell;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::try_join_all;
use thalweg_checker::history::Clock;
use thalweg_notation::amounts::counted;
use tokio::time::{Instant, MissedTickBehavior, interval_at, sleep};

use crate::log::Log;
use crate::names::Part;
use crate::records::write::Writer;
use crate::records::{Protocol, read};
use crate::report::{Event, LoadReport, Violations, millis};
use crate::run::Run;
use crate::step::{BROKER, Problem, Steps};
use crate::topics;
use ledger::Ledger;
pub use plan::Load;
use plan::Plan;

/// One partition of the load.
struct Partition {
    writer: Protocol,
    ledger: RefCell<Ledger>,
}

pub(crate) async fn run(run: &Run<'_>, load: Load, log: &Log<'_>) -> Result<(), Problem> {
    let plan = Plan::new(load, run.cluster.brokers().len());
    topics::create(run, vec![topics::new(run, Part::Load, plan.partition_count)]).await?;
    let writers = [Protocol::Grpc, Protocol::Kafka].into_iter().cycle();
    let partitions = (0..).zip(writers).take(plan.partition_count).map(|(index, writer)| {
        Partition { writer, ledger: Ledger::new(run.names.place(Part::Load, index)).into() }
    });
    let partitions: Vec<_> = partitions.collect();

    // The first signal only ends the writing, so that there is still a verdict.
    let (stop, run) = (&run.steps, &Run { steps: run.steps.outlasting_a_signal(), ..run.clone() });
    let clock = Clock::new();
    let write = async {
        tokio::select! {
            written = write_all(run, stop, &plan, &partitions, clock) => written?,
            never = watch::report(run, &partitions, clock, log) => match never {},
        }
        summarize(&partitions, clock, log);
        followers::await_all(run, &partitions).await
    };
    let followed = tokio::select! {
        followed = Box::pin(write) => followed,
        never = Box::pin(followers::follow(run, &partitions)) => match never {},
    };
    if partitions.iter().all(|partition| partition.ledger.borrow().acknowledged == 0) {
        followed?;
        let errors = partitions.iter().find_map(|it| it.ledger.borrow().write_failure.clone());
        return Err(errors.unwrap_or_else(|| Problem::of(BROKER, "no record was acknowledged")));
    }
    verify(run, partitions, log).await?;
    followed
}

/// Returns when the time is over or `stop` is interrupted, and every write has ended.
async fn write_all(
    run: &Run<'_>,
    stop: &Steps,
    plan: &Plan,
    partitions: &[Partition],
    clock: Clock,
) -> Result<(), Problem> {
    let by_grpc = Writer::open(run, Protocol::Grpc).await?;
    let by_kafka = Writer::open(run, Protocol::Kafka).await?;
    let writing = partitions.iter().enumerate().map(|(index, partition)| {
        let writer = if partition.writer == Protocol::Grpc { &by_grpc } else { &by_kafka };
        let mut writer = writer.clone();
        async move {
            let mut ticks = interval_at(Instant::now() + plan.first_delay(index), plan.interval);
            // Records that were due during a pause are not made up for, because a burst would burden a recovering cluster.
            ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
            for turn in 0.. {
                tokio::select! {
                    biased;
                    () = stop.interruption() => break,
                    () = sleep(plan.duration.saturating_sub(clock.now())) => break,
                    _ = ticks.tick() => {}
                }
                if clock.now() >= plan.duration {
                    break;
                }
                write(run, &mut writer, &partition.ledger, plan.batch(turn), clock).await?;
            }
            Ok::<_, Problem>(())
        }
    });
    try_join_all(writing).await.map(drop)
}

/// Fails only if it is interrupted. The ledger notes any other failure.
async fn write(
    run: &Run<'_>,
    writer: &mut Writer,
    ledger: &RefCell<Ledger>,
    count: u64,
    clock: Clock,
) -> Result<(), Problem> {
    if count == 0 {
        return Ok(());
    }
    let (place, begun) = (ledger.borrow().place.clone(), clock.now());
    let values: Vec<Bytes> = ledger.borrow_mut().begin(count, begun);
    match writer.write(run, BROKER, &place, &values).await {
        Ok(offsets) => ledger.borrow_mut().acknowledge(&offsets, begun, clock.now()),
        Err(Problem::Interrupted) => return Err(Problem::Interrupted),
        Err(problem) => ledger.borrow_mut().fail(count, problem, begun, clock.now()),
    }
    Ok(())
}

fn summarize(partitions: &[Partition], clock: Clock, log: &Log<'_>) {
    let ledgers: Vec<_> = partitions.iter().map(|partition| partition.ledger.borrow()).collect();
    let (pause, at): (Duration, Duration) =
        ledgers.iter().map(|ledger| ledger.longest_pause).max().unwrap_or_default();
    let summary = LoadReport {
        time_ms: millis(clock.now()),
        acknowledged: ledgers.iter().map(|ledger| ledger.acknowledged).sum(),
        failed: ledgers.iter().map(|ledger| ledger.failed).sum(),
        longest_pause_ms: millis(pause),
        longest_pause_at_ms: millis(at),
        violations: None,
    };
    log.tell(Event::Verifying { record_count: summary.acknowledged });
    if let Some(failure) = ledgers.iter().find_map(|ledger| ledger.write_failure.as_ref()) {
        let records = counted(summary.failed, "record");
        log.warn(format!("the writes of {records} failed, for example: {failure}"));
    }
    log.edit(|report| report.load = Some(summary));
}

/// Judges one partition after the other, so that only the records of one are in memory.
async fn verify(run: &Run<'_>, partitions: Vec<Partition>, log: &Log<'_>) -> Result<(), Problem> {
    let (mut violations, mut example) = (Violations::default(), None);
    for Partition { writer, ledger } in partitions {
        let ledger = ledger.into_inner();
        let fetched = read::all(run, writer, BROKER, &ledger.place).await?;
        // On another thread, because the heartbeat must go on meanwhile.
        let judged = tokio::task::spawn_blocking(move || ledger.judge(&fetched)).await;
        let verdict = judged.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()));
        violations.add(&verdict);
        example = example.or_else(|| verdict.violations.into_iter().next());
    }
    log.edit(|report| report.load.iter_mut().for_each(|load| load.violations = Some(violations)));
    match example {
        Some(example) => Err(Problem::of(BROKER, format!("{violations}, such as {example}"))),
        None => Ok(()),
    }
}
