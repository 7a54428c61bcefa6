//! Groups in a run: when their members act, what befalls them, and what must be well at the end.

use thalweg_coordinator_runtime::{Refusal, Token};
use thalweg_types::TopicIdPartition;

use super::Sim;
use crate::coordinators::{GROUPS, Telling};
use crate::env::Event;
use crate::groups::{Members, Where};
use crate::message::{CLIENTS, Host, Message};
use crate::network::{MS, SECOND};
use crate::plan::Groups;

impl Sim {
    pub(super) fn start_groups(&mut self, seed: u64) {
        self.members = match self.plan.groups {
            Groups::None => return,
            Groups::Few => Members::few(seed),
            Groups::Many => Members::many(seed),
        };
        for member in 0..self.members.all.len() {
            self.env.at(5 * SECOND, Event::MemberTick { member });
        }
        // In a script, members start when it says so.
        if self.plan.script.is_none() {
            for member in 0..self.members.all.len() {
                self.env.at(5 * SECOND, Event::StartMember { member });
            }
            self.env.at(8 * SECOND, Event::MemberFault);
        }
    }

    pub(super) fn handle_grouped(&mut self, event: Event) {
        let place = self.place_of_groups();
        match event {
            Event::MemberTick { member } => {
                self.members.handle_tick(&mut self.env, &mut self.group_judge, place, member);
                if let Some(place) = place {
                    let all = &self.members.all;
                    self.group_judge.judge_readers(&mut self.env, place.partition, all);
                }
            }
            Event::StartMember { member } => self.members.start(member),
            Event::MemberFault if !self.is_healed => {
                self.members.disturb(&mut self.env, &mut self.group_judge, place);
                let pause = self.coordinated_rng.between(200 * MS, 5 * SECOND);
                self.env.after(pause, Event::MemberFault);
            }
            _ => {}
        }
    }

    pub(crate) fn place_of_groups(&self) -> Option<Where> {
        let partition = TopicIdPartition { partition: GROUPS, ..self.coordinated()? };
        Some(Where { partition, coordinator: self.assigned(partition) })
    }

    /// A coordinator lets an answer go to a member.
    pub(super) fn answer_member(
        &mut self,
        from: Host,
        id: TopicIdPartition,
        token: Token,
        answer: Result<Telling, Refusal>,
    ) {
        if let Ok(Telling::Groups(told)) = &answer {
            self.group_judge.answered(&mut self.env, id, token, told);
        }
        let answer = Box::new(answer);
        self.env.send(from, CLIENTS, Message::Coordinated { token, answer });
    }

    pub(super) fn deliver_to_member(&mut self, token: Token, answer: Result<Telling, Refusal>) {
        let answer = match answer {
            Ok(Telling::Groups(told)) => Ok(*told),
            Ok(Telling::Ledger(_) | Telling::Transactions(_)) => return,
            Err(refusal) => Err(refusal),
        };
        self.members.handle_answer(&mut self.env, token, answer);
        if let Some(place) = self.place_of_groups() {
            self.group_judge.judge_readers(&mut self.env, place.partition, &self.members.all);
        }
    }

    pub(super) fn heal_groups(&mut self) {
        let groups = self.members.all.iter().map(|member| &member.group);
        self.group_judge.healed(groups);
        for member in 0..self.members.all.len() {
            self.env.after(SECOND, Event::StartMember { member });
        }
    }

    /// What is not as it should be with groups, long after the last fault.
    pub(super) fn ungrouped(&self) -> Option<String> {
        self.members.unrest().or_else(|| self.group_judge.standing_still())
    }

    /// The last look at the log.
    pub(super) fn drain_groups(&mut self) {
        if let Some(place) = self.place_of_groups().filter(|_| !self.members.all.is_empty()) {
            self.group_judge.follow(&mut self.env, place.partition);
        }
    }
}
