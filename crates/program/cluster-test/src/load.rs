//! A steady load, and the verdict on all its records.
//!
//! Half of the partitions are written by gRPC, and half by Kafka's protocol. A consumer follows each partition by the other protocol.
//! At the end a new reader gets every record again by the writer's protocol, and the checker compares all three accounts.
//!
//! Three further checks use the same records: `request_ids`, a `group`, and that group in an added partition.

mod followers;
mod group;
mod growth;
mod ledger;
mod plan;
mod request_ids;
mod watch;
mod writers;

use std::cell::RefCell;
use std::time::Duration;

use futures_util::FutureExt as _;
use thalweg_checker::history::Clock;
use thalweg_notation::amounts::counted;
use thalweg_types::access::Operation;

use crate::log::{Log, Timed, timed};
use crate::names::Part;
use crate::permissions;
use crate::records::{Protocol, read};
use crate::report::{Event, LoadReport, Violations, millis};
use crate::run::Run;
use crate::step::{BROKER, CONTROLLER, COORDINATOR, GATEWAY, Problem, Steps};
use crate::topics;
use group::Group;
use ledger::Ledger;
pub use plan::Load;
use plan::Plan;
use request_ids::RequestIds;
use writers::Writers;

/// One partition of the load.
struct Partition {
    writer: Protocol,
    ledger: RefCell<Ledger>,
}

/// The clients of a load whose topic exists.
struct Clients<'a> {
    run: &'a Run<'a>,
    plan: &'a Plan,
    /// With the one that is to be added.
    partitions: &'a [Partition],
    /// An error is the result of the check in an added partition.
    may_grow: Result<(), Problem>,
    request_ids: RequestIds,
    group: Group<'a>,
}

/// How the clients have ended.
struct Outcome {
    /// The partitions that exist.
    partition_count: usize,
    followed: Result<(), Problem>,
    further_checks: [Timed<String>; 3],
}

/// Adds the check of the load to the log, and then the further checks.
pub(crate) async fn run(run: &Run<'_>, load: Load, log: &Log<'_>) {
    let mut further_checks = Vec::new();
    let judged = Box::pin(run_and_judge(run, load, log, &mut further_checks));
    log.add(timed("load", [GATEWAY, BROKER], judged).await);
    for check in further_checks {
        log.add(check);
    }
}

async fn run_and_judge(
    run: &Run<'_>,
    load: Load,
    log: &Log<'_>,
    further_checks: &mut Vec<Timed<String>>,
) -> Result<(), Problem> {
    let may_grow = permissions::require(run, Operation::Alter, Part::Load).await;
    let plan = Plan::new(load, run.cluster.brokers().len(), may_grow.is_ok());
    topics::create(run, vec![topics::new(run, Part::Load, plan.initial_count)]).await?;
    let writers = [Protocol::Grpc, Protocol::Kafka].into_iter().cycle();
    let partitions = (0..).zip(writers).take(plan.partition_count).map(|(index, writer)| {
        Partition { writer, ledger: Ledger::new(run.names.place(Part::Load, index)).into() }
    });
    let mut partitions: Vec<_> = partitions.collect();

    // The first signal only ends the writing, so that there is still a verdict.
    let (stop, run) = (&run.steps, &Run { steps: run.steps.outlasting_a_signal(), ..run.clone() });
    let outcome = {
        let (request_ids, group) = (RequestIds::default(), Group::new(&partitions));
        let clients =
            Clients { run, plan: &plan, partitions: &partitions, may_grow, request_ids, group };
        tokio::select! {
            outcome = Box::pin(clients.work(stop, log)) => outcome?,
            never = Box::pin(clients.group.keep_reading(run)) => never,
        }
    };
    further_checks.extend(outcome.further_checks);
    partitions.truncate(outcome.partition_count);
    if partitions.iter().all(|partition| partition.ledger.borrow().acknowledged == 0) {
        outcome.followed?;
        let errors = partitions.iter().find_map(|it| it.ledger.borrow().write_failure.clone());
        return Err(errors.unwrap_or_else(|| Problem::of(BROKER, "no record was acknowledged")));
    }
    verify(run, partitions, log).await?;
    outcome.followed
}

impl Clients<'_> {
    /// Returns when the time is over or `stop` is interrupted, and the readers have caught up.
    async fn work(&self, stop: &Steps, log: &Log<'_>) -> Result<Outcome, Problem> {
        let Self { run, plan, partitions, may_grow, request_ids, group } = self;
        let joined = group.await_assignment(run, 0..plan.initial_count).await;
        let writers = Writers::open(run, stop, plan, request_ids).await?;
        let clock = writers.clock;
        let (initial, extra) = partitions.split_at(plan.initial_count);
        let grown = async {
            may_grow.clone()?;
            watch::await_first_writes(initial).await;
            growth::add_partition(run, plan.partition_count).await
        };
        let grown = Box::pin(grown).shared();
        let existing = async || if grown.clone().await.is_ok() { *partitions } else { initial };
        let write_extra = async {
            if grown.clone().await.is_ok() { writers.write_all(extra).await } else { Ok(()) }
        };
        let write = async {
            tokio::select! {
                written = async { tokio::try_join!(writers.write_all(initial), write_extra) } => written?,
                never = async { watch::report(run, existing().await, clock, log).await } => never,
                never = request_ids.keep_repeating(run) => never,
            };
            let existing = existing().await;
            summarize(existing, clock, log);
            let followed = followers::await_all(run, existing).await;
            // If the other consumers have got all records, the brokers have done their part.
            let sender = if followed.is_ok() { GATEWAY } else { BROKER };
            let further_checks = self.check_further(joined, grown.clone().await, sender).await;
            Ok(Outcome { partition_count: existing.len(), followed, further_checks })
        };
        tokio::select! {
            outcome = Box::pin(write) => outcome,
            never = Box::pin(async { followers::follow(run, existing().await).await }) => never,
        }
    }

    async fn check_further(
        &self,
        joined: Result<(), Problem>,
        grown: Result<(), Problem>,
        sender: &str,
    ) -> [Timed<String>; 3] {
        let Self { run, plan, request_ids, group, .. } = self;
        let of_ids = request_ids.check(run);
        let of_group = async {
            joined.clone()?;
            let read = group.check(run, 0..plan.initial_count, sender).await?;
            let records = counted(read.record_count, "record");
            Ok(format!(
                "{records} read and committed, none skipped, {} read again",
                read.repeated_count
            ))
        };
        let of_added = async {
            grown?;
            joined.clone()?;
            let read = group.check(run, plan.initial_count..plan.partition_count, sender).await?;
            let (records, early) = (counted(read.record_count, "record"), read.early_count);
            Ok(format!(
                "{records}, none skipped, {early} written before the group had the partition"
            ))
        };
        tokio::join!(
            timed("request ids", [GATEWAY, BROKER], of_ids),
            timed("group under load", [GATEWAY, COORDINATOR, BROKER], of_group),
            timed("added partition", [GATEWAY, CONTROLLER, COORDINATOR, BROKER], of_added),
        )
        .into()
    }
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
