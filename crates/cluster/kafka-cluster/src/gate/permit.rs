//! The client's permissions, for the calls that a backend checks itself.

use std::sync::Arc;

use thalweg_access::{Authorizer, Rights};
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

impl Client {
    /// Skips a second admission. The backend could report its failure only as a missing permission, on which clients give up for good.
    fn rights(&self) -> Rights<'_> {
        self.authorizer.rights_of_admitted(&self.caller)
    }
}

impl TopicRights for Client {
    fn check_read(&self, topic: &Topic) -> Result<(), ErrorCode> {
        let checked = match topic {
            Topic::Name(name) => self.rights().check(Read.on_topic(name)),
            Topic::Id(id) => self.rights().check_topic_id(Read, TopicId(*id)),
        };
        checked.map_err(|refusal| refusal.code)
    }

    fn may_list(&self, topic: &str) -> bool {
        self.rights().allows(Describe.on_topic(topic))
    }

    fn may_describe(&self, topic: &str) -> bool {
        self.rights().check(Describe.on_topic(topic)).is_ok()
    }

    fn may_create(&self, topic: &str) -> bool {
        self.rights().check_creation(topic).is_ok()
    }
}
