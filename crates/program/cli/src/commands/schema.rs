//! `thalweg schema`: list, show, add, check, delete, level, mode, normalize, skip-ids and import.

pub(crate) mod arguments;
pub(super) mod import;

use std::io::Write as _;
use std::path::Path;

use serde_json::{Value, json};
use thalweg_doctor::View;
use thalweg_notation::hidden;
use thalweg_proto::registry::v1 as proto;
use thalweg_schema::Format;
use thalweg_schema::limits::SCHEMA_BYTES_MAX;

use crate::arguments::OutputFormat;
use crate::arguments::values::Bootstrap;
use crate::client::{Failure, Server};
use crate::output;
use crate::pipes::Stdout;
use arguments::{Candidate, Schema};

pub(crate) async fn run(bootstrap: &Bootstrap, command: Schema) -> Result<(), Failure> {
    let server = &Server::at(bootstrap)?;
    let change = |set: Option<String>, unset: bool| set.or_else(|| unset.then(String::new));
    match command {
        Schema::List { subject: None, deleted, output } => {
            subjects(server, deleted, output.format).await
        }
        Schema::List { subject: Some(subject), deleted, output } => {
            let request = proto::ListVersionsRequest {
                subject,
                include_deleted: deleted,
                ..Default::default()
            };
            let versions = server.answer(server.registry().list_versions(request).await)?.versions;
            let state = |it: &proto::SubjectVersion| if it.deleted { "deleted" } else { "live" };
            let rows = versions.iter().map(|it| {
                vec![
                    it.version.to_string(),
                    it.id.to_string(),
                    it.guid.clone(),
                    state(it).to_owned(),
                ]
            });
            let facts: Vec<_> = versions.iter().map(facts).collect();
            Ok(output::write(
                output.format,
                &facts,
                &["version", "id", "guid", "state"],
                rows.collect(),
            )?)
        }
        Schema::Show { subject, version, id, output } => {
            show(server, subject, version, id, output.format).await
        }
        Schema::Add { candidate, normalize } => add(server, candidate, normalize).await,
        Schema::Check(candidate) => check(server, candidate).await,
        Schema::Delete { subject, version, permanent, output } => {
            let request = proto::DeleteVersionsRequest {
                subject: subject.clone(),
                version: version.unwrap_or(0),
                permanent,
            };
            let versions =
                server.answer(server.registry().delete_versions(request).await)?.versions;
            let result = if permanent { "removed" } else { "soft-deleted" };
            let rows =
                versions.iter().map(|it| vec![subject.clone(), it.to_string(), result.to_owned()]);
            let facts = json!({ "subject": subject, "versions": versions, "result": result });
            Ok(output::write(
                output.format,
                &facts,
                &["subject", "version", "result"],
                rows.collect(),
            )?)
        }
        Schema::Level(it) => {
            let (subject, level) =
                (it.subject.unwrap_or_default(), change(it.set.map(|it| it.to_string()), it.unset));
            settings(
                server,
                proto::AlterSettingsRequest { subject, level, ..Default::default() },
                it.output.format,
            )
            .await
        }
        Schema::Mode(it) => {
            let (subject, mode) =
                (it.subject.unwrap_or_default(), change(it.set.map(|it| it.to_string()), it.unset));
            settings(
                server,
                proto::AlterSettingsRequest { subject, mode, ..Default::default() },
                it.output.format,
            )
            .await
        }
        Schema::Normalize(it) => {
            let (subject, normalize) =
                (it.subject.unwrap_or_default(), change(it.set.map(|it| it.to_string()), it.unset));
            let request = proto::AlterSettingsRequest { subject, normalize, ..Default::default() };
            settings(server, request, it.output.format).await
        }
        Schema::SkipIds { to } => {
            let request = proto::ReserveIdsRequest { max_id: to.unwrap_or(0) };
            let id = server.answer(server.registry().reserve_ids(request).await)?.max_id;
            Ok(writeln!(Stdout, "new schemas get ids above {id}")?)
        }
        Schema::Import(arguments) => import::run(server, arguments).await,
    }
}

