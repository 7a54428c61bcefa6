//! Hosts `group-core`. Its records are dropped, because the state is never loaded again.

use std::collections::BTreeMap;

use thalweg_group_core::{
    Client, Effects, GroupCall, GroupConfig, Groups, Now, Request, Response, Token,
};
use thalweg_types::{Moment, Uuid};
use tokio::sync::oneshot;

use super::State;
use crate::options::Options;

pub(super) struct HostedGroups {
    core: Groups,
    waiting: BTreeMap<Token, oneshot::Sender<Response>>,
}

impl HostedGroups {
    pub(super) fn new(options: &Options) -> Self {
        // Tests on a real clock should not wait for the delays that protect a large cluster.
        let config = GroupConfig {
            initial_rebalance_delay_ms: 0,
            session_timeout_min_ms: 1,
            consumer_heartbeat_interval_ms: options.heartbeat_interval.as_millis() as u64,
            ..GroupConfig::default()
        };
        Self { core: Groups::new(config), waiting: BTreeMap::new() }
    }

    pub(super) fn next_deadline(&self) -> Option<Moment> {
        self.core.next_deadline()
    }

    fn answer(&mut self, effects: Effects) {
        for (token, response) in effects.answers {
            if let Some(caller) = self.waiting.remove(&token) {
                // A caller that has gone needs no answer.
                let _ = caller.send(response);
            }
        }
    }
}

/// The caller of the broker's own calls.
pub(crate) fn own_client() -> Client {
    Client { id: "test-broker".into(), host: "/127.0.0.1".into(), claim: None }
}

impl State {
    /// Only JoinGroup and SyncGroup may be answered later.
    pub(crate) fn ask_groups(
        &mut self,
        client: Client,
        request: Request,
    ) -> (Token, oneshot::Receiver<Response>) {
        let token = Token(self.next_number());
        let (caller, answer) = oneshot::channel();
        self.groups.waiting.insert(token, caller);
        let call =
            GroupCall { token, client, fresh: Uuid::from_random_bits(token.0.into()), request };
        let now = self.group_now();
        let effects = self.groups.core.handle(call, &self.topics, now);
        self.groups.answer(effects);
        (token, answer)
    }

    /// For the broker's own calls, which never wait.
    pub(crate) fn ask_groups_now(&mut self, request: Request) -> Response {
        self.ask_groups(own_client(), request)
            .1
            .try_recv()
            .expect("only members wait for an answer")
    }

    pub(crate) fn cancel_group_call(&mut self, token: Token) {
        if self.groups.waiting.remove(&token).is_some() {
            self.groups.core.cancel(token);
        }
    }

    pub(super) fn start_groups(&mut self) {
        let now = self.group_now();
        let effects = self.groups.core.start(&self.topics, now);
        self.groups.answer(effects);
    }

    pub(super) fn show_topics_to_groups(&mut self) {
        let now = self.group_now();
        let effects = self.groups.core.handle_metadata(&self.topics, now);
        self.groups.answer(effects);
    }

    pub(super) fn handle_group_deadline(&mut self) {
        let now = self.group_now();
        let effects = self.groups.core.handle_deadline(&self.topics, now);
        self.groups.answer(effects);
    }

    pub(crate) fn group_now(&self) -> Now {
        Now::assumed(self.clock.moment(), self.clock.wall())
    }
}
