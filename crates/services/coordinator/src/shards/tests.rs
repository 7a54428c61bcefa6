//! Shards on logs in memory: two tenants side by side, and recovery from a panic.

use std::future::ready;
use std::sync::atomic::AtomicBool;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use thalweg_controller_client::Registered;
use thalweg_coordinator_runtime::{
    Condition, CorruptRecord, Effects, KeyValue, LogEnds, LogPort, Now, OrderPort, PortError, Token,
};
use thalweg_env::{SeededRandom, SystemClock};
use thalweg_group_core as group_core;
use thalweg_metadata_core::{Position, Record};
use thalweg_metadata_feed::Change;
use thalweg_routes::{ClientRef, RoutedOptions};
use thalweg_types::{
    BrokerEpoch, Caller, ClusterId, CoordinatorEpoch, LeaderEpoch, LogIndex, Moment, OFFSETS_TOPIC,
    Offset, TopicId, Uuid,
};
use tokio::time::sleep;

use super::*;
use crate::groups::{Ask, GroupTenant};
use crate::testing::{self, NODE};

const ELSEWHERE: Unserved = Unserved::Refused(Refusal::NotCoordinator);

/// Logs that start empty and accept everything. Counts the batches of each, fences included.
#[derive(Default)]
struct MemoryLogs(Mutex<HashMap<String, usize>>);

struct MemoryLog(Arc<MemoryLogs>, TopicPartition);

impl Logs for MemoryLogs {
    type Log = MemoryLog;

    fn open(self: &Arc<Self>, at: TopicPartition) -> MemoryLog {
        MemoryLog(Arc::clone(self), at)
    }
}

impl LogPort for MemoryLog {
    fn locate(&self) -> impl Future<Output = Result<LogEnds, PortError>> + Send + 'static {
        ready(Ok(LogEnds {
            leader_epoch: LeaderEpoch(0),
            epoch_start_offset: Offset::ZERO,
            log_start_offset: Offset::ZERO,
            high_watermark: Offset::ZERO,
            log_end_offset: Offset::ZERO,
        }))
    }

    fn read(
        &self,
        _: Offset,
    ) -> impl Future<Output = Result<Vec<Bytes>, PortError>> + Send + 'static {
        ready(Ok(Vec::new()))
    }

    fn append(
        &self,
        _: Condition,
        batch: Bytes,
    ) -> impl Future<Output = Result<(), PortError>> + Send + 'static {
        *self.0.0.lock().entry(self.1.to_string()).or_default() += usize::from(!batch.is_empty());
        ready(Ok(()))
    }
}

/// The second tenant. Each call stores a record and gives an order, and is answered with the events received so far.
struct Diaries;

struct Diary(Vec<Entry>);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Entry {
    MetadataChanged,
    Executed(PartitionIndex, CoordinatorEpoch),
}

/// Yields the same result for every order.
struct Fixed(Entry);

impl Tenant for Diaries {
    const TOPIC: &'static str = "__transaction_state";

    type Core = Diary;
    type Orders = Fixed;
    type Figures = ();

    fn core(&self, _: Assignment, _: Arc<()>) -> Diary {
        Diary(Vec::new())
    }

    fn orders(&self, assignment: Assignment) -> Fixed {
        Fixed(Entry::Executed(assignment.id.partition, assignment.epoch))
    }

    fn event_for(_: &Change) -> Option<Entry> {
        Some(Entry::MetadataChanged)
    }
}

impl OrderPort<Diary> for Fixed {
    fn execute(&self, (): ()) -> BoxFuture<'static, Entry> {
        Box::pin(ready(self.0))
    }
}

impl Core for Diary {
    type Request = ();
    type Response = Vec<Entry>;
    type Event = Entry;
    type Order = ();

    fn replay(&mut self, _: &[u8], _: Option<&[u8]>) -> Result<(), CorruptRecord> {
        Ok(())
    }

    fn start(&mut self, _: Now) -> Effects<Vec<Entry>, ()> {
        Effects::default()
    }

    fn handle(&mut self, token: Token, (): (), _: Now) -> Effects<Vec<Entry>, ()> {
        let records = vec![KeyValue { key: Bytes::from_static(b"call"), value: None }];
        Effects { records, answers: vec![(token, self.0.clone())], orders: vec![()] }
    }

    fn handle_event(&mut self, entry: Entry, _: Now) -> Effects<Vec<Entry>, ()> {
        self.0.push(entry);
        Effects::default()
    }

    fn handle_deadline(&mut self, _: Now) -> Effects<Vec<Entry>, ()> {
        Effects::default()
    }

    fn next_deadline(&self) -> Option<Moment> {
        None
    }

    fn cancel(&mut self, _: Token) {}

    fn must_be_current((): &()) -> bool {
        true
    }
}

fn resources<L>(feed: &Feed, logs: L, lease: LeaseEnd) -> Arc<Resources<L>> {
    Arc::new(Resources {
        feed: feed.clone(),
        logs: Arc::new(logs),
        clock: Arc::new(SystemClock::new()),
        random: Arc::new(SeededRandom::new(1)),
        lease,
        counts: Arc::default(),
    })
}

