//! The quorum's state machine: records are applied to stored keys, and the image is restored from those.

use thalweg_metadata_core::{
    ConfigResource, Defaults, Endpoint, Registration, SupportedFeatures, samples,
};
use thalweg_types::{
    BrokerEpoch, ClusterId, DirId, IncarnationId, NodeId, TopicId, TopicName, Uuid,
};

use super::*;

fn uuid(byte: u8) -> Uuid {
    Uuid::from_bytes([byte; 16])
}

fn registered() -> Record {
    Record::NodeRegistered(Registration {
        node_id: NodeId(1),
        dir_id: DirId(uuid(2)),
        incarnation: IncarnationId(uuid(3)),
        broker_epoch: None,
        endpoints: vec![Endpoint {
            listener: Endpoint::KAFKA.to_owned(),
            host: "h".to_owned(),
            port: 1,
        }],
        fenced: true,
        ..samples::registration(1)
    })
}

/// A machine, its state, and a store with its changes applied.
struct Stored {
    machine: MetadataMachine,
    state: AppliedState,
    entries: std::collections::BTreeMap<Bytes, Bytes>,
}

impl Stored {
    fn new() -> Self {
        let (machine, state) = MetadataMachine::new(SupportedFeatures::known());
        Self { machine, state, entries: Default::default() }
    }

    fn apply(&mut self, index: u64, records: &[Record]) {
        let facts: Vec<_> = records.iter().map(encode_record).collect();
        let at = thalweg_raft::Position { index: LogIndex(index), epoch: LogIndex(3) };
        for change in self.machine.apply(at, &facts) {
            match change {
                KvChange::Put { key, value } => self.entries.insert(key, value),
                KvChange::Delete { key } => self.entries.remove(&key),
            };
        }
    }

    fn image(&self) -> Arc<Image> {
        self.state.feed.image()
    }
}

#[test]
fn what_is_stored_rebuilds_the_image_position_and_broker_epochs_included() {
    let mut first = Stored::new();
    let topic_id = TopicId(uuid(5));
    let name = TopicName::new("t").unwrap();
    let config = Record::ConfigSet {
        resource: ConfigResource::Topic(topic_id),
        name: "retention.ms".to_owned(),
        value: "1".to_owned(),
    };
    first.apply(
        2,
        &[Record::ClusterCreated {
            cluster_id: ClusterId(uuid(1)),
            defaults: Defaults::Replicated,
        }],
    );
    first.apply(7, &[registered()]);
    first.apply(8, &[Record::NodeUnfenced { node_id: NodeId(1) }]);
    first.apply(9, &[Record::TopicCreated { topic_id, name }, config]);
    assert_eq!(first.entries.len(), 5);

    let mut second = Stored::new();
    second.machine.load(first.entries.clone().into_iter().collect()).unwrap();
    assert_eq!(second.image(), first.image());
    assert_eq!(second.image().position().index, LogIndex(9));
    let node = second.image().node(NodeId(1)).cloned().unwrap();
    assert_eq!((node.broker_epoch, node.fenced), (BrokerEpoch(7), false));

    // A deleted topic leaves no keys, even if it was created and deleted in one entry.
    let other = TopicId(uuid(6));
    let name = TopicName::new("u").unwrap();
    let gone = [
        Record::TopicDeleted { topic_id },
        Record::TopicCreated { topic_id: other, name },
        Record::TopicDeleted { topic_id: other },
    ];
    first.apply(10, &gone);
    assert_eq!(first.entries.len(), 3);
}

#[test]
fn stored_values_that_nobody_wrote_are_refused() {
    let (mut machine, _state) = MetadataMachine::new(SupportedFeatures::known());
    let value = encode_record(&registered());
    let key = |key: Key| Bytes::from(key.to_bytes());
    let position = Bytes::from_static(POSITION_KEY);
    for entry in [
        (key(Key::Node(NodeId(1))), Bytes::from_static(b"\xff\xff")),
        (key(Key::Node(NodeId(2))), value),
        (position, Bytes::from_static(b"short")),
    ] {
        assert!(machine.load(vec![entry]).is_err());
    }
}

#[test]
#[should_panic(expected = "the metadata log at index 1 needs a newer release")]
fn a_record_that_this_build_cannot_read_stops_it() {
    let (mut machine, _) = MetadataMachine::new(SupportedFeatures::known());
    // Field 1000, which is empty.
    let unknown = Bytes::from_static(&[0xc2, 0x3e, 0]);
    machine.apply(thalweg_raft::Position { index: LogIndex(1), epoch: LogIndex(1) }, &[unknown]);
}

#[test]
#[should_panic(expected = "feature later.version at level 1")]
fn a_level_that_this_build_lacks_stops_it() {
    let (mut machine, _) = MetadataMachine::new(SupportedFeatures::known());
    let raised = Record::FeatureSet { name: "later.version".to_owned(), level: 1 };
    machine.apply(
        thalweg_raft::Position { index: LogIndex(1), epoch: LogIndex(1) },
        &[encode_record(&raised)],
    );
}
