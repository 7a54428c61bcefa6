//! Members that gateways hold, when they are resumed and when their gateways are gone.

use thalweg_types::{
    BrokerEpoch, Claim, ErrorCode, Holder, MemberEpoch, MemberId, NodeId, PartitionIndex, TopicId,
    Uuid,
};

use super::{HOLDER_SILENCE_MS, RETURN_WAIT_MS};
use crate::request::{ConsumerHeartbeat, Join, Protocol};
use crate::response::{ConsumerHeartbeatAnswer, Joined};
use crate::testing::{GROUP, World, join, subscription};
use crate::{Request, Response, Token};

const FIRST: Holder = Holder { node: NodeId(7), epoch: BrokerEpoch(70) };
/// The same node after a restart.
const SECOND: Holder = Holder { node: NodeId(7), epoch: BrokerEpoch(80) };

fn claim(holder: Holder, number: u8, resumes: Option<&Claim>) -> Claim {
    let member = holder.member_id(Uuid::from_bytes([number; 16]));
    Claim { member, resumes: resumes.map(|claim| claim.member.clone()) }
}

fn world() -> World {
    World::new(&[("t", 2), ("u", 1)])
}

impl World {
    /// The gateway dies, and the controllers notice.
    fn end(&mut self, holder: Holder) {
        self.pass(HOLDER_SILENCE_MS);
        self.change_topics(|cluster| cluster.ended.push(holder));
    }

    fn members(&self) -> usize {
        self.groups.counts().members
    }

    /// A full heartbeat of a member that owns nothing.
    fn beat(&mut self, claim: &Claim, epoch: i32, instance: Option<&str>) -> Beat {
        self.beat_owning(claim, epoch, instance, Vec::new())
    }

    fn beat_owning(
        &mut self,
        claim: &Claim,
        epoch: i32,
        instance: Option<&str>,
        owned: Vec<(TopicId, Vec<PartitionIndex>)>,
    ) -> Beat {
        let heartbeat = ConsumerHeartbeat {
            group: GROUP.into(),
            member: claim.member.clone(),
            member_epoch: MemberEpoch(epoch),
            instance: instance.map(Into::into),
            rack: None,
            rebalance_timeout_ms: Some(30_000),
            subscribed_names: Some(vec!["t".parse().unwrap()]),
            subscribed_regex: None,
            server_assignor: None,
            owned: Some(owned),
            requires_client_made_id: true,
        };
        let token = self.call_with(Some(claim.clone()), Request::ConsumerHeartbeat(heartbeat));
        match self.answers.remove(&token) {
            Some(Response::ConsumerHeartbeat(answer)) => Beat(answer),
            other => panic!("{other:?}"),
        }
    }

    fn join_as(&mut self, claim: &Claim, join: Join) -> Token {
        self.call_with(Some(claim.clone()), Request::Join(join))
    }

    /// A stable classic group of one member, whose assignment is "all".
    fn classic(&mut self, claim: &Claim) -> Joined {
        let token = self.join_as(claim, join(""));
        self.pass(self.config.initial_rebalance_delay_ms);
        let joined = self.joined(token);
        assert_eq!(joined.member, claim.member);
        self.sync(&joined, &[(&joined.member, "all")]);
        joined
    }
}

struct Beat(ConsumerHeartbeatAnswer);

impl Beat {
    fn epoch(&self) -> i32 {
        self.0.member_epoch.0
    }

    fn partitions(&self) -> usize {
        assert_eq!(self.0.error, ErrorCode::None);
        self.0.assignment.iter().flatten().map(|(_, partitions)| partitions.len()).sum()
    }
}

// ---- The consumer protocol ----

#[test]
fn a_resumed_member_has_its_partitions_at_once_and_its_former_life_is_fenced() {
    let (mut world, old) = (world(), claim(FIRST, 1, None));
    let epoch = world.beat(&old, 0, None).epoch();
    let new = claim(SECOND, 2, Some(&old));
    // The second time as if the answer had been lost.
    for _ in 0..2 {
        let resumed = world.beat(&new, 0, None);
        assert_eq!((resumed.partitions(), resumed.epoch(), world.members()), (2, epoch, 1));
    }
    assert_eq!(world.beat(&old, epoch, None).0.error, ErrorCode::UnknownMemberId);
    assert_eq!(world.commit(old.member.as_str(), epoch, "t", 5), ErrorCode::UnknownMemberId);
    world.end(FIRST);
    world.pass(RETURN_WAIT_MS);
    assert_eq!(world.commit(new.member.as_str(), epoch, "t", 5), ErrorCode::None);
}

#[test]
fn a_member_that_was_giving_up_a_partition_resumes_without_it() {
    let (mut world, old, other) = (world(), claim(FIRST, 1, None), claim(SECOND, 2, None));
    let first = world.beat(&old, 0, None);
    let waiting = world.beat(&other, 0, None);
    let revoking = world.beat_owning(&old, first.epoch(), None, first.0.assignment.unwrap());
    assert_eq!((waiting.partitions(), revoking.partitions()), (0, 1));
    assert_eq!(world.beat(&claim(SECOND, 3, Some(&old)), 0, None).partitions(), 1);
    assert_eq!(world.beat(&other, waiting.epoch(), None).partitions(), 1);
}

#[test]
fn a_kafka_client_s_member_cannot_be_resumed() {
    let (mut world, own) = (world(), Claim { member: MemberId::from("own"), resumes: None });
    world.beat(&own, 0, None);
    assert_eq!(world.beat(&claim(FIRST, 1, Some(&own)), 0, None).partitions(), 0);
    assert_eq!(world.members(), 2);
}

