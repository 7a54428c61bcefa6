//! All members of all groups: whom they ask, and what befalls them.

use std::collections::BTreeMap;

use thalweg_coordinator_runtime::{Refusal, Token};
use thalweg_group_core::{Request, Response};
use thalweg_types::{GroupId, TopicIdPartition};

use super::judge::Judge;
use super::member::{Member, Speaks};
use crate::coordinators::Asking;
use crate::env::{Env, Event};
use crate::message::{CLIENTS, COORDINATORS, FIRST_COORDINATOR, Host, Message};
use crate::network::{MS, SECOND, Time};
use crate::rng::Rng;

/// A call is repeated when it was not answered for so long; a join waits for others.
const CALL_TIMEOUT: Time = 1_500 * MS;
const JOIN_TIMEOUT: Time = 5 * SECOND;

const TICK_MIN: Time = 60 * MS;
const TICK_MAX: Time = 240 * MS;

pub(crate) struct Members {
    pub(crate) all: Vec<Member>,
    /// Whose call it is.
    callers: BTreeMap<Token, usize>,
    /// By member and coordinator: when the last call arrives there. Nothing overtakes.
    lines: BTreeMap<(usize, Host), Time>,
    rng: Rng,
}

/// What members need to know of the cluster.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Where {
    pub(crate) partition: TopicIdPartition,
    /// Whom the controllers mean.
    pub(crate) coordinator: Option<Host>,
}

impl Members {
    /// One group of each protocol, and one whose members use two.
    pub(crate) fn many(seed: u64) -> Self {
        let classic = [(Speaks::Classic, false), (Speaks::Classic, false), (Speaks::Classic, true)];
        let consumer =
            [(Speaks::Consumer, false), (Speaks::Consumer, false), (Speaks::Consumer, true)];
        let mixed = [
            (Speaks::Classic, false),
            (Speaks::Consumer, false),
            (Speaks::Classic, true),
            (Speaks::Consumer, false),
        ];
        let streams = [(Speaks::Streams, false), (Speaks::Streams, false), (Speaks::Streams, true)];
        Self::new(
            seed,
            &[
                ("classic", &classic),
                ("consumer", &consumer),
                ("mixed", &mixed),
                ("streams", &streams),
            ],
        )
    }

    /// As few as can take something from each other.
    pub(crate) fn few(seed: u64) -> Self {
        let classic = [(Speaks::Classic, false), (Speaks::Classic, false)];
        let consumer = [(Speaks::Consumer, false), (Speaks::Consumer, false)];
        Self::new(seed, &[("classic", &classic), ("consumer", &consumer)])
    }

    pub(crate) fn none(seed: u64) -> Self {
        Self::new(seed, &[])
    }

    fn new(seed: u64, groups: &[(&str, &[(Speaks, bool)])]) -> Self {
        let members = groups.iter().flat_map(|(group, members)| {
            members.iter().map(|(speaks, is_static)| (GroupId::from(*group), *speaks, *is_static))
        });
        let all = members.enumerate().map(|(number, (group, speaks, is_static))| {
            Member::new(group, number, speaks, is_static)
        });
        Self {
            all: all.collect(),
            callers: BTreeMap::new(),
            lines: BTreeMap::new(),
            rng: Rng::new(seed, "members"),
        }
    }

    pub(crate) fn handle_tick(
        &mut self,
        env: &mut Env,
        judge: &mut Judge,
        place: Option<Where>,
        at: usize,
    ) {
        let delay = self.rng.between(TICK_MIN, TICK_MAX);
        env.after(delay, Event::MemberTick { member: at });
        let Some(place) = place else { return };
        let Self { all, rng, .. } = self;
        let Some(member) = all.get_mut(at) else { return };
        if !member.is_alive || member.stands_still_until > env.now {
            return;
        }
        if member.stray.is_some() && rng.chance(150) {
            let stray = member.stray.take();
            self.send_stray(env, judge, place, stray);
            return;
        }
        if let Some((token, since, request)) = &member.waits_for {
            let is_join = matches!(**request, Request::Join(_));
            let timeout = if is_join { JOIN_TIMEOUT } else { CALL_TIMEOUT };
            if env.now < since + timeout {
                return;
            }
            self.callers.remove(token);
            member.waits_for = None;
            member.hear_nothing();
        }
        if let Some(request) = member.next(env.now, rng) {
            self.call(env, judge, place, at, request);
        }
    }

