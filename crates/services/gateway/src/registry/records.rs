//! Converts record keys and values to JSON and back, using only the schemas that the caller may read.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use thalweg_filter::{Decoded, Decoders, Schemas};
use thalweg_metadata_core::config::{PlainProtobuf, TopicConfig};
use thalweg_proto::consumer::v1 as consumer;
use thalweg_proto::registry::v1 as proto;
use thalweg_registry_core::{Deleted, Which};
use thalweg_rpc::CallContext;
use thalweg_schema::framing::{Framed, Part, SchemaId, frame};
use thalweg_schema::{Format, Mismatch, Schema};
use thalweg_types::Caller;
use thalweg_types::access::Operation::Describe;

use super::{Answer, Call, Registry, questions, rights};
use crate::convert;
use crate::turns::Abandoned;

const RECORDS_MAX: usize = 200_000;
/// Of the JSON or the data in one response.
const OUTPUT_BYTES_MAX: usize = 48_000_000;
const WORK_TIME_MAX: Duration = Duration::from_secs(10);
const SPENT: &str = "this call has used up its time or its room; send fewer records at once";
/// Of a reason, which may quote a schema or a record.
const PROBLEM_CHARACTERS_MAX: usize = 300;
const RECENT_MAX: usize = 16;

/// The schemas of one call.
struct Readable {
    registry: Arc<Registry>,
    caller: Arc<Caller>,
    /// A cache that saves the permission check for most records.
    recent: Mutex<HashMap<SchemaId, Found>>,
    /// The same for the schemas that topics name, for their keys and their values.
    plain: Mutex<HashMap<String, [Option<Plain>; 2]>>,
}

/// The id of the schema that a topic names, and the message.
type Plain = (Result<SchemaId, String>, Option<Arc<str>>);

/// A schema with the name of its format, or why there is none.
type Found = Result<(Arc<Schema>, String), String>;

/// For a search.
pub(crate) fn decoders(registry: &Arc<Registry>, context: &CallContext) -> Decoders {
    if registry.feed.has_topic() {
        Decoders::new(Arc::new(Readable::new(registry, context)))
    } else {
        Decoders::default()
    }
}

pub(crate) fn on_the_wire(decoded: Result<Decoded, String>) -> consumer::Decoded {
    match decoded {
        Ok(Decoded { format, json }) => consumer::Decoded { format, json, problem: String::new() },
        Err(problem) => consumer::Decoded { problem, ..Default::default() },
    }
}

pub(super) async fn decode(
    call: Call<'_>,
    request: proto::DecodeRecordsRequest,
) -> Answer<proto::DecodeRecordsResponse> {
    convert::at_most("the number of records", request.records.len(), RECORDS_MAX)?;
    call.registry.prepare_to_decode().await;
    let schemas = Readable::new(call.registry, call.context);
    let work = move |_: &Registry, abandoned: &Abandoned| {
        let (mut bytes, until) = (0, Instant::now() + WORK_TIME_MAX);
        let mut decode = |part, data: Option<&[u8]>, record: &consumer::Record| {
            let headers = record.headers.iter().map(|it| (it.key.as_bytes(), it.value.as_deref()));
            let (topic, data) = (&request.topic, data?);
            let framed = Framed::of(part, data, headers);
            if framed.is_none() && schemas.named_by(topic, part).is_none() {
                return None;
            }
            let spent = || Some(on_the_wire(Err(SPENT.to_owned())));
            if bytes >= OUTPUT_BYTES_MAX || Instant::now() >= until || abandoned.is_so() {
                return spent();
            }
            let decoded = on_the_wire(match framed {
                Some(framed) => schemas.decode(topic, part, &framed)?,
                None => schemas.decode_plain(topic, part, data)?,
            });
            bytes += decoded.json.len() + decoded.problem.len();
            if bytes < OUTPUT_BYTES_MAX { Some(decoded) } else { spent() }
        };
        let records = request.records.iter().map(|record| proto::DecodedRecord {
            key: decode(Part::Key, record.key.as_deref(), record),
            value: decode(Part::Value, record.value.as_deref(), record),
        });
        Ok(proto::DecodeRecordsResponse { records: records.collect() })
    };
    call.off_thread(work).await
}

