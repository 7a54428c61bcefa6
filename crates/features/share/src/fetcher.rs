//! One worker's way over its partitions, whatever protocol it speaks.

use std::collections::HashSet;
use std::time::Duration;

use thalweg_share_core::{
    Holder, Leaders, Refusal, Room, Settlement, ShareAnswer, ShareCall, Take, Wanted,
};
use thalweg_types::{ErrorCode, GroupId, TopicIdPartition};

/// After a passing error, which would end a wait at once.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// So that a window knows that it is still wanted.
const WAIT_MAX: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub struct Taker {
    group: GroupId,
    partitions: Vec<Wanted>,
    /// Which partition is asked first. It moves on with each call, so that none starves.
    turn: usize,
    trouble: Option<Refusal>,
}

impl Taker {
    /// Workers with different `turn`s begin at different partitions.
    pub fn new(group: GroupId, turn: u64) -> Self {
        Self { group, partitions: Vec::new(), turn: turn as usize, trouble: None }
    }

    pub fn partitions(&self) -> impl ExactSizeIterator<Item = TopicIdPartition> {
        self.partitions.iter().map(|wanted| wanted.at)
    }

    pub fn add(&mut self, partitions: impl IntoIterator<Item = TopicIdPartition>) {
        self.partitions.extend(partitions.into_iter().map(|at| Wanted { at, is_new: true }));
        self.partitions.sort_by_key(|wanted| (wanted.at, wanted.is_new));
        self.partitions.dedup_by_key(|wanted| wanted.at);
    }

    pub fn forget(&mut self, partitions: &HashSet<TopicIdPartition>) {
        self.partitions.retain(|wanted| !partitions.contains(&wanted.at));
    }

    /// The passing error of the last exchange, which its answer leaves out.
    pub fn trouble(&self) -> Option<&Refusal> {
        self.trouble.as_ref()
    }

    /// Settles, and takes what is there now of the partitions that pass `check`. The answer names those with records or a lasting error.
    pub async fn exchange(
        &mut self,
        leaders: &dyn Leaders,
        settlements: Vec<Settlement>,
        (holder, room): (Holder, Room),
        mut check: impl FnMut(TopicIdPartition) -> Result<(), Refusal>,
    ) -> ShareAnswer {
        let (mut partitions, mut refused) = (Vec::new(), Vec::new());
        self.turn = self.turn.wrapping_add(1);
        let (late, early) = self.partitions.split_at(self.turn % self.partitions.len().max(1));
        for wanted in early.iter().chain(late).filter(|_| !room.is_full()) {
            match check(wanted.at) {
                Ok(()) => partitions.push(*wanted),
                Err(refusal) => refused.push((wanted.at, Err(refusal))),
            }
        }
        let take = (!partitions.is_empty()).then_some(Take { holder, partitions, room });
        let call =
            |settlements| ShareCall { group: self.group.clone(), settlements, take: take.clone() };
        let mut answer = leaders.share(call(settlements)).await;
        let was_reset = answer
            .granted
            .iter()
            .any(|it| it.1.as_ref().is_err_and(|it| it.code == ErrorCode::FencedStateEpoch));
        if was_reset && !answer.has_records() {
            answer =
                ShareAnswer { settled: answer.settled, ..leaders.share(call(Vec::new())).await };
        }
        self.take_note(&mut answer);
        answer.granted.append(&mut refused);
        answer
    }

    /// Returns when another exchange is worth it, or after `time_max`.
    pub async fn wait(&self, leaders: &dyn Leaders, time_max: Duration) {
        if self.trouble.is_some() {
            return tokio::time::sleep(time_max.min(RETRY_PAUSE)).await;
        }
        leaders
            .await_share(
                &self.group,
                &self.partitions().collect::<Vec<_>>(),
                time_max.min(WAIT_MAX),
            )
            .await;
    }

    fn take_note(&mut self, answer: &mut ShareAnswer) {
        self.trouble = None;
        answer.granted.retain(|(at, result)| match result {
            Ok(grant) => {
                if let Ok(place) = self.partitions.binary_search_by_key(at, |wanted| wanted.at) {
                    self.partitions[place].is_new = false;
                }
                !grant.is_empty()
            }
            Err(refusal) if refusal.is_passing() => {
                self.trouble = Some(refusal.clone());
                false
            }
            Err(_) => true,
        });
    }
}
