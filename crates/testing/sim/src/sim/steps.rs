//! A coordinator fails at one step of what it does: each step in a run of its own (F36, F38).
//!
//! For groups, a step is a message that it gets as their coordinator: a call of a member, or what a broker says to a read or an append.
//! For transactions, it is any message about them to either coordinator, also about markers and offsets. So there is a step before and
//! after every record. The run is always the same up to there; what fails it comes before the step.

use thalweg_group_core::Request;

use super::Sim;
use crate::coordinators::{Asking, GROUPS};
use crate::env::Event;
use crate::message::{FIRST_COORDINATOR, Host, Message};
use crate::network::{MS, SECOND, Time};

/// How a coordinator fails.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Crash {
    /// And is there again a moment later.
    Killed,
    /// For longer than its session; then it goes on as if nothing had been.
    StandsStill,
    /// Until everything is healed.
    CutOff,
    /// In order: the controllers give its partitions to another one.
    Leaves,
}

impl Crash {
    pub const ALL: &[Self] = &[Self::Killed, Self::StandsStill, Self::CutOff, Self::Leaves];
}

/// At which step, and how many there were.
#[derive(Debug, Default)]
pub(crate) struct Steps {
    pub(crate) planned: Option<(u64, Crash)>,
    pub(crate) count: u64,
}

const IS_BACK_AFTER: Time = 700 * MS;
const STANDS_STILL_FOR: Time = 4 * SECOND;
const HAS_LEFT_AFTER: Time = 3 * SECOND;

impl Sim {
    /// Whom the controllers mean for the groups.
    pub(crate) fn coordinator_of_groups(&self) -> Option<Host> {
        self.place_of_groups()?.coordinator
    }

    pub(crate) fn crash_coordinator(&mut self, host: Host, how: Crash) {
        let Some(coordinator) = self.coordinators.get_mut(host - FIRST_COORDINATOR) else { return };
        let again = match how {
            Crash::Killed => {
                coordinator.kill(&mut self.env);
                IS_BACK_AFTER
            }
            Crash::StandsStill => {
                self.env.fault(|| format!("coordinator {host} stands still"));
                self.env.paused[host] = self.env.now + STANDS_STILL_FOR;
                return;
            }
            Crash::CutOff => {
                self.env.fault(|| format!("coordinator {host} is cut off"));
                self.env.network.isolate(host);
                return;
            }
            Crash::Leaves => {
                self.env.fault(|| format!("coordinator {host} leaves"));
                coordinator.leave();
                HAS_LEFT_AFTER
            }
        };
        self.env.after(again, Event::StartCoordinator { host });
    }

    /// Readers fetch offsets all the time, which changes nothing.
    fn is_step_of_transactions(&self, to: Host, message: &Message) -> bool {
        match message {
            Message::Transact(call) => {
                !matches!(&call.ask, Asking::Groups(it) if matches!(**it, Request::FetchOffsets(_)))
            }
            Message::Answered { id, .. } => self.coordinators[to - FIRST_COORDINATOR].awaits(*id),
            _ => false,
        }
    }

    /// Counts a step, and has the coordinator fail if it is the one. Says whether the message still arrives now.
    pub(super) fn count_step(&mut self, from: Host, to: Host, message: Message) -> Option<Message> {
        let is_one = match &message {
            Message::Coordinate { partition, .. } => partition.partition == GROUPS,
            Message::Answered { .. } => true,
            _ => false,
        };
        let is_one = match &self.transactional {
            None => is_one && self.coordinator_of_groups() == Some(to),
            Some(clients) => {
                !clients.lives.is_empty() && self.is_step_of_transactions(to, &message)
            }
        };
        if !is_one || self.is_healed {
            return Some(message);
        }
        self.steps.count += 1;
        let planned = self.steps.planned.filter(|(at, _)| *at == self.steps.count);
        let Some((_, how)) = planned else { return Some(message) };
        self.crash_coordinator(to, how);
        let resumes = self.env.paused[to];
        if resumes > self.env.now {
            self.env.at(resumes, Event::Deliver { from, to, message });
            return None;
        }
        Some(message)
    }
}
