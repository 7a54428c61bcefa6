//! A *restless* cluster: a broker has departed, and every partition is in a move that never ends.
//!
//! Moves and departed brokers are everyday states, so a test that is not about them must pass here as it does on a calm cluster. With
//! `THALWEG_RESTLESS` set, every [`Cluster`] and [`Server`](crate::Server) is restless; `scripts/dev/test-restless` chooses the tests.
//!
//! Two brokers come on top of those of the [`Shape`](super::Shape). One gets a replica, is killed, and is unregistered. The other is the
//! *target* of all moves. It is live and answers every call, but the network withholds replication from it, so even the move of an empty
//! partition stays in progress. It is cordoned, so that topics are placed as they would be without it.

use std::collections::BTreeSet;
use std::io::Write as _;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_controller_client::{
    Alteration, Answer, ConfigEdit, ControllerClient, NewTopic, TopicSelector,
};
use thalweg_metadata_core::access::AUDIT_TOPIC;
use thalweg_metadata_core::{ConfigTarget, Image, Partition, Reassign, Topic};
use thalweg_metadata_feed::{Feed, FeedOptions, controllers};
use thalweg_rpc::Error;
use thalweg_types::{Caller, NodeId, PartitionIndex, TopicId};
use tokio::task::JoinHandle;

use super::{Cluster, Member};
use crate::network::Party;
use crate::wait::{wait_repeatable, wait_until};

/// Names the file that gets a line for each cluster that was restless to the end of its test.
const SWITCH: &str = "THALWEG_RESTLESS";

/// If this is set too, the operator has said that the departed broker's disk is gone. Until then, `thalweg erase` rightly fails.
const DISK_GONE: &str = "THALWEG_RESTLESS_DISK_GONE";

/// Their numbers are beyond those of any shape.
pub(super) const TARGET: Party = Party::Broker(1001);
const DEPARTED: Party = Party::Broker(1002);

const DEPARTED_TOPIC: &str = "departed";
const RETRY_PAUSE: Duration = Duration::from_millis(20);

/// The partitions whose move has begun. None is begun again, so a test may replace or cancel one.
type Begun = Arc<Mutex<BTreeSet<(TopicId, PartitionIndex)>>>;

/// Moves each new partition, until it is dropped.
#[derive(Debug)]
pub(super) struct Unrest {
    feed: Feed,
    target: NodeId,
    departed: NodeId,
    begun: Begun,
    mover: JoinHandle<()>,
}

pub(crate) fn is_switched_on() -> bool {
    std::env::var_os(SWITCH).is_some()
}

impl Cluster {
    /// The id of the broker to which a restless cluster moves its partitions. [`Self::brokers`] leaves that broker out.
    pub fn target_of_moves(&self) -> Option<i64> {
        self.unrest.as_ref().map(|unrest| unrest.target.0.into())
    }

    /// The first start. Gateways and coordinators come last, so that nothing of theirs is placed on the two further brokers.
    pub(super) fn start_restless(&mut self) {
        let stores = |party: &Party| matches!(party, Party::Controller(_) | Party::Broker(_));
        let (first, last): (Vec<_>, Vec<_>) = self.parties().into_iter().partition(stores);
        self.start_together(&first);
        self.network.withhold_replication(TARGET);
        for party in [TARGET, DEPARTED] {
            let program = self.node(Party::Broker(1)).program().to_owned();
            let member = Member::new(party, &self.network, program, &self.directory);
            self.members.insert(party, member);
        }
        self.start_together(&[TARGET, DEPARTED]);

        let voters = self.controllers().into_iter().map(Party::Controller);
        let voters = voters.map(|party| self.internal(party).to_string()).collect();
        let (controller, feed) = self.run(async {
            let channel = controllers(voters).expect("they are addresses");
            (ControllerClient::new(channel.clone()), Feed::start(channel, FeedOptions::default()))
        });
        let (target, departed) = (self.node_id(TARGET), self.node_id(DEPARTED));
        self.change(&controller, async move |controller| {
            let edits = vec![("cordoned.log.dirs".to_owned(), ConfigEdit::Set("*".to_owned()))];
            let cordon = Alteration { owner: ConfigTarget::Broker(target), edits, replace: false };
            controller.alter_configs(vec![cordon], false).await
        });
        self.depart(&controller, &feed);
        // With this topic, a move is in progress before the test has created anything. It is internal, and stays empty without logins.
        self.change(&controller, async |controller| {
            controller.create_topics(vec![NewTopic::with_defaults(AUDIT_TOPIC)], false).await
        });

        let begun = Begun::default();
        let mover = move_all(controller, feed.clone(), target, Arc::clone(&begun));
        let mover = self.network.runtime().spawn(mover);
        let unrest = Unrest { feed, target, departed, begun, mover };
        self.start_together(&last);
        wait_repeatable("the first move has begun", || unrest.held_count().is_some());
        self.unrest = Some(unrest);
    }

