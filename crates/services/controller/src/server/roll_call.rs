//! A roll call: every node is asked for its clients, and the reports are merged.
//!
//! Gateways have no listener for other nodes, but every node holds a session stream to the active controller. So the question goes out on
//! those streams. The reports are kept only for the callers that wait for them.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_metadata_core::{Decision, Image, Sender};
use thalweg_proto::admin::v1 as admin;
use thalweg_proto::internal::controller::v1 as proto;
use thalweg_types::NodeId;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};
use tonic::Status;

use super::Server;

/// A node needs a second to measure its rates.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(3);

const CONNECTIONS_DEFAULT: u32 = 1000;

#[derive(Clone, Default)]
pub(super) struct RollCalls {
    /// The number of the latest roll call. The session streams watch it.
    pub(super) called: watch::Sender<u64>,
    current: Arc<Mutex<Weak<RollCall>>>,
}

struct RollCall {
    number: u64,
    until: Instant,
    reports: watch::Sender<BTreeMap<i32, proto::ReportClientsRequest>>,
}

impl RollCalls {
    /// Joins the roll call in progress, or starts one. Concurrent callers share a roll call.
    fn join(&self) -> Arc<RollCall> {
        let mut current = self.current.lock();
        current.upgrade().filter(|call| Instant::now() < call.until).unwrap_or_else(|| {
            let (number, until) = (*self.called.borrow() + 1, Instant::now() + ANSWER_TIME_MAX);
            let call = Arc::new(RollCall { number, until, reports: watch::Sender::default() });
            *current = Arc::downgrade(&call);
            self.called.send_replace(number);
            call
        })
    }
}

pub(super) async fn list(
    server: &Server,
    request: admin::ListClientsRequest,
) -> Result<admin::ListClientsResponse, Status> {
    let live = |image: &Image| {
        let live = image.nodes().filter(|node| node.is_live()).map(|node| node.id.0);
        Ok(Decision { records: Vec::new(), response: live.collect::<BTreeSet<_>>() })
    };
    let (_, mut silent) = server.calls.decide(live).await.map_err(|error| server.status(error))?;
    let call = server.roll_calls.join();
    let mut reports = call.reports.subscribe();
    let complete = reports.wait_for(|reports| silent.iter().all(|id| reports.contains_key(id)));
    drop(timeout_at(call.until, complete).await);

    let reports = reports.borrow();
    silent.retain(|id| !reports.contains_key(id));
    let text = request.contains.to_lowercase();
    let is_wanted = |it: &admin::ClientConnection| {
        let names = [&it.principal, &it.client_id, &it.software, &it.address];
        text.is_empty() || names.iter().any(|name| name.to_lowercase().contains(&text))
    };
    let all = reports.iter().flat_map(|(id, it)| it.connections.iter().map(move |one| (*id, one)));
    let mut wanted: Vec<_> = all.filter(|(_, connection)| is_wanted(connection)).collect();
    wanted.sort_by_key(|(_, it)| {
        let rate = it.bytes_in_per_second.saturating_add(it.bytes_out_per_second);
        Reverse((rate, it.bytes_in.saturating_add(it.bytes_out)))
    });
    let count =
        if request.max_connections == 0 { CONNECTIONS_DEFAULT } else { request.max_connections };
    let unreported = reports.values().map(|report| report.connections_left_out);
    let left_out =
        unreported.fold((wanted.len() as u32).saturating_sub(count), u32::saturating_add);
    let listed = wanted.into_iter().take(count as usize);
    Ok(admin::ListClientsResponse {
        connections: listed
            .map(|(node_id, it)| admin::ClientConnection { node_id, ..it.clone() })
            .collect(),
        connections_left_out: left_out,
        silent_node_ids: silent.into_iter().collect(),
    })
}

pub(super) fn report(
    server: &Server,
    sender: Option<Sender>,
    report: proto::ReportClientsRequest,
) -> Result<(), Status> {
    let (image, node_id) = (server.state.feed.image(), NodeId(report.node_id));
    image.check_certificate(node_id, sender).map_err(|refusal| server.status(refusal.into()))?;
    let current = server.roll_calls.current.lock().upgrade();
    if let Some(call) =
        current.filter(|call| call.number == report.roll_call && image.is_live(node_id))
    {
        call.reports.send_modify(|reports| drop(reports.insert(node_id.0, report)));
    }
    Ok(())
}
