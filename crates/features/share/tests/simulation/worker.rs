//! A worker. Until the faults end it stalls, leaves, loses its connection, and acknowledges late or twice.

mod link;

use std::sync::Arc;
use std::time::Duration;

use thalweg_share::{Taker, Windows};
use thalweg_share_core::{
    Ack, AckKind, Holder, Leaders as _, Parting, Room, Settlement, ShareCall,
};
use thalweg_types::{Offset, TopicIdPartition};
use tokio::time::timeout;

use crate::dice::Dice;
use crate::world::{GROUP, Sim, pause, place};
use link::Link;

/// A worker from joining the group to leaving it.
struct Member<'a> {
    sim: &'a Sim,
    nodes: &'a [Windows],
    dice: &'a mut Dice,
    holder: Holder,
    node: usize,
    taker: Taker,
    jobs: Vec<(TopicIdPartition, Offset)>,
}

pub(crate) async fn work(sim: Arc<Sim>, nodes: Vec<Windows>, mut dice: Dice) {
    loop {
        pause(dice.within(0..2_000)).await;
        let _member = sim.membership.read().await;
        let (holder, node) = (Holder(dice.within(0..u64::MAX)), sim.with(|world| world.leader));
        let taker = taker(&sim, holder);
        let (sim, nodes, dice) = (&*sim, &nodes[..], &mut dice);
        Member { sim, nodes, dice, holder, node, taker, jobs: Vec::new() }.run().await;
    }
}

/// Each connection has a session of its own.
fn taker(sim: &Sim, holder: Holder) -> Taker {
    let mut taker = Taker::new(GROUP.into(), holder.0);
    taker.add((0..sim.partitions).map(place));
    taker
}

impl<'a> Member<'a> {
    async fn run(mut self) {
        while !self.sim.with(|world| world.is_resetting) && !self.errs(4) {
            self.find_leader();
            if !self.exchange().await {
                self.part(Parting::Broken).await;
                self.taker = taker(self.sim, self.holder);
            }
            pause(self.dice.within(1..400)).await;
            if self.jobs.is_empty() {
                // So long in the end that a fetch which is not woken misses the deadline.
                let seconds = if self.errs(100) { 3 } else { 60 };
                self.taker.wait(&self.link(), Duration::from_secs(seconds)).await;
            } else if self.errs(4) {
                pause(self.sim.config.lock_ms - 3_000 + self.dice.within(0..8_000)).await;
            } else if self.errs(6) {
                self.work_long().await;
            }
        }
        if let Some(parting) = self.dice.pick(&[Some(Parting::Closed), Some(Parting::Broken), None])
        {
            self.part(parting).await;
        }
    }

    fn errs(&mut self, percent: u64) -> bool {
        !self.sim.with(|world| world.is_healed) && self.dice.percent(percent)
    }

    fn link(&self) -> Link<'a> {
        let Self { sim, nodes, node, holder, .. } = *self;
        Link { sim, windows: &nodes[node], node, holder }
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
            (self.node, self.taker) = (node, taker(self.sim, self.holder));
        }
    }

    /// Settles most of its jobs, and takes new ones. Returns whether the connection has lasted.
    async fn exchange(&mut self) -> bool {
        let mut settlements = Vec::<Settlement>::new();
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
            let ack = Ack { first: offset, last: offset, kind: self.verdict() };
            match settlements.last_mut().filter(|last| is_bundled && last.at == at) {
                Some(last) => add(&mut last.acks, ack),
                None => settlements.push(self.settlement(at, vec![ack], None)),
            }
        }
        let room = Room {
            records_max: self.dice.pick(&[1, 3, 10]),
            bytes_max: self.dice.pick(&[200, 1 << 20]),
            is_exact: self.dice.percent(50),
            ..Room::default()
        };
        let patience_ms = if self.errs(4) { self.dice.within(0..40) } else { 60_000 };
        let link = self.link();
        let exchange = self.taker.exchange(&link, settlements, (self.holder, room), |_| Ok(()));
        let Ok(answer) = timeout(Duration::from_millis(patience_ms), exchange).await else {
            self.sim.with(|world| world.note("cancelled call", format_args!("{:?}", self.holder)));
            return false;
        };
        for (at, grant) in answer.granted {
            for range in grant.iter().flat_map(|grant| &grant.ranges) {
                self.jobs.extend((range.first.0..=range.last.0).map(|offset| (at, Offset(offset))));
            }
        }
        true
    }

    fn verdict(&mut self) -> AckKind {
        if !self.errs(35) {
            return AckKind::Accept;
        }
        match self.dice.within(0..4) {
            0 => AckKind::Reject { cause: self.dice.percent(50).then(|| "bad job".into()) },
            1 => AckKind::Release { delay_ms: Some(self.dice.within(0..12_000)) },
            _ => AckKind::Release { delay_ms: None },
        }
    }

    /// Keeps its jobs for longer than one lock lasts.
    async fn work_long(&mut self) {
        for _ in 0..5 {
            pause(self.sim.config.lock_ms / 4).await;
            let renewals = self.jobs.iter().map(|&(at, offset)| {
                let ack = Ack { first: offset, last: offset, kind: AckKind::Renew };
                self.settlement(at, vec![ack], None)
            });
            self.settle(renewals.collect()).await;
        }
    }

    async fn part(&self, parting: Parting) {
        let partings =
            self.taker.partitions().map(|at| self.settlement(at, Vec::new(), Some(parting)));
        self.settle(partings.collect()).await;
    }

    async fn settle(&self, settlements: Vec<Settlement>) {
        self.link().share(ShareCall { group: GROUP.into(), settlements, take: None }).await;
    }

    fn settlement(
        &self,
        at: TopicIdPartition,
        acks: Vec<Ack>,
        parting: Option<Parting>,
    ) -> Settlement {
        Settlement { at, holder: self.holder, acks, parting }
    }
}

/// Neighbours with the same verdict share a range.
fn add(acks: &mut Vec<Ack>, ack: Ack) {
    match acks.last_mut() {
        Some(last) if last.last.0 + 1 == ack.first.0 && last.kind == ack.kind => {
            last.last = ack.last
        }
        _ => acks.push(ack),
    }
}
