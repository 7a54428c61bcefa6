//! Calls about the balance: plans, checks, progress, requests to rebalance and decommission, and brokers that want to stop.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use thalweg_metadata_core::{
    Balancer, BrokerLoad, Decision, Decommission, Error as Refusal, Evening, Goal, Image, Move,
    MoveProgress, NotYet, Obstacle, Plan, RebalanceLimits, Sender, Usage,
};
use thalweg_proto::admin::v1 as admin;
use thalweg_proto::internal::controller::v1 as proto;
use thalweg_types::{BrokerEpoch, Moment, NodeId};
use tonic::Status;

use super::Server;
use super::replicas::{read_moves, reassigned};
use super::translate::{check_count, node_ids};
use crate::error::CallError;

/// Most moves in one answer: as many as one call can start.
const MOVES_MAX: usize = 10_000;

/// Most partitions for which a plan explains why they stay.
const STAYING_MAX: usize = 1_000;

/// A description uses measurements of this age, and waits this long for newer ones.
const USAGE_AGE_MS_MAX: u64 = 1_000;
const MEASURE_TIME_MAX: Duration = Duration::from_millis(700);

/// Does `work` on an image with all earlier decisions, and on new measurements.
async fn measured<R: Send + 'static>(
    server: &Server,
    work: impl FnOnce(&Image, &Usage) -> Result<R, Refusal> + Send + 'static,
) -> Result<R, Status> {
    let done = async {
        server.calls.become_active().await?;
        server.balance.measure(0).await?;
        Ok(server.balance.work(|core, image, _| work(image, core.usage())).await??)
    };
    done.await.map_err(|error: CallError| server.status(error))
}

pub(super) async fn plan_moves(
    server: &Server,
    request: proto::PlanMovesRequest,
) -> Result<proto::PlanMovesResponse, Status> {
    check_count(request.leaving.len())?;
    let leaving: BTreeSet<_> = node_ids(request.leaving).into_iter().collect();
    let moves_max = match request.moves_max {
        0 => MOVES_MAX,
        wanted => MOVES_MAX.min(wanted as usize),
    };
    measured(server, move |image, usage| {
        if let Some(unknown) = leaving.iter().find(|id| image.node(**id).is_none()) {
            return Err(Refusal::UnknownNode(*unknown));
        }
        let mends = leaving.is_empty();
        let evening = if mends { Evening::Always } else { Evening::Never };
        let mut plan = image.plan(usage, &Goal { leaving, mends, evening, ..Goal::default() });
        plan.moves.truncate(moves_max);
        Ok(planned(image, usage, &plan))
    })
    .await
}

pub(super) async fn check_moves(
    server: &Server,
    request: proto::ReassignRequest,
) -> Result<proto::ReassignResponse, Status> {
    let (moves, policy) = (read_moves(request)?, Arc::clone(&server.policy));
    measured(server, move |image, usage| {
        Ok(reassigned(image.position().index, image.check_reassign(&moves, usage, &policy)))
    })
    .await
}

pub(super) async fn rebalance(
    server: &Server,
    request: admin::RebalanceRequest,
) -> Result<proto::BalanceChanged, Status> {
    let given = |count: u32| (count > 0).then_some(count.into());
    let limits = (!request.cancel).then(|| RebalanceLimits {
        moves: given(request.moves_max),
        at_once: given(request.at_once),
        throttle: request.throttle_bytes_per_second,
    });
    let stored = store(server, move |image| Ok(image.decide_rebalance(limits))).await?;
    tracing::info!("rebalance {}", if request.cancel { "cancelled" } else { "requested" });
    Ok(stored)
}

pub(super) async fn decommission(
    server: &Server,
    request: admin::DecommissionRequest,
) -> Result<proto::BalanceChanged, Status> {
    check_count(request.node_ids.len())?;
    let wanted = if request.remove { Decommission::Remove } else { Decommission::Empty };
    let asked = node_ids(request.node_ids.clone());
    let checked = measured(server, |image, usage| {
        let brokers = asked.into_iter().filter(|id| !image.is_decommissioned(*id)).collect();
        image.check_decommission(&brokers, usage).map(|()| brokers)
    });
    let brokers = checked.await?;
    let stored = store(server, move |image| image.decide_decommission(&brokers, wanted)).await?;
    tracing::info!(node_ids = ?request.node_ids, remove = request.remove, "decommission requested");
    Ok(stored)
}

async fn store(
    server: &Server,
    decide: impl FnOnce(&Image) -> Result<Decision<()>, Refusal> + Send + 'static,
) -> Result<proto::BalanceChanged, Status> {
    let (index, ()) = server.calls.decide(decide).await.map_err(|error| server.status(error))?;
    server.balance.wake.notify_one();
    Ok(proto::BalanceChanged { index: index.0 })
}

pub(super) async fn ask_turn(
    server: &Server,
    sender: Option<Sender>,
    request: proto::AskTurnRequest,
) -> Result<proto::AskTurnResponse, Status> {
    let (node_id, epoch) = (NodeId(request.node_id), BrokerEpoch(request.broker_epoch));
    let (turns, balance) = (Arc::clone(&server.turns), Arc::clone(&server.balance));
    let decided = server.calls.decide_in_session(move |image, sessions, now| {
        image.check_certificate(node_id, sender)?;
        image.check_session(node_id, epoch)?;
        let turn = || turns.lock().ask(image, node_id, epoch, sessions, now);
        let mut stops = balance.stops.lock();
        let response = match (request.skips_turn, balance.settings.is_automatic(image)) {
            (true, true) => stops.ask(image, node_id, epoch, now),
            (true, false) => Ok(()),
            (false, true) => {
                stops.ask_beside_turn(image, (node_id, epoch), turn(), request.is_overdue, now)
            }
            (false, false) => turn(),
        };
        Ok(Decision { records: Vec::new(), response })
    });
    let (_, turn) = decided.await.map_err(|error| server.status(error))?;
    Ok(proto::AskTurnResponse {
        waits_for_moves: matches!(turn, Err(NotYet::Needed(_))),
        waits_for: turn.err().map(|not_yet| not_yet.to_string()).unwrap_or_default(),
    })
}

