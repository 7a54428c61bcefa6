//! The whole contents of another registry. A JSON member that is not understood is kept, so that it can be reported.

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use thalweg_proto::registry::v1 as proto;
use thalweg_registry_core::STATE_BYTES_MAX;
use thalweg_registry_core::confluent::{changes_nothing, unqualified};

use super::foreign::{Foreign, encoded};
use crate::client::Failure;

/// Of a list that comes in pages. With the largest schemas, a page of them still fits a response.
const PAGE_LENGTH: usize = 50;
/// They say when or how a version was stored, and not what it means.
const BOOKKEEPING: [&str; 4] = ["ts", "deleted", "createdAt", "updatedAt"];

type Members = BTreeMap<String, Value>;

#[derive(Default)]
pub(super) struct Contents {
    /// Each after those that it refers to.
    pub(super) versions: Vec<Version>,
    /// Of every subject. The global ones have an empty name.
    pub(super) settings: BTreeMap<String, Settings>,
    /// Each alias with the subject that it stands for.
    pub(super) aliases: BTreeMap<String, String>,
    /// The highest schema id. It includes permanently deleted schemas if the registry reports them.
    pub(super) id_max: i32,
}

#[derive(Deserialize, derive_more::Display)]
#[serde(rename_all = "camelCase")]
#[display("version {version} of {subject}")]
pub(super) struct Version {
    pub(super) subject: String,
    pub(super) version: i32,
    pub(super) id: i32,
    #[serde(rename = "schema")]
    pub(super) text: String,
    pub(super) guid: Option<String>,
    schema_type: Option<String>,
    references: Option<Vec<Reference>>,
    #[serde(skip)]
    pub(super) is_deleted: bool,
    #[serde(flatten)]
    rest: Members,
}

#[derive(Deserialize)]
struct Reference {
    name: String,
    subject: String,
    version: i32,
}

#[derive(Default, Deserialize)]
pub(super) struct Settings {
    #[serde(rename = "compatibilityLevel", alias = "compatibility")]
    pub(super) level: Option<String>,
    pub(super) normalize: Option<bool>,
    #[serde(skip)]
    pub(super) mode: Option<String>,
    #[serde(flatten)]
    rest: Members,
}

/// An item of `/schemas`.
#[derive(PartialEq, Eq, PartialOrd, Ord, Deserialize)]
struct Aliased {
    subject: String,
    aliases: Option<Vec<String>>,
}

impl Contents {
    pub(super) async fn read(foreign: &Foreign) -> Result<Self, Failure> {
        let (mut contents, mut bytes) = (Self::default(), 0);
        let subjects =
            pages::<String>(foreign, "/subjects?deleted=true").await?.ok_or_else(|| {
                Failure::Usage("--from has no /subjects, so it is not a schema registry".to_owned())
            })?;
        contents.read_settings(foreign, "").await?;
        for subject in subjects {
            let path = format!("/subjects/{}/versions", encoded(&subject));
            let all: Vec<i32> =
                foreign.get(&format!("{path}?deleted=true")).await?.unwrap_or_default();
            // Read second, so that a version that is added meanwhile does not look deleted.
            let live: BTreeSet<i32> = foreign.get(&path).await?.unwrap_or_default();
            for number in all {
                let Some(found) =
                    foreign.get::<Version>(&format!("{path}/{number}?deleted=true")).await?
                else {
                    continue;
                };
                bytes += found.text.len() + size_of::<Version>();
                if bytes > 4 * STATE_BYTES_MAX {
                    return Err(too_much());
                }
                contents.versions.push(Version { is_deleted: !live.contains(&number), ..found });
            }
            contents.read_settings(foreign, &subject).await?;
        }
        // An alias is not among the subjects.
        let listed = pages::<Aliased>(foreign, "/schemas?aliases=true&latestOnly=true").await?;
        for Aliased { subject, aliases } in listed.unwrap_or_default() {
            contents.aliases.extend(aliases.into_iter().flatten().map(|it| (it, subject.clone())));
        }
        if let Some(Version { id, subject, .. }) = contents.versions.iter().max_by_key(|it| it.id) {
            let path = format!("/schemas/ids/{id}?fetchMaxId=true&subject={}", encoded(subject));
            let found: Value = foreign.get(&path).await?.unwrap_or_default();
            contents.id_max = (*id).max(i32::deserialize(&found["maxId"]).unwrap_or(0));
        }
        contents.versions = references_first(contents.versions);
        Ok(contents)
    }

