//! The changes that a rebalance would make or has made, for people and for programs.

use std::collections::BTreeMap;
use std::io::Write as _;

use serde_json::{Value, json};
use thalweg_doctor::View;
use thalweg_notation::balance::{Shares, traffic};
use thalweg_proto::admin::v1 as proto;

use crate::arguments::OutputFormat;
use crate::client::{Failure, Server};
use crate::commands::cluster::arguments::Rebalance;
use crate::commands::cluster::{brokers, ids};
use crate::output::{self, counted, known};
use crate::pipes::Stdout;

/// A topic and a partition's number.
type Name = (String, i32);

#[derive(Debug, Default)]
pub(super) struct Report {
    /// Each partition's new replicas, and its move.
    steps: BTreeMap<Name, (Vec<i32>, proto::PlannedMove)>,
    before: Vec<proto::BrokerLoad>,
    after: Vec<proto::BrokerLoad>,
    obstacles: Vec<proto::BalanceObstacle>,
    /// A rebalance was requested with a plan that had moves.
    had_moves: bool,
}

/// Where the replicas are at one time.
#[derive(Debug, Clone)]
pub(super) struct Layout {
    brokers: Vec<i32>,
    partitions: BTreeMap<Name, Placed>,
}

#[derive(Debug, Clone)]
struct Placed {
    replicas: Vec<i32>,
    leader: i32,
    size_bytes: u64,
}

impl Report {
    pub(super) fn of_plan(moves: Vec<proto::Reassignment>, effects: proto::PlanEffects) -> Self {
        let proto::PlanEffects { moves: planned, before, after, obstacles } = effects;
        let steps = moves.into_iter().zip(planned);
        let steps = steps.map(|(one, planned)| (name(one.partition), (one.replicas, planned)));
        Self { steps: steps.collect(), before, after, obstacles, had_moves: false }
    }

    /// Without reasons and traffic, which only the controller knows.
    pub(super) fn between(before: &Layout, after: &Layout) -> Self {
        let steps = before.partitions.iter().filter_map(|(name, old)| {
            let new = after.partitions.get(name).filter(|new| new.replicas != old.replicas)?;
            let added = new.replicas.iter().filter(|id| !old.replicas.contains(id)).count();
            let step = proto::PlannedMove {
                replicas: old.replicas.clone(),
                leader: old.leader,
                copied_bytes: old.size_bytes.saturating_mul(added as u64),
                reason: String::new(),
            };
            Some((name.clone(), (new.replicas.clone(), step)))
        });
        Self {
            steps: steps.collect(),
            before: before.loads(),
            after: after.loads(),
            ..Self::default()
        }
    }

    /// Adds what the controller has reported before and after a rebalance.
    pub(super) fn explain(
        &mut self,
        plan: proto::PlanReassignmentResponse,
        end: Option<proto::DescribeBalanceResponse>,
    ) {
        self.had_moves = !plan.reassignments.is_empty();
        let Some((effects, end)) = plan.effects.zip(end) else { return };
        let plan = Self::of_plan(plan.reassignments, effects);
        for (name, (target, planned)) in plan.steps {
            match self.steps.get_mut(&name) {
                // The plan knows which bytes are in the bucket, and are not copied.
                Some((replicas, step)) if *replicas == target => *step = planned,
                Some((_, step)) => step.reason = planned.reason,
                None => {}
            }
        }
        (self.before, self.after, self.obstacles) = (plan.before, end.brokers, end.obstacles);
    }

    /// `moving` is the number of reassignments in progress.
    pub(super) fn write(&self, arguments: &Rebalance, moving: usize) -> Result<(), Failure> {
        if arguments.output.format == OutputFormat::Json {
            return Ok(output::write_json(&self.facts(arguments))?);
        }
        if !self.steps.is_empty() {
            writeln!(Stdout, "{}\n", self.table_of_steps())?;
        }
        writeln!(Stdout, "{}\n", self.table_of_brokers())?;
        for obstacle in &self.obstacles {
            writeln!(Stdout, "{}: {}", obstacle.kind, obstacle.message)?;
        }
        if moving > 0 {
            let moves = counted(moving, "move");
            writeln!(Stdout, "{moves} in progress; see `thalweg cluster reassignments`")?;
        }
        Ok(writeln!(Stdout, "{}", self.summary(arguments))?)
    }

