//! Decides which nodes a client sees in the metadata, and which of them it sees as leaders and coordinators.
//!
//! A client connects only to the nodes that it sees. A client inside the cluster's network sees brokers, which answer for the
//! coordinators. A client of a gateway sees only gateways, each as the leader of a share of the partitions. Replica and ISR lists name
//! brokers in both views, because they show where the records are, and some clients wait until these lists are complete.
//!
//! A gateway with a rack names only gateways of that rack as leaders, so that a client's records stay in the zone that it has reached. It
//! still lists all gateways, so that the client survives the loss of that zone. All gateways agree on the coordinators, whatever their racks.

use std::borrow::Cow;

use thalweg_metadata_core::{Image, Node, NodeRole, Partition};
use thalweg_types::{CoordinatorKey, NodeId, PartitionIndex, TopicId, TopicIdPartition};

/// Clients see gateways under ids from this value up to twice this value. No cluster gives such an id to a node.
const FIRST_GATEWAY_ID: i32 = 1_000_000;

/// A node as it appears to clients.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Listed<'a> {
    pub id: NodeId,
    pub host: Cow<'a, str>,
    pub port: u16,
    pub rack: Option<Cow<'a, str>>,
    pub fenced: bool,
}

/// The cluster as a client of one node sees it.
#[derive(Debug)]
pub struct View<'a> {
    image: &'a Image,
    /// Nodes are shown with their endpoint of this name.
    listener: &'a str,
    /// The node that answers, as clients know it.
    me: NodeId,
    /// The registered id of the node that answers.
    own_id: NodeId,
    /// In order of id, the fenced ones included.
    nodes: Vec<Listed<'a>>,
    is_gateways: bool,
    /// The live gateways that are shown as leaders.
    near: Vec<NodeId>,
}

impl<'a> View<'a> {
    /// For clients of the broker or coordinator `me`.
    pub fn direct(image: &'a Image, listener: &'a str, me: NodeId) -> Self {
        let mut nodes = Vec::from_iter(image.brokers().filter_map(|it| Listed::of(it, listener)));
        nodes.sort_by_key(|node| node.id);
        Self { image, listener, me, own_id: me, nodes, is_gateways: false, near: Vec::new() }
    }

    /// Gateways only. The one that answers is among them even if the others do not know it yet. Those behind one address are shown as one
    /// node: it does not matter which of them a client reaches.
    pub fn through_gateways(image: &'a Image, listener: &'a str, me: Listed<'a>) -> Self {
        let own_id = me.id;
        let others = image
            .nodes()
            .filter(|node| node.role == NodeRole::Gateway && node.id != own_id)
            .filter_map(move |node| Listed::of(node, listener));
        let mut all: Vec<_> = others.chain([me.clone()]).collect();
        all.iter_mut().for_each(|node| node.id = node.id_of_address());
        all.sort_by_key(|node| (node.id, node.fenced));
        all.dedup_by_key(|node| node.id);
        Self::of_gateways(image, listener, &me, me.id_of_address(), all)
    }

    /// Clients know the gateway `own` as `me`. That node may have another's rack, if gateways of several racks share its address.
    fn of_gateways(
        image: &'a Image,
        listener: &'a str,
        own: &Listed<'a>,
        me: NodeId,
        nodes: Vec<Listed<'a>>,
    ) -> Self {
        let live = nodes.iter().filter(|node| !node.fenced);
        let near = live.filter(|node| own.rack.is_none() || node.rack == own.rack || node.id == me);
        let mut near: Vec<_> = near.map(|node| node.id).collect();
        let gateways = || image.nodes().filter(|node| node.role == NodeRole::Gateway);
        if gateways().any(|node| node.degraded.is_some()) {
            // A gateway whose clock is wrong leads only if no other can (W2).
            let healthy = gateways().filter(|node| image.is_healthy(node.id));
            let healthy: Vec<_> = healthy
                .filter_map(|node| Some(Listed::of(node, listener)?.id_of_address()))
                .collect();
            if near.iter().any(|id| healthy.contains(id)) {
                near.retain(|id| healthy.contains(id));
            }
        }
        Self { image, listener, me, own_id: own.id, nodes, is_gateways: true, near }
    }

