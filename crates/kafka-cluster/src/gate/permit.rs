//! The client's rights, for the calls that a backend checks itself.

use std::sync::Arc;

use thalweg_access::Authorizer;
use thalweg_kafka::fetch::Topic;
use thalweg_kafka::{Permit, TopicRights};
use thalweg_types::access::Operation::{Describe, Read};
use thalweg_types::{Caller, ErrorCode, TopicId};

#[derive(Debug)]
struct Client {
    authorizer: Authorizer,
    caller: Arc<Caller>,
}

pub(super) fn of(authorizer: &Authorizer, caller: &Arc<Caller>) -> Permit {
    Permit::new(Client { authorizer: authorizer.clone(), caller: Arc::clone(caller) })
}

impl TopicRights for Client {
    fn check_read(&self, topic: &Topic) -> Result<(), ErrorCode> {
        // The next request closes the connection of a client that is no longer admitted; until then it may try again.
        let rights =
            self.authorizer.admit(&self.caller).map_err(|_| ErrorCode::NotLeaderOrFollower)?;
        let checked = match topic {
            Topic::Name(name) => rights.check(Read.on_topic(name)),
            Topic::Id(id) => rights.check_topic_id(Read, TopicId(*id)),
        };
        checked.map_err(|refusal| refusal.code)
    }

    fn may_list(&self, topic: &str) -> bool {
        self.authorizer.allows(&self.caller, Describe.on_topic(topic))
    }

    fn may_describe(&self, topic: &str) -> bool {
        self.authorizer.check(&self.caller, Describe.on_topic(topic)).is_ok()
    }

    fn may_create(&self, topic: &str) -> bool {
        self.authorizer.admit(&self.caller).and_then(|rights| rights.check_creation(topic)).is_ok()
    }
}