pub(super) async fn encode(
    call: Call<'_>,
    request: proto::EncodeJsonRequest,
) -> Answer<proto::EncodeJsonResponse> {
    let proto::EncodeJsonRequest { mut subject, version, mut message, json, topic, is_key } =
        request;
    convert::at_most("the number of json", json.len(), RECORDS_MAX)?;
    let part = if is_key { Part::Key } else { Part::Value };
    let config = config_of(call.registry, &call.context.caller, &topic);
    // A topic that checks schema ids would refuse data without one.
    let needs_id = config.as_ref().is_some_and(|config| config.checks_schemas[part as usize]);
    let plain = config.and_then(|config| config.plain_protobuf[part as usize].clone());
    let plain = plain.filter(|plain| subject.is_empty() || subject == plain.subject);
    let is_plain = plain.is_some() && !needs_id;
    if let Some(plain) = plain {
        subject = plain.subject;
        message = Some(message).filter(|it| !it.is_empty()).or(plain.message).unwrap_or_default();
    } else if subject.is_empty() && !topic.is_empty() {
        subject = part.subject_of(&topic);
    }
    let which = questions::which(version)?.unwrap_or(Which::Latest);
    questions::begin(call, &subject).await?;
    let (version, found) = call.registry.state().version(&subject, which, Deleted::Hidden)?;
    rights::check_references(call.rights()?, &call.registry.state(), found.id)?;
    let work = move |registry: &Registry, abandoned: &Abandoned| {
        let schema = registry.parsed(&registry.stored(found.id))?;
        let message = Some(message.as_str()).filter(|it| !it.is_empty());
        let (mut bytes, until) = (0, Instant::now() + WORK_TIME_MAX);
        let mut response =
            proto::EncodeJsonResponse { version, subject: subject.clone(), ..Default::default() };
        let encode = |json: &str| {
            if is_plain {
                schema.encode_plain(json, message)
            } else {
                schema.encode(json, message).map(|data| frame(found.id, &data))
            }
        };
        for text in json.iter().take_while(|_| !abandoned.is_so()) {
            let encoded = encode_text(encode, text);
            bytes += encoded.as_ref().map_or(0, Vec::len);
            response.problem = match encoded {
                Ok(_) if bytes > OUTPUT_BYTES_MAX || Instant::now() > until => SPENT.to_owned(),
                Ok(data) => {
                    response.data.push(data.into());
                    continue;
                }
                Err(why) => format!(
                    "it does not fit version {version} of {subject}: {:.PROBLEM_CHARACTERS_MAX$}",
                    why.0
                ),
            };
            break;
        }
        Ok(response)
    };
    call.off_thread(work).await
}

/// Also accepts a string without its quotes, because that is how people type keys.
fn encode_text(
    encode: impl Fn(&str) -> Result<Vec<u8>, Mismatch>,
    text: &str,
) -> Result<Vec<u8>, Mismatch> {
    encode(text).or_else(|mismatch| {
        if text.trim_start().starts_with(['{', '[']) {
            Err(mismatch)
        } else {
            encode(&serde_json::Value::from(text).to_string()).map_err(|_| mismatch)
        }
    })
}

/// `None` for a topic that the caller may not know of.
fn config_of(registry: &Registry, caller: &Caller, topic: &str) -> Option<Arc<TopicConfig>> {
    let shared = &registry.shared;
    let config = shared.feed.with_image(|image| shared.topic_configs.get(image, topic))?;
    shared.authorizer.rights_of_admitted(caller).allows(Describe.on_topic(topic)).then_some(config)
}

