//! `thalweg schema import`: copies another registry through its REST API, with its ids.

mod foreign;

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write as _;

use serde::Deserialize;
use serde_json::Value;
use thalweg_notation::hidden;
use thalweg_proto::registry::v1 as proto;
use thalweg_registry_core::{Mode, STATE_BYTES_MAX};

use crate::arguments::schema::Import;
use crate::client::{Failure, Server, output};
use crate::pipes::Stdout;
use foreign::{Foreign, encoded};

/// All that is copied.
#[derive(Default)]
struct Stock {
    versions: Vec<Version>,
    /// By subject; the global one has an empty name.
    levels: BTreeMap<String, String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Version {
    subject: String,
    version: i32,
    id: i32,
    schema: String,
    guid: Option<String>,
    schema_type: Option<String>,
    references: Option<Vec<Reference>>,
    #[serde(default)]
    metadata: Value,
    #[serde(default)]
    rule_set: Value,
    #[serde(skip)]
    is_deleted: bool,
}

#[derive(Deserialize)]
struct Reference {
    name: String,
    subject: String,
    version: i32,
}

pub(super) async fn run(server: &Server, arguments: Import) -> Result<(), Failure> {
    let stock = Stock::read(&mut Foreign::new(&arguments)?).await?;
    let present =
        server.registry().describe_settings(proto::DescribeSettingsRequest::default()).await;
    let is_repeated =
        server.answer(present)?.effective.unwrap_or_default().mode != Mode::ReadWrite.to_string();
    set_mode(server, Mode::Import, arguments.force || is_repeated).await?;
    let (total, mut added, mut failed) = (stock.versions.len(), 0, 0);
    for version in references_first(stock.versions) {
        let what = format!("version {} of {}", version.version, version.subject);
        match import(server, version).await {
            Ok(is_new) => added += usize::from(is_new),
            Err(failure) => failed += tell(&what, failure)?,
        }
    }
    for (subject, level) in stock.levels {
        let request = proto::AlterSettingsRequest {
            subject: subject.clone(),
            level: Some(level),
            ..Default::default()
        };
        if let Err(failure) = server.answer(server.registry().alter_settings(request).await) {
            failed += tell(&format!("the level of {subject}"), failure)?;
        }
    }
    let mode = if arguments.finish && failed == 0 { Mode::ReadWrite } else { Mode::ReadOnly };
    set_mode(server, mode, false).await?;
    writeln!(
        Stdout,
        "{} there, {added} copied now; this registry is {mode}",
        output::counted(total as u64, "version")
    )?;
    match failed {
        0 => Ok(()),
        _ => Err(Failure::Incomplete(format!(
            "{failed} could not be copied; to go on without them, run `thalweg schema mode --set readwrite`"
        ))),
    }
}

/// Counts a refusal of one thing. Any other failure ends the import.
fn tell(what: &str, failure: Failure) -> Result<usize, Failure> {
    let reason = match failure {
        Failure::Refused { error, .. } if !error.retriable => error.message,
        Failure::Found(reason) => reason,
        other => return Err(other),
    };
    eprintln!("thalweg: {}", hidden::escaped(&format!("{what}: {reason}"), &[]));
    Ok(1)
}

async fn set_mode(server: &Server, mode: Mode, force: bool) -> Result<(), Failure> {
    let request =
        proto::AlterSettingsRequest { mode: Some(mode.to_string()), force, ..Default::default() };
    server.answer(server.registry().alter_settings(request).await).map(drop)
}

/// Whether it was new.
async fn import(server: &Server, found: Version) -> Result<bool, Failure> {
    for (name, value) in [("metadata", &found.metadata), ("a ruleSet", &found.rule_set)] {
        if has_content(value) {
            return Err(Failure::Found(format!(
                "it has {name}, which this registry does not support"
            )));
        }
    }
    let Version { subject, version, id, schema, guid, schema_type, references, is_deleted, .. } =
        found;
    let references = references.into_iter().flatten();
    let references = references.map(|Reference { name, subject, version }| proto::Reference {
        name,
        subject,
        version,
    });
    let request = proto::RegisterSchemaRequest {
        subject,
        schema: Some(proto::Schema {
            format: schema_type.unwrap_or_default(),
            text: schema,
            references: references.collect(),
        }),
        normalize: false,
        imported: Some(proto::SubjectVersion {
            id,
            version,
            guid: guid.unwrap_or_default(),
            deleted: is_deleted,
            ..Default::default()
        }),
    };
    Ok(server.answer(server.registry().register_schema(request).await)?.added)
}

fn has_content(value: &Value) -> bool {
    match value {
        Value::Null => false,
        Value::Array(items) => !items.is_empty(),
        Value::Object(members) => members.values().any(has_content),
        _ => true,
    }
}

/// A version whose references never come is put last, and then refused.
fn references_first(mut waiting: Vec<Version>) -> Vec<Version> {
    waiting.sort_by_key(|it| it.id);
    let (mut ordered, mut placed) = (Vec::new(), BTreeSet::new());
    loop {
        let count = ordered.len();
        ordered.extend(waiting.extract_if(.., |it| {
            let mut references = it.references.iter().flatten();
            references.all(|it| placed.contains(&(it.subject.clone(), it.version)))
                && placed.insert((it.subject.clone(), it.version))
        }));
        if ordered.len() == count {
            ordered.append(&mut waiting);
            return ordered;
        }
    }
}

impl Stock {
    async fn read(foreign: &mut Foreign) -> Result<Self, Failure> {
        let (mut stock, mut bytes) = (Self::default(), 0);
        let subjects: Option<Vec<String>> = foreign.get("/subjects?deleted=true").await?;
        let subjects = subjects.ok_or_else(|| {
            Failure::Usage("--from has no /subjects, so it is no schema registry".to_owned())
        })?;
        stock.read_level(foreign, "").await?;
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
                bytes += found.schema.len() + size_of::<Version>();
                if bytes > 4 * STATE_BYTES_MAX {
                    return Err(Failure::Incomplete(
                        "the other registry holds more than this one can".to_owned(),
                    ));
                }
                stock.versions.push(Version { is_deleted: !live.contains(&number), ..found });
            }
            stock.read_level(foreign, &subject).await?;
        }
        Ok(stock)
    }

    async fn read_level(&mut self, foreign: &mut Foreign, subject: &str) -> Result<(), Failure> {
        let path = format!("/config/{}", encoded(subject));
        let config: Value = foreign.get(path.trim_end_matches('/')).await?.unwrap_or_default();
        self.levels.extend(
            config["compatibilityLevel"]
                .as_str()
                .map(|level| (subject.to_owned(), level.to_owned())),
        );
        Ok(())
    }
}