async fn subjects(
    server: &Server,
    include_deleted: bool,
    format: OutputFormat,
) -> Result<(), Failure> {
    let request = proto::ListSubjectsRequest { prefix: String::new(), include_deleted };
    let (mut facts, mut rows) = (Vec::new(), Vec::new());
    let listed = server.answer(server.registry().list_subjects(request).await)?;
    server.tell_gap(View::of(listed.filtered), "subjects");
    for subject in listed.subjects {
        let proto::Subject { name, version_count, version, id, format, level, deleted } = subject;
        facts.push(json!({
            "subject": name, "type": format, "versions": version_count, "latest_version": version,
            "latest_id": id, "level": level, "deleted": deleted,
        }));
        let latest = if deleted { "deleted".to_owned() } else { version.to_string() };
        rows.push(vec![name, format, version_count.to_string(), latest, id.to_string(), level]);
    }
    Ok(output::write(
        format,
        &facts,
        &["subject", "type", "versions", "latest", "id", "level"],
        rows,
    )?)
}

async fn show(
    server: &Server,
    subject: Option<String>,
    version: Option<i32>,
    id: Option<i32>,
    format: OutputFormat,
) -> Result<(), Failure> {
    let found = match (id, subject.unwrap_or_default()) {
        (Some(id), _) => {
            let request = proto::GetSchemaRequest { id, with_uses: true, ..Default::default() };
            let mut found = server.answer(server.registry().get_schema(request).await)?;
            proto::SubjectVersion { schema: found.schema, ..found.uses.pop().unwrap_or_default() }
        }
        (None, subject) => {
            let (include_deleted, version) = (version.is_some(), version.unwrap_or(-1));
            let request = proto::ListVersionsRequest {
                subject,
                version,
                include_deleted,
                with_schemas: true,
                ..Default::default()
            };
            server
                .answer(server.registry().list_versions(request).await)?
                .versions
                .pop()
                .unwrap_or_default()
        }
    };
    if format == OutputFormat::Json {
        return Ok(output::write_json(&facts(&found))?);
    }
    let proto::Schema { format, text, .. } = found.schema.unwrap_or_default();
    let indented = Format::named(&format).map(|format| format.indent(&text)).unwrap_or(text);
    Ok(Stdout.write_all(hidden::escaped(&indented, &['\n']).as_bytes())?)
}

async fn add(server: &Server, candidate: Candidate, normalize: bool) -> Result<(), Failure> {
    let schema = Some(read(&candidate)?);
    let request = proto::RegisterSchemaRequest {
        subject: candidate.subject,
        schema,
        normalize,
        ..Default::default()
    };
    let registered = server.answer(server.registry().register_schema(request).await)?;
    let proto::SubjectVersion { subject, version, id, guid, .. } =
        registered.version.unwrap_or_default();
    let result = if registered.added { "added" } else { "unchanged" };
    let facts =
        json!({ "subject": subject, "version": version, "id": id, "guid": guid, "result": result });
    let row = vec![subject, version.to_string(), id.to_string(), result.to_owned()];
    Ok(output::write(
        candidate.output.format,
        &facts,
        &["subject", "version", "id", "result"],
        vec![row],
    )?)
}

