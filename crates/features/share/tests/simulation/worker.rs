//! A worker. Until the faults end it stalls, leaves, loses its connection, and acknowledges late or twice.

mod link;

use std::sync::Arc;
use std::time::Duration;

use thalweg_dice::Dice;
use thalweg_share::{ShareFetcher, SharePartitionManager};
use thalweg_share_core::{
    Ack, AckType, Acknowledgements, FetchBudget, Leaders as _, SessionEnd, ShareCall, ShareMemberId,
};
use thalweg_types::{Offset, TopicIdPartition};
use tokio::time::timeout;

use crate::world::{GROUP, Sim, pause, place};
use link::Link;

/// A worker from joining the group to leaving it.
struct Member<'a> {
    sim: &'a Sim,
    nodes: &'a [SharePartitionManager],
    dice: &'a mut Dice,
    member_id: ShareMemberId,
    node: usize,
    fetcher: ShareFetcher,
    jobs: Vec<(TopicIdPartition, Offset)>,
}

pub(crate) async fn work(sim: Arc<Sim>, nodes: Vec<SharePartitionManager>, mut dice: Dice) {
    loop {
        pause(dice.within(0..2_000)).await;
        let _member = sim.membership.read().await;
        let (member_id, node) =
            (ShareMemberId(dice.within(0..u64::MAX)), sim.with(|world| world.leader));
        let fetcher = fetcher(&sim, member_id);
        let (sim, nodes, dice) = (&*sim, &nodes[..], &mut dice);
        Member { sim, nodes, dice, member_id, node, fetcher, jobs: Vec::new() }.run().await;
    }
}

/// Each connection has a session of its own.
fn fetcher(sim: &Sim, member_id: ShareMemberId) -> ShareFetcher {
    let mut fetcher = ShareFetcher::new(GROUP.into(), member_id.0);
    fetcher.add((0..sim.partitions).map(place));
    fetcher
}

impl<'a> Member<'a> {
    async fn run(mut self) {
        while !self.sim.with(|world| world.is_resetting) && !self.errs(4) {
            self.find_leader();
            if !self.exchange().await {
                self.end_session(SessionEnd::Broken).await;
                self.fetcher = fetcher(self.sim, self.member_id);
            }
            pause(self.dice.within(1..400)).await;
            if self.jobs.is_empty() {
                // After the faults have ended, the wait is so long that a fetch which is not woken misses the deadline.
                let seconds = if self.errs(100) { 3 } else { 60 };
                self.fetcher.wait(&self.link(), Duration::from_secs(seconds)).await;
            } else if self.errs(4) {
                pause(self.sim.config.lock_ms - 3_000 + self.dice.within(0..8_000)).await;
            } else if self.errs(6) {
                self.work_long().await;
            }
        }
        if let Some(session_end) =
            self.dice.pick(&[Some(SessionEnd::Closed), Some(SessionEnd::Broken), None])
        {
            self.end_session(session_end).await;
        }
    }

    fn errs(&mut self, percent: u64) -> bool {
        !self.sim.with(|world| world.is_healed) && self.dice.percent(percent)
    }

    fn link(&self) -> Link<'a> {
        let Self { sim, nodes, node, member_id, .. } = *self;
        Link { sim, manager: &nodes[node], node, member_id }
    }

    /// Its metadata may be old, so it stays with a replaced leader for a while, or even goes back to one.
    fn find_leader(&mut self) {
        let guess = match (self.errs(70), self.errs(10)) {
            (true, false) => Some(self.node),
            (true, true) => Some(self.dice.index(self.nodes.len())),
            (false, _) => None,
        };
        let node = self
            .sim
            .with(|it| guess.filter(|node| it.logs_of(*node).is_some()).unwrap_or(it.leader));
        if node != self.node {
            (self.node, self.fetcher) = (node, fetcher(self.sim, self.member_id));
        }
    }

    /// Acknowledges most of its jobs, and takes new ones. Returns whether the connection has lasted.
    async fn exchange(&mut self) -> bool {
        let mut acknowledgements = Vec::<Acknowledgements>::new();
        let is_bundled = self.dice.percent(50);
        self.jobs.sort_unstable();
        self.jobs.dedup();
        for (at, offset) in std::mem::take(&mut self.jobs) {
            if self.errs(15) {
                self.jobs.push((at, offset));
                continue;
            }
            if self.errs(4) {
                self.jobs.push((at, offset));
            }
            let ack = Ack { first: offset, last: offset, kind: self.ack_type() };
            match acknowledgements.last_mut().filter(|last| is_bundled && last.at == at) {
                Some(last) => add(&mut last.acks, ack),
                None => acknowledgements.push(self.acknowledgement(at, vec![ack], None)),
            }
        }
        let budget = FetchBudget {
            records_max: self.dice.pick(&[1, 3, 10]),
            bytes_max: self.dice.pick(&[200, 1 << 20]),
            is_exact: self.dice.percent(50),
            ..FetchBudget::default()
        };
        let patience_ms = if self.errs(4) { self.dice.within(0..40) } else { 60_000 };
        let link = self.link();
        let exchange =
            self.fetcher.exchange(&link, acknowledgements, (self.member_id, budget), |_| Ok(()));
        let Ok(answer) = timeout(Duration::from_millis(patience_ms), exchange).await else {
            self.sim
                .with(|world| world.note("cancelled call", format_args!("{:?}", self.member_id)));
            return false;
        };
        for (at, acquisition) in answer.acquisitions {
            for range in acquisition.iter().flat_map(|acquisition| &acquisition.ranges) {
                self.jobs.extend((range.first.0..=range.last.0).map(|offset| (at, Offset(offset))));
            }
        }
        true
    }

    fn ack_type(&mut self) -> AckType {
        if !self.errs(35) {
            return AckType::Accept;
        }
        match self.dice.within(0..4) {
            0 => AckType::Reject { cause: self.dice.percent(50).then(|| "bad job".into()) },
            1 => AckType::Release { delay_ms: Some(self.dice.within(0..12_000)), cause: None },
            _ => AckType::Release { delay_ms: None, cause: None },
        }
    }

    /// Keeps its jobs for longer than one lock lasts.
    async fn work_long(&mut self) {
        for _ in 0..5 {
            pause(self.sim.config.lock_ms / 4).await;
            let renewals = self.jobs.iter().map(|&(at, offset)| {
                let ack = Ack { first: offset, last: offset, kind: AckType::Renew };
                self.acknowledgement(at, vec![ack], None)
            });
            self.acknowledge(renewals.collect()).await;
        }
    }

    async fn end_session(&self, session_end: SessionEnd) {
        let session_ends = self
            .fetcher
            .partitions()
            .map(|at| self.acknowledgement(at, Vec::new(), Some(session_end)));
        self.acknowledge(session_ends.collect()).await;
    }

    async fn acknowledge(&self, acknowledgements: Vec<Acknowledgements>) {
        self.link().share(ShareCall { group: GROUP.into(), acknowledgements, acquire: None }).await;
    }

    fn acknowledgement(
        &self,
        at: TopicIdPartition,
        acks: Vec<Ack>,
        session_end: Option<SessionEnd>,
    ) -> Acknowledgements {
        Acknowledgements { at, member_id: self.member_id, acks, session_end }
    }
}

/// Neighbours with the same acknowledgement type share a range.
fn add(acks: &mut Vec<Ack>, ack: Ack) {
    match acks.last_mut() {
        Some(last) if last.last.0 + 1 == ack.first.0 && last.kind == ack.kind => {
            last.last = ack.last
        }
        _ => acks.push(ack),
    }
}
