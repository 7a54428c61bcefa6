//! The format of the records of `__audit`. It must stay stable, because stored records outlive releases and other programs read them.
//!
//! A record has no key. Its timestamp is the time of writing. Its value is one line of JSON in UTF-8:
//!
//! | field | content |
//! |---|---|
//! | `version` | 1. It rises only if a reader of this version would misread the record. Readers ignore fields and kinds they do not know. |
//! | `node` | who wrote it, such as `broker-2` |
//! | `chain` | 16 random hex digits, new for each process |
//! | `sequence` | the record's number in its chain, from 0 |
//! | `previous` | SHA-256, in hex, of the value of the chain's previous record; empty in the first |
//! | `time_ms` | when the first of the events happened, since the Unix epoch |
//! | `count` | how many equal events the record stands for |
//! | `kind` | `login`, `login-failed`, `refused`, `rehearsed`, `change`, `cluster`, `outage` or `lost` |
//! | `principal`, `groups`, `host`, `listener` | who, and from where |
//! | `action` | the authentication mechanism, the kind of a change, or what befell the cluster |
//! | `operation`, `resource`, `name` | the permission that was checked, such as `write`, `topic`, `orders` |
//! | `detail` | for people: the deciding ACL, the cause of a failure, or what was changed |
//!
//! The fields after `kind` are left out when empty. A record whose write had an unknown outcome is sent again, so it may be stored twice,
//! byte for byte.

use ring::digest::{Digest, SHA256, digest};
use serde::{Deserialize, Serialize};
use thalweg_types::Timestamp;

use crate::event::Event;

const VERSION: u32 = 1;

/// The content of one record.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    version: u32,
    pub node: String,
    pub chain: String,
    pub sequence: u64,
    pub previous: String,
    pub time_ms: i64,
    pub count: u64,
    #[serde(flatten)]
    pub event: Event,
}

#[derive(Debug, thiserror::Error)]
pub enum Unreadable {
    #[error("the record has version {0}, but this build reads only version {VERSION}")]
    Version(u32),
    #[error("the record is not an audit event")]
    Malformed,
}

/// Equal events, before they have a place in a chain.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Counted {
    pub(crate) time: Timestamp,
    pub(crate) count: u64,
    pub(crate) event: Event,
}

/// The end of one process's chain.
#[derive(Debug)]
pub(crate) struct Chain {
    node: String,
    id: String,
    next_sequence: u64,
    last_hash: String,
}

impl Entry {
    pub fn decode(value: &[u8]) -> Result<Self, Unreadable> {
        #[derive(Deserialize)]
        struct Versioned {
            version: u32,
        }
        match serde_json::from_slice::<Self>(value) {
            Ok(entry) if entry.version == VERSION => Ok(entry),
            _ => match serde_json::from_slice(value) {
                Ok(Versioned { version }) if version != VERSION => {
                    Err(Unreadable::Version(version))
                }
                _ => Err(Unreadable::Malformed),
            },
        }
    }
}

impl Chain {
    pub(crate) fn new(node: String, id: u64) -> Self {
        Self { node, id: format!("{id:016x}"), next_sequence: 0, last_hash: String::new() }
    }

    /// The value of the next record.
    pub(crate) fn append(&mut self, Counted { time, count, event }: Counted) -> Vec<u8> {
        let entry = Entry {
            version: VERSION,
            node: self.node.clone(),
            chain: self.id.clone(),
            sequence: self.next_sequence,
            previous: std::mem::take(&mut self.last_hash),
            time_ms: time.0,
            count,
            event,
        };
        let value = serde_json::to_vec(&entry).expect("texts and numbers always encode");
        self.next_sequence += 1;
        self.last_hash = hex(&hash(&value));
        value
    }
}

pub(crate) fn hash(value: &[u8]) -> Digest {
    digest(&SHA256, value)
}

pub(crate) fn hex(hash: &Digest) -> String {
    hex::encode(hash)
}

#[cfg(test)]
mod tests {
    use thalweg_types::access::Operation;
    use thalweg_types::{Caller, Identity};

    use super::*;
    use crate::event::Kind;

    const FIRST: &str = r#"{"version":1,"node":"broker-2","chain":"00000000000000ab","sequence":0,"previous":"","time_ms":5,"count":3,"kind":"refused","principal":"User:ann","host":"10.0.0.1","listener":"kafka","operation":"write","resource":"topic","name":"orders","detail":"a\nb"}"#;

    #[test]
    fn the_stored_form_does_not_change() {
        let peer = "[::ffff:10.0.0.1]:77".parse().ok();
        let caller = Caller { identity: Identity::user("ann"), ..Caller::anonymous("kafka", peer) };
        let event = Event::by(Kind::Refused, &caller).needing(Operation::Write.on_topic("orders"));
        let counted = Counted { time: Timestamp(5), count: 3, event: event.with_detail("a\nb") };
        let mut chain = Chain::new("broker-2".to_owned(), 0xab);
        assert_eq!(String::from_utf8(chain.append(counted.clone())).unwrap(), FIRST);

        let second = Entry::decode(&chain.append(counted.clone())).unwrap();
        assert_eq!((second.sequence, second.event), (1, counted.event));
        // By sha256sum.
        assert_eq!(
            second.previous,
            "abbb159e0eb270e1f421d1bdfca6602a0182bc122ed94afbcedd10e8d46d2976"
        );
    }

    #[test]
    fn new_fields_are_ignored_and_a_new_version_is_named() {
        let decode = |text: String| Entry::decode(text.as_bytes());
        assert!(decode(FIRST.replace("\"kind\"", "\"new\":[1],\"kind\"")).is_ok());
        assert!(matches!(decode(FIRST.replace(":1,", ":2,")), Err(Unreadable::Version(2))));
        assert!(matches!(decode("{\"version\":1}".into()), Err(Unreadable::Malformed)));
    }
}