pub(super) async fn describe(
    server: &Server,
    request: admin::DescribeBalanceRequest,
) -> Result<admin::DescribeBalanceResponse, CallError> {
    server.calls.become_active().await?;
    // A silent broker must not hold up the answer, so the measurement may end after it.
    let balance = Arc::clone(&server.balance);
    let measuring = tokio::spawn(async move { balance.measure(USAGE_AGE_MS_MAX).await });
    let _late = tokio::time::timeout(MEASURE_TIME_MAX, measuring).await;
    let mut response = server.balance.work(described).await?;
    response.automatic = server.balance.settings.is_automatic(&server.state.feed.image());
    if request.advise {
        let plan = server.balance.advise().await?;
        response.obstacles = obstacles(&plan.obstacles);
        for planned in &plan.moves {
            *response.advised.entry(planned.reason.name().to_owned()).or_default() += 1;
        }
    }
    Ok(response)
}

// ---- Answers --------------------------------------------------------------------------------------------------------------------

fn described(core: &mut Balancer, image: &Image, now: Moment) -> admin::DescribeBalanceResponse {
    let progress = core.progress(image, now);
    let moving = |it: &MoveProgress| {
        let (topic, state) = (image.stored_topic(it.id.topic_id)?, image.partition_by_id(it.id)?);
        Some(admin::MoveProgress {
            partition: Some(admin::TopicPartition {
                topic: topic.name.to_string(),
                partition: it.id.partition.0,
            }),
            adding: numbers(&state.adding),
            removing: numbers(&state.removing),
            reason: it.reason.name().to_owned(),
            copied_bytes: it.copied_bytes,
            total_bytes: it.total_bytes,
            seconds_left: it.seconds_left,
        })
    };
    admin::DescribeBalanceResponse {
        rebalancing: image.rebalance().is_some(),
        brokers: loads(image, core.usage(), image.loads(core.usage())),
        moves: progress.moves.iter().filter_map(moving).take(MOVES_MAX).collect(),
        waiting_count: u32::try_from(progress.waiting_count).unwrap_or(u32::MAX),
        bytes_left: progress.bytes_left,
        seconds_left: progress.seconds_left,
        obstacles: obstacles(core.obstacles()),
        throttle_bytes_per_second: image.rebalance().and_then(|it| it.limits.throttle),
        ..Default::default()
    }
}

fn planned(image: &Image, usage: &Usage, plan: &Plan) -> proto::PlanMovesResponse {
    let moves = plan.moves.iter().map(|it| proto::Move {
        topic: it.topic.to_string(),
        partition: it.id.partition.0,
        target: Some(proto::NodeList { node_ids: numbers(&it.target) }),
    });
    let staying = plan.staying.iter().take(STAYING_MAX).map(|it| proto::StayingPartition {
        partition: Some(proto::PartitionName {
            topic: it.topic.to_string(),
            partition: it.id.partition.0,
        }),
        reason: it.reason.to_string(),
    });
    let effect = |it: &Move| admin::PlannedMove {
        replicas: numbers(&it.source),
        leader: image.partition_by_id(it.id).and_then(|state| state.leader).map_or(-1, |id| id.0),
        copied_bytes: usage.of(it.id).copy_bytes * it.added().count() as u64,
        reason: it.reason.name().to_owned(),
    };
    let effects = admin::PlanEffects {
        moves: plan.moves.iter().map(effect).collect(),
        before: loads(image, usage, image.loads_after(usage, &[])),
        after: loads(image, usage, image.loads_after(usage, &plan.moves)),
        obstacles: obstacles(&plan.obstacles),
    };
    proto::PlanMovesResponse {
        moves: moves.collect(),
        staying: staying.collect(),
        effects: Some(effects),
    }
}

fn loads(
    image: &Image,
    usage: &Usage,
    loads: BTreeMap<NodeId, BrokerLoad>,
) -> Vec<admin::BrokerLoad> {
    let each = loads.into_iter().map(|(id, load)| admin::BrokerLoad {
        node_id: id.0,
        replica_count: load.replica_count,
        preferred_count: load.preferred_count,
        size_bytes: load.size_bytes,
        write_bytes_per_second: load.write_rate,
        read_bytes_per_second: load.read_rate,
        capacity_bytes: usage
            .disks
            .get(&id)
            .map(|it| it.capacity_bytes.saturating_sub(it.others_bytes)),
        decommissioning: image.decommission(id).is_some(),
    });
    each.collect()
}

fn obstacles(obstacles: &[Obstacle]) -> Vec<admin::BalanceObstacle> {
    let each = obstacles.iter().map(|it| admin::BalanceObstacle {
        kind: it.kind.name().to_owned(),
        message: it.message.clone(),
        node_ids: numbers(&it.brokers),
    });
    each.collect()
}

fn numbers(ids: &[NodeId]) -> Vec<i32> {
    ids.iter().map(|id| id.0).collect()
}