    pub fn image(&self) -> &'a Image {
        self.image
    }

    /// The node that answers, as clients know it.
    pub fn me(&self) -> NodeId {
        self.me
    }

    /// The id under which a node is registered that clients know as `shown`.
    pub fn registered_id(&self, shown: NodeId) -> NodeId {
        if shown == self.me {
            return self.own_id;
        }
        let gateways = self.image.nodes().filter(|node| node.role == NodeRole::Gateway);
        let mut gateways = gateways.filter_map(|node| Listed::of(node, self.listener));
        gateways.find(|node| node.id_of_address() == shown).map_or(shown, |node| node.id)
    }

    /// Every node that may be shown, whether or not it lives.
    pub fn nodes(&self) -> impl Iterator<Item = &Listed<'a>> {
        self.nodes.iter()
    }

    /// The nodes that clients may talk to.
    pub fn live_nodes(&self) -> impl Iterator<Item = &Listed<'a>> {
        self.nodes.iter().filter(|node| !node.fenced)
    }

    /// The controller id shown to clients. Every node accepts admin calls, so this node names itself, unless it is not listed yet or is
    /// about to leave. A coordinator that clients do not see names a broker.
    pub fn controller_id(&self) -> NodeId {
        let is_listed = self.live_nodes().any(|node| node.id == self.me);
        let is_staying = self.is_gateways || self.image.is_live(self.me);
        let coordinates =
            self.image.node(self.me).is_some_and(|it| it.role == NodeRole::Coordinator);
        match (is_listed, is_staying) {
            (true, true) => self.me,
            (false, _) if coordinates => self.front_for_node(self.me).unwrap_or(NodeId::NONE),
            _ => NodeId::NONE,
        }
    }

    /// The node that a client sees as the partition's leader. `None` if the partition has no live leader.
    pub fn leader(
        &self,
        topic: TopicId,
        index: PartitionIndex,
        partition: &Partition,
    ) -> Option<NodeId> {
        let leader = partition.leader.filter(|leader| self.image.is_live(*leader))?;
        if !self.is_gateways {
            // A leader without this listener is out of the client's reach.
            return self
                .nodes
                .binary_search_by_key(&leader, |node| node.id)
                .is_ok()
                .then_some(leader);
        }
        let id = TopicIdPartition { topic_id: topic, partition: index };
        pick(key_of(id), self.near.iter().copied())
    }

    /// The node that a client sees as the coordinator for this partition of an internal topic. Among brokers that is the partition's
    /// leader, as in Kafka, because the group depends on that broker anyway.
    pub fn coordinator(&self, id: TopicIdPartition) -> Option<&Listed<'a>> {
        self.image.coordinator_node(id)?;
        let front = self.front_for_keys_of(id)?;
        self.live_nodes().find(|node| node.id == front)
    }

    /// Whether the node that answers lists a key which `coordinator` has. Clients ask every node, and expect each key once: from the
    /// node that FindCoordinator names.
    pub fn lists(&self, coordinator: NodeId, key: CoordinatorKey<'_>) -> bool {
        match self.image.partition_for(key) {
            Some(id) => self.front_for_keys_of(id) == Some(self.me),
            None => self.answers_for(coordinator),
        }
    }

    /// Whether this node answers for `node`, which clients do not see. Exactly one visible node does.
    pub fn answers_for(&self, node: NodeId) -> bool {
        self.front_for_node(node) == Some(self.me)
    }

    fn front_for_keys_of(&self, id: TopicIdPartition) -> Option<NodeId> {
        let partition = self.image.topic_by_id(id.topic_id)?.partitions.get(&id.partition)?;
        if !self.is_gateways
            && let Some(leader) = self.leader(id.topic_id, id.partition, partition)
        {
            return Some(leader);
        }
        self.front_for(key_of(id))
    }

    fn front_for_node(&self, node: NodeId) -> Option<NodeId> {
        self.front_for(u64::from(node.0.unsigned_abs()))
    }

    fn front_for(&self, key: u64) -> Option<NodeId> {
        pick(key, self.live_nodes().map(|node| node.id))
    }
}

