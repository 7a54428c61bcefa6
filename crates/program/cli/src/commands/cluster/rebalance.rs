//! `thalweg cluster rebalance`: shows the plan and, on request, carries out the reassignments a few at a time.
//!
//! ```text
//!   plan ─► shown ─► throttled ─► some moves ─► ended ─► some more ... ─► throttle as before ─► preferred leaders lead
//! ```

mod plan;
mod throttle;

use std::collections::{BTreeSet, VecDeque};
use std::io::Write as _;
use std::time::Duration;

use serde_json::{Value, json};
use thalweg_proto::admin::v1 as proto;
use tokio::time::{Instant, sleep};

use super::arguments::Rebalance;
use super::{describe, ids, reassign, warn_of_gone_brokers, write_results};
use crate::arguments::OutputFormat;
use crate::client::{Failure, Server};
use crate::output;
use crate::pipes::Stdout;
use plan::{Known, Partitions, Plan, Step};

/// The pause between two polls of the reassignments in progress.
const POLL_INTERVAL: Duration = Duration::from_millis(300);

/// Topics described in one call.
const TOPICS_PER_CALL: u32 = 1_000;

pub(super) async fn run(server: &Server, arguments: Rebalance) -> Result<(), Failure> {
    let format = arguments.output.format;
    if arguments.cancel {
        return cancel(server, format).await;
    }
    warn_of_gone_brokers(server, &[]).await?;
    let plan = make(server, arguments.moves.unwrap_or_default()).await?;
    if !arguments.execute {
        return show(&arguments, &plan, false);
    }
    let outcome = {
        let throttle = throttle::Throttle::set(server, arguments.throttle).await?;
        let carried_out = tokio::select! {
            outcome = carry_out(server, &arguments, &plan) => outcome,
            _ = tokio::signal::ctrl_c() => Err(Failure::TimedOut(
                "interrupted: moves already started continue; --cancel reverts them".to_owned(),
            )),
        };
        let put_back = throttle.put_back(server).await;
        carried_out.and(put_back)
    };
    outcome?;
    show(&arguments, &plan, true)
}

/// The controller's plan, with its costs and effects.
async fn make(server: &Server, moves_max: u32) -> Result<Plan, Failure> {
    let request = proto::PlanReassignmentRequest { leaving: Vec::new(), moves_max };
    let planned =
        server.admin().plan_reassignment(request).await.map_err(|status| server.failed(status))?;
    let brokers = describe(server).await?.nodes;
    let brokers = brokers.iter().filter(|node| node.role == "broker" && !node.fenced);
    let brokers: Vec<_> = brokers.map(|node| node.node_id).collect();
    let partitions = partitions(server).await?;
    Ok(Plan::new(&planned.into_inner().reassignments, &partitions, brokers))
}

/// Every partition, with the size that its leader reports.
async fn partitions(server: &Server) -> Result<Partitions, Failure> {
    let sizes = server.partition_sizes().await?;
    let mut partitions = Partitions::new();
    let mut page_token = String::new();
    loop {
        let page_size = TOPICS_PER_CALL;
        let request = proto::ListTopicsRequest { include_internal: true, page_size, page_token };
        let page = server.admin().list_topics(request).await;
        let page = page.map_err(|status| server.failed(status))?.into_inner();
        let names: Vec<_> = page.topics.into_iter().map(|topic| topic.name).collect();
        if !names.is_empty() {
            let request = proto::DescribeTopicsRequest { names, topic_ids: Vec::new() };
            let described = server.admin().describe_topics(request).await;
            let described = described.map_err(|status| server.failed(status))?.into_inner();
            for topic in described.topics {
                for one in topic.partitions {
                    let name = (topic.name.clone(), one.partition);
                    let size_bytes = sizes.get(&name).copied().unwrap_or_default();
                    let (replicas, leader) = (one.replicas, one.leader);
                    partitions.insert(name, Known { replicas, leader, size_bytes });
                }
            }
        }
        if page.next_page_token.is_empty() {
            return Ok(partitions);
        }
        page_token = page.next_page_token;
    }
}

