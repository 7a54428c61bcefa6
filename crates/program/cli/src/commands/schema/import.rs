//! `thalweg schema import`: copies another registry through its REST API, with its ids.
//!
//! ```text
//!  read all ─► reserve its ids ─► versions ─► configs ─► compare both registries ─► modes
//! ```

mod compare;
mod contents;
mod foreign;

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashSet};
use std::io::Write as _;

use serde_json::Value;
use thalweg_metadata_core::SCHEMAS_TOPIC;
use thalweg_notation::hidden;
use thalweg_proto::registry::v1 as proto;
use thalweg_registry_core::{Mode, check_subject};
use thalweg_types::TopicName;
use thalweg_types::access::Operation::{AlterConfigs, Write};

use super::arguments::Import;
use crate::client::{Failure, Server};
use crate::output;
use crate::pipes::Stdout;
use contents::{Contents, Version};
use foreign::Foreign;

/// Reports to the user what could not be imported.
#[derive(Default)]
struct Report {
    /// A mirror imports again and again, so it prints nothing.
    is_quiet: bool,
    /// What would break a program that worked with the other registry.
    failures: Vec<String>,
}

/// The result of an import.
pub(in crate::commands) struct Imported {
    pub(in crate::commands) failures: Vec<String>,
    /// The highest id, and one that can be looked up. `None` if there are no schemas.
    ids: Option<(i32, i32)>,
    version_count: usize,
    added: usize,
    mode: Mode,
}

pub(super) async fn run(server: &Server, arguments: Import) -> Result<(), Failure> {
    let Imported { failures, version_count, added, mode, .. } =
        import(server, &arguments, false).await?;
    let total = output::counted(version_count as u64, "version");
    writeln!(Stdout, "{total} there, {added} copied now; this registry is {mode}")?;
    match failures.len() {
        0 => Ok(()),
        count => Err(Failure::Incomplete(format!(
            "{count} could not be copied; to go on without them, run `thalweg schema mode --set readwrite`"
        ))),
    }
}

/// Whether the other registry may have given out an id since `last`. This takes one or two requests, and an import some for each version.
pub(in crate::commands) async fn has_new_ids(
    arguments: &Import,
    last: Option<&Imported>,
) -> Result<bool, Failure> {
    let foreign = &Foreign::new(arguments)?;
    let Some((id_max, id)) = last.and_then(|last| last.ids) else {
        let subjects = foreign.get::<Vec<String>>("/subjects?deleted=true&limit=1").await?;
        return Ok(subjects.is_none_or(|subjects| !subjects.is_empty()));
    };
    let Some(found) = foreign.get::<Value>(&format!("/schemas/ids/{id}?fetchMaxId=true")).await?
    else {
        return Ok(true);
    };
    match found["maxId"].as_i64() {
        Some(now) => Ok(now > id_max.into()),
        None => Ok(foreign
            .get::<Value>(&format!("/schemas/ids/{}", i64::from(id_max) + 1))
            .await?
            .is_some()),
    }
}

