//! What producers, consumers and the admin interface share: connections, metadata and coordinators.
//!
//! Every call here makes one attempt. Callers retry, because only they know whether that is safe. All time comes from `tokio::time`,
//! so a paused clock controls it.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use parking_lot::Mutex;
use thalweg_kafka_codec::messages::FindCoordinatorRequest;
use thalweg_types::{CoordinatorKey, Moment, NodeId, Outcome, Timestamp};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::settings::ClientSettings;
use crate::{Error, ErrorKind, Operation};

mod address;
mod backoff;
pub(crate) mod call;
mod connection;
mod dial;
mod driver;
pub(crate) mod metadata;
mod pool;
mod refresh;
mod wire;

pub(crate) use address::Address;
pub(crate) use backoff::{Backoff, random};
pub(crate) use call::Call;
pub(crate) use connection::Connection;
pub(crate) use dial::{Connector, Dialer, Handshake};
pub(crate) use metadata::Metadata;
use pool::Pool;
use refresh::Refresh;
pub(crate) use refresh::Tracked;
pub(crate) use wire::Stream;

/// Coordinators that are remembered. An admin tool may ask about any number of groups.
const COORDINATORS_MAX: usize = 10_000;

/// Cheap to clone.
#[derive(Clone)]
pub(crate) struct Cluster(Arc<Shared>);

struct Shared {
    bootstrap: Vec<Address>,
    pool: Pool,
    metadata: watch::Sender<Arc<Metadata>>,
    refresh: Refresh,
    /// By key type and key.
    coordinators: Mutex<HashMap<(i8, String), (NodeId, Address)>>,
    /// Moment zero.
    started: Instant,
}

impl Cluster {
    pub(crate) fn new(bootstrap: Vec<Address>, dialer: Dialer) -> Self {
        let cluster = Self(Arc::new(Shared {
            bootstrap,
            pool: Pool::new(dialer),
            metadata: watch::Sender::default(),
            refresh: Refresh::default(),
            coordinators: Mutex::default(),
            started: Instant::now(),
        }));
        cluster.refresh_in_background();
        cluster
    }

    /// The connection to `node` that all short calls share.
    pub(crate) async fn connection(&self, node: NodeId) -> Result<Connection, Error> {
        let opened = Box::pin(self.0.pool.shared(self.address(node)?)).await;
        opened.inspect_err(|_| self.refresh_soon())
    }

    /// A new connection to `node` for the caller alone. A server answers a connection's requests in order, so calls that wait need one.
    pub(crate) async fn dedicated(&self, node: NodeId) -> Result<Connection, Error> {
        let opened = Box::pin(self.0.pool.dedicated(self.address(node)?)).await;
        opened.inspect_err(|_| self.refresh_soon())
    }

    /// A shared connection to some node. If no known node answers, the bootstrap servers are tried again (KIP-899).
    pub(crate) async fn any(&self) -> Result<Connection, Error> {
        let metadata = self.metadata();
        let nodes = metadata.nodes.values().map(|node| node.address.clone()).collect();
        Box::pin(self.0.pool.any(nodes, &self.0.bootstrap)).await
    }

    /// The coordinator of `key`, remembered until [`Self::forget_coordinator`].
    pub(crate) async fn coordinator(&self, key: &CoordinatorKey<'_>) -> Result<NodeId, Error> {
        let entry = coordinator_entry(key);
        if let Some((node, _)) = self.0.coordinators.lock().get(&entry) {
            return Ok(*node);
        }
        let connection = self.any().await?;
        let (node, address) =
            find_coordinator(&connection, entry.0, key.id()).await.map_err(|error| {
                error
                    .because(format_args!("no coordinator for {key}"))
                    .with_outcome(Outcome::NotApplied)
            })?;
        let mut coordinators = self.0.coordinators.lock();
        if coordinators.len() >= COORDINATORS_MAX {
            coordinators.clear();
        }
        coordinators.insert(entry, (node, address));
        Ok(node)
    }

    /// Call this when the coordinator cannot be reached or says that it is not the coordinator.
    pub(crate) fn forget_coordinator(&self, key: &CoordinatorKey<'_>) {
        self.0.coordinators.lock().remove(&coordinator_entry(key));
    }

    pub(crate) fn metadata(&self) -> Arc<Metadata> {
        Arc::clone(&self.0.metadata.borrow())
    }

    /// Wakes after every refresh and every learnt leader.
    pub(crate) fn watch(&self) -> watch::Receiver<Arc<Metadata>> {
        self.0.metadata.subscribe()
    }

    pub(crate) fn settings(&self) -> &ClientSettings {
        self.0.pool.settings()
    }

    /// Pauses between retries, from `retry.backoff.ms` to `retry.backoff.max.ms`.
    pub(crate) fn backoff(&self) -> Backoff {
        Backoff::new(self.settings().retry_backoff, self.settings().retry_backoff_max)
    }

    /// The time for the cores.
    pub(crate) fn now(&self) -> Moment {
        Moment(millis(self.0.started.elapsed()))
    }

    /// When to wake for a deadline of a core.
    pub(crate) fn instant(&self, moment: Moment) -> Instant {
        // A century is as good as never, and cannot overflow.
        const MS_MAX: u64 = 100 * 365 * 24 * 3600 * 1000;
        self.0.started + Duration::from_millis(moment.0.min(MS_MAX))
    }

    /// A coordinator need not be among the nodes of the metadata.
    fn address(&self, node: NodeId) -> Result<Address, Error> {
        if let Some(known) = self.metadata().nodes.get(&node) {
            return Ok(known.address.clone());
        }
        if let Some((_, address)) = self.0.coordinators.lock().values().find(|(id, _)| *id == node)
        {
            return Ok(address.clone());
        }
        self.refresh_soon();
        let message = format!("node {node} is not among the cluster's live nodes");
        Err(Error::new(Operation::Connect, ErrorKind::Network, message))
    }
}

pub(crate) fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// A time as the protocol carries it.
pub(crate) fn wire_millis(time: Duration) -> i32 {
    i32::try_from(time.as_millis()).unwrap_or(i32::MAX)
}

/// The wall clock, for the timestamps of records.
pub(crate) fn wall_clock() -> Timestamp {
    let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    Timestamp(since.as_secs().cast_signed() * 1000 + i64::from(since.subsec_millis()))
}

fn coordinator_entry(key: &CoordinatorKey<'_>) -> (i8, String) {
    let key_type = match key {
        CoordinatorKey::Group(_) => 0,
        CoordinatorKey::Transaction(_) => 1,
    };
    (key_type, key.id().to_owned())
}

async fn find_coordinator(
    connection: &Connection,
    key_type: i8,
    key: &str,
) -> Result<(NodeId, Address), Error> {
    const LISTS_FROM: i16 = 4;
    let mut request = FindCoordinatorRequest { key_type, ..Default::default() };
    if connection.version::<FindCoordinatorRequest>()? >= LISTS_FROM {
        request.coordinator_keys = vec![key.into()];
    } else {
        request.key = key.into();
    }
    let old = connection.call(request).await?;
    let (code, message, node, host, port) = match old.coordinators.first() {
        Some(new) => (new.error_code, &new.error_message, new.node_id, &new.host, new.port),
        None => (old.error_code, &old.error_message, old.node_id, &old.host, old.port),
    };
    Error::check(Operation::Metadata, code, message.as_deref())?;
    Ok((NodeId(node), Address::advertised(host, port)?))
}
