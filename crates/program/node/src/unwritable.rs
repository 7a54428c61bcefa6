//! The partitions that take no writes, and the brokers that they wait for.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use thalweg_controller_client::NodeSession;
use thalweg_metadata_core::{Degradation, Endpoint, Image, Partition};
use thalweg_metadata_feed::Feed;
use thalweg_panics::essential;
use thalweg_routes::BrokerPort;
use thalweg_telemetry::Readiness;
use thalweg_types::NodeId;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

/// How often a cluster's only broker is asked for its free space, and how long it may take to answer.
const ASK_PAUSE: Duration = Duration::from_secs(2);

/// A reason travels in an HTTP header, so it must stay short.
const NAMED_MAX: usize = 5;

/// Adds the condition on the whole cluster that every partition takes writes, and keeps it true until the result is dropped.
///
/// The metadata says which disks are full, except in a cluster of one broker, which the controller never degrades. That one is asked.
pub(super) fn watch_partitions(
    readiness: &Readiness,
    feed: &Feed,
    brokers: Arc<dyn BrokerPort>,
) -> JoinSet<()> {
    let (found, full) = watch::channel(None);
    let (checked, feed) = (feed.clone(), feed.clone());
    readiness.check_whole("partitions", move || check_writable(&checked.image(), *full.borrow()));
    let mut task = JoinSet::new();
    task.spawn(essential("the task that asks the only broker for its free space", async move {
        loop {
            found.send_replace(only_broker_if_full(&feed, &*brokers).await);
            sleep(ASK_PAUSE).await;
        }
    }));
    task
}

/// Adds the condition on the whole cluster that this gateway reaches every leader. Without a quorum, writes need every in-sync replica too.
pub(super) fn check_leaders(readiness: &Readiness, feed: &Feed, session: &Arc<NodeSession>) {
    let (feed, is_without_quorum) = (feed.clone(), session.without_quorum());
    let session = Arc::downgrade(session);
    readiness.check_whole("brokers", move || {
        let mut hidden = session.upgrade().map(|it| it.pings().unreachable()).unwrap_or_default();
        let (image, needs_isr) = (feed.image(), is_without_quorum());
        hidden.retain(|id| {
            partitions(&image)
                .any(|it| it.leader == Some(*id) || (needs_isr && it.isr.contains(id)))
        });
        if hidden.is_empty() {
            return Ok(());
        }
        Err(format!("a gateway cannot reach these brokers: {}", named(&image, &hidden)))
    });
}

async fn only_broker_if_full(feed: &Feed, brokers: &dyn BrokerPort) -> Option<NodeId> {
    let live: Vec<_> = feed.image().live_brokers().take(2).map(|node| node.id).collect();
    let [only] = live[..] else { return None };
    let storage = timeout(ASK_PAUSE, brokers.describe_storage(only, false)).await.ok()?.ok()?;
    storage.is_full().then_some(only)
}

/// Says how many partitions take no writes, and which of their brokers are down or full.
fn check_writable(image: &Image, known_full: Option<NodeId>) -> Result<(), String> {
    let refusal = |count: usize, why: String| {
        Err(format!("no writes are taken by {count} of the partitions, whose {why}"))
    };
    let count = unwritable(image).count();
    if count > 0 {
        let down = missing_brokers(image);
        if down.is_empty() {
            return refusal(count, "replicas are catching up".to_owned());
        }
        return refusal(count, format!("brokers are down: {}", named(image, &down)));
    }
    let degraded = image.live_brokers().filter(|it| it.degraded == Some(Degradation::DiskFull));
    let full: BTreeSet<_> = degraded.map(|node| node.id).chain(known_full).collect();
    let leaders = partitions(image).filter_map(|partition| partition.leader);
    let leaders: Vec<_> = leaders.filter(|id| full.contains(id)).collect();
    if leaders.is_empty() {
        return Ok(());
    }
    let names = named(image, &leaders.iter().copied().collect());
    refusal(leaders.len(), format!("leaders' disks are full: {names}"))
}

/// `2 on HOST, 3 on HOST`. In Compose the host is the container's id.
fn named(image: &Image, brokers: &BTreeSet<NodeId>) -> String {
    let name = |id: &NodeId| {
        let mut endpoints = image.node(*id).into_iter().flat_map(|node| &node.endpoints);
        let internal = endpoints.find(|endpoint| endpoint.listener == Endpoint::INTERNAL);
        internal.map_or_else(|| id.to_string(), |endpoint| format!("{id} on {}", endpoint.host))
    };
    let names = brokers.iter().take(NAMED_MAX).map(name).collect::<Vec<_>>().join(", ");
    match brokers.len().saturating_sub(NAMED_MAX) {
        0 => names,
        more => format!("{names} and {more} more"),
    }
}

/// The brokers that are down and have a replica of a partition that takes no writes.
pub(super) fn missing_brokers(image: &Image) -> BTreeSet<NodeId> {
    let replicas = unwritable(image).flat_map(|partition| &partition.replicas);
    replicas.copied().filter(|id| !image.is_live(*id)).collect()
}

fn unwritable(image: &Image) -> impl Iterator<Item = &Partition> {
    partitions(image).filter(|it| !it.takes_writes())
}

fn partitions(image: &Image) -> impl Iterator<Item = &Partition> {
    image.topics().flat_map(|topic| topic.partitions.values())
}
