//! The transactional clients of a run, and what befalls the producers: they die, stand still, and are started twice (F37).

use thalweg_metadata_core::Image;

use super::readers::Readers;
use super::{Life, Setup, Work};
use crate::env::Env;
use crate::message::CallResult;
use crate::network::{MS, SECOND, Time};
use crate::rng::Rng;

/// Numbers of processes begin here, above those of the producers without transactions.
const FIRST_LIFE: u64 = 1_000;

pub(crate) struct Clients {
    setup: Setup,
    /// Oldest first. An id may have several.
    pub(crate) lives: Vec<Life>,
    /// By owner: when a process is started, if it has none then.
    starts_at: Vec<Time>,
    life_count: u64,
    readers: Readers,
    is_stopping: bool,
    pub(crate) rng: Rng,
}

impl Clients {
    pub(crate) fn new(seed: u64, setup: Setup) -> Self {
        let works = setup.producers.iter().enumerate();
        let copying = works.filter(|(_, (_, work))| *work == Work::Copy).map(|(owner, _)| owner);
        Self {
            lives: Vec::new(),
            starts_at: vec![0; setup.producers.len()],
            life_count: 0,
            readers: Readers::new(copying),
            is_stopping: false,
            rng: Rng::new(seed, "transactions"),
            setup,
        }
    }

    pub(crate) fn handle_tick(&mut self, env: &mut Env, image: &Image) {
        self.lives.retain(|life| !life.is_fenced);
        for owner in 0..self.starts_at.len() {
            let is_running = self.lives.iter().any(|life| life.owner.number == owner);
            if !is_running && !self.is_stopping && self.starts_at[owner] <= env.now {
                self.start(owner);
            }
        }
        for life in &mut self.lives {
            life.handle_tick(env, image);
        }
        self.readers.handle_tick(env, image, &mut self.rng);
    }

    pub(crate) fn handle_answer(
        &mut self,
        env: &mut Env,
        image: &Image,
        id: u64,
        result: &CallResult,
    ) {
        for life in &mut self.lives {
            life.handle_answer(env, image, id, result);
        }
        self.readers.handle_answer(env, id, result);
    }

    /// Another process with this transactional id.
    pub(crate) fn start(&mut self, owner: usize) {
        self.life_count += 1;
        let rng = Rng::new(self.rng.next(), "producer");
        self.lives.push(Life::new(&self.setup, owner, FIRST_LIFE + self.life_count, rng));
    }

    pub(crate) fn disturb(&mut self, env: &mut Env) {
        let (at, long) = (self.rng.index(self.lives.len()), self.rng.between(20 * MS, 5 * SECOND));
        let Some(life) = self.lives.get_mut(at) else { return };
        let owner = life.owner.number;
        let draw = self.rng.below(4);
        if draw == 0 {
            env.fault(|| format!("producer {owner} dies"));
            self.lives.remove(at);
            self.starts_at[owner] = env.now + long;
            return;
        }
        if draw <= 2 {
            env.fault(|| format!("producer {owner} stands still for {} ms", long / MS));
            life.resumes_at = env.now + long;
        }
        if draw >= 2 {
            env.fault(|| format!("producer {owner} is started a second time"));
            self.start(owner);
        }
    }

    /// Most producers finish their transaction. The others leave theirs to its timeout.
    pub(crate) fn stop(&mut self) {
        if !std::mem::replace(&mut self.is_stopping, true) {
            self.lives.retain(|_| self.rng.chance(750));
            self.lives.iter_mut().for_each(Life::stop);
        }
    }

    /// V5: what has not come to rest after [`Self::stop`].
    pub(crate) fn unrest(&self, env: &Env, image: &Image) -> Option<String> {
        let busy = self.lives.iter().find(|life| !life.is_idle());
        let busy = busy.map(|life| format!("V5: producer {} is not answered", life.owner.number));
        busy.or_else(|| env.judge.unfinished()).or_else(|| self.readers.lagging(env, image))
    }
}