async fn check(server: &Server, candidate: Candidate) -> Result<(), Failure> {
    let request = proto::CheckSchemaRequest {
        subject: candidate.subject.clone(),
        schema: Some(read(&candidate)?),
        ..Default::default()
    };
    let proto::CheckSchemaResponse { level, incompatibilities } =
        server.answer(server.registry().check_schema(request).await)?;
    let fact = |it: &proto::Incompatibility| json!({ "version": it.version, "path": it.path, "rule": it.rule, "message": it.message });
    match candidate.output.format {
        OutputFormat::Json => {
            let faults: Vec<_> = incompatibilities.iter().map(fact).collect();
            output::write_json(
                &json!({ "compatible": faults.is_empty(), "level": level, "incompatibilities": faults }),
            )?;
        }
        OutputFormat::Table if incompatibilities.is_empty() => {
            writeln!(Stdout, "compatible at level {level}")?
        }
        OutputFormat::Table => {
            incompatibilities
                .iter()
                .try_for_each(|it| writeln!(Stdout, "{}", hidden::escaped(&it.message, &[])))?;
        }
    }
    if incompatibilities.is_empty() {
        Ok(())
    } else {
        Err(Failure::Found(format!(
            "{} would refuse this schema at level {level}",
            candidate.subject
        )))
    }
}

/// Alters them if the request changes any, and shows all.
async fn settings(
    server: &Server,
    change: proto::AlterSettingsRequest,
    format: OutputFormat,
) -> Result<(), Failure> {
    let subject = change.subject.clone();
    if change.level.is_some() || change.mode.is_some() || change.normalize.is_some() {
        server.answer(server.registry().alter_settings(change).await)?;
    }
    let request =
        proto::DescribeSettingsRequest { subject: subject.clone(), with_all: subject.is_empty() };
    let found = server.answer(server.registry().describe_settings(request).await)?;
    let all: Vec<_> = found
        .effective
        .into_iter()
        .chain(found.all.into_iter().filter(|it| !it.subject.is_empty()))
        .collect();
    let given = |text: &String| Some(text.clone()).filter(|text| !text.is_empty());
    let facts: Vec<_> = all.iter().map(|it| json!({ "subject": given(&it.subject), "level": given(&it.level), "mode": given(&it.mode), "normalize": it.normalize.parse::<bool>().ok() })).collect();
    let rows = all.iter().map(|it| {
        vec![
            given(&it.subject).unwrap_or_else(|| "(default)".to_owned()),
            output::known(given(&it.level)),
            output::known(given(&it.mode)),
            output::known(given(&it.normalize)),
        ]
    });
    Ok(output::write(format, &facts, &["subject", "level", "mode", "normalize"], rows.collect())?)
}

fn read(Candidate { file, format, references, .. }: &Candidate) -> Result<proto::Schema, Failure> {
    let in_file = |reason: &str| Failure::Usage(format!("{}: {reason}", file.display()));
    let ending = file.extension().unwrap_or_default().to_string_lossy().to_lowercase();
    let format = match (format, ending.as_str()) {
        (Some(format), _) => *format,
        (None, "avsc" | "avro") => Format::Avro,
        (None, "proto") => Format::Protobuf,
        (None, "json") => Format::Json,
        _ => {
            return Err(in_file(
                "the file name does not show the schema type; add --type avro, protobuf or json",
            ));
        }
    };
    let path = if file == Path::new("-") { Path::new("/dev/stdin") } else { file };
    // In UTF-16 the largest schema has twice its size.
    let text = thalweg_text::read(path, 2 * SCHEMA_BYTES_MAX as u64 + 2);
    Ok(proto::Schema {
        format: format.name().to_owned(),
        text: text.map_err(|error| in_file(&error.to_string()))?,
        references: references.clone(),
    })
}

fn facts(found: &proto::SubjectVersion) -> Value {
    let proto::SubjectVersion { subject, version, id, guid, deleted, schema, .. } = found;
    let mut facts = json!({ "subject": subject, "version": version, "id": id, "guid": guid, "deleted": deleted });
    if let Some(proto::Schema { format, text, references }) = schema {
        let one = |it: &proto::Reference| json!({ "name": it.name, "subject": it.subject, "version": it.version });
        facts["type"] = format.as_str().into();
        facts["schema"] = text.as_str().into();
        facts["references"] = references.iter().map(one).collect();
    }
    facts
}
