//! Adds a schema, after showing whether it is compatible and how it differs from the latest version.

use http::StatusCode;
use maud::{Html, html};
use thalweg_proto::registry::v1 as proto;
use thalweg_schema::{Form, Format, Schema, Strictness};

use super::preview::{self, Basis, EDITOR_ID, Preview};
use super::{Changed, subject};
use crate::command::Command;
use crate::html::widgets::{self, PAGE_ROWS, Tone, badge};
use crate::html::{Page, findings, text};
use crate::problem::Problem;
use crate::route::{Address, Route};
use crate::visit::Visit;

const FIELDS: [&str; 4] = ["subject", "type", "schema", "references"];

/// If the address names a subject, the form begins with its latest version.
pub(super) async fn show(visit: &Visit) -> Result<Page, Problem> {
    let Some(schema) = latest(visit).await?.and_then(|version| version.schema) else {
        return Ok(page(visit, html! {}));
    };
    let references: Vec<_> = schema.references.iter().map(reference_line).collect();
    let text = Format::named(&schema.format).map(|format| format.indent(&schema.text));
    let filled = visit
        .address
        .clone()
        .with("type", &schema.format)
        .with("schema", text.unwrap_or_default())
        .with("references", references.join("\n"));
    Ok(page(&Visit { address: filled, ..visit.clone() }, html! {}))
}

pub(super) async fn change(visit: &Visit) -> Result<Changed, Problem> {
    let failed =
        |problem| Changed::Shown(page(visit, widgets::problem(&problem)).failed(Some(&problem)));
    let changed = match preview::is_confirmed(visit) {
        true => save(visit).await,
        false => check(visit).await.map(|result| Changed::Shown(page(visit, result))),
    };
    Ok(changed.unwrap_or_else(failed))
}

fn page(visit: &Visit, result: Html) -> Page {
    let content = html! {
        h1 { "Add a schema" }
        (result)
        form.stacked id=(EDITOR_ID) method="post" action=(Route::AddSchema.path()) {
            (widgets::hidden("token", &visit.token)) (widgets::way_back(visit))
            (widgets::field(visit, "subject", "Subject", "orders-value"))
            (widgets::choice(visit, "type", "Type", &Format::ALL.map(Format::name)))
            (widgets::text_area(visit, "schema", "Schema", 18))
            (widgets::text_area(visit, "references", "References, one NAME=SUBJECT:VERSION per line", 2))
            button.plain { "Check" }
        }
    };
    Page::new("Add a schema", content)
}

async fn check(visit: &Visit) -> Result<Html, Problem> {
    let (subject, schema) = (name(visit).to_owned(), candidate(visit)?);
    let request = proto::CheckSchemaRequest {
        subject: subject.clone(),
        schema: Some(schema.clone()),
        ..Default::default()
    };
    let checked = visit.gateway.registry().check_schema(request).await?.into_inner();
    let request =
        proto::LookUpSchemaRequest { subject, schema: Some(schema.clone()), ..Default::default() };
    if let Some(known) = visit
        .gateway
        .registry()
        .look_up_schema(request)
        .await
        .ok()
        .and_then(|it| it.into_inner().version)
    {
        return Ok(
            html! { div.effect { p { "There is nothing to add: this is version " (known.version) " already." } } },
        );
    }
    let latest = latest(visit).await?;
    let faults = checked.incompatibilities.iter().take(PAGE_ROWS);
    let command = Command::new("schema add")
        .operand(name(visit))
        .operand("-")
        .option("--type", schema.format.to_lowercase())
        .options("--reference", schema.references.iter().map(reference_line))
        .reading(schema.text.clone());
    let effect = html! {
        @match &latest {
            _ if !checked.incompatibilities.is_empty() => {
                p.problem role="alert" { "It cannot be added, because it is not compatible at the level " (checked.level) "." }
                ul.findings { @for fault in faults { (findings::plain(badge(Tone::Bad, "Error"), &fault.message, "")) } }
            }
            Some(_) => div.effect.good { p { "It is compatible at the level " (checked.level) ". Nothing is saved yet." } },
            None => div.effect.good { p { "It is valid, and begins the subject " strong { (text::name(name(visit))) } ". Nothing is saved yet." } },
        }
        @if let Some(proto::SubjectVersion { version, schema: Some(old), .. }) = &latest {
            h2 { "Changes from version " (version) }
            (subject::differences(old, &as_stored(schema).await))
        }
    };
    if !checked.incompatibilities.is_empty() {
        return Ok(html! { (effect) h2 { "Edit" } });
    }
    let with = |values: Address, field: &str| values.with(field, visit.text(field));
    let preview = Preview {
        effect,
        values: FIELDS.into_iter().fold(Route::AddSchema.address(), with),
        basis: basis(latest.as_ref()),
        controls: html! { button { "Save" } },
        command: html! { details.more { summary { "The same on the command line" } (command) } },
    };
    Ok(html! { (preview.show(visit)) h2.scripted { "Edit" } })
}