/// With `is_quiet` it prints nothing, and does not compare the two registries' answers.
pub(in crate::commands) async fn import(
    server: &Server,
    arguments: &Import,
    is_quiet: bool,
) -> Result<Imported, Failure> {
    let (foreign, mut report) =
        (&Foreign::new(arguments)?, Report { is_quiet, failures: Vec::new() });
    let contents = Contents::read(foreign).await.map_err(|failure| match failure {
        Failure::Incomplete(why) => Failure::Incomplete(format!("{why}; nothing was changed")),
        other => other,
    })?;
    // A mirror goes on with the subjects that it may copy, and reports the others.
    if !is_quiet {
        check_permissions(server, &contents).await?;
    }
    let request = proto::DescribeSettingsRequest { subject: String::new(), with_all: true };
    let present = server.answer(server.registry().describe_settings(request).await)?;
    let is_repeated = present.effective.unwrap_or_default().mode != Mode::ReadWrite.to_string();
    set_mode(server, "", Some(Mode::Import), arguments.force || is_repeated).await?;
    // A subject's own mode would stand in the way.
    for own in present.all.iter().filter(|it| !it.subject.is_empty() && !it.mode.is_empty()) {
        if contents.settings.contains_key(&own.subject) {
            set_mode(server, &own.subject, None, false).await?;
        }
    }
    // Records also carry the ids of schemas that are left out, were deleted for good, or come after an interruption.
    let mut reserved = Ok(());
    if contents.id_max > 0 {
        let request = proto::ReserveIdsRequest { max_id: contents.id_max };
        reserved = refusal(server.answer(server.registry().reserve_ids(request).await).map(drop))?;
    }

    let conflicts = conflicts(server, &contents, arguments.accept_data_loss, &report).await?;
    let (mut copied, mut added) = (Vec::new(), 0);
    for version in &contents.versions {
        if let Some(own) = conflicts
            .iter()
            .find(|own| (&own.subject, own.version) == (&version.subject, version.version))
        {
            let reason = format!(
                "it has the id {} there, but {} here; `thalweg schema import --from URL --accept-data-loss` replaces the one here",
                version.id, own.id
            );
            report.fail(&version.to_string(), &reason);
            continue;
        }
        let is_new = copy(server, version, arguments.drop_metadata).await;
        if let Some(is_new) = report.check(&version.to_string(), is_new)? {
            added += usize::from(is_new);
            copied.push(version);
        }
    }
    if let Err(why) = reserved
        && copied.iter().map(|it| it.id).max().unwrap_or(0) < contents.id_max
    {
        report.fail(&format!("the ids up to {}", contents.id_max), &why);
    }
    copy_configs(server, &contents, &mut report).await?;
    if !is_quiet {
        compare::run(server, foreign, &contents, &copied, &mut report).await?;
    }

    copy_modes(server, &contents, arguments.finish && report.failures.is_empty(), &mut report)
        .await?;
    let mode = if arguments.finish && report.failures.is_empty() {
        Mode::ReadWrite
    } else {
        Mode::ReadOnly
    };
    set_mode(server, "", Some(mode), false).await?;
    let ids = contents.versions.iter().map(|it| (contents.id_max, it.id)).max();
    Ok(Imported {
        failures: report.failures,
        ids,
        version_count: contents.versions.len(),
        added,
        mode,
    })
}

/// The versions here that have another id there, as when both registries have taken schemas. With `deletes`, none is left.
async fn conflicts(
    server: &Server,
    contents: &Contents,
    deletes: bool,
    report: &Report,
) -> Result<Vec<proto::SubjectVersion>, Failure> {
    let request = proto::ListVersionsRequest { include_deleted: true, ..Default::default() };
    let mut own = server.answer(server.registry().list_versions(request).await)?.versions;
    let ids =
        BTreeMap::from_iter(contents.versions.iter().map(|it| ((&it.subject, it.version), it.id)));
    own.retain(|it| ids.get(&(&it.subject, it.version)).is_some_and(|id| *id != it.id));
    if !deletes {
        return Ok(own);
    }
    // A schema refers only to older ones, and must go before them.
    own.sort_by_key(|it| Reverse(it.id));
    for proto::SubjectVersion { subject, version, id, deleted, .. } in own {
        for permanent in [false, true].into_iter().skip(deleted.into()) {
            let request =
                proto::DeleteVersionsRequest { subject: subject.clone(), version, permanent };
            server.answer(server.registry().delete_versions(request).await)?;
        }
        report.note(
            &format!("version {version} of {subject}"),
            &format!("the one with the id {id} is deleted"),
        );
    }
    Ok(Vec::new())
}

/// Whether it was new.
async fn copy(server: &Server, found: &Version, drops_metadata: bool) -> Result<bool, Failure> {
    let left_out =
        Vec::from_iter(found.unsupported().filter(|name| !drops_metadata || *name != "metadata"));
    if !left_out.is_empty() {
        let cure = if left_out == ["metadata"] {
            "; --drop-metadata copies the schema without its metadata"
        } else {
            ""
        };
        let names = left_out.join(" and ");
        return Err(Failure::Found(format!(
            "it has {names}, which this registry does not support{cure}"
        )));
    }
    let request = proto::RegisterSchemaRequest {
        subject: found.subject.clone(),
        schema: Some(found.schema()),
        imported: Some(proto::SubjectVersion {
            id: found.id,
            version: found.version,
            guid: found.guid.clone().unwrap_or_default(),
            deleted: found.is_deleted,
            ..Default::default()
        }),
        ..Default::default()
    };
    Ok(server.answer(server.registry().register_schema(request).await)?.added)
}

