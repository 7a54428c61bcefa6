//! What clients do to brokers, by the routes that gateways take: batches for all in-sync replicas, reads, questions where a log ends. All of it is
//! written down for the checker.

mod produce;
mod read;

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_metadata_feed::{Feed, FeedOptions, controllers};
use thalweg_routes::{RoutedBrokers, RoutedOptions};
use thalweg_testkit::history::{History, Place};
use thalweg_types::{PartitionIndex, TopicName};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::brokers;
use crate::controllers::endpoints;
use crate::topics::{self, Topic};
use crate::trace::Trace;

pub(crate) use read::drain;

/// How long faults go on, and clients with them.
pub(crate) const WORK_TIME: Duration = Duration::from_secs(16);

/// How long after that until every partition takes a record, and until everything is read.
pub(crate) const LAST_TIME_MAX: Duration = Duration::from_secs(90);

/// What the clients of a run share.
#[derive(Debug, Clone, Default)]
pub(crate) struct Record {
    history: Arc<Mutex<History>>,
    /// What no history shows: an answer that should not be.
    wrong: Arc<Mutex<Vec<String>>>,
    /// Clients that have ended.
    ended: Arc<Mutex<u32>>,
    /// Everything was read again.
    is_read: Arc<Mutex<bool>>,
    pub(crate) trace: Trace,
}

impl Record {
    pub(crate) fn new(trace: Trace) -> Self {
        Self { trace, ..Self::default() }
    }

    pub(crate) fn history(&self) -> History {
        self.history.lock().clone()
    }

    pub(crate) fn first_wrong(&self) -> Option<String> {
        self.wrong.lock().first().cloned()
    }

    /// Whether so many clients have ended.
    pub(crate) fn is_quiet(&self, clients: u32) -> bool {
        *self.ended.lock() >= clients
    }

    pub(crate) fn say_read(&self) {
        *self.is_read.lock() = true;
    }

    pub(crate) fn is_read(&self) -> bool {
        *self.is_read.lock()
    }

    fn wrong(&self, what: String) {
        self.trace.note(&what);
        self.wrong.lock().push(what);
    }

    /// The one clock of the history.
    fn now() -> Duration {
        turmoil::sim_elapsed().unwrap_or_default()
    }
}

/// A gateway's way to the brokers, from the running host.
pub(crate) fn routes() -> turmoil::Result<Arc<RoutedBrokers>> {
    let feed = Feed::start(controllers(endpoints())?, FeedOptions::default());
    Ok(Arc::new(RoutedBrokers::new(feed, RoutedOptions::default())))
}

fn name_of(place: &Place) -> (TopicName, PartitionIndex) {
    let name = TopicName::new(&place.topic).expect("the topics of a run have valid names");
    (name, PartitionIndex(place.partition))
}

/// The client `number`: a producer and a reader for each topic, and then, when all has healed, one record more for each partition.
pub(crate) async fn work(number: u32, record: Record) -> turmoil::Result {
    let routed = routes()?;
    topics::await_created().await?;
    let mut tasks = JoinSet::new();
    for (topic, kind) in (0_u32..).zip(topics::ALL) {
        let id = number * 10 + topic;
        let producer = produce::Producer::new(id, Arc::clone(&routed), record.clone());
        tasks.spawn(producer.produce(kind.places(), kind.is_idempotent));
        let places = kind.places();
        let reader = format!("reader-{id}");
        // One client reads from leaders, the other one from whoever is beside it.
        let beside = 1 + u64::from(topic) % brokers::BROKERS;
        let rack = if number == 1 { String::new() } else { brokers::name(beside) };
        let following = read::Follower { reader, rack, places };
        tasks.spawn(following.follow(Arc::clone(&routed), record.clone()));
    }
    while let Some(ended) = tasks.join_next().await {
        ended?;
    }
    record.trace.note(format_args!("client {number} has ended its work"));
    let one_more = produce::Producer::new(number * 10 + 9, routed, record.clone());
    let until = Instant::now() + LAST_TIME_MAX;
    for place in topics::ALL.iter().flat_map(Topic::places) {
        one_more.until_acknowledged(&place, until).await?;
    }
    *record.ended.lock() += 1;
    Ok(())
}

/// Until faults are over.
async fn pause_between(low_ms: u64, high_ms: u64) {
    let drawn = thalweg_env::simulation::entropy() % (high_ms - low_ms);
    sleep(Duration::from_millis(low_ms + drawn)).await;
}

fn is_over() -> bool {
    Record::now() >= WORK_TIME
}
