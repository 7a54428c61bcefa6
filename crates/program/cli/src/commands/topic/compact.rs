//! `thalweg topic compact`.

mod status;

use serde_json::json;
use thalweg_proto::admin::v1::{self as proto, CompactionState, ReplicaStatus};
use thalweg_proto::compaction::{has_failed, is_off};

use super::advice;
use super::arguments::{Compact, Selection};
use super::job::{Job, Replica, State, incomplete, key};
use crate::arguments::OutputFormat;
use crate::client::{Failure, Server};
use crate::output;

pub(super) async fn run(server: &Server, arguments: &Compact) -> Result<(), Failure> {
    let (job, format) = (Job::new(server, &arguments.selection), arguments.output.format);
    let (topic, statuses) = (job.topic(), job.describe().await?);
    check_policy(&topic, &statuses)?;
    if arguments.status {
        return status::write(format, &job.without_copies(statuses).await?);
    }
    let statuses = job.without_copies(request(&job).await?).await?;
    let mut replicas: Vec<_> = statuses.into_iter().map(started).collect();
    if !arguments.no_wait {
        job.wait("compacting", &mut replicas, judge).await?;
    }
    write(format, &replicas)?;
    check_failures(&replicas)?;
    if format == OutputFormat::Table {
        eprintln!("{}", summary(&job, &replicas, arguments.no_wait));
    }
    Ok(())
}

/// Compacts the topic if its policy says so, and prints only the progress. This includes the copies of moves.
///
/// Returns a copy that has only part of its partition, if there is one. A tombstone or a deletion may not have reached it yet.
pub(crate) async fn if_compacted(
    server: &Server,
    selection: &Selection,
) -> Result<Option<ReplicaStatus>, Failure> {
    let job = Job::new(server, selection);
    let (mut copies, mut statuses) = (job.copies().await?, job.describe().await?);
    if statuses.iter().any(|status| status.compaction.is_some()) {
        let mut replicas: Vec<_> = request(&job).await?.into_iter().map(started).collect();
        job.wait("compacting", &mut replicas, judge).await?;
        check_failures(&replicas)?;
        // A copy may have begun meanwhile. One that has caught up meanwhile was compacted too early, and still counts.
        copies.extend(job.copies().await?);
        statuses = job.describe().await?;
    }
    let may_have_records = |it: &ReplicaStatus| it.size_bytes > 0 || it.error.is_some();
    Ok(statuses.into_iter().find(|it| copies.contains(&key(it)) && may_have_records(it)))
}

async fn request(job: &Job<'_>) -> Result<Vec<ReplicaStatus>, Failure> {
    let request =
        proto::CompactTopicRequest { topic: job.topic(), partition: job.selection.partition };
    Ok(job.call(job.server.admin().compact_topic(request)).await?.replicas)
}

fn check_policy(topic: &str, statuses: &[ReplicaStatus]) -> Result<(), Failure> {
    let has_answer = statuses.iter().any(|status| status.error.is_none());
    if has_answer && statuses.iter().all(|status| status.compaction.is_none()) {
        return Err(Failure::Usage(format!(
            "topic {topic} is not a compacted topic; to keep only the last record of each key, run \
             `thalweg config set topic {topic} cleanup.policy=compact`"
        )));
    }
    Ok(())
}

/// The request retries a failed round, but cannot switch compaction on.
fn started(first: ReplicaStatus) -> Replica {
    let mut replica = Replica::new(first);
    if let Some(compaction) = replica.first.compaction.as_ref().filter(|it| is_off(it.state())) {
        replica.state = State::Failed(compaction.reason.clone());
    }
    replica
}

fn judge(first: &ReplicaStatus, now: &ReplicaStatus) -> State {
    let (Some(first), Some(now)) = (&first.compaction, &now.compaction) else {
        return State::Failed("the topic's cleanup.policy no longer includes compact".to_owned());
    };
    let (start, reached, target) =
        (first.dirty_start_offset, now.dirty_start_offset, first.target_offset());
    let share = (reached - start) as f64 / (target - start).max(1) as f64;
    let waiting = |note: &str| State::Working { share, note: Some(note.to_owned()) };
    let stopped = || format!("stopped at offset {reached}: {}", now.reason);
    match now.state() {
        _ if reached >= target => State::Done,
        CompactionState::Running => {
            State::Working { share: share.max(now.round_progress), note: None }
        }
        // The thread that ends the active segment may be busy with another log.
        CompactionState::Queued | CompactionState::ActiveSegment => {
            waiting("waiting for a cleaner thread")
        }
        CompactionState::ReplicaBehind => waiting(&now.reason),
        CompactionState::MinLag => State::Failed(stopped()),
        state if has_failed(state) || is_off(state) => State::Failed(stopped()),
        _ => State::Stalled(stopped()),
    }
}

fn write(format: OutputFormat, replicas: &[Replica]) -> Result<(), Failure> {
    let (mut facts, mut rows) = (Vec::new(), Vec::new());
    for replica @ Replica { first, last, .. } in replicas {
        let before = first.error.is_none().then_some(first.size_bytes);
        let after = before.map(|_| last.size_bytes);
        let was_clean = first.compaction.as_ref().is_some_and(|it| it.dirty_bytes == 0);
        let (after, result) = match &replica.state {
            State::Done if was_clean => (after, "already clean"),
            State::Done => (after, "compacted"),
            State::Failed(reason) => (after, reason.as_str()),
            State::Working { .. } | State::Stalled(_) => (None, "requested"),
        };
        facts.push(json!({
            "topic": first.topic,
            "partition": first.partition,
            "node_id": first.node_id,
            "ok": replica.failure().is_none(),
            "result": result,
            "bytes_before": before,
            "bytes_after": after,
        }));
        let [before, after] = [before, after].map(|size| output::known(size.map(output::bytes)));
        rows.push(vec![
            first.partition.to_string(),
            first.node_id.to_string(),
            before,
            after,
            result.to_owned(),
        ]);
    }
    Ok(output::write(format, &facts, &["partition", "broker", "before", "after", "result"], rows)?)
}

fn check_failures(replicas: &[Replica]) -> Result<(), Failure> {
    let hint = |replica: &Replica| {
        let (failure, last) = (replica.failure()?, &replica.last);
        let advised = last.compaction.as_ref().and_then(|it| {
            Some(format!("{}; {}", it.reason, advice::for_compaction(it.state(), &last.topic)?))
        });
        Some(advised.unwrap_or_else(|| failure.to_owned()))
    };
    let hints: Vec<_> = replicas.iter().filter_map(hint).collect();
    if hints.is_empty() {
        return Ok(());
    }
    let all = output::counted(replicas.len(), "replica");
    Err(incomplete(
        format!("compaction is incomplete on {} of {all}", hints.len()),
        hints.into_iter(),
    ))
}

fn summary(job: &Job<'_>, replicas: &[Replica], is_only_requested: bool) -> String {
    let (topic, all) = (job.topic(), output::counted(replicas.len(), "replica"));
    if is_only_requested {
        return format!("follow the progress with `thalweg topic compact {topic} --status`");
    }
    let before = output::bytes(replicas.iter().map(|replica| replica.first.size_bytes).sum());
    let after = output::bytes(replicas.iter().map(|replica| replica.last.size_bytes).sum());
    format!("compacted {all} of {topic} in {}: {before} -> {after}", job.elapsed())
}