    fn summary(&self, arguments: &Rebalance) -> String {
        if self.steps.is_empty() && !self.had_moves {
            return "nothing to move: no possible move would improve the balance".to_owned();
        }
        let steps = self.steps.values();
        let copies = steps.filter(|(to, it)| to.iter().any(|id| !it.replicas.contains(id))).count();
        let (verb, hint) = match arguments.throttle {
            _ if arguments.execute => ("were changed", String::new()),
            Some(rate) => {
                let (rate, seconds) = (output::bytes(rate.0), self.seconds_at(rate.0));
                let estimate = format!("estimated time: {seconds} s at {rate}/s per broker");
                ("would change", format!("\n{estimate}; use --execute to run the plan"))
            }
            None => ("would change", "\nuse --execute to run the plan".to_owned()),
        };
        let (count, copied) = (self.steps.len(), output::bytes(self.copied_bytes()));
        format!("{count} partitions {verb}, {copies} of them copied: {copied}{hint}")
    }

    fn table_of_steps(&self) -> String {
        let rows = self.steps.iter().map(|((topic, partition), (to, step))| {
            vec![
                format!("{topic}:{partition}"),
                ids(&step.replicas),
                ids(to),
                output::bytes(step.copied_bytes),
                known(reason(step)),
            ]
        });
        output::table(&["partition", "from", "to", "copied", "reason"], rows.collect())
    }

    fn table_of_brokers(&self) -> String {
        let rows = self.brokers().map(|(id, sides)| {
            let change = |cell: fn(&proto::BrokerLoad, Shares) -> Option<String>| match sides
                .each_ref()
                .map(|(load, shares)| cell(load, *shares))
            {
                [None, None] => "-".to_owned(),
                both => both.map(known).join(" -> "),
            };
            vec![
                id.to_string(),
                change(|load, _| Some(load.replica_count.to_string())),
                change(|load, _| Some(load.preferred_count.to_string())),
                change(|load, _| Some(output::bytes(load.size_bytes))),
                change(|_, shares| shares.bytes.map(output::percent)),
                change(|_, shares| shares.traffic.map(output::percent)),
            ]
        });
        let heading = [
            "broker",
            "replicas",
            "preferred leader of",
            "size",
            "share of bytes",
            "share of traffic",
        ];
        output::table(&heading, rows.collect())
    }

    /// The partitions are in the form that `reassign --file` reads.
    fn facts(&self, arguments: &Rebalance) -> Value {
        let steps = self.steps.iter().map(|((topic, partition), (to, step))| {
            json!({
                "topic": topic,
                "partition": partition,
                "replicas": to,
                "from": step.replicas,
                "copied_bytes": step.copied_bytes,
                "reason": reason(step),
            })
        });
        let brokers = self.brokers().map(|(id, sides)| {
            let pair = |fact: fn(&proto::BrokerLoad, Shares) -> Value| {
                let [before, after] = sides.each_ref().map(|(load, shares)| fact(load, *shares));
                json!({ "before": before, "after": after })
            };
            json!({
                "node_id": id,
                "replicas": pair(|load, _| load.replica_count.into()),
                "preferred": pair(|load, _| load.preferred_count.into()),
                "size_bytes": pair(|load, _| load.size_bytes.into()),
                "bytes_share": pair(|_, shares| shares.bytes.into()),
                "traffic_bytes_per_second": pair(|load, shares| shares.traffic.map(|_| traffic(load)).into()),
                "traffic_share": pair(|_, shares| shares.traffic.into()),
            })
        });
        let obstacles = self.obstacles.iter();
        let obstacles = obstacles
            .map(|it| json!({ "kind": it.kind, "message": it.message, "node_ids": it.node_ids }));
        json!({
            "version": 1,
            "executed": arguments.execute,
            "partitions": Value::from_iter(steps),
            "brokers": Value::from_iter(brokers),
            "obstacles": Value::from_iter(obstacles),
            "copied_bytes": self.copied_bytes(),
            "seconds": arguments.throttle.map(|rate| self.seconds_at(rate.0)),
        })
    }

