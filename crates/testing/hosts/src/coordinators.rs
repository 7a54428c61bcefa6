//! The hosts of the coordinators: the real service behind its listeners. They have no disk, so each process is a new node.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use thalweg_controller_client::{ControllerClient, NodeSession, SessionOptions};
use thalweg_coordinator::{Coordinator, CoordinatorOptions, InternalService, KafkaBackend, Parts};
use thalweg_env::{Random, SeededRandom, simulation};
use thalweg_metadata_core::NodeRole;
use thalweg_metadata_feed::{Feed, FeedOptions, controllers};
use thalweg_routes::{RoutedBrokers, RoutedOptions};
use thalweg_rpc::{Routes, Server, ServerOptions};
use thalweg_types::{DirId, IncarnationId, LogIndex, Uuid};
use tokio::time::{sleep, timeout};

use crate::brokers::{
    HAND_OVER_TIME_MAX, HEARTBEAT_INTERVAL, LOOK_INTERVAL, PORT, RESTART_WAIT, RETURN_TIMEOUT,
    SESSION_TIMEOUT, Seen, internal_endpoint,
};
use crate::controllers::endpoints;
use crate::groups::MEMBER_TIMEOUT_MS;
use crate::kafka::listener;
use crate::network;

pub(crate) const COORDINATORS: u64 = 2;

pub(crate) fn name(id: u64) -> String {
    format!("coordinator-{id}")
}

/// Runs one process after another until the host crashes. Setting `stop` shuts the current one down cleanly.
pub(crate) async fn live(id: u64, stop: Arc<AtomicBool>, seen: Seen) -> turmoil::Result {
    let name = name(id);
    loop {
        let (coordinator, session) = start(&name, &seen).await?;
        let routes = InternalService::new(Arc::clone(&coordinator)).add_to(Routes::new());
        let incoming = network::listen(PORT).await?;
        let internal = Server::new(ServerOptions::default()).serve_incoming(incoming, routes);
        let kafka = listener::serve(KafkaBackend::new(Arc::clone(&coordinator))).await?;
        session.registered().await?;
        seen.trace.note(format_args!("{name} serves as node {}", coordinator.node_id()));
        while !stop.swap(false, Ordering::Relaxed) {
            sleep(LOOK_INTERVAL).await;
        }
        let handed_over = timeout(HAND_OVER_TIME_MAX, coordinator.leave()).await.is_ok();
        coordinator.stop();
        kafka.shutdown().await;
        internal.shutdown().await;
        drop((coordinator, session));
        seen.trace.note(format_args!("{name} stopped, handed over: {handed_over}"));
        sleep(RESTART_WAIT).await;
    }
}

async fn start(name: &str, seen: &Seen) -> turmoil::Result<(Arc<Coordinator>, Arc<NodeSession>)> {
    let channel = controllers(endpoints())?;
    let feed = Feed::start(channel.clone(), FeedOptions::default());
    seen.feeds.lock().insert(name.to_owned(), feed.clone());
    feed.wait_for(LogIndex(1)).await?;
    let clock = seen.wrong_clock.clock_of(name);
    let controller = ControllerClient::new(channel).setting(Arc::clone(&clock));
    let random = Arc::new(SeededRandom::new(simulation::entropy()));
    let registration = SessionOptions {
        role: NodeRole::Coordinator,
        identity: DirId(Uuid::from_random_bits(random.next_u128())),
        incarnation: IncarnationId(Uuid::from_random_bits(random.next_u128())),
        endpoints: vec![internal_endpoint(name), listener::endpoint(name)],
        rack: None,
        heartbeat_interval: HEARTBEAT_INTERVAL,
        session_timeout: SESSION_TIMEOUT,
        return_timeout: RETURN_TIMEOUT,
        clock: clock.clone(),
    };
    let session = Arc::new(NodeSession::start(controller.clone(), feed.clone(), registration));
    let mut options = CoordinatorOptions::default();
    options.groups.initial_rebalance_delay_ms = 0;
    options.groups.session_timeout_min_ms = MEMBER_TIMEOUT_MS.into();
    options.groups.consumer_session_timeout_ms = MEMBER_TIMEOUT_MS.into();
    options.groups.consumer_heartbeat_interval_ms = (MEMBER_TIMEOUT_MS / 8).into();
    let brokers = RoutedBrokers::new(feed.clone(), RoutedOptions::default());
    let coordinator = Coordinator::start(Parts {
        options,
        feed,
        controller,
        session: Arc::clone(&session),
        brokers,
        clock,
        random,
    });
    Ok((coordinator, session))
}
