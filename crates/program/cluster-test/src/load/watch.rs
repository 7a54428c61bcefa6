//! Tells the user how the load goes, and which nodes come and go meanwhile.

use std::collections::BTreeMap;
use std::time::Duration;

use thalweg_checker::history::Clock;
use thalweg_notation::amounts::age;
use thalweg_proto::admin::v1::{DescribeClusterResponse, Node};
use tokio::time::{Instant, MissedTickBehavior, interval_at, sleep, timeout};

use super::Partition;
use crate::log::Log;
use crate::names::Part;
use crate::report::{Event, Progress, millis};
use crate::run::Run;
use crate::survey;

const INTERVAL: Duration = Duration::from_secs(1);

/// A shorter wait for an acknowledgement is not mentioned while the load runs.
const PAUSE_MIN: Duration = Duration::from_secs(1);

pub(super) async fn report(
    run: &Run<'_>,
    partitions: &[Partition],
    clock: Clock,
    log: &Log<'_>,
) -> ! {
    let happened = |what: &str| log.tell(Event::Happened { at: clock.now(), what });
    await_first_writes(partitions).await;
    let topic = run.names.of(Part::Load);
    log.tell(Event::LoadBegan { topic: &topic, partition_count: partitions.len() });
    let measuring = async {
        let mut ticks = interval_at(Instant::now() + INTERVAL, INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
        loop {
            ticks.tick().await;
            let (progress, pause) = measure(partitions, clock.now());
            if pause >= PAUSE_MIN {
                let pause = age(Some(millis(pause).cast_signed()));
                happened(&format!("writes go on after a pause of {pause}"));
            }
            log.tell(Event::Progress(progress));
        }
    };
    tokio::select! {
        never = measuring => never,
        never = watch_nodes(run, &happened) => never,
    }
}

/// Returns when every partition has acknowledged a record, or has failed to.
pub(super) async fn await_first_writes(partitions: &[Partition]) {
    let is_untried = |partition: &Partition| {
        let ledger = partition.ledger.borrow();
        ledger.acknowledged + ledger.failed == 0
    };
    while partitions.iter().any(is_untried) {
        sleep(INTERVAL / 20).await;
    }
}

/// Also returns the longest pause that has ended since the last call.
fn measure(partitions: &[Partition], at: Duration) -> (Progress, Duration) {
    let (mut progress, mut pause) = (Progress { at, ..Progress::default() }, Duration::ZERO);
    for partition in partitions {
        let mut ledger = partition.ledger.borrow_mut();
        progress.acknowledged += ledger.acknowledged;
        progress.failed += ledger.failed;
        progress.read += ledger.follower.count;
        let is_waiting = ledger.waiting_since.is_some_and(|since| since + PAUSE_MIN <= at);
        progress.waiting_count += usize::from(is_waiting);
        pause = pause.max(std::mem::take(&mut ledger.recent_pause));
    }
    (progress, pause)
}

async fn watch_nodes(run: &Run<'_>, happened: &dyn Fn(&str)) -> ! {
    let mut nodes = run.cluster.nodes.clone();
    let (mut controller, mut was_reached) = (None, true);
    loop {
        let described = timeout(run.steps.time_max / 2, survey::describe(run.gateway)).await;
        let described = described.ok().and_then(Result::ok);
        match (was_reached, described.is_some()) {
            (true, false) => happened("the gRPC address does not respond"),
            (false, true) => happened("the gRPC address responds again"),
            _ => {}
        }
        was_reached = described.is_some();
        if let Some(DescribeClusterResponse { nodes: now, controller_id, .. }) = described {
            changes(&nodes, &now).iter().for_each(|change| happened(change));
            nodes = now;
            match (controller.replace(controller_id), controller_id) {
                (Some(before), Some(id)) if before != Some(id) => {
                    happened(&format!("controller {id} is active"));
                }
                (Some(Some(_)), None) => happened("no controller is active"),
                _ => {}
            }
        }
        sleep(INTERVAL / 2).await;
    }
}

fn changes(before: &[Node], after: &[Node]) -> Vec<String> {
    let mut pairs = BTreeMap::<i32, (Option<&Node>, Option<&Node>)>::new();
    before.iter().for_each(|node| pairs.entry(node.node_id).or_default().0 = Some(node));
    after.iter().for_each(|node| pairs.entry(node.node_id).or_default().1 = Some(node));
    let change = |pair: (Option<&Node>, Option<&Node>)| {
        let (node, what) = match pair {
            (Some(old), None) => (old, "has left"),
            (None, Some(new @ Node { fenced: true, .. })) => (new, "is starting"),
            (None, Some(new)) => (new, "is up"),
            (Some(Node { fenced: false, .. }), Some(new @ Node { fenced: true, .. })) => {
                (new, "is down")
            }
            (Some(Node { fenced: true, .. }), Some(new @ Node { fenced: false, .. })) => {
                (new, "is up")
            }
            (Some(old), Some(new)) if !new.fenced && old.broker_epoch != new.broker_epoch => {
                (new, "has restarted")
            }
            _ => return None,
        };
        Some(format!("{} {} {what}", node.role, node.node_id))
    };
    pairs.into_values().filter_map(change).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_that_come_go_or_restart_are_named() {
        let node = |node_id, fenced, broker_epoch| {
            let role = "broker".to_owned();
            Node { node_id, role, fenced, broker_epoch, ..Node::default() }
        };
        let before = [(1, false), (2, false), (3, true), (4, false), (5, false)];
        let after = [(1, false, 0), (2, true, 0), (3, false, 9), (4, false, 9), (6, false, 9)];
        assert_eq!(
            changes(
                &before.map(|(id, fenced)| node(id, fenced, 0)),
                &after.map(|(id, fenced, epoch)| node(id, fenced, epoch))
            ),
            [
                "broker 2 is down",
                "broker 3 is up",
                "broker 4 has restarted",
                "broker 5 has left",
                "broker 6 is up"
            ]
        );
    }
}
