//! `thalweg cluster shutdown-broker | unregister-broker`.

use std::time::Duration;

use serde_json::json;
use thalweg_proto::admin::v1 as proto;
use tokio::time::{Instant, sleep};

use super::{describe, warn_of_unregistered};
use crate::arguments::OutputFormat;
use crate::client::{Failure, Server};
use crate::output;

/// The pause between two checks of whether the broker is gone.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// After this the request is made again: a controller that has taken over does not know of it.
const ASK_AGAIN_INTERVAL: Duration = Duration::from_secs(5);

pub(super) async fn shut_down(
    server: &Server,
    node_id: i32,
    time_max: Duration,
    format: OutputFormat,
) -> Result<(), Failure> {
    if !is_offline(server, node_id).await? {
        stop(server, node_id, time_max).await?;
        return done(format, node_id, "stopped");
    }
    eprintln!(
        "thalweg: broker {node_id} was not asked to stop; if it is only cut off, it will return"
    );
    done(format, node_id, "offline already")
}

async fn is_offline(server: &Server, node_id: i32) -> Result<bool, Failure> {
    Ok(describe(server).await?.nodes.iter().any(|node| node.node_id == node_id && node.fenced))
}

/// Asks the broker to stop, and waits until it is gone. Does nothing if it is gone already.
pub(super) async fn stop(server: &Server, node_id: i32, time_max: Duration) -> Result<(), Failure> {
    if is_offline(server, node_id).await? {
        return Ok(());
    }
    let began = Instant::now();
    let asked = ask(server, node_id).await?;
    let mut asked_at = began;
    loop {
        let nodes = describe(server).await?.nodes;
        let node = nodes.iter().find(|node| node.node_id == node_id);
        let is_gone = node.is_none_or(|node| node.fenced || node.broker_epoch > asked);
        if is_gone {
            break;
        }
        if began.elapsed() > time_max {
            let what =
                format!("broker {node_id} has not shut down after {} s", time_max.as_secs_f64());
            return Err(Failure::TimedOut(what));
        }
        if asked_at.elapsed() > ASK_AGAIN_INTERVAL {
            // The broker may have gone since. The next poll will show that.
            asked_at = Instant::now();
            if ask(server, node_id).await.is_ok_and(|epoch| epoch > asked) {
                break;
            }
        }
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// The session that was asked to end.
async fn ask(server: &Server, node_id: i32) -> Result<i64, Failure> {
    let request = proto::ShutDownBrokerRequest { node_id };
    let response = server.answer(server.admin().shut_down_broker(request).await)?;
    Ok(response.broker_epoch)
}

pub(super) async fn unregister(
    server: &Server,
    node_id: i32,
    disk_gone: bool,
    format: OutputFormat,
) -> Result<(), Failure> {
    let cluster = describe(server).await?;
    let before = cluster.nodes.iter().find(|it| it.node_id == node_id);
    call_unregister(server, proto::UnregisterBrokerRequest { node_id, disk_gone }).await?;
    if before.is_none() && cluster.departed.iter().all(|it| it.node_id != node_id) {
        warn_of_unregistered(node_id);
        return done(format, node_id, "not registered");
    }
    if let Some(count) = before.map(|it| it.replica_count).filter(|count| *count > 0) {
        eprintln!(
            "thalweg: broker {node_id} still had {}; before you wipe its disk, check with `thalweg \
             doctor` that every partition has a leader",
            output::counted(count, "replica")
        );
    }
    let is_departed = describe(server).await?.departed.iter().any(|it| it.node_id == node_id);
    if is_departed && disk_gone {
        return Err(Failure::Incomplete(format!(
            "broker {node_id} is still listed as departed; finish the upgrade, and run this again"
        )));
    }
    if is_departed {
        eprintln!(
            "thalweg: the disk of broker {node_id} may still hold records; once it is wiped, run \
             this again with --disk-gone"
        );
    }
    done(format, node_id, "unregistered")
}

/// Unregisters it.
pub(super) async fn forget(server: &Server, node_id: i32) -> Result<(), Failure> {
    call_unregister(server, proto::UnregisterBrokerRequest { node_id, disk_gone: false }).await
}

async fn call_unregister(
    server: &Server,
    request: proto::UnregisterBrokerRequest,
) -> Result<(), Failure> {
    server.admin().unregister_broker(request).await.map_err(|status| server.failed(status))?;
    Ok(())
}

fn done(format: OutputFormat, node_id: i32, result: &str) -> Result<(), Failure> {
    let facts = json!({ "node_id": node_id, "result": result });
    let row = vec![node_id.to_string(), result.to_owned()];
    Ok(output::write(format, &facts, &["broker", "result"], vec![row])?)
}
