//! A member that speaks the classic protocol: JoinGroup, SyncGroup, heartbeats. It gives everything up before it joins again.

use std::collections::BTreeSet;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use thalweg_group_core::Request;
use thalweg_group_core::request::{Heartbeat, Join, Leave, LeavingMember, Protocol, Sync};
use thalweg_group_core::response::{Joined, JoinedMember, Synced};
use thalweg_types::{ErrorCode, GenerationId, MemberId};

use super::member::{BEAT, Member, Phase, Reading};
use super::{PARTITIONS, TOPIC};
use crate::network::Time;
use crate::rng::Rng;

const SESSION_TIMEOUT_MS: i32 = 2_500;
const REBALANCE_TIMEOUT_MS: i32 = 3_000;

impl Member {
    pub(super) fn next_classic(&mut self, now: Time, rng: &mut Rng) -> Option<Request> {
        match &self.phase {
            Phase::Out => Some(self.join()),
            Phase::Joined(joined) => Some(Request::Sync(Sync {
                group: self.group.clone(),
                member: self.id.clone(),
                instance: self.instance.clone(),
                generation: joined.generation,
                protocol_type: Some("consumer".into()),
                protocol: Some("range".into()),
                assignments: shares(joined),
            })),
            Phase::CalledBack => {
                // A last commit, of what it is about to give up.
                let last = if rng.chance(500) { self.commit(|_| true) } else { None };
                if last.is_none() {
                    self.past = self.leftover();
                    self.reads.clear();
                    self.phase = Phase::Out;
                }
                Some(last.unwrap_or_else(|| self.join()))
            }
            Phase::In => {
                if now < self.beat_at {
                    return self.fetch_or_commit(rng);
                }
                self.beat_at = now + BEAT;
                Some(Request::Heartbeat(Heartbeat {
                    group: self.group.clone(),
                    member: self.id.clone(),
                    instance: self.instance.clone(),
                    generation: GenerationId(self.epoch),
                }))
            }
        }
    }

    fn join(&self) -> Request {
        let protocol = Protocol { name: "range".into(), metadata: subscription() };
        Request::Join(Join {
            group: self.group.clone(),
            member: self.id.clone(),
            instance: self.instance.clone(),
            protocol_type: "consumer".into(),
            protocols: vec![protocol],
            session_timeout_ms: SESSION_TIMEOUT_MS,
            rebalance_timeout_ms: REBALANCE_TIMEOUT_MS,
            requires_known_member: true,
            supports_skipping_assignment: true,
            reason: None,
        })
    }

    pub(super) fn leave_classic(&self) -> Option<Request> {
        if self.id.is_empty() {
            return None;
        }
        let member = LeavingMember { member: self.id.clone(), instance: None, reason: None };
        Some(Request::Leave(Leave { group: self.group.clone(), members: vec![member] }))
    }

    pub(super) fn hear_join(&mut self, joined: Joined) {
        match joined.error {
            ErrorCode::None => {
                self.id = joined.member.clone();
                self.reads.clear();
                self.moves_to(joined.generation.0);
                self.phase = Phase::Joined(Box::new(joined));
            }
            ErrorCode::MemberIdRequired => self.id = joined.member,
            error => self.hear_error(error),
        }
    }

    pub(super) fn hear_sync(&mut self, synced: &Synced) {
        match synced.error {
            ErrorCode::None => {
                let share = read_share(&synced.assignment).unwrap_or_default();
                self.reads = share.into_iter().map(|at| (at, Reading::default())).collect();
                self.phase = Phase::In;
            }
            // The group has gone on: join again.
            ErrorCode::RebalanceInProgress => self.phase = Phase::Out,
            error => self.hear_error(error),
        }
    }
}

/// Everything, dealt to everybody in turn; nothing if somebody else leads, or it need not.
fn shares(joined: &Joined) -> Vec<(MemberId, Bytes)> {
    if joined.leader != joined.member || joined.skips_assignment {
        return Vec::new();
    }
    let count = i32::try_from(joined.members.len()).unwrap_or(1).max(1);
    let share = |(position, member): (i32, &JoinedMember)| {
        let share: BTreeSet<_> = (0..PARTITIONS).filter(|at| at % count == position).collect();
        (member.member.clone(), write_share(&share))
    };
    (0..).zip(&joined.members).map(share).collect()
}

// ---- What Kafka's consumers put into the calls ----

/// Version, topics, no bytes of the user's.
fn subscription() -> Bytes {
    let mut bytes = BytesMut::new();
    bytes.put_i16(0);
    bytes.put_i32(1);
    put_topic(&mut bytes);
    bytes.put_i32(-1);
    bytes.freeze()
}

/// Version, partitions by topic, no bytes of the user's.
fn write_share(share: &BTreeSet<i32>) -> Bytes {
    let mut bytes = BytesMut::new();
    bytes.put_i16(0);
    bytes.put_i32(1);
    put_topic(&mut bytes);
    bytes.put_i32(i32::try_from(share.len()).unwrap_or(0));
    share.iter().for_each(|partition| bytes.put_i32(*partition));
    bytes.put_i32(-1);
    bytes.freeze()
}

fn put_topic(bytes: &mut BytesMut) {
    bytes.put_i16(i16::try_from(TOPIC.len()).unwrap_or(0));
    bytes.put_slice(TOPIC.as_bytes());
}

/// `None` if it is not one of those.
pub(super) fn read_share(bytes: &Bytes) -> Option<BTreeSet<i32>> {
    let mut bytes = bytes.clone();
    bytes.try_get_i16().ok()?;
    let mut share = BTreeSet::new();
    for _ in 0..bytes.try_get_i32().ok()? {
        let name = usize::try_from(bytes.try_get_i16().ok()?).ok()?;
        if bytes.remaining() < name {
            return None;
        }
        bytes.advance(name);
        for _ in 0..bytes.try_get_i32().ok()? {
            share.insert(bytes.try_get_i32().ok()?);
        }
    }
    Some(share)
}
