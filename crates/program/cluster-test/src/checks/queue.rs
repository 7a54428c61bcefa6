//! A gRPC worker takes the jobs that a Kafka producer has written. It releases one, which alone must come again, and accepts them all.

use thalweg_proto::admin::v1::reset_group_offsets_request::To;
use thalweg_proto::admin::v1::{GroupLagRequest, ResetGroupOffsetsRequest, ResetScope};
use thalweg_proto::queue::v1::{Delivery, SettleRequest, Settlement, TakeRequest, Verdict};

use super::await_coordinator;
use crate::names::Part;
use crate::records::{Fetched, Protocol, Sample, read};
use crate::run::Run;
use crate::step::{BROKER, COORDINATOR, Fault, Problem};

/// More than a sample has, so that a record which comes twice is seen.
const TAKEN_MAX: u32 = 100;

pub(super) async fn check(run: &Run<'_>) -> Result<(), Problem> {
    await_coordinator(run).await?;
    let (name, place) = (run.names.of(Part::Queue), run.names.place(Part::Queue, 0));
    let sample = Sample::write(run, Protocol::Kafka, BROKER, &place).await?;
    run.remains.borrow_mut().groups.push(name.clone());
    run.steps.retried(COORDINATOR, "create the queue", async || create(run, &name).await).await?;

    let jobs = take(run, &name, sample.sends.len()).await?;
    let fetched: Vec<Fetched> =
        jobs.iter().map(|job| job.record.clone().unwrap_or_default().into()).collect();
    sample.expect(BROKER, &fetched)?;
    let (released, accepted) = jobs.split_at(1);
    settle(run, &name, accepted, Verdict::Accept).await?;
    settle(run, &name, released, Verdict::Release).await?;
    let again = take(run, &name, 1).await?;
    match again.as_slice() {
        [job] if job.record == released[0].record && job.delivery_count == 2 => {}
        _ => return Err(Problem::of(BROKER, "a release did not bring exactly that job again")),
    }
    settle(run, &name, &again, Verdict::Accept).await?;
    let finished = async || expect_finished(run, &name).await;
    run.steps.retried(COORDINATOR, "see that all jobs are finished", finished).await
}

/// A reset starts the queue at the first record. A group config would do that too, but would outlast the group.
async fn create(run: &Run<'_>, name: &str) -> Result<(), Fault> {
    let request = ResetGroupOffsetsRequest {
        group_id: name.to_owned(),
        scopes: vec![ResetScope {
            topic: name.to_owned(),
            partitions: Vec::new(),
            offsets: Vec::new(),
        }],
        to: Some(To::Earliest(true)),
        dry_run: false,
        share_group: true,
        running: false,
    };
    let response = run.gateway.admin().reset_group_offsets(request).await?.into_inner();
    response.partitions.into_iter().try_for_each(|partition| Fault::check(partition.error))
}

/// Returns at least `count` jobs.
async fn take(run: &Run<'_>, name: &str, count: usize) -> Result<Vec<Delivery>, Problem> {
    let mut jobs = Vec::new();
    let take = async || {
        let request = TakeRequest {
            group_id: name.to_owned(),
            topics: vec![name.to_owned()],
            max_records: TAKEN_MAX,
            max_bytes: 0,
            max_wait_ms: read::WAIT.subsec_millis(),
        };
        jobs.extend(run.gateway.queue().take(request).await?.into_inner().deliveries);
        let missing = || Fault::not_yet(format!("{} of {count} have arrived", jobs.len()));
        (jobs.len() >= count).then_some(()).ok_or_else(missing)
    };
    run.steps.retried(BROKER, "take the jobs", take).await?;
    Ok(jobs)
}

async fn settle(
    run: &Run<'_>,
    name: &str,
    jobs: &[Delivery],
    verdict: Verdict,
) -> Result<(), Problem> {
    let settlement = |job: &Delivery| Settlement {
        token: job.token.clone(),
        verdict: verdict.into(),
        ..Settlement::default()
    };
    let settlements = jobs.iter().map(settlement).collect();
    let request = SettleRequest { group_id: name.to_owned(), settlements };
    let settle = async {
        let results = run.gateway.queue().settle(request).await?.into_inner().results;
        results.into_iter().try_for_each(|result| Fault::check(result.error))
    };
    run.steps.once(BROKER, "acknowledge the jobs", settle).await
}

async fn expect_finished(run: &Run<'_>, name: &str) -> Result<(), Fault> {
    let request = GroupLagRequest { group_ids: vec![name.to_owned()], records_only: true };
    let mut response = run.gateway.admin().group_lag(request).await?.into_inner();
    let lag = response.groups.pop().unwrap_or_default();
    Fault::check(lag.error)?;
    let partition = lag.partitions.into_iter().next().unwrap_or_default();
    Fault::check(partition.error)?;
    match partition.lag_records {
        Some(0) => Ok(()),
        Some(count) => Err(Fault::not_yet(format!("{count} are unfinished"))),
        None => Err(Fault::not_yet("the queue has no position")),
    }
}
