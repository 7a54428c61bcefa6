//! `group-core` as simulated coordinators host it, with the one topic that all groups read.

use thalweg_coordinator_runtime::{
    Core, CorruptRecord, Effects, Now, Token, decode_record, encode_records,
};
use thalweg_group_core as core;
use thalweg_group_core::{
    Client, GroupCall, GroupConfig, Groups, Request, Response, TopicFacts, Topics, streams,
};
use thalweg_types::{GroupId, Moment, TopicId, TopicName, Uuid};

use super::{PARTITIONS, TOPIC, topic_id};

pub(crate) struct Hosted(Groups);

impl Default for Hosted {
    fn default() -> Self {
        Self(Groups::new(GroupConfig {
            initial_rebalance_delay_ms: 300,
            session_timeout_min_ms: 500,
            new_member_timeout_ms: 5_000,
            consumer_heartbeat_interval_ms: 400,
            consumer_session_timeout_ms: 2_500,
            records_bytes_max: 70 << 10,
            ..GroupConfig::default()
        }))
    }
}

fn effects(effects: core::Effects) -> Effects<Response> {
    encode_records(effects, core::record::encode)
}

impl Core for Hosted {
    type Request = Request;
    type Response = Response;
    type Event = ();
    type Order = !;

    fn replay(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), CorruptRecord> {
        if let Some(record) = decode_record(key, value, core::record::decode)? {
            self.0.replay(record);
        }
        Ok(())
    }

    fn start(&mut self, now: Now) -> Effects<Response> {
        effects(self.0.start(&Work, now))
    }

    fn handle(&mut self, token: Token, request: Request, now: Now) -> Effects<Response> {
        // Tokens are never given twice, so this is as good as random.
        // In the low bits, which the version of a UUID does not overwrite.
        let fresh = Uuid::from_random_bits(u128::from(token.0));
        let client = Client { id: "sim".into(), host: "/sim".into(), claim: None };
        let call = GroupCall { token, client, fresh, request };
        effects(self.0.handle(call, &Work, now))
    }

    fn handle_event(&mut self, (): (), now: Now) -> Effects<Response> {
        effects(self.0.handle_metadata(&Work, now))
    }

    fn handle_deadline(&mut self, now: Now) -> Effects<Response> {
        effects(self.0.handle_deadline(&Work, now))
    }

    fn next_deadline(&self) -> Option<Moment> {
        self.0.next_deadline()
    }

    fn cancel(&mut self, token: Token) {
        self.0.cancel(token);
    }

    /// As the service has it.
    fn must_be_current(request: &Request) -> bool {
        if let Request::CommitInTransaction(commit) = request {
            return commit.guard.is_some();
        }
        !matches!(
            request,
            Request::Join(_)
                | Request::Sync(_)
                | Request::Heartbeat(_)
                | Request::ConsumerHeartbeat(_)
                | Request::StreamsHeartbeat(_)
                | Request::ListGroups(_)
        )
    }
}

/// The topics, as groups see them.
struct Work;

impl Topics for Work {
    fn topic(&self, name: &str) -> Option<TopicFacts> {
        (name == TOPIC).then(|| TopicFacts { id: topic_id(), partitions: PARTITIONS })
    }

    fn name_of(&self, id: TopicId) -> Option<TopicName> {
        (id == topic_id()).then(super::topic_name)
    }

    fn streams_config(&self, _: &GroupId) -> streams::Config {
        streams::Config {
            heartbeat_interval_ms: 400,
            session_timeout_ms: 2_500,
            initial_rebalance_delay_ms: 300,
            standby_replicas: 1,
            ..streams::Config::default()
        }
    }

    fn for_each_name(&self, visit: &mut dyn FnMut(&TopicName)) {
        visit(&super::topic_name());
    }
}
