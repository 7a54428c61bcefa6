//! Meters what clients use against their quotas. Each node meters by itself.
//!
//! A client pays afterwards: [`Account::charge`] records what it has used, and [`Account::owed`] says how long it must wait until its
//! quota has paid for that. The listeners decide how it waits. Clients that share a quota do not wait for what others used after them, so
//! they take turns and none starves.

mod bucket;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use thalweg_env::Clock;
use thalweg_metadata_core::Image;
use thalweg_metadata_core::access::{NAME_BYTES_MAX, QuotaKind, Quotas};
use thalweg_metadata_feed::Feed;
use thalweg_telemetry::Registry;
use thalweg_types::{Caller, TopicId};

use bucket::{Bucket, Buckets, owed};

/// The longest that a client is held up at a time, so that no group loses it as a member. The rest stays owed.
pub const PAUSE_MAX: Duration = Duration::from_secs(5);

/// A new connection waits at most so long for its address's quota, as in Kafka (KIP-612).
const CONNECTION_WAIT_MAX: Duration = Duration::from_secs(1);

/// The meters of one node. Cheap to clone.
#[derive(Clone, derive_more::Debug)]
#[debug("Meters")]
pub struct Meters(Arc<Shared>);

struct Shared {
    feed: Feed,
    clock: Arc<dyn Clock>,
    buckets: Mutex<Buckets>,
    exceeded: Family<Labels, Counter>,
    owed_seconds: Family<Labels, Counter<f64, AtomicU64>>,
}

type Labels = [(&'static str, &'static str); 1];

/// One client's handle on its quotas. It follows quota changes, so a connection or stream may keep it.
#[derive(derive_more::Debug)]
#[debug("Account({principal:?}, {client_id:?})")]
pub struct Account {
    meters: Meters,
    principal: Arc<str>,
    client_id: String,
    found: Mutex<Found>,
}

/// The buckets that an account was last seen to draw on.
#[derive(Default)]
struct Found {
    quotas: Option<Arc<Quotas>>,
    turns: Vec<QuotaTurn>,
}

/// An account's place in the line at one bucket.
struct QuotaTurn {
    kind: QuotaKind,
    bucket: Arc<Bucket>,
    /// When the rate will have paid for the account's last charge, and for everything before it.
    paid_at_ns: u64,
}

/// A topic as a request names it.
#[derive(Debug, Clone, Copy)]
pub enum NamedTopic<'a> {
    Name(&'a str),
    Id(TopicId),
}

/// A request that may create or delete partitions (KIP-599).
#[derive(Debug)]
pub struct Mutation {
    /// The partitions of each named topic before the request.
    before: BTreeSet<(String, usize)>,
}

impl Meters {
    pub(crate) fn new(feed: Feed, clock: Arc<dyn Clock>) -> Self {
        let (exceeded, owed_seconds) = Default::default();
        Self(Arc::new(Shared { feed, clock, buckets: Mutex::default(), exceeded, owed_seconds }))
    }

    pub(crate) fn register_metrics(&self, registry: &Registry) {
        for kind in QuotaKind::ALL {
            // A series that begins at 0 shows its first increase.
            let labels = [("quota", kind.name())];
            drop((
                self.0.exceeded.get_or_create(&labels),
                self.0.owed_seconds.get_or_create(&labels),
            ));
        }
        registry.register(|registry| {
            let help = "Times that a client went or stayed above its quota";
            registry.register("quota_exceeded", help, self.0.exceeded.clone());
            let help = "Waiting time that clients have incurred above their quotas";
            registry.register("quota_owed_seconds", help, self.0.owed_seconds.clone());
        });
    }

    /// Whether the cluster has any quota. If not, there is nothing to meter.
    pub fn is_any(&self) -> bool {
        self.0.feed.with_image(|image| !image.quotas().is_empty())
    }

    pub fn account(&self, caller: &Caller, client_id: &str) -> Account {
        // Truncated, because the buckets of default quotas store the id. No quota can name an id this long.
        let client_id = client_id.chars().take(NAME_BYTES_MAX + 1).collect();
        let principal = Arc::clone(&caller.identity.principal);
        Account { meters: self.clone(), principal, client_id, found: Mutex::default() }
    }

    /// How long a new connection must wait. `None` if it is to be closed, which costs its address nothing.
    pub fn admit_connection(&self, address: IpAddr) -> Option<Duration> {
        let Some(quota) = self.0.feed.with_image(|image| image.quotas().of_address(address)) else {
            return Some(Duration::ZERO);
        };
        let (kind, now_ns) = (QuotaKind::Connections, self.now_ns());
        let bucket = self.0.buckets.lock().get(kind, quota, now_ns);
        if bucket.owed_after(1.0, now_ns) > CONNECTION_WAIT_MAX {
            self.count(kind, Duration::ZERO);
            return None;
        }
        Some(owed(self.charge(kind, &bucket, 1.0), now_ns))
    }

