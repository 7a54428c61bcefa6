//! `erase --record-key`: finds keys in every partition and encoding, and writes each tombstone where its key is.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use bytes::Bytes;
use thalweg_notation::Key;
use thalweg_proto::common::v1::Header;
use thalweg_proto::consumer::v1::Record;
use thalweg_proto::producer::v1 as proto;
use thalweg_types::{ErrorCode, TopicName};

use super::arguments::Erase;
use super::matching::{Keys, guesses, meaning};
use super::reading::{self, Keyed, Tally};
use crate::client::{Failure, Server};
use crate::commands::config;

const FILE_BYTES_MAX: u64 = 64 << 20;
const TOMBSTONES_PER_CALL: usize = 500;
/// A serializer may name the key's schema here. Consumers need it to read the tombstone.
const SCHEMA_HEADER: &str = "__key_schema_id";
const SCHEMA_CHECK: &str = "thalweg.schema.check";

/// The keys that the arguments name.
pub(super) struct Wanted {
    keys: Keys,
    field: Option<String>,
    /// Those that are given as text, in lower case. They could hide in a format that is unknown.
    texts: HashSet<String>,
    count: usize,
    /// The numbers of those that no record has had so far.
    unseen: BTreeSet<usize>,
}

/// What one topic has of the wanted keys.
#[derive(Default)]
pub(super) struct Found {
    pub(super) values: Tally,
    /// The keys of those values by partition, each with its [`SCHEMA_HEADER`].
    places: BTreeMap<i32, BTreeMap<Bytes, Vec<Header>>>,
    alike: Tally,
    undecoded: Tally,
}

impl Wanted {
    /// `None` if the arguments name no key.
    pub(super) fn of(arguments: &Erase) -> Result<Option<Self>, Failure> {
        let mut given = arguments.record_keys.clone();
        if let Some(path) = &arguments.keys_from {
            let bad = |why: String| Failure::Usage(format!("{}: {why}", path.display()));
            let text = thalweg_text::read(path, FILE_BYTES_MAX);
            let text = text.map_err(|error| bad(error.to_string()))?;
            for (line, number) in text.lines().map(str::trim).zip(1..).filter(|it| !it.0.is_empty())
            {
                given.push(line.parse().map_err(|why| bad(format!("line {number}: {why}")))?);
            }
            if given.len() == arguments.record_keys.len() {
                return Err(bad("it has no key".to_owned()));
            }
        }
        let (mut keys, mut texts) = (Keys::default(), HashSet::new());
        for Key { bytes, is_text } in &given {
            let text = str::from_utf8(bytes).ok().filter(|_| *is_text);
            keys.add(bytes.clone().into(), text);
            texts.extend(text.map(|it| meaning(it, 0).to_lowercase()));
        }
        Ok((!given.is_empty()).then(|| Self {
            keys,
            field: arguments.key_field.clone(),
            texts,
            count: given.len(),
            unseen: (0..given.len()).collect(),
        }))
    }

    pub(super) fn is_any_seen(&self) -> bool {
        self.unseen.len() < self.count
    }

    /// Names the keys that no record has had. They may be mistyped.
    pub(super) fn unseen(&self) -> Option<String> {
        let (unseen, count, number) = (self.unseen.len(), self.count, self.unseen.first()? + 1);
        Some(format!("not found: {unseen} of the {count} keys, such as key number {number}"))
    }

    /// Their numbers, counted from 1.
    pub(super) fn unseen_numbers(&self) -> Vec<usize> {
        self.unseen.iter().map(|number| number + 1).collect()
    }

    pub(super) fn has(&self, keyed: &Keyed) -> bool {
        !self.keys.same(&keyed.key, keyed.text(), self.field.as_deref()).is_empty()
    }