    fn call(
        &mut self,
        env: &mut Env,
        judge: &mut Judge,
        place: Where,
        at: usize,
        request: Request,
    ) {
        let anybody = FIRST_COORDINATOR + self.rng.index(COORDINATORS);
        let knows = self.rng.chance(800);
        let Some(member) = self.all.get_mut(at) else { return };
        let right = place.coordinator.filter(|_| knows).unwrap_or(anybody);
        let to = *member.coordinator.get_or_insert(right);
        let (token, request) = judge.asked(env, request, false);
        self.callers.insert(token, at);
        member.waits_for = Some((token, env.now, Box::new(request.clone())));
        let ask = Asking::Groups(Box::new(request));
        let message = Message::Coordinate { partition: place.partition, token, ask };
        let line = self.lines.entry((at, to)).or_default();
        *line = env.send_behind(CLIENTS, to, *line, message);
    }

    /// What was sent over a connection that is long given up comes out of some buffer.
    fn send_stray(
        &mut self,
        env: &mut Env,
        judge: &mut Judge,
        place: Where,
        stray: Option<Request>,
    ) {
        let Some((to, stray)) = place.coordinator.zip(stray) else { return };
        let (token, request) = judge.asked(env, stray, true);
        let ask = Asking::Groups(Box::new(request));
        env.send(CLIENTS, to, Message::Coordinate { partition: place.partition, token, ask });
    }

    pub(crate) fn handle_answer(
        &mut self,
        env: &mut Env,
        token: Token,
        answer: Result<Response, Refusal>,
    ) {
        let Some(at) = self.callers.get(&token).copied() else { return };
        let Some(member) = self.all.get_mut(at) else { return };
        if member.stands_still_until > env.now {
            // It lies in a buffer until the process goes on.
            let message = Message::Coordinated {
                token,
                answer: Box::new(
                    answer.map(|told| crate::coordinators::Telling::Groups(Box::new(told))),
                ),
            };
            let event = Event::Deliver { from: FIRST_COORDINATOR, to: CLIENTS, message };
            env.at(member.stands_still_until, event);
            return;
        }
        self.callers.remove(&token);
        let Some((_, _, request)) = member.waits_for.take_if(|(waits, ..)| *waits == token) else {
            return;
        };
        match answer {
            Ok(answer) => member.hear(&request, answer),
            Err(_) => member.hear_nothing(),
        }
        if env.is_tracing {
            let (id, epoch, reads) = (member.id.clone(), member.epoch, member.partitions());
            let (phase, group) = (member.phase_name(), member.group.clone());
            env.note(|| format!("{group} member {at} {id}: {phase} {epoch}, reads {reads:?}"));
        }
    }

    // ---- What befalls them ----

    pub(crate) fn start(&mut self, at: usize) {
        if let Some(member) = self.all.get_mut(at).filter(|member| !member.is_alive) {
            member.begin();
        }
    }

    pub(crate) fn disturb(&mut self, env: &mut Env, judge: &mut Judge, place: Option<Where>) {
        let (at, draw) = (self.rng.index(self.all.len()), self.rng.below(10));
        let long = self.rng.between(300 * MS, 6 * SECOND);
        match draw {
            0..4 => self.stand_still(env, at, long),
            4..6 => self.die(env, at),
            6..8 => {
                if let Some(place) = place {
                    self.leave(env, judge, place, at);
                }
            }
            _ => self.start(at),
        }
        env.after(long, Event::StartMember { member: at });
    }

    /// SIGSTOP, and later SIGCONT: the first thing it then does is what it was about to do.
    pub(crate) fn stand_still(&mut self, env: &mut Env, at: usize, long: Time) {
        if let Some(member) = self.all.get_mut(at).filter(|member| member.is_alive) {
            env.fault(|| format!("member {at} stands still for {} ms", long / MS));
            member.stands_still_until = env.now + long;
            member.commits_first = true;
        }
    }

    pub(crate) fn die(&mut self, env: &mut Env, at: usize) {
        if let Some(member) = self.all.get_mut(at).filter(|member| member.is_alive) {
            env.fault(|| format!("member {at} dies"));
            member.end();
        }
    }

    pub(crate) fn leave(&mut self, env: &mut Env, judge: &mut Judge, place: Where, at: usize) {
        let Some(member) = self.all.get_mut(at) else { return };
        if !member.is_alive || member.stands_still_until > env.now {
            return;
        }
        env.note(|| format!("member {at} leaves"));
        let request = match member.speaks {
            Speaks::Classic => member.leave_classic(),
            Speaks::Consumer | Speaks::Streams => Some(member.leave_consumer()),
        };
        if let Some(request) = request {
            self.call(env, judge, place, at, request);
        }
        if let Some(member) = self.all.get_mut(at) {
            member.end();
        }
    }

    /// What is not as it should be long after the last fault.
    pub(crate) fn unrest(&self) -> Option<String> {
        self.all.iter().enumerate().find_map(|(at, member)| {
            (!member.is_alive || !member.is_in())
                .then(|| format!("V6: {} member {at}: {}", member.group, member.phase_name()))
        })
    }
}
