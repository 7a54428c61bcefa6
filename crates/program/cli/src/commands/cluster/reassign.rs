//! `thalweg cluster reassign | reassignments`: starts partition reassignments, waits for them, and cancels them.

mod check;

use std::collections::{BTreeMap, BTreeSet};
use std::io::{IsTerminal as _, stderr};
use std::time::Duration;

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use serde_json::json;
use thalweg_notation::balance as notation;
use thalweg_proto::admin::v1 as proto;
use thalweg_rpc::Error;
use thalweg_types::ErrorCode;
use tokio::time::{Instant, sleep};

use super::arguments::Reassign;
use super::{balance, ids, named, warn_of_gone_brokers, write_results};
use crate::arguments::OutputFormat;
use crate::client::{Failure, Server};
use crate::output;

/// The pause between two polls of the reassignments in progress.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Moves of one call.
const MOVES_PER_CALL: usize = 10_000;

pub(super) async fn run(server: &Server, arguments: Reassign) -> Result<(), Failure> {
    let format = arguments.output.format;
    let cancels = !arguments.cancelled.is_empty();
    let (moves, staying_count) = planned(server, &arguments).await?;
    let is_by_hand = arguments.file.is_some() || !arguments.targets.is_empty();
    // A move that has just finished must not keep the others from being cancelled.
    if is_by_hand || (cancels && arguments.dry_run) {
        check::refuse_if_faulty(server, format, &moves).await?;
    }
    if is_by_hand && balance::glance(server).await.is_some_and(|it| it.automatic) {
        eprintln!(
            "thalweg: the controller balances replicas, and may move these again later, unless \
             their topic has the config thalweg.balance=false"
        );
    }
    if arguments.dry_run {
        return write_plan(format, &moves);
    }
    let mut results = begin(server, &moves).await?;
    let begun: Vec<_> = results
        .iter()
        .filter(|result| result.error.is_none())
        .filter_map(|result| result.partition.clone())
        .collect();
    let done = match (cancels, arguments.wait) {
        (true, _) => "taken back",
        (false, true) => "moved",
        (false, false) => "moving",
    };
    if arguments.wait && !cancels {
        wait(server, begun, arguments.timeout.0).await?;
        fail_those_elsewhere(server, &moves, &mut results).await?;
    }
    write_results(format, done, results)?;
    if staying_count > 0 {
        return Err(Failure::Incomplete(format!(
            "the brokers are not emptied: this command cannot move {} away from {}",
            output::counted(staying_count, "partition"),
            ids(&arguments.leaving)
        )));
    }
    Ok(())
}

/// A move also ends if it is cancelled or replaced. Topics that the caller may not describe cannot be checked.
async fn fail_those_elsewhere(
    server: &Server,
    moves: &[proto::Reassignment],
    results: &mut [proto::PartitionResult],
) -> Result<(), Failure> {
    let topics = thalweg_doctor::topics(&mut server.admin()).await;
    let (topics, view) = topics.map_err(|status| server.failed(status))?;
    let (mut replicas, mut unchecked) = (BTreeMap::new(), 0_usize);
    for topic in topics {
        replicas.extend(
            topic
                .partitions
                .into_iter()
                .map(|it| ((topic.name.clone(), it.partition), it.replicas)),
        );
    }
    for (wanted, result) in moves.iter().zip(results).filter(|(_, it)| it.error.is_none()) {
        let proto::TopicPartition { topic, partition } =
            wanted.partition.clone().unwrap_or_default();
        let now = replicas.get(&(topic, partition));
        unchecked += usize::from(now.is_none());
        if let Some(now) = now
            && BTreeSet::from_iter(now) != BTreeSet::from_iter(&wanted.replicas)
        {
            let message =
                format!("the move was cancelled or replaced; the replicas are {}", ids(now));
            result.error =
                Some(Error::new(ErrorCode::NoReassignmentInProgress, message).to_detail());
        }
    }
    if let Some(gap) = view.gap("topics").filter(|_| unchecked > 0) {
        let moves = output::counted(unchecked, "move");
        eprintln!("thalweg: {moves} ended, but may have been cancelled or replaced: {gap}");
    }
    Ok(())
}

