//! Parses and compares schemas. All of it can take a while, and so runs off the runtime's threads.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use base64::prelude::{BASE64_STANDARD_NO_PAD, Engine as _};
use parking_lot::Mutex;
use ring::digest::{Digest, SHA256, digest};
use thalweg_proto::registry::v1 as proto;
use thalweg_registry_core::Refusal::{self, InvalidSchema};
use thalweg_registry_core::{Check, Deleted, Reference, State, Stored, Which};
use thalweg_rpc::CallContext;
use thalweg_schema::framing::Guid;
use thalweg_schema::limits::{Budget, REFERENCES_MAX, SCHEMA_BYTES_MAX};
use thalweg_schema::{Form, Format, New, Schema, Source, Strictness};
use thalweg_types::access::Operation::Describe;

use super::matching::Sent;
use super::{Answer, Registry, rights};
use crate::turns::Abandoned;

/// Limit on the texts of the cached schemas. A parsed schema takes about ten times as much memory as its text.
const CACHE_BYTES_MAX: usize = 8 << 20;
/// A transitive compatibility level may require parsing thousands of versions.
const CHECK_TIME_MAX: Duration = Duration::from_secs(5);
const REFERENCE_NAME_BYTES_MAX: usize = 1024;

/// Parsed schemas by fingerprint, and the size of their texts. It is emptied when it is full.
#[derive(Default)]
pub(super) struct Cache(Mutex<(HashMap<String, Arc<Schema>>, usize)>);

/// A schema that a client has sent.
#[derive(Clone)]
pub(super) struct Candidate {
    /// If the subject has an equivalent schema with a different text, this is that stored schema.
    pub(super) stored: Arc<Stored>,
    parsed: Arc<Schema>,
}

pub(super) struct Reading {
    pub(super) subject: String,
    pub(super) purpose: Purpose,
    pub(super) normalizes: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    /// A registration, or a check of whether one would succeed.
    Registration,
    LookUp(Deleted),
    Import,
}

/// The caller has brought the copy to the log's end.
pub(super) async fn candidate(
    registry: &Arc<Registry>,
    context: &CallContext,
    schema: Option<proto::Schema>,
    reading: Reading,
) -> Answer<Candidate> {
    let proto::Schema { format, text, references } = schema.unwrap_or_default();
    let format = match format.as_str() {
        "" => Format::Avro,
        name => Format::named(name).ok_or_else(|| {
            InvalidSchema(format!("its type {name:.40} is not AVRO, PROTOBUF or JSON"))
        })?,
    };
    if references.len() > REFERENCES_MAX {
        return Err(InvalidSchema(format!("it has more than {REFERENCES_MAX} references")).into());
    }
    let rights = registry.shared.rights(context)?;
    references.iter().try_for_each(|it| rights::check(rights, Describe, &it.subject))?;
    let (authorizer, caller) = (registry.shared.authorizer.clone(), Arc::clone(&context.caller));
    let work = move |registry: &Registry, abandoned: &Abandoned| {
        let rights = authorizer.rights_of_admitted(&caller);
        let (references, linked) = {
            let state = &registry.feed.copy().state;
            let references = resolve(state, format, references)?;
            references.iter().try_for_each(|it| rights::check_references(rights, state, it.id))?;
            let linked = state.closure(&references, REFERENCES_MAX);
            (references, linked)
        };
        let lenient = || parse(format, &text, &linked, Strictness::Lenient);
        let (parsed, flaw) = match reading.purpose {
            Purpose::Registration => match parse(format, &text, &linked, Strictness::Strict) {
                Ok(parsed) => (parsed, None),
                Err(flaw) => (lenient().map_err(|_| flaw.clone())?, Some(flaw)),
            },
            Purpose::LookUp(_) | Purpose::Import => (lenient()?, None),
        };
        let stored = Arc::new(stored(&parsed, references, reading.normalizes)?);
        let sent = Sent { format, text: &text, sources: &sources(&linked), stored: &stored };
        let known = (reading.purpose != Purpose::Import)
            .then(|| registry.version_like(&sent, &reading, rights, abandoned))
            .flatten();
        match flaw.filter(|_| known.is_none()) {
            Some(flaw) if !registry.inherits_flaw(&sent, &reading.subject, rights) => {
                Err(flaw.into())
            }
            _ => Ok(Candidate { stored: known.unwrap_or(stored), parsed: Arc::new(parsed) }),
        }
    };
    registry.off_thread(context, work).await
}