#[test]
fn an_orphan_is_removed_when_its_time_is_over_also_by_the_next_coordinator() {
    for is_reloaded in [false, true] {
        let mut world = world();
        world.beat(&claim(FIRST, 1, None), 0, None);
        world.end(SECOND);
        world.pass(RETURN_WAIT_MS);
        world.end(FIRST);
        if is_reloaded {
            world.reload();
        }
        world.pass(RETURN_WAIT_MS - 1);
        assert_eq!(world.members(), 1);
        world.pass(1);
        world.reload();
        assert_eq!(world.members(), 0);
    }
}

#[test]
fn an_orphan_is_removed_at_once_if_another_member_waits() {
    for joins_first in [false, true] {
        let (mut world, new) = (world(), claim(SECOND, 2, None));
        world.beat(&claim(FIRST, 1, None), 0, None);
        if !joins_first {
            world.end(FIRST);
        }
        let joined = world.beat(&new, 0, None);
        assert_eq!(joined.partitions(), 0);
        if joins_first {
            world.pass(HOLDER_SILENCE_MS);
            world.beat(&new, joined.epoch(), None);
            world.change_topics(|cluster| cluster.ended.push(FIRST));
        }
        assert_eq!(world.beat(&new, joined.epoch(), None).partitions(), 2);
    }
}

#[test]
fn a_gateway_that_still_calls_keeps_its_member_also_from_the_next_coordinator() {
    let (mut world, held, new) = (world(), claim(FIRST, 1, None), claim(SECOND, 2, None));
    let epoch = world.beat(&held, 0, None).epoch();
    world.end(FIRST);
    for _ in 0..10 {
        assert_eq!(world.beat(&held, epoch, None).partitions(), 2);
        world.pass(HOLDER_SILENCE_MS - 1);
    }
    world.reload();
    world.beat(&new, 0, None);
    world.pass(HOLDER_SILENCE_MS - 1);
    assert_eq!(world.members(), 2);
    world.pass(1);
    assert_eq!(world.members(), 1);
}

#[test]
fn a_join_that_arrives_after_its_gateway_is_gone_makes_an_orphan() {
    let mut world = world();
    world.end(FIRST);
    world.beat(&claim(FIRST, 1, None), 0, None);
    world.pass(RETURN_WAIT_MS);
    assert_eq!(world.members(), 0);
}

#[test]
fn a_static_member_keeps_its_place_and_its_instance_id_is_released_with_its_gateway() {
    let (mut world, new) = (world(), claim(SECOND, 2, None));
    world.beat(&claim(FIRST, 1, None), 0, Some("a"));
    assert_eq!(world.beat(&new, 0, Some("a")).0.error, ErrorCode::UnreleasedInstanceId);
    world.end(FIRST);
    world.pass(2 * RETURN_WAIT_MS);
    assert_eq!(world.members(), 1);
    assert_eq!((world.beat(&new, 0, Some("a")).partitions(), world.members()), (2, 1));
}

#[test]
fn a_classic_member_of_a_consumer_group_is_resumed_too() {
    let (mut world, old) = (world(), claim(FIRST, 2, None));
    world.beat(&claim(SECOND, 1, None), 0, None);
    let mut request = join("");
    // The coordinator reads the whole subscription here, and this one ends as version 1 does.
    let mut metadata = subscription(&["t"]).to_vec();
    metadata[1] = 1;
    request.protocols = vec![Protocol { name: "range".into(), metadata: metadata.into() }];
    for claim in [&old, &claim(SECOND, 3, Some(&old))] {
        let token = world.join_as(claim, request.clone());
        let joined = world.joined(token);
        assert_eq!((joined.error, &joined.member), (ErrorCode::None, &claim.member));
        assert_eq!(world.members(), 2);
    }
}

// ---- The classic protocol ----

#[test]
fn a_resumed_classic_member_keeps_its_generation_and_its_share() {
    let (mut world, old) = (world(), claim(FIRST, 1, None));
    let before = world.classic(&old);
    let new = claim(SECOND, 2, Some(&old));
    for _ in 0..2 {
        let token = world.join_as(&new, join(""));
        let joined = world.joined(token);
        assert_eq!((&joined.member, joined.generation), (&new.member, before.generation));
        let token = world.sync(&joined, &[]);
        assert_eq!(world.synced(token).assignment, "all");
    }
    world.reload();
    assert_eq!(world.heartbeat(&old.member, before.generation), ErrorCode::UnknownMemberId);
    assert_eq!(world.heartbeat(&new.member, before.generation), ErrorCode::None);
}

#[test]
fn a_classic_member_that_resumes_with_other_topics_is_a_new_member() {
    let (mut world, old) = (world(), claim(FIRST, 1, None));
    world.classic(&old);
    let protocols = vec![Protocol { name: "range".into(), metadata: subscription(&["u"]) }];
    let token = world.join_as(&claim(SECOND, 2, Some(&old)), Join { protocols, ..join("") });
    assert!(world.waits(token));
    assert_eq!((world.state(), world.members()), ("PreparingRebalance", 2));
}

#[test]
fn a_rebalance_does_not_wait_for_an_orphan() {
    let (mut world, new) = (world(), claim(SECOND, 2, None));
    world.classic(&claim(FIRST, 1, None));
    let token = world.join_as(&new, join(""));
    assert!(world.waits(token));
    world.end(FIRST);
    assert_eq!((world.joined(token).leader, world.members()), (new.member, 1));
}

#[test]
fn a_classic_orphan_is_removed_when_its_time_is_over() {
    let mut world = world();
    world.classic(&claim(FIRST, 1, None));
    world.end(FIRST);
    world.pass(RETURN_WAIT_MS - 1);
    assert_eq!(world.state(), "Stable");
    world.pass(1);
    assert_eq!(world.state(), "Empty");
}