impl Readable {
    fn new(registry: &Arc<Registry>, context: &CallContext) -> Self {
        let (registry, caller) = (Arc::clone(registry), Arc::clone(&context.caller));
        Self { registry, caller, recent: Mutex::default(), plain: Mutex::default() }
    }

    fn find(&self, asked: SchemaId) -> Found {
        let rights = self.registry.shared.authorizer.rights_of_admitted(&self.caller);
        let found = questions::readable(&self.registry.state(), rights, asked);
        let (id, stored) = found.map_err(|_| {
            format!("schema {asked} is not in the registry, or you may not read it")
        })?;
        rights::check_references(rights, &self.registry.state(), id)
            .map_err(|_| format!("schema {id} refers to a subject that you may not read"))?;
        let schema = self.registry.parsed(&stored).map_err(|why| format!("schema {id}: {why}"))?;
        let format = match schema.format() {
            Format::Avro => "Avro",
            Format::Protobuf => "Protobuf",
            Format::Json => "JSON",
        };
        Ok((schema, format!("{format}, schema {id}")))
    }

    fn named_by(&self, topic: &str, part: Part) -> Option<Plain> {
        let mut known = self.plain.lock();
        if !known.contains_key(topic) {
            let find = |PlainProtobuf { subject, message }| {
                let found = self.registry.state().version(&subject, Which::Latest, Deleted::Hidden);
                let missing =
                    |_| format!("the topic's subject {subject:.200} is not in the registry");
                (
                    found.map(|(_, it)| SchemaId::Number(it.id)).map_err(missing),
                    message.map(Arc::from),
                )
            };
            let config = config_of(&self.registry, &self.caller, topic);
            let named = config.map(|config| config.plain_protobuf.clone()).unwrap_or_default();
            known.insert(topic.to_owned(), named.map(|named| named.map(find)));
        }
        known[topic][part as usize].clone()
    }

    fn read(
        &self,
        id: SchemaId,
        decode: impl FnOnce(&Schema) -> Result<String, Mismatch>,
    ) -> Result<Decoded, String> {
        let mut recent = self.recent.lock();
        if recent.len() > RECENT_MAX {
            recent.clear();
        }
        let (schema, format) = recent.entry(id).or_insert_with(|| self.find(id)).clone()?;
        let json = decode(&schema).map_err(|why| {
            format!("it does not fit schema {id}: {:.PROBLEM_CHARACTERS_MAX$}", why.0)
        })?;
        Ok(Decoded { format, json })
    }
}

impl Schemas for Readable {
    /// Eight bytes may be a plain integer. They are decoded with a schema only if they fit it, and its subject suits this topic and part.
    fn decode(
        &self,
        topic: &str,
        part: Part,
        framed: &Framed<'_>,
    ) -> Option<Result<Decoded, String>> {
        let read = || self.read(framed.id, |schema| schema.decode(&framed.data()));
        let (SchemaId::Number(id), true) = (framed.id, framed.may_be_long) else {
            return Some(read());
        };
        let is_likely =
            self.registry.state().uses(id).any(|(subject, _)| may_describe(subject, topic, part));
        is_likely.then(read).filter(Result::is_ok)
    }

    fn decode_plain(
        &self,
        topic: &str,
        part: Part,
        bytes: &[u8],
    ) -> Option<Result<Decoded, String>> {
        let (id, message) = self.named_by(topic, part)?;
        Some(id.and_then(|id| self.read(id, |it| it.decode_plain(bytes, message.as_deref()))))
    }
}

/// A mirror's or dead-letter topic's name contains its source's. Values, copied more freely and seldom integers, need no matching name.
fn may_describe(subject: &str, topic: &str, part: Part) -> bool {
    match (part, subject.strip_suffix("-key")) {
        (Part::Key, Some(source)) => topic.is_empty() || topic.contains(source),
        (Part::Key, None) => !subject.ends_with("-value"),
        (Part::Value, source) => source.is_none(),
    }
}