impl<'a> Listed<'a> {
    /// A stable id. A gateway's node id changes at every start, and librdkafka's transactions hang if a coordinator's id disappears.
    fn id_of_address(&self) -> NodeId {
        let hash =
            self.host.bytes().fold(mix(self.port.into()), |hash, byte| mix(hash ^ u64::from(byte)));
        NodeId(FIRST_GATEWAY_ID + hash.cast_signed().rem_euclid(FIRST_GATEWAY_ID.into()) as i32)
    }

    /// `None` if the node has no such listener.
    fn of(node: &'a Node, listener: &str) -> Option<Self> {
        let endpoint = node.endpoint(listener)?;
        Some(Self {
            id: node.id,
            host: Cow::Borrowed(&endpoint.host),
            port: endpoint.port,
            rack: node.rack.as_deref().map(Cow::Borrowed),
            fenced: node.fenced,
        })
    }
}

/// Picks a node for `key` by rendezvous hashing. Every node picks the same one, and keeps it when other nodes leave.
fn pick(key: u64, nodes: impl Iterator<Item = NodeId>) -> Option<NodeId> {
    nodes.max_by_key(|node| mix(mix(key) ^ u64::from(node.0.unsigned_abs())))
}

fn key_of(id: TopicIdPartition) -> u64 {
    let topic = u128::from_be_bytes(*id.topic_id.0.as_bytes());
    let (high, low) = ((topic >> 64) as u64, topic as u64);
    high ^ low.rotate_left(32) ^ u64::from(id.partition.0.unsigned_abs())
}

