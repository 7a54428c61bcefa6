//! A coordinator and the controllers: its registration, its heartbeats, and the metadata that they send.

use thalweg_metadata_core::{Endpoint, Image, NodeRole, RegisterNode, samples};
use thalweg_types::{ErrorCode, LogIndex};

use super::{Answers, Asked, Coordinator};
use crate::env::Env;
use crate::message::{Ask, CONTROLLERS, FIRST_CONTROLLER, Message, Told};
use crate::quorum::{RETURN_MS, catch_up};

impl Coordinator {
    pub(super) fn call_controller(&mut self, env: &mut Env) {
        let (asked, ask) = match self.session {
            None => (Asked::Register, Ask::Register(Box::new(self.registration()))),
            Some((node, epoch)) => {
                let (applied, want_shutdown) = (self.image.position().index, self.wants_to_leave);
                let sent_at = self.now(env).moment;
                let ask = Ask::Heartbeat {
                    node,
                    epoch,
                    applied,
                    want_shutdown,
                    health: None,
                    clock: crate::clocks::wall(env.now, 0),
                };
                (Asked::Heartbeat { sent_at }, ask)
            }
        };
        // Only the latest of each is waited for.
        self.asked
            .retain(|_, other| std::mem::discriminant(other) != std::mem::discriminant(&asked));
        let id = env.fresh_id();
        self.asked.insert(id, asked);
        let to = FIRST_CONTROLLER + self.controller;
        env.send(self.host, to, Message::Ask { life: self.life, id, ask });
        if self.rng.chance(200) {
            self.controller = (self.controller + 1) % CONTROLLERS;
        }
    }

    fn registration(&self) -> RegisterNode {
        RegisterNode {
            role: NodeRole::Coordinator,
            endpoints: vec![Endpoint {
                listener: Endpoint::INTERNAL.to_owned(),
                host: "sim".to_owned(),
                port: u16::try_from(self.host + 1).unwrap_or(u16::MAX),
            }],
            suspect: std::collections::BTreeSet::new(),
            ..samples::register_node(self.identity, self.incarnation)
        }
    }

    pub(crate) fn handle_told(&mut self, env: &mut Env, (life, id): (u64, u64), told: Told) {
        if !self.is_up || self.life != life {
            return;
        }
        let Some(asked) = self.asked.remove(&id) else { return };
        match (asked, told) {
            (Asked::Register, Told::Registered { node, epoch }) => {
                self.session = Some((node, epoch));
            }
            (Asked::Heartbeat { sent_at }, Told::Heartbeat { fenced, may_shut_down, .. }) => {
                if may_shut_down && self.wants_to_leave {
                    self.kill(env);
                } else if !fenced {
                    self.lease_until = sent_at.saturating_add_ms(RETURN_MS);
                    for (_, machine) in self.hosted.values_mut() {
                        machine.handle_lease(self.lease_until);
                    }
                }
            }
            (_, Told::Refused(ErrorCode::BrokerIdNotRegistered | ErrorCode::StaleBrokerEpoch)) => {
                self.session = None;
            }
            (_, Told::Refused(_)) => self.controller = (self.controller + 1) % CONTROLLERS,
            _ => {}
        }
    }

    pub(crate) fn handle_entries(
        &mut self,
        env: &mut Env,
        log: &[Vec<thalweg_metadata_core::Record>],
        (from, to): (LogIndex, LogIndex),
    ) -> Answers {
        if !self.is_up || self.image.position().index < from {
            return Vec::new();
        }
        catch_up(&mut self.image, log, to.0);
        self.follow(env)
    }

    pub(crate) fn handle_snapshot(&mut self, env: &mut Env, image: Image) -> Answers {
        if !self.is_up || self.image.position() >= image.position() {
            return Vec::new();
        }
        self.image = image;
        self.follow(env)
    }
}