    async fn read_settings(&mut self, foreign: &Foreign, subject: &str) -> Result<(), Failure> {
        let path =
            |route| format!("/{route}/{}", encoded(subject)).trim_end_matches('/').to_owned();
        let config: Settings = foreign.get(&path("config")).await?.unwrap_or_default();
        let mode: Value = foreign.get(&path("mode")).await?.unwrap_or_default();
        let mode = mode["mode"].as_str().map(str::to_owned);
        self.settings.insert(subject.to_owned(), Settings { mode, ..config });
        Ok(())
    }
}

/// A registry may silently truncate a long list, and an old one ignores paging and sends everything.
async fn pages<T: DeserializeOwned + Ord>(
    foreign: &Foreign,
    path: &str,
) -> Result<Option<BTreeSet<T>>, Failure> {
    let mut all = BTreeSet::new();
    loop {
        let known = all.len();
        let page = format!("{path}&offset={known}&limit={PAGE_LENGTH}");
        let Some(page) = foreign.get::<Vec<T>>(&page).await? else {
            return Ok((known > 0).then_some(all));
        };
        all.extend(page);
        match all.len() {
            same if same == known => return Ok(Some(all)),
            count if count > STATE_BYTES_MAX / 100 => return Err(too_much()),
            _ => {}
        }
    }
}

fn too_much() -> Failure {
    Failure::Incomplete("the other registry holds more than this one can".to_owned())
}

/// A version whose references never come is put last, and then refused.
fn references_first(mut waiting: Vec<Version>) -> Vec<Version> {
    waiting.sort_by_key(|it| it.id);
    let (mut ordered, mut placed) = (Vec::new(), BTreeSet::new());
    loop {
        let count = ordered.len();
        ordered.extend(waiting.extract_if(.., |it| {
            it.references().all(|it| placed.contains(&(it.subject, it.version)))
                && placed.insert((it.subject.clone(), it.version))
        }));
        if ordered.len() == count {
            ordered.append(&mut waiting);
            return ordered;
        }
    }
}

fn meaningful(members: &Members) -> impl Iterator<Item = &str> {
    members.iter().filter(|(name, value)| !changes_nothing(name, value)).map(|(name, _)| &**name)
}

impl Version {
    pub(super) fn unsupported(&self) -> impl Iterator<Item = &str> {
        meaningful(&self.rest).filter(|name| !BOOKKEEPING.contains(name))
    }

    pub(super) fn schema(&self) -> proto::Schema {
        let format = self.schema_type.clone().unwrap_or_default();
        proto::Schema { format, text: self.text.clone(), references: self.references().collect() }
    }

    fn references(&self) -> impl Iterator<Item = proto::Reference> {
        self.references.iter().flatten().map(|Reference { name, subject, version }| {
            proto::Reference {
                name: name.clone(),
                subject: unqualified(subject).to_owned(),
                version: *version,
            }
        })
    }
}

impl Settings {
    pub(super) fn unsupported(&self) -> impl Iterator<Item = &str> {
        meaningful(&self.rest)
    }
}

/// A schema as the body of a request.
pub(super) fn body(proto::Schema { format, text, references }: &proto::Schema) -> Value {
    let one = |it: &proto::Reference| json!({ "name": it.name, "subject": it.subject, "version": it.version });
    let mut body = json!({ "schema": text });
    // A registry from before Protobuf and references refuses members that it does not know.
    if !format.is_empty() {
        body["schemaType"] = format.as_str().into();
    }
    if !references.is_empty() {
        body["references"] = references.iter().map(one).collect();
    }
    body
}