/// Starts the reassignments, a limited number at a time, and waits until the last has ended.
async fn carry_out(server: &Server, arguments: &Rebalance, plan: &Plan) -> Result<(), Failure> {
    let began = Instant::now();
    let mut waiting: VecDeque<&Step> = plan.steps.iter().collect();
    let mut moving: BTreeSet<(String, i32)> = BTreeSet::new();
    let bar = reassign::bar(plan.steps.len());
    while !waiting.is_empty() || !moving.is_empty() {
        let room = (arguments.at_once as usize).saturating_sub(moving.len()).min(waiting.len());
        let next: Vec<_> = waiting.drain(..room).map(Step::to_proto).collect();
        if !next.is_empty() {
            for result in reassign::begin(server, &next).await? {
                let name = result.partition.unwrap_or_default();
                match result.error {
                    Some(error) => {
                        let what = format!("{}:{}", name.topic, name.partition);
                        return Err(Failure::refused(what, error));
                    }
                    None => moving.insert((name.topic, name.partition)),
                };
            }
        }
        let ongoing = reassign::ongoing(server).await?.into_iter().map(reassign::place);
        let ongoing: BTreeSet<_> = ongoing.collect();
        moving.retain(|name| ongoing.contains(name));
        bar.set_position((plan.steps.len() - waiting.len() - moving.len()) as u64);
        if began.elapsed() > arguments.timeout.0 {
            let left = waiting.len() + moving.len();
            let what = format!("timed out: {left} of {} moves have not finished", plan.steps.len());
            return Err(Failure::TimedOut(what));
        }
        if !moving.is_empty() {
            sleep(POLL_INTERVAL).await;
        }
    }
    bar.finish_and_clear();
    let all = proto::ElectPreferredLeadersRequest { partitions: Vec::new() };
    server.admin().elect_preferred_leaders(all).await.map_err(|status| server.failed(status))?;
    Ok(())
}

impl Step {
    fn to_proto(&self) -> proto::Reassignment {
        let name = proto::TopicPartition { topic: self.topic.clone(), partition: self.partition };
        proto::Reassignment { partition: Some(name), replicas: self.to.clone() }
    }
}

/// Takes back what goes on.
async fn cancel(server: &Server, format: OutputFormat) -> Result<(), Failure> {
    let ongoing = reassign::ongoing(server).await?;
    let back = ongoing
        .into_iter()
        .map(|one| proto::Reassignment { partition: one.partition, replicas: Vec::new() });
    let back: Vec<_> = back.collect();
    let results = if back.is_empty() { Vec::new() } else { reassign::begin(server, &back).await? };
    write_results(format, "taken back", results)
}

// ---- For people and programs ----------------------------------------------------------------------------------------------------

fn show(arguments: &Rebalance, plan: &Plan, is_done: bool) -> Result<(), Failure> {
    if arguments.output.format == OutputFormat::Json {
        return Ok(output::write_json(&facts(arguments, plan, is_done))?);
    }
    if plan.steps.is_empty() {
        writeln!(
            Stdout,
            "nothing to move: replicas and leaders are already balanced across the live brokers"
        )?;
        return Ok(());
    }
    let steps = plan.steps.iter().map(|step| {
        let copied = output::bytes(step.copied_bytes);
        let name = format!("{}:{}", step.topic, step.partition);
        vec![name, ids(&step.from), ids(&step.to), copied]
    });
    let heading = ["partition", "from", "to", "copied"];
    writeln!(Stdout, "{}\n", output::table(&heading, steps.collect()))?;
    let change = |(before, after): (u64, u64)| format!("{before} -> {after}");
    let shares = plan.shares.iter().map(|(id, share)| {
        let (before, after) = share.size_bytes;
        let sizes = format!("{} -> {}", output::bytes(before), output::bytes(after));
        vec![id.to_string(), change(share.replicas), change(share.preferred), sizes]
    });
    let heading = ["broker", "replicas", "preferred leader of", "size"];
    writeln!(Stdout, "{}\n", output::table(&heading, shares.collect()))?;
    let (moves, copies) = (plan.steps.len(), plan.copies());
    let copied = output::bytes(plan.copied_bytes);
    let verb = if is_done { "were changed" } else { "would change" };
    writeln!(Stdout, "{moves} partitions {verb}, {copies} of them copied: {copied}")?;
    match arguments.throttle {
        _ if is_done => {}
        Some(rate) => {
            let (rate, seconds) = (output::bytes(rate.0), plan.seconds_at(rate.0));
            writeln!(
                Stdout,
                "estimated time: {seconds} s at {rate}/s per broker; use --execute to run the plan"
            )?;
        }
        None => writeln!(
            Stdout,
            "use --execute to run the plan, and --throttle to limit its disk and network load"
        )?,
    }
    Ok(())
}

/// The partitions are in the form that `reassign --file` reads.
fn facts(arguments: &Rebalance, plan: &Plan, is_done: bool) -> Value {
    let step = |step: &Step| {
        json!({
            "topic": step.topic,
            "partition": step.partition,
            "replicas": step.to,
            "from": step.from,
            "copied_bytes": step.copied_bytes,
        })
    };
    let share = |(id, share): (&i32, &plan::Share)| {
        let pair = |(before, after): (u64, u64)| json!({ "before": before, "after": after });
        json!({
            "node_id": id,
            "replicas": pair(share.replicas),
            "preferred": pair(share.preferred),
            "size_bytes": pair(share.size_bytes),
        })
    };
    json!({
        "version": 1,
        "executed": is_done,
        "partitions": plan.steps.iter().map(step).collect::<Vec<_>>(),
        "brokers": plan.shares.iter().map(share).collect::<Vec<_>>(),
        "copied_bytes": plan.copied_bytes,
        "seconds": arguments.throttle.map(|rate| plan.seconds_at(rate.0)),
    })
}