/// Soft-deleted versions are found here. A decision to register refuses them.
fn resolve(
    state: &State,
    format: Format,
    given: Vec<proto::Reference>,
) -> Result<Vec<Reference>, Refusal> {
    let mut references = Vec::<Reference>::new();
    for proto::Reference { name, subject, version } in given {
        let invalid = |why: &dyn std::fmt::Display| {
            InvalidSchema(format!("the reference {name:.200}: {why:.300}"))
        };
        if name.is_empty() || name.len() > REFERENCE_NAME_BYTES_MAX {
            return Err(invalid(&format!(
                "its name must have 1 to {REFERENCE_NAME_BYTES_MAX} bytes"
            )));
        }
        let found = Which::of(version).and_then(|which| {
            state.version(&subject, which, Deleted::shown_if(which != Which::Latest))
        });
        let (version, found) = found.map_err(|refusal| invalid(&refusal.to_string()))?;
        if state.schema(found.id).is_none_or(|it| it.format != format.name()) {
            return Err(invalid(&format!("it is not {format}")));
        }
        match references.iter().find(|it| it.name == name) {
            Some(twin) if twin.id != found.id => return Err(invalid(&"it is given twice")),
            Some(_) => {}
            None => references.push(Reference { name, subject, version, id: found.id }),
        }
    }
    Ok(references)
}

fn parse(
    format: Format,
    text: &str,
    linked: &[(String, Arc<Stored>)],
    strictness: Strictness,
) -> Result<Schema, Refusal> {
    Schema::parse(format, text, &sources(linked), strictness)
        .map_err(|invalid| InvalidSchema(invalid.0))
}

pub(super) fn sources(linked: &[(String, Arc<Stored>)]) -> Vec<Source<'_>> {
    linked.iter().map(|(name, stored)| Source { name, text: &stored.text }).collect()
}

fn stored(
    schema: &Schema,
    references: Vec<Reference>,
    normalizes: bool,
) -> Result<Stored, Refusal> {
    let (format, normalized) = (schema.format(), schema.text(Form::Normalized));
    let normalized_hash = hash(format, &normalized, &references);
    let (text, own_hash) = if normalizes {
        (normalized, normalized_hash)
    } else {
        (schema.text(Form::Stored), hash(format, &schema.text(Form::Identity), &references))
    };
    if text.len() > SCHEMA_BYTES_MAX {
        return Err(InvalidSchema(format!(
            "written out, it has more than {SCHEMA_BYTES_MAX} bytes"
        )));
    }
    Ok(Stored {
        guid: Guid(*own_hash.as_ref().first_chunk().expect("SHA-256 has 32 bytes")).to_string(),
        fingerprint: BASE64_STANDARD_NO_PAD.encode(own_hash),
        normalized_fingerprint: BASE64_STANDARD_NO_PAD.encode(normalized_hash),
        format: format.name().to_owned(),
        text,
        references,
    })
}

/// The hash is stored, so its inputs must never change.
fn hash(format: Format, form: &str, references: &[Reference]) -> Digest {
    let mut references: Vec<_> =
        references.iter().map(|it| (&it.name, &it.subject, it.version, it.id)).collect();
    references.sort_unstable();
    digest(
        &SHA256,
        &serde_json::to_vec(&(format.name(), form, references)).expect("text and numbers"),
    )
}