/// Spreads every bit over all of them (the finalizer of SplitMix64).
fn mix(value: u64) -> u64 {
    let value = value.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let value = (value ^ (value >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let value = (value ^ (value >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    value ^ (value >> 31)
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use thalweg_metadata_core::{Endpoint, Registration};

    use super::*;
    use crate::sample::{self, gateway};

    /// By the ids under which the gateways are registered.
    fn leaders(image: &Image, me: i32) -> BTreeMap<PartitionIndex, NodeId> {
        let host = format!("host-{me}").into();
        let me = Listed { id: NodeId(me), host, port: 9092, rack: None, fenced: false };
        let view = View::through_gateways(image, "kafka", me);
        let topic = image.topic("many").unwrap();
        let leader = |(index, partition): (&PartitionIndex, &Partition)| {
            (*index, view.registered_id(view.leader(topic.id, *index, partition).unwrap()))
        };
        topic.partitions.iter().map(leader).collect()
    }

    #[test]
    fn nodes_are_shown_with_their_endpoint_of_the_listener_that_was_asked() {
        let mut both = Registration { role: NodeRole::Broker, ..gateway(7, false) };
        both.endpoints.push(Endpoint { listener: "outside".into(), host: "far".into(), port: 1 });
        let image = sample::with_nodes(&[], &[both]);
        for (listener, hosts) in [("kafka", &["host-1", "host-7"][..]), ("outside", &["far"])] {
            let view = View::direct(&image, listener, NodeId(7));
            assert_eq!(view.nodes().map(|node| &*node.host).collect::<Vec<_>>(), hosts);
        }
    }

    #[test]
    fn clients_of_brokers_are_shown_no_gateways() {
        let image = sample::with_nodes(&[("many", 2)], &[gateway(7, false)]);
        let view = View::direct(&image, "kafka", NodeId(1));
        assert_eq!(view.nodes().map(|node| node.id).collect::<Vec<_>>(), [NodeId(1)]);
        assert_eq!(view.controller_id(), NodeId(1));
        assert_eq!(View::direct(&image, "kafka", NodeId(9)).controller_id(), NodeId::NONE);
    }

    #[test]
    fn the_leader_of_its_partition_answers_for_the_coordinator_of_a_group() {
        let second = Registration { role: NodeRole::Broker, ..gateway(2, false) };
        let coordinators = [7, 8, 9].map(|id| sample::coordinator(id, false));
        let nodes = [&[second][..], &coordinators].concat();
        let image = sample::coordinated(1, &nodes);
        let topic_id = image.topic("__consumer_offsets").unwrap().id;
        let partition = TopicIdPartition { topic_id, partition: PartitionIndex(0) };
        let view = |me| View::direct(&image, "kafka", NodeId(me));
        for view in [1, 2, 7].map(view) {
            assert_eq!(view.nodes().map(|node| node.id.0).collect::<Vec<_>>(), [1, 2]);
            assert_eq!(view.coordinator(partition).map(|node| node.id), Some(NodeId(1)));
            assert!([1, 2].contains(&view.controller_id().0));
        }
        let lists = |me| view(me).lists(NodeId(7), CoordinatorKey::Group("g"));
        assert_eq!([1, 2].map(lists), [true, false]);
    }

    #[test]
    fn a_gateway_is_the_same_node_to_clients_after_a_restart() {
        let image = |nodes| sample::with_nodes(&[("many", 30)], nodes);
        let mut restarted = gateway(9, false);
        restarted.endpoints[0].host = "host-7".to_owned();
        let (before, after) = ([gateway(7, false)], [gateway(7, true), restarted]);
        let (before, after) = (image(&before), image(&after));
        let shown = |image, me| Vec::from_iter(view_of(image, me).nodes().map(|it| it.id));
        assert_eq!(shown(&before, 7), shown(&after, 9));

        let me = Listed { id: NodeId(8), host: "me".into(), port: 1, rack: None, fenced: false };
        let view = View::through_gateways(&before, "kafka", me);
        let mut registered: Vec<_> = view.nodes().map(|it| view.registered_id(it.id).0).collect();
        registered.sort_unstable();
        assert_eq!(registered, [7, 8]);
        assert!(view.nodes().all(|node| node.id.0 >= FIRST_GATEWAY_ID));
        assert_eq!(view.controller_id(), view.me());
    }

    #[test]
    fn gateways_share_the_partitions_and_agree_on_them() {
        let image = sample::with_nodes(
            &[("many", 300)],
            &[gateway(7, false), gateway(8, false), gateway(9, true)],
        );
        let leaders_by_7 = leaders(&image, 7);
        assert_eq!(leaders_by_7, leaders(&image, 8));
        let of = |id: i32| leaders_by_7.values().filter(|leader| **leader == NodeId(id)).count();
        assert_eq!(of(7) + of(8), 300, "a fenced gateway leads nothing");
        assert!((100..200).contains(&of(7)), "{}", of(7));
    }

    fn in_racks() -> [Registration; 5] {
        let racks = [(7, Some("a")), (8, Some("a")), (9, Some("a")), (10, Some("b")), (11, None)];
        racks.map(|(id, rack)| Registration { rack: rack.map(Into::into), ..gateway(id, id == 9) })
    }

    fn view_of(image: &Image, me: i32) -> View<'_> {
        let me = Listed::of(image.node(NodeId(me)).unwrap(), "kafka").unwrap();
        View::through_gateways(image, "kafka", me)
    }

    /// The gateways that lead any partition for the clients of `me`.
    fn leading(image: &Image, me: i32) -> BTreeSet<i32> {
        let (view, topic) = (view_of(image, me), image.topic("many").unwrap());
        let leaders = topic.partitions.iter().map(|(index, it)| view.leader(topic.id, *index, it));
        leaders.map(|leader| view.registered_id(leader.unwrap()).0).collect()
    }

    #[test]
    fn a_gateway_names_leaders_in_its_own_rack_and_lists_all_gateways() {
        let image = sample::with_nodes(&[("many", 99)], &in_racks());
        assert_eq!(leading(&image, 7), BTreeSet::from([7, 8]));
        assert_eq!(leading(&image, 10), BTreeSet::from([10]));
        assert_eq!(leading(&image, 11), BTreeSet::from([7, 8, 10, 11]));
        assert_eq!(view_of(&image, 10).live_nodes().count(), 4);
    }

    #[test]
    fn an_address_that_several_racks_share_leads_for_each_of_them() {
        let mut gateways = in_racks();
        for gateway in &mut gateways {
            gateway.endpoints[0].host = "edge".to_owned();
        }
        let image = sample::with_nodes(&[("many", 9)], &gateways);
        for me in [7, 10, 11] {
            assert_eq!(leading(&image, me), BTreeSet::from([me]));
        }
    }

    #[test]
    fn one_gateway_of_all_racks_lists_a_group() {
        let nodes = [&[sample::coordinator(6, false)][..], &in_racks()].concat();
        let image = sample::coordinated(1, &nodes);
        let lists = |me: &i32| view_of(&image, *me).lists(NodeId(6), CoordinatorKey::Group("g"));
        assert_eq!([7, 8, 10, 11].into_iter().filter(lists).count(), 1);
    }

    #[test]
    fn a_gateway_more_takes_partitions_over_and_moves_no_others() {
        let few = sample::with_nodes(&[("many", 300)], &[gateway(7, false), gateway(8, false)]);
        let more = [gateway(7, false), gateway(8, false), gateway(9, false)];
        let more = sample::with_nodes(&[("many", 300)], &more);
        let (before, after) = (leaders(&few, 7), leaders(&more, 7));
        let moved = before.iter().filter(|(index, leader)| after[index] != **leader);
        assert!(moved.clone().all(|(index, _)| after[index] == NodeId(9)));
        assert!((50..150).contains(&moved.count()));
    }

    #[test]
    fn a_gateway_that_nobody_knows_yet_shows_itself() {
        let image = sample::with_nodes(&[("many", 3)], &[]);
        assert!(leaders(&image, 7).values().all(|leader| *leader == NodeId(7)));
    }

    #[test]
    fn gateways_behind_one_address_are_one_node_by_whichever_of_them_one_is_answered() {
        let image = sample::with_nodes(&[("many", 9)], &[gateway(7, false), gateway(8, false)]);
        let beside = |id: i32| Listed {
            id: NodeId(id),
            host: "host-7".into(),
            port: 9092,
            rack: None,
            fenced: false,
        };
        let [by_7, by_9] = [7, 9].map(|id| View::through_gateways(&image, "kafka", beside(id)));
        let ids = |view: &View<'_>| Vec::from_iter(view.nodes().map(|node| node.id));
        assert_eq!((ids(&by_7).len(), ids(&by_7)), (2, ids(&by_9)));
        assert_eq!(by_7.controller_id(), by_9.controller_id());
    }

    #[test]
    fn what_nobody_leads_has_no_leader_through_gateways_either() {
        let image = sample::with_nodes(&[("many", 1)], &[gateway(7, false)]);
        let me = Listed { id: NodeId(7), host: "me".into(), port: 1, rack: None, fenced: false };
        let topic = image.topic("many").unwrap();
        let partition = Partition { leader: None, ..topic.partitions[&PartitionIndex(0)].clone() };
        let view = View::through_gateways(&image, "kafka", me);
        assert_eq!(view.leader(topic.id, PartitionIndex(0), &partition), None);
    }
}
