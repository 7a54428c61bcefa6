//! `thalweg cluster decommission`: has the controller remove brokers permanently, and watches.
//!
//! ```text
//!   may they go? ─► cordoned: nothing new ─► emptied, move by move ─► stopped in good order ─► unregistered
//! ```

use std::time::Duration;

use serde_json::json;
use thalweg_proto::admin::v1 as proto;
use thalweg_types::ErrorCode;
use tokio::time::Instant;

use super::arguments::Decommission;
use super::balance::{self, Look, Watch};
use super::{brokers, ids, unknown_broker, warn_of_unregistered, write_results};
use crate::arguments::OutputFormat;
use crate::client::{Failure, Server};
use crate::output;

/// Config that keeps new replicas off a broker (KIP-1066).
pub(super) const CORDON_CONFIG: &str = "cordoned.log.dirs";

/// How long an obstacle or a cancellation must last to end the command. An election or a broker's restart takes less.
const HINDRANCE_TIME_MAX: Duration = Duration::from_secs(10);

#[derive(Debug, PartialEq, Eq)]
enum State {
    Running,
    Obstructed(String),
    /// A gateway that has not seen the last step yet gives the same picture.
    Cancelled(String),
    Done,
}

pub(super) async fn run(server: &Server, arguments: Decommission) -> Result<(), Failure> {
    let Decommission { node_ids: mut leaving, wait, keep_running, timeout, output } = arguments;
    leaving.sort_unstable();
    leaving.dedup();
    let registered: Vec<_> = brokers(server).await?.iter().map(|it| it.node_id).collect();
    let (known, unknown): (Vec<i32>, Vec<i32>) =
        leaving.iter().partition(|id| registered.contains(id));
    // After the request, a plan would lack the moves that have begun.
    let planned = match wait || known.is_empty() {
        true => Vec::new(),
        false => balance::plan(server, &known, 0).await?.reassignments,
    };
    let remove = wait && !keep_running;
    request(server, &leaving, &unknown, remove).await?;
    unknown.into_iter().for_each(warn_of_unregistered);
    if !wait {
        let moving = |it: proto::Reassignment| proto::PartitionResult {
            partition: it.partition,
            error: None,
        };
        return write_results(output.format, "moving", planned.into_iter().map(moving).collect());
    }
    balance::within(timeout.0, &sequel(remove), watch(server, &leaving, remove)).await?;
    report(output.format, &leaving, if remove { "gone" } else { "empty" })
}

pub(super) fn report(format: OutputFormat, leaving: &[i32], result: &str) -> Result<(), Failure> {
    let facts: Vec<_> =
        leaving.iter().map(|id| json!({ "node_id": id, "result": result })).collect();
    let rows = leaving.iter().map(|id| vec![id.to_string(), result.to_owned()]);
    Ok(output::write(format, &facts, &["broker", "result"], rows.collect())?)
}

/// Only the controller knows whether an `unknown` id is that of a broker that has gone.
async fn request(
    server: &Server,
    leaving: &[i32],
    unknown: &[i32],
    remove: bool,
) -> Result<(), Failure> {
    let request = proto::DecommissionRequest { node_ids: leaving.to_vec(), remove };
    match (server.answer(server.admin().decommission(request).await), unknown) {
        (Err(failure), [id]) if failure.is(ErrorCode::BrokerIdNotRegistered) => {
            Err(unknown_broker(*id))
        }
        (Err(Failure::Refused { error, .. }), _)
            if matches!(
                error.code,
                ErrorCode::InvalidReplicaAssignment | ErrorCode::BrokerIdNotRegistered
            ) =>
        {
            Err(Failure::Usage(error.message))
        }
        (answer, _) => answer.map(drop),
    }
}

fn sequel(remove: bool) -> String {
    let then = if remove { ", and each broker is stopped once it is empty" } else { "" };
    format!(
        "the moves go on without this command{then}; to cancel, run `thalweg config unset broker \
         ID {CORDON_CONFIG}` and then `thalweg cluster rebalance --cancel`"
    )
}