/// An import that fails half way leaves this registry read-only.
async fn check_permissions(server: &Server, contents: &Contents) -> Result<(), Failure> {
    if server.is_unlimited().await {
        return Ok(());
    }
    let written = contents.versions.iter().map(|it| (Write, &it.subject));
    let configured = contents.settings.keys().map(|subject| (AlterConfigs, subject));
    let mut asked = HashSet::new();
    for (operation, subject) in written.chain(configured) {
        let topic = subject.strip_suffix("-value").or_else(|| subject.strip_suffix("-key"));
        let topic = topic.filter(|it| TopicName::new(it).is_ok()).unwrap_or(SCHEMAS_TOPIC);
        if asked.insert((operation, topic))
            && let Some(why) = server.refusal(operation.on_topic(topic)).await?
        {
            return Err(Failure::Incomplete(format!("nothing was changed: {why}")));
        }
    }
    Ok(())
}

async fn copy_configs(
    server: &Server,
    contents: &Contents,
    report: &mut Report,
) -> Result<(), Failure> {
    for (subject, settings) in &contents.settings {
        let what = format!("the config of {}", named(subject));
        // Each has a call of its own, so that one that is refused does not take the other along.
        let change = proto::AlterSettingsRequest { subject: subject.clone(), ..Default::default() };
        let level = Some(settings.level.clone().unwrap_or_default());
        let normalize = Some(settings.normalize.map(|it| it.to_string()).unwrap_or_default());
        for (request, is_set) in [
            (proto::AlterSettingsRequest { level, ..change.clone() }, settings.level.is_some()),
            (proto::AlterSettingsRequest { normalize, ..change }, settings.normalize.is_some()),
        ] {
            // A subject that cannot exist here has nothing to unset.
            if !is_set && !subject.is_empty() && check_subject(subject).is_err() {
                continue;
            }
            if report
                .check(&what, server.answer(server.registry().alter_settings(request).await))?
                .is_none()
            {
                break;
            }
        }
        if settings.normalize == Some(true) {
            report.note(&what, "it has normalize, so schemas are normalized here too");
        }
        for name in settings.unsupported() {
            report.fail(&what, &format!("it has {name}, which this registry does not support"));
        }
    }
    for (alias, subject) in &contents.aliases {
        report.fail(
            alias,
            &format!("it is an alias of {subject}, which this registry does not support"),
        );
    }
    Ok(())
}

/// The global mode is not copied, because the other registry is usually read-only for the move.
async fn copy_modes(
    server: &Server,
    contents: &Contents,
    is_finished: bool,
    report: &mut Report,
) -> Result<(), Failure> {
    for (subject, settings) in &contents.settings {
        let Some(name) = &settings.mode else { continue };
        let what = format!("the mode {name} of {}", named(subject));
        match name.parse() {
            Ok(Mode::ReadWrite) if subject.is_empty() || !is_finished => {}
            _ if subject.is_empty() => report.note(&what, "it is not copied"),
            // Any mode but read-only would let the subject take a new schema before the import has finished.
            Ok(mode) if is_finished || mode == Mode::ReadOnly => {
                report.check(&what, set_mode(server, subject, Some(mode), true).await)?;
            }
            Ok(_) => report.note(&what, "only an import that finishes copies it"),
            Err(_) => report.fail(&what, "this registry does not support it"),
        }
    }
    Ok(())
}

pub(in crate::commands) async fn set_mode(
    server: &Server,
    subject: &str,
    mode: Option<Mode>,
    force: bool,
) -> Result<(), Failure> {
    let (subject, mode) =
        (subject.to_owned(), Some(mode.map(|it| it.to_string()).unwrap_or_default()));
    let request = proto::AlterSettingsRequest { subject, mode, force, ..Default::default() };
    server.answer(server.registry().alter_settings(request).await).map(drop)
}

fn named(subject: &str) -> &str {
    if subject.is_empty() { "all subjects" } else { subject }
}

/// The inner error is a refusal of one thing. Any other failure ends the import.
fn refusal<T>(result: Result<T, Failure>) -> Result<Result<T, String>, Failure> {
    match result {
        Ok(it) => Ok(Ok(it)),
        Err(Failure::Refused { error, .. }) if !error.retriable => Ok(Err(error.message)),
        Err(Failure::Found(reason)) => Ok(Err(reason)),
        Err(other) => Err(other),
    }
}

impl Report {
    fn note(&self, what: &str, reason: &str) {
        if !self.is_quiet {
            eprintln!("thalweg: {}", hidden::escaped(&format!("{what}: {reason}"), &[]));
        }
    }

    fn fail(&mut self, what: &str, reason: &str) {
        self.note(what, reason);
        self.failures.push(format!("{what}: {reason}"));
    }

    /// `None` if it was refused.
    fn check<T>(&mut self, what: &str, result: Result<T, Failure>) -> Result<Option<T>, Failure> {
        Ok(refusal(result)?.inspect_err(|reason| self.fail(what, reason)).ok())
    }
}
