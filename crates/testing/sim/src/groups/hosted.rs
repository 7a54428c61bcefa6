//! `group-core` as simulated coordinators host it, with the one topic that all groups read.

use std::convert::Infallible;

use bytes::Bytes;
use thalweg_coordinator_runtime as runtime;
use thalweg_coordinator_runtime::{Core, CorruptRecord, KeyValue};
use thalweg_group_core as core;
use thalweg_group_core::{
    Call, Client, GroupConfig, Groups, Record, Request, Response, TopicFacts, Topics,
};
use thalweg_types::{Moment, TopicId, TopicName, Uuid};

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

fn effects(effects: core::Effects) -> runtime::Effects<Response> {
    let stored = |record: &Record| {
        let (key, value) = core::record::encode(record);
        KeyValue { key, value }
    };
    let answers = effects.answers.into_iter();
    runtime::Effects {
        records: effects.records.iter().map(stored).collect(),
        answers: answers.map(|(token, answer)| (runtime::Token(token.0), answer)).collect(),
        orders: Vec::new(),
    }
}

fn now(now: runtime::Now) -> core::Now {
    core::Now { moment: now.moment, wall: now.wall }
}

impl Core for Hosted {
    type Request = Request;
    type Response = Response;
    type Event = ();
    type Order = Infallible;

    fn replay(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), CorruptRecord> {
        let value = value.map(Bytes::copy_from_slice);
        let record = core::record::decode(&Bytes::copy_from_slice(key), value.as_ref());
        if let Some(record) = record.map_err(|error| CorruptRecord(error.to_string()))? {
            self.0.replay(record);
        }
        Ok(())
    }

    fn start(&mut self, at: runtime::Now) -> runtime::Effects<Response> {
        effects(self.0.start(&Work, now(at)))
    }

    fn handle(
        &mut self,
        token: runtime::Token,
        request: Request,
        at: runtime::Now,
    ) -> runtime::Effects<Response> {
        // Tokens are never given twice, so this is as good as random.
        // In the low bits, which the version of a UUID does not overwrite.
        let fresh = Uuid::from_random_bits(u128::from(token.0));
        let client = Client { id: "sim".into(), host: "/sim".into(), claim: None };
        let call = Call { token: core::Token(token.0), client, fresh, request };
        effects(self.0.handle(call, &Work, now(at)))
    }

    fn handle_event(&mut self, (): (), at: runtime::Now) -> runtime::Effects<Response> {
        effects(self.0.handle_metadata(&Work, now(at)))
    }

    fn handle_deadline(&mut self, at: runtime::Now) -> runtime::Effects<Response> {
        effects(self.0.handle_deadline(&Work, now(at)))
    }

    fn next_deadline(&self) -> Option<Moment> {
        self.0.next_deadline()
    }

    fn cancel(&mut self, token: runtime::Token) {
        self.0.cancel(core::Token(token.0));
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

    fn for_each_name(&self, visit: &mut dyn FnMut(&TopicName)) {
        visit(&super::topic_name());
    }
}
