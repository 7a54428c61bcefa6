//! A coordinator for tests. Its partition has no leader, so it never finishes loading.

use std::sync::Arc;
use std::time::Duration;

use thalweg_controller_client::{ControllerClient, NodeSession, SessionOptions};
use thalweg_env::{SeededRandom, SystemClock};
use thalweg_metadata_core::{Image, NodeRole, Partition, Position, Record, Registration, samples};
use thalweg_metadata_feed::Feed;
use thalweg_routes::{RoutedBrokers, RoutedOptions};
use thalweg_rpc::channel;
use thalweg_types::{
    CoordinatorEpoch, DirId, IncarnationId, LeaderEpoch, Moment, NodeId, OFFSETS_TOPIC,
    PartitionEpoch, PartitionIndex, TRANSACTIONS_TOPIC, TopicId, TopicName, Uuid,
};

use crate::coordinator::{Coordinator, CoordinatorOptions, Parts};

pub(crate) const NODE: NodeId = NodeId(7);

/// All groups are in one partition, which is this node's.
pub(crate) fn image() -> Image {
    let (topic_id, partition) = (TopicId(Uuid::from_bytes([1; 16])), PartitionIndex(0));
    let state = Partition {
        replicas: vec![NodeId(1)],
        isr: vec![NodeId(1)],
        leader_epoch: LeaderEpoch(1),
        partition_epoch: PartitionEpoch(1),
        ..samples::partition()
    };
    let node =
        Registration { node_id: NODE, role: NodeRole::Coordinator, ..samples::registration(7) };
    let name = TopicName::new(OFFSETS_TOPIC).unwrap();
    let epoch = CoordinatorEpoch(1);
    let mut image = Image::default();
    for record in [
        Record::NodeRegistered(node),
        Record::TopicCreated { topic_id, name },
        Record::PartitionRegistered { topic_id, partition, state },
        Record::CoordinatorAssigned { topic_id, partition, node: Some(NODE), epoch },
    ] {
        image.apply(Position::START, &record);
    }
    image
}

/// The same with transactions, which are all in one partition of this node too.
pub(crate) fn image_with_transactions() -> Image {
    let mut image = image();
    let (topic_id, partition) = (TopicId(Uuid::from_bytes([2; 16])), PartitionIndex(0));
    let state = image.partition(OFFSETS_TOPIC, partition).unwrap().clone();
    let epoch = CoordinatorEpoch(1);
    for record in [
        Record::TopicCreated { topic_id, name: TopicName::new(TRANSACTIONS_TOPIC).unwrap() },
        Record::PartitionRegistered { topic_id, partition, state },
        Record::CoordinatorAssigned { topic_id, partition, node: Some(NODE), epoch },
    ] {
        image.apply(Position::START, &record);
    }
    image
}

/// With what the image gives to this node.
pub(crate) fn coordinator(image: Image) -> Arc<Coordinator> {
    let (feed, _) = Feed::manual(image);
    // Nobody listens there: the node never registers.
    let controller = ControllerClient::new(channel("127.0.0.1:1").unwrap());
    let clock = Arc::new(SystemClock::new());
    let session = SessionOptions {
        role: NodeRole::Coordinator,
        identity: DirId(Uuid::ZERO),
        incarnation: IncarnationId(Uuid::ZERO),
        endpoints: Vec::new(),
        rack: None,
        heartbeat_interval: Duration::from_secs(1),
        session_timeout: Duration::from_secs(9),
        return_timeout: Duration::from_secs(1),
        clock: Arc::clone(&clock) as _,
    };
    let parts = Parts {
        options: CoordinatorOptions::default(),
        session: Arc::new(NodeSession::start(controller.clone(), feed.clone(), session)),
        feed: feed.clone(),
        controller,
        brokers: RoutedBrokers::new(feed.clone(), RoutedOptions::default()),
        clock,
        random: Arc::new(SeededRandom::new(1)),
    };
    let coordinator = Coordinator::start_with(parts, Arc::new(|| Some(Moment(u64::MAX))));
    // It does not follow its session, which never begins.
    coordinator.stop();
    coordinator.groups.settle(&feed.image(), Some(NODE));
    coordinator.transactions.settle(&feed.image(), Some(NODE));
    coordinator
}