    /// The broker leaves as a crashed one does that is replaced: its disk keeps a replica that the cluster no longer knows of.
    fn depart(&mut self, controller: &ControllerClient, feed: &Feed) {
        let (staying, departed) = (self.node_id(Party::Broker(1)), self.node_id(DEPARTED));
        let partition = PartitionIndex(0);
        self.change(controller, async move |controller| {
            let assignments = vec![(partition, vec![staying, departed])];
            let topic = NewTopic { assignments, ..NewTopic::with_defaults(DEPARTED_TOPIC) };
            controller.create_topics(vec![topic], false).await
        });
        let replica = self.data_directory(DEPARTED).join(format!("logs/{DEPARTED_TOPIC}-0"));
        wait_repeatable("the broker has its replica", || {
            replica.exists() && feed.image().is_live(departed)
        });
        self.kill(DEPARTED);
        self.members.remove(&DEPARTED);
        wait_repeatable("the broker is missed", || !feed.image().is_live(departed));
        self.change(controller, async move |controller| {
            let (topic, target) = (DEPARTED_TOPIC.to_owned(), Some(vec![staying]));
            controller.reassign(vec![Reassign { topic, partition, target }]).await
        });
        self.change(controller, async move |controller| {
            let is_disk_gone = std::env::var_os(DISK_GONE).is_some();
            controller.unregister_node(&Caller::local(), departed, is_disk_gone).await?;
            let topic = TopicSelector::Name(DEPARTED_TOPIC.to_owned());
            controller.remove_topics(vec![topic], true).await
        });
    }

    fn node_id(&self, broker: Party) -> NodeId {
        let Party::Broker(number) = broker else { panic!("{broker} is no broker") };
        NodeId(self.id_of_broker(number).try_into().expect("an id has 32 bits"))
    }

    /// Makes a call of which every item must succeed.
    fn change<T, F>(&self, controller: &ControllerClient, call: impl FnOnce(ControllerClient) -> F)
    where
        T: Send + 'static,
        F: Future<Output = Result<Answer<T>, Error>> + Send + 'static,
    {
        for item in self.run(call(controller.clone())).expect("the controller answers").items {
            item.expect("the controller agrees");
        }
    }

    /// Uses the network's runtime, because the test may be inside one of its own.
    fn run<T: Send + 'static>(&self, work: impl Future<Output = T> + Send + 'static) -> T {
        let (done, result) = mpsc::channel();
        self.network.runtime().spawn(async move { done.send(work.await).is_ok() });
        result.recv().expect("the work does not panic")
    }
}

impl Unrest {
    /// Fails the test unless the cluster is still restless, and records that it was.
    pub(super) fn prove(&self) {
        let mut count = None;
        wait_until("every partition is or was being moved to a live broker", || {
            count = self.held_count();
            count.is_some()
        });
        let image = self.feed.image();
        let has_arrived = partitions(&image).any(|(.., state)| state.isr.contains(&self.target));
        assert!(!has_arrived, "a move of the restless cluster has ended");
        assert!(image.node(self.departed).is_none(), "the departed broker is registered");
        if let Some(path) = std::env::var_os(SWITCH) {
            // The harness names a thread after its test.
            let test = std::thread::current().name().unwrap_or_default().to_owned();
            let file = std::fs::File::options().create(true).append(true).open(path);
            let line = format!("{test} {}\n", count.unwrap_or_default());
            file.and_then(|mut file| file.write_all(line.as_bytes())).expect("it can be written");
        }
    }

    /// The number of moves in progress. `None` if there is none, a partition still waits for its move, or the target is down.
    fn held_count(&self) -> Option<usize> {
        let (image, begun) = (self.feed.image(), self.begun.lock());
        let are_begun = partitions(&image).all(|(topic, at, _)| begun.contains(&(topic.id, at)));
        let count = image.reassignments().filter(|it| it.adding.contains(&self.target)).count();
        (are_begun && count > 0 && image.is_live(self.target)).then_some(count)
    }
}

impl Drop for Unrest {
    fn drop(&mut self) {
        self.mover.abort();
    }
}

fn partitions(image: &Image) -> impl Iterator<Item = (&Topic, PartitionIndex, &Partition)> {
    image.stored_topics().flat_map(|topic| {
        topic.partitions.iter().map(move |(index, state)| (&**topic, *index, state))
    })
}

/// Replaces the last replica of each partition by one on `target`, as soon as the metadata has the partition.
async fn move_all(controller: ControllerClient, feed: Feed, target: NodeId, begun: Begun) {
    let mut changed = feed.changed();
    loop {
        let image = feed.image();
        let (mut ids, mut moves) = (Vec::new(), Vec::new());
        for (topic, partition, state) in partitions(&image) {
            if !begun.lock().contains(&(topic.id, partition)) {
                let kept = state.replicas.iter().filter(|id| **id != target);
                let kept = kept.take(state.replication_factor() - 1);
                let target = Some(kept.copied().chain([target]).collect());
                moves.push(Reassign { topic: topic.name.to_string(), partition, target });
                ids.push((topic.id, partition));
            }
        }
        if moves.is_empty() {
            if changed.changed().await.is_err() {
                return;
            }
            continue;
        }
        // A name may have passed to another topic meanwhile, so only the metadata can tell which moves have begun.
        let image = match controller.reassign(moves).await {
            Ok(answer) => feed.wait_for(answer.index).await.unwrap_or(image),
            Err(_) => image,
        };
        let count = ids.len();
        ids.retain(|(id, partition)| {
            let state = image.stored_topic(*id).and_then(|topic| topic.partitions.get(partition));
            state.is_some_and(|state| state.adding.contains(&target))
        });
        let has_failed = ids.len() < count;
        begun.lock().extend(ids);
        if has_failed {
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }
}
