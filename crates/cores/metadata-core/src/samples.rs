//! Values for tests. A test names the fields that it is about, and takes the others from here.

use std::collections::BTreeSet;

use thalweg_types::{
    BrokerEpoch, DirId, Durability, IncarnationId, LeaderEpoch, NodeId, PartitionEpoch,
    PartitionIndex, TopicId, TopicName, Uuid,
};

use crate::{
    Image, NodeRole, Partition, Position, Record, RegisterNode, Registration, SupportedFeatures,
};

/// A broker's first start.
pub fn register_node(dir_id: DirId, incarnation: IncarnationId) -> RegisterNode {
    RegisterNode {
        role: NodeRole::Broker,
        dir_id,
        incarnation,
        cluster_id: None,
        node_id: None,
        accept_empty_dir: false,
        previous_broker_epoch: None,
        endpoints: Vec::new(),
        rack: None,
        features: SupportedFeatures::known(),
        sender: None,
        past: None,
        suspect: BTreeSet::new(),
    }
}

/// A live broker. All bytes of its disk's and its process's id are `id`.
pub fn registration(id: u8) -> Registration {
    let uuid = Uuid::from_bytes([id; 16]);
    let fenced = register_node(DirId(uuid), IncarnationId(uuid)).as_node(NodeId(id.into()));
    Registration { broker_epoch: Some(BrokerEpoch(1)), fenced: false, ..fenced }
}

/// Without replicas.
pub fn partition() -> Partition {
    Partition { min_isr: 1, ..Partition::new(Vec::new(), |_| true, None, Durability::Fsync) }
}

/// Topics with so many partitions each. Node 1 leads them, and node 2 is the other replica.
///
/// # Panics
/// If a name is no topic's.
pub fn image(topics: &[(&str, i32)], nodes: impl IntoIterator<Item = Registration>) -> Image {
    let state = Partition {
        replicas: vec![NodeId(1), NodeId(2)],
        isr: vec![NodeId(1)],
        elr: vec![NodeId(2)],
        leader: Some(NodeId(1)),
        leader_epoch: LeaderEpoch(4),
        partition_epoch: PartitionEpoch(5),
        min_isr: 2,
        ..partition()
    };
    let mut records = Vec::from_iter(nodes.into_iter().map(Record::NodeRegistered));
    for (number, (name, partition_count)) in (1..).zip(topics) {
        let topic_id = TopicId(Uuid::from_bytes([number; 16]));
        let name = TopicName::new(name).expect("the name of a topic");
        records.push(Record::TopicCreated { topic_id, name });
        let register = |index| Record::PartitionRegistered {
            topic_id,
            partition: PartitionIndex(index),
            state: state.clone(),
        };
        records.extend((0..*partition_count).map(register));
    }
    let mut image = Image::default();
    records.iter().for_each(|record| image.apply(Position::START, record));
    image
}