fn groups(feed: &Feed) -> GroupTenant {
    GroupTenant { config: Default::default(), feed: feed.clone(), settings: Arc::default() }
}

fn held() -> Standing {
    Standing::Held(Registered {
        cluster_id: ClusterId::ZERO,
        node_id: NODE,
        broker_epoch: BrokerEpoch(1),
        has_gone_back: false,
    })
}

/// Tokio's time is paused, so this returns when all tasks are idle.
async fn idle() {
    sleep(Duration::from_millis(1)).await;
}

#[tokio::test(start_paused = true)]
async fn two_tenants_are_served_side_by_side_each_on_its_own_topic() {
    let (feed, publisher) = Feed::manual(testing::image());
    let resources = resources(&feed, MemoryLogs::default(), Arc::new(|| Some(Moment(u64::MAX))));
    let groups = Arc::new(Shards::new(groups(&feed), Arc::clone(&resources)));
    let diaries = Arc::new(Shards::new(Diaries, Arc::clone(&resources)));
    let (session, standing) = watch::channel(Standing::Registering);
    tokio::spawn(Arc::clone(&groups).follow(standing.clone()));
    tokio::spawn(Arc::clone(&diaries).follow(standing));
    session.send_replace(held());
    let publish = async |index, facts| {
        idle().await;
        publisher.apply(Position { index: LogIndex(index), ..Position::START }, facts);
        idle().await;
    };
    let ask_groups = async || {
        let client = ClientRef::new("c", "", Caller::local().into());
        let request = group_core::Request::DescribeGroups(vec!["a".into()]);
        groups.ask("a", Ask { client, fresh: Uuid::ZERO, request }).await.map(drop)
    };
    assert_eq!(diaries.ask("a", ()).await, Err(Unserved::NoTopic));

    // The second topic has two partitions. This node gets the one of key "a".
    let (zero, one, epoch) = (PartitionIndex(0), PartitionIndex(1), CoordinatorEpoch(5));
    let topic_id = TopicId(Uuid::from_bytes([2; 16]));
    let state = feed.image().partition(OFFSETS_TOPIC, zero).unwrap().clone();
    let facts = vec![
        Record::TopicCreated { topic_id, name: TopicName::new(Diaries::TOPIC).unwrap() },
        Record::PartitionRegistered { topic_id, partition: zero, state: state.clone() },
        Record::PartitionRegistered { topic_id, partition: one, state },
        Record::CoordinatorAssigned { topic_id, partition: one, node: Some(NODE), epoch },
    ];
    publish(1, facts).await;
    assert_eq!((groups.partitions(), diaries.partitions()), (vec![zero], vec![one]));
    assert_eq!(ask_groups().await, Ok(()));
    assert_eq!(diaries.ask("a", ()).await, Ok(Vec::new()));
    assert_eq!(diaries.ask("b", ()).await, Err(ELSEWHERE));

    // Losing the groups' partition does not disturb the other tenant.
    let topic_id = feed.image().topic(OFFSETS_TOPIC).unwrap().id;
    let lost = Record::CoordinatorAssigned { topic_id, partition: zero, node: None, epoch };
    publish(2, vec![lost]).await;
    assert_eq!(ask_groups().await, Err(ELSEWHERE));
    let entries = diaries.ask("a", ()).await.unwrap();
    assert_eq!(entries, [Entry::Executed(one, epoch), Entry::MetadataChanged]);
    let batches = resources.logs.0.lock();
    assert_eq!((batches["__consumer_offsets-0"], batches["__transaction_state-1"]), (1, 3));
}

#[tokio::test(start_paused = true)]
async fn a_partition_that_panicked_is_restarted() {
    let panics = Arc::new(AtomicBool::new(true));
    let lease = {
        let panics = Arc::clone(&panics);
        Arc::new(move || {
            assert!(!panics.load(Ordering::Relaxed), "as planned");
            Some(Moment(u64::MAX))
        })
    };
    let (feed, _publisher) = Feed::manual(testing::image());
    let brokers = RoutedBrokers::new(feed.clone(), RoutedOptions::default());
    let shards = Arc::new(Shards::new(groups(&feed), resources(&feed, brokers, lease)));
    let (session, standing) = watch::channel(Standing::Registering);
    let follower = tokio::spawn(Arc::clone(&shards).follow(standing));
    session.send_replace(held());
    let becomes = async |wanted: Phase| {
        let standing = || {
            let hosted = shards.hosted.read();
            hosted.get(&PartitionIndex(0)).map(|shard| shard.shell.standing())
        };
        while standing() != Some(wanted) {
            sleep(Duration::from_millis(1)).await;
        }
    };
    becomes(Phase::Broken).await;
    panics.store(false, Ordering::Relaxed);
    becomes(Phase::Loading).await;
    follower.abort();
}
