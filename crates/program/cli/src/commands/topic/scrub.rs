//! `thalweg topic scrub`.

use serde_json::{Value, json};
use thalweg_proto::admin::v1::{self as proto, DamageState, DamagedRange, ReplicaStatus};

use super::advice;
use super::arguments::Scrub;
use super::job::{Job, Replica, State, incomplete};
use crate::arguments::OutputFormat;
use crate::client::{Failure, Server};
use crate::output;

pub(super) async fn run(server: &Server, arguments: &Scrub) -> Result<(), Failure> {
    let (job, format) = (Job::new(server, &arguments.selection), arguments.output.format);
    let request =
        proto::ScrubTopicRequest { topic: job.topic(), partition: job.selection.partition };
    let response = job.call(server.admin().scrub_topic(request)).await?;
    // Records are dropped only if no broker has them, and a copy may.
    let statuses = if arguments.accept_data_loss {
        response.replicas
    } else {
        job.without_copies(response.replicas).await?
    };
    let mut replicas: Vec<_> = statuses.into_iter().map(Replica::new).collect();
    job.wait("scrubbing", &mut replicas, judge).await?;
    if arguments.accept_data_loss {
        let partitions =
            replicas.chunk_by_mut(|one, other| one.first.partition == other.first.partition);
        for partition in partitions.filter(|partition| needs_drop(partition)) {
            request_drop(&job, partition).await;
        }
        job.wait("dropping lost records of", &mut replicas, judge).await?;
    }
    let facts: Vec<_> = replicas.iter().map(facts).collect();
    let heading = ["partition", "broker", "size", "damage", "result"];
    output::write(format, &facts, &heading, replicas.iter().flat_map(rows).collect())?;
    let summary = summary(&job, &replicas);
    if !replicas.iter().all(is_whole) {
        return Err(incomplete(summary, replicas.iter().filter_map(hint)));
    }
    if format == OutputFormat::Table {
        eprintln!("{summary}");
    }
    Ok(())
}

fn judge(_first: &ReplicaStatus, now: &ReplicaStatus) -> State {
    match now.unscrubbed_bytes {
        Some(left) => {
            State::Working { share: 1.0 - left as f64 / now.size_bytes.max(1) as f64, note: None }
        }
        None if has(now, DamageState::Repairing) => {
            State::Working { share: 1.0, note: Some("repairing".to_owned()) }
        }
        None => State::Done,
    }
}

/// Also true if a repair waits for an offline broker. The refusal then explains how to proceed without that broker.
fn needs_drop(partition: &[Replica]) -> bool {
    let any = |state| partition.iter().any(|it| it.state == State::Done && has(&it.last, state));
    any(DamageState::Lost)
        || (any(DamageState::Blocked) && partition.iter().any(|it| it.first.error.is_some()))
}

/// Makes the damaged replicas of one partition pending again, or fails them with the refusal.
async fn request_drop(job: &Job<'_>, replicas: &mut [Replica]) {
    let partition = replicas.first().map(|replica| replica.first.partition);
    let request = proto::DropDamagedRecordsRequest { topic: job.topic(), partition };
    let response = job.call(job.server.admin().drop_damaged_records(request)).await;
    for replica in replicas.iter_mut().filter(|it| it.state == State::Done && !is_whole(it)) {
        let refusal = match &response {
            Ok(response) => {
                replica.find(&response.replicas).and_then(|it| Some(it.error.clone()?.message))
            }
            Err(failure) => Some(failure.to_string()),
        };
        replica.state = refusal.map_or(State::Working { share: 0.0, note: None }, State::Failed);
    }
}

fn has(status: &ReplicaStatus, state: DamageState) -> bool {
    status.damage.iter().any(|range| range.state() == state)
}

fn is_whole(replica: &Replica) -> bool {
    replica.state == State::Done && replica.last.damage.iter().all(|range| range.resolution > 0)
}

/// By offset, without the ranges that were resolved before the command began.
fn damage(replica: &Replica) -> Vec<&DamagedRange> {
    let earlier = replica.first.damage.iter().map(|range| range.resolution).max().unwrap_or(0);
    let mut ranges: Vec<_> = replica.last.damage.iter().collect();
    ranges.retain(|range| !(1..=earlier).contains(&range.resolution));
    ranges.sort_by_key(|range| range.start_offset);
    ranges
}

fn state_name(state: DamageState) -> String {
    state.as_str_name().trim_start_matches("DAMAGE_STATE_").to_lowercase()
}

fn facts(replica: &Replica) -> Value {
    let range = |range: &DamagedRange| {
        json!({
            "first_offset": range.start_offset,
            "last_offset": range.end_offset - 1,
            "offset_count": range.end_offset - range.start_offset,
            "state": state_name(range.state()),
            "cause": range.cause,
            "result": advice::fate(range),
        })
    };
    let status = &replica.last;
    json!({
        "topic": status.topic,
        "partition": status.partition,
        "node_id": status.node_id,
        "ok": is_whole(replica),
        "error": replica.failure(),
        "size_bytes": status.error.is_none().then_some(status.size_bytes),
        "damage": damage(replica).into_iter().map(range).collect::<Vec<_>>(),
        "damage_left_out": status.damage_left_out,
    })
}

fn rows(replica: &Replica) -> Vec<Vec<String>> {
    let status = &replica.last;
    let row = |damage: &str, result: &str| {
        let size = output::known(status.error.is_none().then(|| output::bytes(status.size_bytes)));
        vec![
            status.partition.to_string(),
            status.node_id.to_string(),
            size,
            damage.to_owned(),
            result.to_owned(),
        ]
    };
    let ranges = damage(replica).into_iter();
    let mut rows: Vec<_> =
        ranges.map(|it| row(&advice::offsets(it, status), &advice::fate(it))).collect();
    if status.damage_left_out > 0 {
        rows.push(row(
            &output::counted(status.damage_left_out, "more range"),
            "see the broker's log",
        ));
    }
    if rows.is_empty() {
        rows.push(replica.failure().map_or_else(|| row("none", "intact"), |why| row("-", why)));
    }
    rows
}

fn summary(job: &Job<'_>, replicas: &[Replica]) -> String {
    let mut states: Vec<_> = replicas.iter().flat_map(damage).map(DamagedRange::state).collect();
    states.sort_unstable();
    let count = |same: &[DamageState]| {
        let fate = match same[0] {
            DamageState::Repairing | DamageState::Blocked => "not repaired yet".to_owned(),
            DamageState::ReplicaReplaced => "replaced with the whole replica".to_owned(),
            state => state_name(state),
        };
        format!("{} {fate}", output::counted(same.len(), "damaged range"))
    };
    let counts: Vec<_> = states.chunk_by(DamageState::eq).map(count).collect();
    let found = if counts.is_empty() { "no damage found".to_owned() } else { counts.join(", ") };
    let all = output::counted(replicas.len(), "replica");
    match replicas.iter().filter_map(Replica::failure).count() {
        0 => format!("scrubbed {all} of {} in {}: {found}", job.topic(), job.elapsed()),
        failed => format!("the scrub is incomplete on {failed} of {all}; so far {found}"),
    }
}

fn hint(replica: &Replica) -> Option<String> {
    let worst =
        [DamageState::Lost, DamageState::Blocked].into_iter().find(|it| has(&replica.last, *it));
    replica.failure().map(str::to_owned).or_else(|| Some(advice::for_damage(worst?, &replica.last)))
}