/// Starts the reassignments, and returns a result for each.
pub(super) async fn begin(
    server: &Server,
    moves: &[proto::Reassignment],
) -> Result<Vec<proto::PartitionResult>, Failure> {
    let mut results = Vec::with_capacity(moves.len());
    for some in moves.chunks(MOVES_PER_CALL) {
        let request = proto::ReassignRequest { reassignments: some.to_vec() };
        let response = server.answer(server.admin().reassign(request).await)?;
        results.extend(response.results);
    }
    Ok(results)
}

/// The moves that the arguments mean, and the number of partitions that they leave on the brokers that are to be emptied.
async fn planned(
    server: &Server,
    arguments: &Reassign,
) -> Result<(Vec<proto::Reassignment>, usize), Failure> {
    if let Some(path) = &arguments.file {
        return Ok((check::read_file(server, path).await?, 0));
    }
    if arguments.even_out || !arguments.leaving.is_empty() {
        let plan =
            balance::plan(server, &arguments.leaving, arguments.moves.unwrap_or_default()).await?;
        warn_of_gone_brokers(server, &arguments.leaving).await?;
        for line in remarks(arguments, &plan) {
            eprintln!("thalweg: {line}");
        }
        let staying_count = count_staying(server, arguments, &plan.staying).await?;
        return Ok((plan.reassignments, staying_count));
    }
    let targets = arguments.targets.iter().map(|target| proto::Reassignment {
        partition: Some(named(&target.partition)),
        replicas: target.replicas.clone(),
    });
    let cancelled = arguments.cancelled.iter().map(|partition| proto::Reassignment {
        partition: Some(named(partition)),
        replicas: Vec::new(),
    });
    let moves: Vec<_> = targets.chain(cancelled).collect();
    if moves.is_empty() {
        Err(Failure::Usage(
            "no reassignments given; for example: thalweg cluster reassign orders:0=1,2,3"
                .to_owned(),
        ))
    } else {
        Ok((moves, 0))
    }
}

/// A plan also leaves out the partitions that are moving already. If they are leaving those brokers, only `--wait` needs more.
async fn count_staying(
    server: &Server,
    arguments: &Reassign,
    staying: &[proto::StayingPartition],
) -> Result<usize, Failure> {
    if arguments.leaving.is_empty() || staying.is_empty() {
        return Ok(0);
    }
    let ongoing = if arguments.wait { Vec::new() } else { ongoing(server).await? };
    let leaves = |one: &proto::OngoingReassignment| {
        let mut theirs = one.replicas.iter().filter(|id| arguments.leaving.contains(id));
        theirs.all(|id| one.removing.contains(id))
    };
    let leaving = BTreeSet::from_iter(ongoing.into_iter().filter(leaves).map(place));
    let places = staying.iter().filter_map(|it| it.partition.clone());
    Ok(places.filter(|it| !leaving.contains(&(it.topic.clone(), it.partition))).count())
}

/// Why a plan does not do all that was meant.
fn remarks(arguments: &Reassign, plan: &proto::PlanReassignmentResponse) -> Vec<String> {
    let obstacles = plan.effects.iter().flat_map(|it| &it.obstacles).map(|it| it.message.clone());
    let mut lines: Vec<_> = plan.staying.iter().map(why_it_stays).chain(obstacles).collect();
    if plan.reassignments.is_empty() && lines.is_empty() {
        lines.push(if arguments.even_out {
            "nothing to move: no possible move would improve the balance".to_owned()
        } else {
            format!("nothing to move: no replica is on {}", ids(&arguments.leaving))
        });
    }
    lines
}

pub(super) fn why_it_stays(one: &proto::StayingPartition) -> String {
    let proto::TopicPartition { topic, partition } = one.partition.clone().unwrap_or_default();
    format!("{topic}:{partition} is not moved: {}", one.reason)
}

