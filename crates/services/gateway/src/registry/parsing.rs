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
use thalweg_schema::framing::Guid;
use thalweg_schema::limits::{Budget, REFERENCES_MAX, SCHEMA_BYTES_MAX};
use thalweg_schema::{Form, Format, New, Schema, Source, Strictness};
use thalweg_types::access::Operation::Describe;

use super::matching::Sent;
use super::{Answer, Call, Registry, rights};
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
pub(super) struct Candidate {
    pub(super) subject: String,
    /// The request or the subject's settings ask for it.
    pub(super) normalizes: bool,
    /// If the subject has an equivalent schema with a different text, this is that stored schema.
    pub(super) stored: Arc<Stored>,
    parsed: Arc<Schema>,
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
    call: Call<'_>,
    subject: &str,
    schema: Option<proto::Schema>,
    purpose: Purpose,
    normalize: bool,
) -> Answer<Candidate> {
    // An imported schema keeps the text that its id had.
    let normalizes =
        normalize || purpose != Purpose::Import && call.registry.state().normalizes(subject);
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
    let rights = call.rights()?;
    references.iter().try_for_each(|it| rights::check(rights, Describe, &it.subject))?;
    let (subject, caller) = (subject.to_owned(), Arc::clone(&call.context.caller));
    let work = move |registry: &Registry, abandoned: &Abandoned| {
        let rights = registry.shared.authorizer.rights_of_admitted(&caller);
        let (references, linked) = {
            let state = &registry.state();
            let references = resolve(state, format, references)?;
            references.iter().try_for_each(|it| rights::check_references(rights, state, it.id))?;
            let linked = state.closure(&references, REFERENCES_MAX);
            (references, linked)
        };
        let lenient = || parse(format, &text, &linked, Strictness::Lenient);
        let (parsed, flaw) = match purpose {
            Purpose::Registration => match parse(format, &text, &linked, Strictness::Strict) {
                Ok(parsed) => (parsed, None),
                Err(flaw) => (lenient().map_err(|_| flaw.clone())?, Some(flaw)),
            },
            Purpose::LookUp(_) | Purpose::Import => (lenient()?, None),
        };
        let stored = Arc::new(stored(&parsed, references, normalizes)?);
        let sources = &sources(&linked);
        let sent =
            Sent { subject: &subject, rights, format, text: &text, sources, stored: &stored };
        let known = registry.version_like(&sent, purpose, normalizes, abandoned);
        if let Some(flaw) = flaw.filter(|_| known.is_none() && !registry.inherits_flaw(&sent)) {
            return Err(flaw.into());
        }
        Ok(Candidate { subject, normalizes, stored: known.unwrap_or(stored), parsed })
    };
    call.off_thread(work).await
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
            let why = format!("its name must have 1 to {REFERENCE_NAME_BYTES_MAX} bytes");
            return Err(invalid(&why));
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
) -> Result<Arc<Schema>, Refusal> {
    let parsed = Schema::parse(format, text, &sources(linked), strictness);
    parsed.map(Arc::new).map_err(|invalid| InvalidSchema(invalid.0))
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
        let why = format!("written out, it has more than {SCHEMA_BYTES_MAX} bytes");
        return Err(InvalidSchema(why));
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
    let json = serde_json::to_vec(&(format.name(), form, references)).expect("text and numbers");
    digest(&SHA256, &json)
}

impl Registry {
    pub(super) fn parsed(&self, stored: &Stored) -> Result<Arc<Schema>, Refusal> {
        if let Some(schema) = self.cache.0.lock().0.get(&stored.fingerprint) {
            return Ok(Arc::clone(schema));
        }
        let format = Format::named(&stored.format);
        let format = format
            .ok_or_else(|| InvalidSchema(format!("this release cannot read {}", stored.format)))?;
        let linked = self.state().closure(&stored.references, REFERENCES_MAX);
        let schema = parse(format, &stored.text, &linked, Strictness::Lenient)?;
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
        let old = match self.parsed(&self.stored(id)) {
            Ok(old) => old,
            Err(why) => {
                let text = format!("{why}; delete that version");
                return vec![fault(String::new(), "UNREADABLE_VERSION", text)];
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
}

/// The faults against the first of `checks` that has any. A check that cannot be completed counts as a fault too (E6).
pub(super) async fn incompatibilities(
    call: Call<'_>,
    candidate: &Candidate,
    checks: Vec<Check>,
) -> Answer<Vec<proto::Incompatibility>> {
    if checks.is_empty() {
        return Ok(Vec::new());
    }
    let new = Arc::clone(&candidate.parsed);
    let work = move |registry: &Registry, abandoned: &Abandoned| {
        let until = Instant::now() + CHECK_TIME_MAX;
        let is_late = || abandoned.is_so() || Instant::now() > until;
        let mut all = checks.iter().map(|check| registry.compare(&new, *check, is_late()));
        Ok(all.find(|faults| !faults.is_empty()).unwrap_or_default())
    };
    call.off_thread(work).await
}

/// Each as a client sees it.
pub(super) async fn shown(
    call: Call<'_>,
    all: Vec<Arc<Stored>>,
    is_serialized: bool,
) -> Answer<Vec<proto::Schema>> {
    let is_converted =
        move |stored: &Stored| is_serialized && stored.format == Format::Protobuf.name();
    let has_work = all.iter().any(|stored| is_converted(stored));
    let work = move |registry: &Registry, abandoned: &Abandoned| {
        let reference =
            |Reference { name, subject, version, .. }| proto::Reference { name, subject, version };
        let one = |stored: &Arc<Stored>| {
            let parsed = is_converted(stored).then(|| registry.parsed(stored)).transpose()?;
            let serialized = parsed.and_then(|it| it.serialized("default"));
            Ok(proto::Schema {
                format: stored.format.clone(),
                text: serialized.unwrap_or_else(|| stored.text.clone()),
                references: stored.references.iter().cloned().map(reference).collect(),
            })
        };
        all.iter().take_while(|_| !abandoned.is_so()).map(one).collect()
    };
    if has_work { call.off_thread(work).await } else { work(call.registry, &Abandoned::default()) }
}
