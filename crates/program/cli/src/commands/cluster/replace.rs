//! `thalweg cluster replace-broker`: for a lost disk, where the broker cannot be started with a flag of its own.
//!
//! ```text
//!   one empty disk is admitted at its address ─► a new broker joins there ─► the old id is decommissioned
//! ```

use thalweg_metadata_core::config::DISK_LOST_CONFIG;
use thalweg_proto::admin::v1::Node;
use thalweg_types::access::Operation::Alter;

use super::arguments::Decommission;
use super::{brokers, configure, decommission, kafka_endpoint, unknown_broker, wait_for_brokers};
use crate::arguments::Output;
use crate::arguments::values::Span;
use crate::client::{Failure, Server};

pub(super) async fn run(
    server: &Server,
    node_id: i32,
    timeout: Span,
    output: Output,
) -> Result<(), Failure> {
    let all = brokers(server).await?;
    let old = all.iter().find(|broker| broker.node_id == node_id);
    let Some((old, at)) = old.zip(old.and_then(kafka_endpoint)) else {
        return Err(unknown_broker(node_id));
    };
    if !old.fenced {
        return Err(Failure::Usage(match old.degraded.as_str() {
            "disk dead" => {
                format!("broker {node_id} is still running on its dead disk; stop it first")
            }
            _ => format!("broker {node_id} is running, so its disk is not lost"),
        }));
    }
    let running_there = |brokers: &[Node]| {
        brokers.iter().find(|it| !it.fenced && kafka_endpoint(it) == Some(at)).map(|it| it.node_id)
    };
    // Admitting a disk needs another permission than the decommission that must follow.
    server.check_right(Alter.on_cluster()).await?;
    // An earlier run may have come this far.
    if running_there(&all).is_none() {
        configure(server, node_id, DISK_LOST_CONFIG, Some("true")).await?;
    }
    let waited_for = format!("a broker to start at {}:{}", at.host, at.port);
    let missing = |brokers: &[Node]| running_there(brokers).is_none().then(|| waited_for.clone());
    if running_there(&wait_for_brokers(server, timeout.0, missing).await?) == Some(node_id) {
        return Err(Failure::Incomplete(format!(
            "broker {node_id} is back with its disk; nothing was replaced"
        )));
    }
    let (node_ids, format) = (vec![node_id], output.format);
    let leaving = Decommission { node_ids, wait: true, keep_running: false, timeout, output };
    let outcome = decommission::run(server, leaving).await;
    // The controller may have removed the old broker by itself meanwhile, and then it knows that id no more.
    if matches!(outcome, Err(Failure::Usage(_)))
        && brokers(server).await?.iter().all(|it| it.node_id != node_id)
    {
        return decommission::report(format, &[node_id], "gone");
    }
    outcome
}