    /// Returns when the charge will be paid.
    fn charge(&self, kind: QuotaKind, bucket: &Bucket, amount: f64) -> u64 {
        let now_ns = self.now_ns();
        let (before_ns, after_ns) = bucket.charge(amount, now_ns);
        let incurred = owed(after_ns, now_ns).saturating_sub(owed(before_ns, now_ns));
        if !incurred.is_zero() {
            self.count(kind, incurred);
        }
        after_ns
    }

    fn count(&self, kind: QuotaKind, incurred: Duration) {
        let labels = [("quota", kind.name())];
        self.0.exceeded.get_or_create(&labels).inc();
        self.0.owed_seconds.get_or_create(&labels).inc_by(incurred.as_secs_f64());
    }

    fn now_ns(&self) -> u64 {
        self.0.clock.monotonic_ns()
    }
}

impl Account {
    /// `None` if the client has no such quota.
    pub fn rate(&self, kind: QuotaKind) -> Option<f64> {
        self.with_turn(kind, |turn| turn.bucket.rate())
    }

    /// How long until it is this client's turn again.
    pub fn owed(&self, kind: QuotaKind) -> Duration {
        self.with_turn(kind, |turn| owed(turn.paid_at_ns, self.meters.now_ns())).unwrap_or_default()
    }

    /// Records bytes or partitions.
    pub fn charge(&self, kind: QuotaKind, amount: usize) {
        if amount > 0 {
            self.charge_exactly(kind, amount as f64);
        }
    }

    /// Records time for which the client occupied a thread.
    pub fn charge_time(&self, time: Duration) {
        self.charge_exactly(QuotaKind::RequestTime, 100.0 * time.as_secs_f64());
    }

    /// Runs `work` and charges the time for which it occupies a thread, but not the time for which it waits.
    pub async fn timing<F: Future + Unpin>(&self, mut work: F) -> F::Output {
        if self.rate(QuotaKind::RequestTime).is_none() {
            return work.await;
        }
        std::future::poll_fn(|context| {
            let began = Instant::now();
            let polled = std::pin::Pin::new(&mut work).poll(context);
            self.charge_time(began.elapsed());
            polled
        })
        .await
    }

    /// Call it before the request, and [`Self::finish`] once this node has seen the result.
    pub fn begin<'a>(&self, topics: impl IntoIterator<Item = NamedTopic<'a>>) -> Mutation {
        if self.rate(QuotaKind::ControllerMutations).is_none() {
            return Mutation { before: BTreeSet::new() };
        }
        let image = self.meters.0.feed.image();
        let names = topics.into_iter().filter_map(|topic| match topic {
            NamedTopic::Name(name) => Some(name.to_owned()),
            NamedTopic::Id(id) => image.topic_by_id(id).map(|topic| topic.name.to_string()),
        });
        let counted = names.map(|name| (name.clone(), partition_count(&image, &name)));
        Mutation { before: counted.collect() }
    }

    /// Charges the partitions that have come or gone, and returns how many.
    pub fn finish(&self, mutation: &Mutation) -> usize {
        let count = self.meters.0.feed.with_image(|image| {
            let topics = mutation.before.iter();
            topics.map(|(name, before)| partition_count(image, name).abs_diff(*before)).sum()
        });
        self.charge(QuotaKind::ControllerMutations, count);
        count
    }

    fn charge_exactly(&self, kind: QuotaKind, amount: f64) {
        self.with_turn(kind, |turn| {
            turn.paid_at_ns = self.meters.charge(kind, &turn.bucket, amount)
        });
    }

    fn with_turn<T>(&self, kind: QuotaKind, use_it: impl FnOnce(&mut QuotaTurn) -> T) -> Option<T> {
        self.meters.0.feed.with_image(|image| {
            let quotas = Some(image.quotas()).filter(|quotas| !quotas.is_empty())?;
            let mut found = self.found.lock();
            if !found.quotas.as_ref().is_some_and(|known| Arc::ptr_eq(known, quotas)) {
                *found = Found { quotas: Some(Arc::clone(quotas)), turns: self.find(quotas) };
            }
            found.turns.iter_mut().find(|turn| turn.kind == kind).map(use_it)
        })
    }

    fn find(&self, quotas: &Quotas) -> Vec<QuotaTurn> {
        let user = self.principal.strip_prefix("User:").unwrap_or(&self.principal);
        let kinds = QuotaKind::ALL.into_iter().filter(|kind| quotas.has(*kind));
        let turns = kinds.filter_map(|kind| {
            let quota = quotas.of_client(user, &self.client_id, kind)?;
            let bucket = self.meters.0.buckets.lock().get(kind, quota, self.meters.now_ns());
            Some(QuotaTurn { kind, paid_at_ns: bucket.paid_at_ns(), bucket })
        });
        turns.collect()
    }
}

fn partition_count(image: &Image, topic: &str) -> usize {
    image.topic(topic).map_or(0, |topic| topic.partitions.len())
}