    /// Each broker's load and shares, before and after. A broker may have come or gone between them.
    fn brokers(&self) -> impl Iterator<Item = (i32, [(proto::BrokerLoad, Shares); 2])> {
        let mut brokers = BTreeMap::<_, [_; 2]>::new();
        for (side, loads) in [&self.before, &self.after].into_iter().enumerate() {
            for load in loads {
                brokers.entry(load.node_id).or_default()[side] =
                    (*load, Shares::of(load.node_id, loads));
            }
        }
        brokers.into_iter()
    }

    fn copied_bytes(&self) -> u64 {
        self.steps.values().map(|(_, step)| step.copied_bytes).sum()
    }

    /// How long the copies take if each leader sends `rate` bytes a second.
    fn seconds_at(&self, rate: u64) -> u64 {
        let mut sent = BTreeMap::<i32, u64>::new();
        for (_, step) in self.steps.values() {
            *sent.entry(step.leader).or_default() += step.copied_bytes;
        }
        sent.into_values().max().unwrap_or_default().div_ceil(rate.max(1))
    }
}

impl Layout {
    pub(super) async fn read(server: &Server) -> Result<(Self, View), Failure> {
        let sizes = server.partition_sizes().await?;
        let topics = thalweg_doctor::topics(&mut server.admin()).await;
        let (topics, view) = topics.map_err(|status| server.failed(status))?;
        let mut partitions = BTreeMap::new();
        for topic in topics {
            for proto::PartitionDescription { partition, replicas, leader, .. } in topic.partitions
            {
                let name = (topic.name.clone(), partition);
                let size_bytes = sizes.get(&name).copied().unwrap_or_default();
                partitions.insert(name, Placed { replicas, leader, size_bytes });
            }
        }
        let brokers = brokers(server).await?.iter().map(|it| it.node_id).collect();
        Ok((Self { brokers, partitions }, view))
    }

    pub(super) fn after(&self, moves: Vec<proto::Reassignment>) -> Self {
        let mut after = self.clone();
        for one in moves {
            after.partitions.entry(name(one.partition)).and_modify(|it| it.replicas = one.replicas);
        }
        after
    }

    fn loads(&self) -> Vec<proto::BrokerLoad> {
        let load = |id: &i32| {
            let mut load = proto::BrokerLoad { node_id: *id, ..Default::default() };
            for held in self.partitions.values().filter(|it| it.replicas.contains(id)) {
                load.replica_count += 1;
                load.preferred_count += u32::from(held.replicas.first() == Some(id));
                load.size_bytes += held.size_bytes;
            }
            load
        };
        self.brokers.iter().map(load).collect()
    }
}

fn name(partition: Option<proto::TopicPartition>) -> Name {
    partition.map(|it| (it.topic, it.partition)).unwrap_or_default()
}

fn reason(step: &proto::PlannedMove) -> Option<&str> {
    Some(step.reason.as_str()).filter(|reason| !reason.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Of three partitions on brokers 1 and 2, which get these replicas.
    fn report(targets: [[i32; 2]; 3]) -> Report {
        let layout = |all: [[i32; 2]; 3]| {
            let placed = all.into_iter().zip([100, 50, 10]);
            let placed = placed.map(|(ids, size_bytes)| Placed {
                replicas: ids.into(),
                leader: ids[0],
                size_bytes,
            });
            let partitions = (0..).map(|index| ("a".to_owned(), index)).zip(placed).collect();
            Layout { brokers: vec![1, 2, 3, 4], partitions }
        };
        Report::between(&layout([[1, 2], [1, 2], [2, 1]]), &layout(targets))
    }

    #[test]
    fn a_report_says_what_is_copied_and_who_has_what_then() {
        let report = report([[3, 2], [1, 2], [3, 4]]);
        assert_eq!((report.steps.len(), report.copied_bytes()), (2, 100 + 2 * 10));
        assert_eq!((report.seconds_at(50), report.seconds_at(1_000)), (2, 1), "broker 1 sends 100");
        let (_, [before, after]) = report.brokers().next().unwrap();
        assert_eq!((before.0.replica_count, after.0.replica_count), (3, 1));
        assert_eq!((before.1.bytes, after.1.bytes), (Some(0.5), Some(50.0 / 320.0)));
    }

    #[test]
    fn another_order_copies_nothing() {
        let report = report([[2, 1], [1, 2], [2, 1]]);
        assert_eq!((report.steps.len(), report.copied_bytes()), (1, 0));
        assert_eq!((report.before[1].preferred_count, report.after[1].preferred_count), (1, 2));
    }
}