async fn watch(server: &Server, leaving: &[i32], remove: bool) -> Result<(), Failure> {
    let mut watch = Watch::new(server);
    let (mut hindered_since, mut copied_before) = (None, Vec::new());
    loop {
        // A new plan shows whether an obstacle is still there.
        let look = watch.next(hindered_since.is_some()).await?;
        let moves = look.balance.moves.iter();
        let theirs = moves.filter(|it| it.removing.iter().any(|id| leaving.contains(id)));
        let copied: Vec<_> = theirs.map(|it| (it.partition.clone(), it.copied_bytes)).collect();
        let has_advanced = std::mem::replace(&mut copied_before, copied) != copied_before;
        match state(&look, leaving, remove) {
            State::Done => return Ok(()),
            State::Running => hindered_since = None,
            State::Obstructed(_) if has_advanced => hindered_since = None,
            State::Obstructed(why) | State::Cancelled(why) => {
                if hindered_since.get_or_insert_with(Instant::now).elapsed() > HINDRANCE_TIME_MAX {
                    return Err(Failure::Incomplete(why));
                }
            }
        }
    }
}

fn state(Look { balance, cluster }: &Look, leaving: &[i32], remove: bool) -> State {
    let is_marked =
        |id: &i32| balance.brokers.iter().any(|it| it.node_id == *id && it.decommissioning);
    let remains = |id: &i32| {
        cluster.nodes.iter().any(|it| it.node_id == *id && (remove || it.replica_count > 0))
    };
    let cancelled: Vec<_> =
        leaving.iter().copied().filter(|id| remains(id) && !is_marked(id)).collect();
    if !cancelled.is_empty() {
        let noun = if cancelled.len() == 1 { "broker" } else { "brokers" };
        return State::Cancelled(format!(
            "the decommission of {noun} {} was cancelled",
            ids(&cancelled)
        ));
    }
    if !leaving.iter().any(is_marked) {
        return State::Done;
    }
    let theirs =
        balance.obstacles.iter().filter(|it| it.node_ids.iter().any(|id| leaving.contains(id)));
    let messages: Vec<_> = theirs.map(|obstacle| obstacle.message.as_str()).collect();
    if messages.is_empty() {
        return State::Running;
    }
    State::Obstructed(format!(
        "the decommission cannot finish: {}\nOnce that is mended, {}",
        messages.join("\n"),
        sequel(remove)
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Broker 4 with this many replicas, and an obstacle that names the broker `hindered`.
    fn look(replica_count: u32, decommissioning: bool, hindered: i32) -> Look {
        let mut look = Look { balance: Default::default(), cluster: Default::default() };
        look.cluster.nodes.push(proto::Node { node_id: 4, replica_count, ..Default::default() });
        look.balance.brokers.push(proto::BrokerLoad {
            node_id: 4,
            decommissioning,
            ..Default::default()
        });
        let (message, node_ids) = ("5 GB are missing".to_owned(), vec![hindered]);
        look.balance.obstacles.push(proto::BalanceObstacle {
            message,
            node_ids,
            ..Default::default()
        });
        look
    }

    #[test]
    fn a_decommission_is_done_only_when_its_brokers_are_empty_or_gone() {
        let says = |state, text: &str| matches!(state, State::Obstructed(why) | State::Cancelled(why) if why.contains(text));
        assert_eq!(state(&look(2, true, 1), &[4], false), State::Running);
        assert_eq!(state(&look(0, true, 1), &[4, 5], true), State::Running);
        assert_eq!(state(&look(0, false, 4), &[4], false), State::Done);
        assert_eq!(state(&look(2, true, 4), &[5], true), State::Done, "it is unregistered");
        assert!(says(state(&look(2, true, 4), &[4], false), "5 GB are missing"));
        assert!(says(state(&look(2, false, 1), &[4], false), "broker 4 was cancelled"));
        assert!(says(state(&look(0, false, 1), &[4], true), "broker 4 was cancelled"));
    }
}