    pub(super) async fn find(
        &mut self,
        server: &Server,
        topic: &TopicName,
    ) -> Result<Found, Failure> {
        let (mut found, field) = (Found::default(), self.field.as_deref());
        let take = |it: Keyed| {
            let same = self.keys.same(&it.key, it.text(), field);
            for number in &same {
                self.unseen.remove(number);
            }
            if !has_content(&it.record) {
                return Ok(());
            }
            let is_suspect =
                || guesses(&it.key, it.text(), field).iter().any(|it| self.texts.contains(it));
            if !same.is_empty() {
                found.add(it);
            } else if !self.keys.alike(&it.key, it.text(), field).is_empty() || is_suspect() {
                found.alike.add(&it);
            } else if !self.texts.is_empty() && it.text().is_none() {
                found.undecoded.add(&it);
            }
            Ok(())
        };
        reading::each(server, topic, (Vec::new(), ""), take).await?;
        Ok(found)
    }
}

impl Found {
    /// Fails if tombstones would remove nothing.
    pub(super) async fn check_policy(
        &self,
        server: &Server,
        topic: &TopicName,
    ) -> Result<(), Failure> {
        match self.values.in_words() {
            Some(records) if !config::is_compacted(&config::of_topic(server, topic).await?) => {
                Err(Failure::Usage(format!(
                    "nothing was erased: topic {topic} is not compacted, so it cannot drop single \
                     keys. They have {records}. `thalweg topic delete-records` deletes all records \
                     before an offset, and cleanup.policy=compact,delete all but the last of each key"
                )))
            }
            _ => Ok(()),
        }
    }

    pub(super) async fn delete(self, server: &Server, topic: &TopicName) -> Result<(), Failure> {
        match self.write_tombstones(server, topic).await {
            Err(failure) if failure.is(ErrorCode::InvalidRecord) => {
                Err(with_way_past_check(server, topic, failure).await)
            }
            outcome => outcome,
        }
    }

    async fn write_tombstones(self, server: &Server, topic: &TopicName) -> Result<(), Failure> {
        let tombstone =
            |(key, headers)| proto::Record { key: Some(key), headers, ..Default::default() };
        for (partition, keys) in self.places {
            for some in Vec::from_iter(keys.into_iter().map(tombstone)).chunks(TOMBSTONES_PER_CALL)
            {
                let records = proto::Records { records: some.to_vec() };
                let request = proto::ProduceRequest {
                    topic: topic.to_string(),
                    partition: Some(partition),
                    acks: proto::Acks::All.into(),
                    payload: Some(proto::produce_request::Payload::Records(records)),
                    ..Default::default()
                };
                server.answer(server.producer().produce(request).await)?;
            }
        }
        Ok(())
    }

    /// The records that are left alone, although they may belong to the keys.
    pub(super) fn doubts(&self) -> impl Iterator<Item = String> {
        let alike = self.alike.in_words().map(|records| {
            format!("a similar key has {records}; if it is meant, name it too, or use --key-field")
        });
        let undecoded = self.undecoded.in_words().map(|records| {
            format!("keys that cannot be decoded have {records}; name such keys as hex:BYTES")
        });
        alike.into_iter().chain(undecoded)
    }

    fn add(&mut self, keyed: Keyed) {
        self.values.add(&keyed);
        let headers = keyed.record.headers.into_iter().filter(|it| it.key == SCHEMA_HEADER);
        let copied =
            |it: Header| Header { value: it.value.as_deref().map(Bytes::copy_from_slice), ..it };
        self.places
            .entry(keyed.partition)
            .or_default()
            .insert(keyed.key, headers.map(copied).collect());
    }
}

/// Whether it is more than a tombstone, whose headers can hold as much as a value.
pub(super) fn has_content(record: &Record) -> bool {
    record.value.is_some() || record.headers.iter().any(|it| it.key != SCHEMA_HEADER)
}

/// A tombstone needs the bytes of its key, so a topic that checks keys refuses it if the key is older than the check.
async fn with_way_past_check(server: &Server, topic: &TopicName, failure: Failure) -> Failure {
    let configs = config::of_topic(server, topic).await.unwrap_or_default();
    let Some(check) = configs.get(SCHEMA_CHECK).filter(|it| it.contains("key")) else {
        return failure;
    };
    let without = if check.contains("value") { "value" } else { "" };
    Failure::Incomplete(format!(
        "{failure}. A key that was written before {SCHEMA_CHECK} was set cannot get its tombstone while \
         keys are checked. The backups are untouched. Run `thalweg config set topic {topic} \
         {SCHEMA_CHECK}={without}`, erase again, and set it back to {check}"
    ))
}
