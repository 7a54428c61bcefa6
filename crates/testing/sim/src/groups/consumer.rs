//! A member that speaks the consumer protocol (KIP-848): heartbeats that say what it reads and are told what it shall read.

use std::collections::BTreeSet;

use thalweg_group_core::Request;
use thalweg_group_core::request::ConsumerHeartbeat;
use thalweg_group_core::response::ConsumerHeartbeatAnswer;
use thalweg_types::{ErrorCode, MemberEpoch, PartitionIndex, TopicId};

use super::member::{BEAT, Member, Phase, Speaks};
use super::{topic_id, topic_name};
use crate::network::Time;
use crate::rng::Rng;

const REBALANCE_TIMEOUT_MS: i32 = 3_000;

/// Epochs of heartbeats with which a member leaves, for good or for a while.
const LEAVES: i32 = -1;
const IS_AWAY: i32 = -2;

impl Member {
    pub(super) fn next_consumer(&mut self, now: Time, rng: &mut Rng) -> Option<Request> {
        if let Phase::In = self.phase {
            let gives_up: BTreeSet<_> = self.partitions().difference(&self.told).copied().collect();
            if !gives_up.is_empty() {
                if rng.chance(500)
                    && let Some(last) = self.commit(|at| gives_up.contains(&at))
                {
                    return Some(last);
                }
                self.reads.retain(|at, _| !gives_up.contains(at));
            }
            if !self.is_unanswered {
                for at in &self.told {
                    self.reads.entry(*at).or_default();
                }
            }
            let is_news = self.said.as_ref() != Some(&self.partitions());
            if now < self.beat_at && !is_news && !self.is_unanswered {
                return self.fetch_or_commit(rng);
            }
        }
        self.beat_at = now + BEAT;
        Some(self.beat())
    }

    fn beat(&mut self) -> Request {
        let owned = self.partitions();
        let is_full = self.epoch == 0 || self.is_unanswered;
        let is_news = self.said.as_ref() != Some(&owned);
        let mut beat = self.heartbeat(self.epoch);
        if is_full {
            beat.rebalance_timeout_ms = Some(REBALANCE_TIMEOUT_MS);
            beat.subscribed_names = Some(vec![topic_name()]);
            beat.subscribed_regex = Some("".into());
        }
        if is_full || is_news {
            beat.owned = Some(to_lists(&owned));
        }
        self.said = Some(owned);
        self.request(beat)
    }

    fn request(&self, beat: ConsumerHeartbeat) -> Request {
        match self.speaks {
            Speaks::Streams => Request::StreamsHeartbeat(Box::new(self.as_streams(beat))),
            _ => Request::ConsumerHeartbeat(beat),
        }
    }

    fn heartbeat(&self, epoch: i32) -> ConsumerHeartbeat {
        ConsumerHeartbeat {
            group: self.group.clone(),
            member: self.id.clone(),
            member_epoch: MemberEpoch(epoch),
            instance: self.instance.clone(),
            rack: None,
            rebalance_timeout_ms: None,
            subscribed_names: None,
            subscribed_regex: None,
            server_assignor: None,
            owned: None,
            requires_client_made_id: true,
        }
    }

    pub(super) fn leave_consumer(&self) -> Request {
        let epoch = if self.instance.is_some() { IS_AWAY } else { LEAVES };
        self.request(self.heartbeat(epoch))
    }

    pub(super) fn hear_beat(&mut self, answer: &ConsumerHeartbeatAnswer) {
        if answer.error != ErrorCode::None {
            return self.hear_error(answer.error);
        }
        self.is_unanswered = false;
        self.past = self.leftover();
        self.moves_to(answer.member_epoch.0);
        self.phase = Phase::In;
        if let Some(assignment) = &answer.assignment {
            self.told = partitions_of(assignment);
        }
    }
}

fn to_lists(owned: &BTreeSet<i32>) -> Vec<(TopicId, Vec<PartitionIndex>)> {
    if owned.is_empty() {
        return Vec::new();
    }
    vec![(topic_id(), owned.iter().map(|at| PartitionIndex(*at)).collect())]
}

pub(super) fn partitions_of(lists: &[(TopicId, Vec<PartitionIndex>)]) -> BTreeSet<i32> {
    lists.iter().flat_map(|(_, partitions)| partitions.iter().map(|at| at.0)).collect()
}