/// The version that a schema is compared with.
fn basis(latest: Option<&proto::SubjectVersion>) -> Basis {
    Basis::of(&latest.map(|latest| (latest.version, latest.id)))
}

async fn save(visit: &Visit) -> Result<Changed, Problem> {
    if let Err(outdated) = basis(latest(visit).await?.as_ref()).check(visit) {
        let again = widgets::or_problem(check(visit).await);
        let result = html! { (widgets::problem(&outdated)) (again) };
        return Ok(Changed::Shown(page(visit, result).failed(Some(&outdated))));
    }
    let (subject, schema) = (name(visit).to_owned(), Some(candidate(visit)?));
    let request = proto::RegisterSchemaRequest { subject, schema, ..Default::default() };
    let saved =
        visit.gateway.registry().register_schema(request).await.map_err(Problem::of_change)?;
    let saved = saved.into_inner().version.unwrap_or_default();
    let text =
        format!("The schema is saved as version {}, with the id {}.", saved.version, saved.id);
    Ok(Changed::back(visit, text, subject::address(&saved.subject)))
}

fn name(visit: &Visit) -> &str {
    visit.text("subject").trim()
}

/// `None` for a new subject.
async fn latest(visit: &Visit) -> Result<Option<proto::SubjectVersion>, Problem> {
    if name(visit).is_empty() {
        return Ok(None);
    }
    let request = proto::ListVersionsRequest {
        subject: name(visit).to_owned(),
        version: -1,
        with_schemas: true,
        ..Default::default()
    };
    match visit.gateway.registry().list_versions(request).await.map_err(Problem::from) {
        Err(problem) if problem.status == StatusCode::NOT_FOUND => Ok(None),
        listed => Ok(listed?.into_inner().versions.pop()),
    }
}

fn candidate(visit: &Visit) -> Result<proto::Schema, Problem> {
    // Browsers send every line break as CRLF.
    let text = visit.text("schema").trim_start_matches('\u{feff}').replace("\r\n", "\n");
    if name(visit).is_empty() || text.trim().is_empty() {
        return Err(Problem::input("the subject or the schema is missing"));
    }
    let lines = visit.text("references").lines().map(str::trim).filter(|line| !line.is_empty());
    let references =
        lines.map(thalweg_notation::reference).collect::<Result<_, _>>().map_err(Problem::input)?;
    Ok(proto::Schema { format: visit.text("type").to_owned(), text, references })
}

/// The registry drops comments and layout, so the differences must too. A schema with references is compared as it was typed.
async fn as_stored(schema: proto::Schema) -> proto::Schema {
    let (format, text) = (Format::named(&schema.format), schema.text.clone());
    let parse = move || {
        Some(Schema::parse(format?, &text, &[], Strictness::Strict).ok()?.text(Form::Stored))
    };
    let stored = tokio::task::spawn_blocking(parse).await.ok().flatten();
    proto::Schema { text: stored.unwrap_or(schema.text), ..schema }
}

fn reference_line(reference: &proto::Reference) -> String {
    let version = Some(reference.version).filter(|it| *it > 0).map(|it| format!(":{it}"));
    format!("{}={}{}", reference.name, reference.subject, version.unwrap_or_default())
}