/// Waits until none of the partitions is being reassigned.
pub(super) async fn wait(
    server: &Server,
    mut moving: Vec<proto::TopicPartition>,
    time_max: Duration,
) -> Result<(), Failure> {
    let began = Instant::now();
    let total = moving.len();
    let bar = bar(total);
    loop {
        let ongoing: BTreeSet<_> = ongoing(server).await?.into_iter().map(place).collect();
        moving
            .retain(|partition| ongoing.contains(&(partition.topic.clone(), partition.partition)));
        bar.set_position((total - moving.len()) as u64);
        if moving.is_empty() {
            bar.finish_and_clear();
            return Ok(());
        }
        if began.elapsed() > time_max {
            bar.finish_and_clear();
            return Err(Failure::TimedOut(format!(
                "{} of {total} moves are still in progress after {} s",
                moving.len(),
                time_max.as_secs_f64()
            )));
        }
        sleep(POLL_INTERVAL).await;
    }
}

fn place(ongoing: proto::OngoingReassignment) -> (String, i32) {
    let partition = ongoing.partition.unwrap_or_default();
    (partition.topic, partition.partition)
}

/// A progress bar of the finished reassignments.
fn bar(total: usize) -> ProgressBar {
    if !stderr().is_terminal() {
        return ProgressBar::hidden();
    }
    let target = ProgressDrawTarget::stderr_with_hz(5);
    let bar = ProgressBar::with_draw_target(Some(total as u64), target);
    if let Ok(style) = ProgressStyle::with_template("{wide_bar} {pos} of {len} moved, {elapsed}") {
        bar.set_style(style);
    }
    bar.enable_steady_tick(Duration::from_millis(200));
    bar
}

pub(super) async fn ongoing(server: &Server) -> Result<Vec<proto::OngoingReassignment>, Failure> {
    let request = proto::ListReassignmentsRequest { partitions: Vec::new() };
    let response = server.answer(server.admin().list_reassignments(request).await)?;
    Ok(response.reassignments)
}

pub(super) async fn list(server: &Server, format: OutputFormat) -> Result<(), Failure> {
    let state = balance::glance(server).await.unwrap_or_default();
    let known = notation::moves(&state);
    let (mut facts, mut rows) = (Vec::new(), Vec::new());
    for one in ongoing(server).await? {
        let proto::TopicPartition { topic, partition } = one.partition.unwrap_or_default();
        let progress = known.get(&(topic.as_str(), partition));
        let seconds_left = progress.and_then(|it| it.seconds_left);
        facts.push(json!({
            "topic": topic,
            "partition": partition,
            "replicas": one.replicas,
            "adding": one.adding,
            "removing": one.removing,
            "in_sync_replicas": one.in_sync_replicas,
            "reason": progress.map(|it| &it.reason),
            "copied_bytes": progress.map(|it| it.copied_bytes),
            "total_bytes": progress.map(|it| it.total_bytes),
            "seconds_left": seconds_left,
        }));
        let copied =
            progress.map(|it| [it.copied_bytes, it.total_bytes].map(output::bytes).join(" of "));
        rows.push(vec![
            topic.clone(),
            partition.to_string(),
            ids(&one.replicas),
            ids(&one.adding),
            ids(&one.removing),
            ids(&one.in_sync_replicas),
            output::known(progress.map(|it| &it.reason)),
            output::known(copied),
            output::known(seconds_left.map(notation::time_left)),
        ]);
    }
    let heading = [
        "topic",
        "partition",
        "replicas",
        "adding",
        "removing",
        "in sync",
        "reason",
        "copied",
        "time left",
    ];
    output::write(format, &facts, &heading, rows)?;
    // Scripts count the rows, so the rest goes to standard error.
    let obstacles = state.obstacles.iter().map(|obstacle| obstacle.message.clone());
    for line in notation::progress(&state).into_iter().chain(obstacles) {
        eprintln!("thalweg: {line}");
    }
    Ok(())
}

/// In the form that `--file` reads.
fn write_plan(format: OutputFormat, moves: &[proto::Reassignment]) -> Result<(), Failure> {
    let entries: Vec<_> = moves
        .iter()
        .map(|step| {
            let partition = step.partition.clone().unwrap_or_default();
            json!({
                "topic": partition.topic,
                "partition": partition.partition,
                "replicas": step.replicas,
            })
        })
        .collect();
    let rows = moves.iter().map(|step| {
        let partition = step.partition.clone().unwrap_or_default();
        vec![partition.topic, partition.partition.to_string(), ids(&step.replicas)]
    });
    let facts = json!({ "version": 1, "partitions": entries });
    Ok(output::write(format, &facts, &["topic", "partition", "replicas"], rows.collect())?)
}