impl Registry {
    pub(super) fn parsed(&self, stored: &Stored) -> Result<Arc<Schema>, Refusal> {
        if let Some(schema) = self.cache.0.lock().0.get(&stored.fingerprint) {
            return Ok(Arc::clone(schema));
        }
        let format = Format::named(&stored.format);
        let format = format
            .ok_or_else(|| InvalidSchema(format!("this release cannot read {}", stored.format)))?;
        let linked = self.feed.copy().state.closure(&stored.references, REFERENCES_MAX);
        let schema = Arc::new(parse(format, &stored.text, &linked, Strictness::Lenient)?);
        let bytes =
            1000 + stored.text.len() + linked.iter().map(|(_, it)| it.text.len()).sum::<usize>();
        let mut cache = self.cache.0.lock();
        if cache.1 + bytes > CACHE_BYTES_MAX {
            *cache = Default::default();
        }
        cache.0.insert(stored.fingerprint.clone(), Arc::clone(&schema));
        cache.1 += bytes;
        Ok(schema)
    }

    /// The faults against the first of `checks` that has any. A check that cannot be completed counts as a fault too (E6).
    pub(super) async fn incompatibilities(
        self: &Arc<Self>,
        context: &CallContext,
        candidate: &Candidate,
        checks: Vec<Check>,
    ) -> Answer<Vec<proto::Incompatibility>> {
        if checks.is_empty() {
            return Ok(Vec::new());
        }
        let new = Arc::clone(&candidate.parsed);
        let work = move |registry: &Self, abandoned: &Abandoned| {
            let until = Instant::now() + CHECK_TIME_MAX;
            let is_late = || abandoned.is_so() || Instant::now() > until;
            let mut all = checks.iter().map(|check| registry.compare(&new, *check, is_late()));
            Ok(all.find(|faults| !faults.is_empty()).unwrap_or_default())
        };
        self.off_thread(context, work).await
    }

    fn compare(
        &self,
        new: &Schema,
        Check { version, id, level }: Check,
        is_late: bool,
    ) -> Vec<proto::Incompatibility> {
        let fault = |path, rule: &str, text: String| proto::Incompatibility {
            version,
            path,
            rule: rule.to_owned(),
            message: format!("against version {version}: {text}"),
        };
        if is_late {
            let text = "there are too many versions to compare; delete old ones, or use a compatibility level that is not transitive";
            return vec![fault(String::new(), "TOO_COMPLEX", text.to_owned())];
        }
        let stored = self.feed.copy().state.schema(id).cloned().unwrap_or_default();
        let old = match self.parsed(&stored) {
            Ok(old) => old,
            Err(why) => {
                return vec![fault(
                    String::new(),
                    "UNREADABLE_VERSION",
                    format!("{why}; delete that version"),
                )];
            }
        };
        let (mut budget, mut found) = (Budget::default(), Vec::new());
        if level.is_backward() {
            found.extend(new.cannot_read(&old, New::Reader, &mut budget));
        }
        if level.is_forward() {
            let forward = old.cannot_read(new, New::Writer, &mut budget).into_iter();
            found.extend(forward.filter(|it| !found.contains(it)).collect::<Vec<_>>());
        }
        found.into_iter().map(|it| fault(it.path.clone(), it.rule, it.to_string())).collect()
    }

    /// Each as a client sees it.
    pub(super) async fn shown(
        self: &Arc<Self>,
        context: &CallContext,
        all: Vec<Arc<Stored>>,
        is_serialized: bool,
    ) -> Answer<Vec<proto::Schema>> {
        let is_converted =
            move |stored: &Stored| is_serialized && stored.format == Format::Protobuf.name();
        let has_work = all.iter().any(|stored| is_converted(stored));
        let work = move |registry: &Self, abandoned: &Abandoned| {
            let one = |stored: &Arc<Stored>| {
                let descriptor =
                    is_converted(stored).then(|| registry.parsed(stored)).transpose()?;
                let text = descriptor
                    .and_then(|it| it.serialized("default"))
                    .unwrap_or_else(|| stored.text.clone());
                let references = stored.references.iter().cloned();
                let references = references.map(|Reference { name, subject, version, .. }| {
                    proto::Reference { name, subject, version }
                });
                Ok(proto::Schema {
                    format: stored.format.clone(),
                    text,
                    references: references.collect(),
                })
            };
            all.iter().take_while(|_| !abandoned.is_so()).map(one).collect()
        };
        if has_work {
            self.off_thread(context, work).await
        } else {
            work(self, &Abandoned::default())
        }
    }
}
