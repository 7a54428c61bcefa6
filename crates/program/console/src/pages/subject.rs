//! One subject: a version's schema, how it differs from another, and the list of versions.

use std::time::{Duration, Instant};

use maud::{Html, html};
use similar::algorithms::{Capture, Compact, Replace, myers};
use similar::{ChangeTag, DiffOp, group_diff_ops};
use thalweg_proto::registry::v1 as proto;
use thalweg_schema::Format;

use super::change;
use crate::command::Command;
use crate::html::widgets::Column::{Number, Text};
use crate::html::widgets::{self, Tone, cell};
use crate::html::{Page, text};
use crate::problem::Problem;
use crate::route::{Address, Route};
use crate::visit::Visit;

/// After this, the differences are coarser than they could be.
const DIFF_TIME_MAX: Duration = Duration::from_millis(50);
const CONTEXT_LINES: usize = 4;
/// Of an indented schema. The command prints all of it.
const SHOWN_BYTES_MAX: usize = 512 << 10;

pub(super) fn address(subject: &str) -> Address {
    Route::Subject.address().with("subject", subject)
}

pub(super) async fn show(visit: &Visit) -> Result<Page, Problem> {
    let subject = visit.required("subject")?;
    let mut versions = list(visit, subject, 0).await?;
    versions.reverse();
    let latest = versions
        .iter()
        .find(|it| !it.deleted)
        .or_else(|| versions.first())
        .map_or(-1, |it| it.version);
    let shown =
        Problem::first(list(visit, subject, visit.number("version")?.unwrap_or(latest)).await?)?;
    let before = versions.iter().map(|it| it.version).find(|number| *number < shown.version);
    let other = match visit.number("against")?.or(before) {
        Some(number) => Some(Problem::first(list(visit, subject, number).await?)?),
        None => None,
    };
    let request = proto::DescribeSettingsRequest { subject: subject.to_owned(), with_all: false };
    let settings = visit
        .gateway
        .registry()
        .describe_settings(request)
        .await?
        .into_inner()
        .effective
        .unwrap_or_default();
    let (schema, slice) =
        (shown.schema.clone().unwrap_or_default(), widgets::slice(visit, "skip", &versions)?);
    let rows = slice.items.iter().map(|it| row(it, shown.version));
    let content = html! {
        h1 { span.kind { "Subject " } (text::name(subject)) }
        p { (change::link(&address(subject).at(Route::AddSchema), "Add a version")) }
        (widgets::figures([
            ("Version", cell(shown.version)),
            ("Id", cell(shown.id)),
            ("Type", cell(&schema.format)),
            ("Compatibility level", cell(&settings.level)),
            ("Mode", cell(&settings.mode)),
        ]))
        @if let Some(other) = &other {
            h2 { "Changes from version " (other.version) " to version " (shown.version) }
            (differences(&other.schema.clone().unwrap_or_default(), &schema))
        }
        h2 { "Version " (shown.version) @if shown.deleted { " " (widgets::badge(Tone::Neutral, "deleted")) } }
        pre.lines { (text::readable(&indented(&schema))) }
        (references(&schema, &shown.referenced_by))
        h2 { "Versions" }
        (widgets::table("Versions", [Text("Version"), Number("Id"), Text("Guid"), Text("Differences")], rows))
        (slice.links)
        (widgets::same_as(&Command::new("schema show").operand(subject).option("--version", shown.version)))
    };
    Ok(Page::new(subject, content))
}

/// Lists one version with its schema or, for version 0, all versions without their schemas.
async fn list(
    visit: &Visit,
    subject: &str,
    version: i32,
) -> Result<Vec<proto::SubjectVersion>, Problem> {
    let (subject, with_schemas) = (subject.to_owned(), version != 0);
    let request = proto::ListVersionsRequest {
        subject,
        version,
        include_deleted: true,
        with_schemas,
        ..Default::default()
    };
    Ok(visit.gateway.registry().list_versions(request).await?.into_inner().versions)
}

fn row(it: &proto::SubjectVersion, shown: i32) -> [Html; 4] {
    let link = html! {
        a href=(address(&it.subject).with("version", it.version)) { "Version " (it.version) }
        @if it.deleted { " " (widgets::badge(Tone::Neutral, "deleted")) }
    };
    let compare = html! {
        @if it.version != shown {
            a href=(address(&it.subject).with("version", shown).with("against", it.version)) { "to version " (shown) }
        }
    };
    [link, cell(it.id), html! { code { (it.guid) } }, compare]
}

fn references(schema: &proto::Schema, referenced_by: &[i32]) -> Html {
    let rows = schema.references.iter().map(|it| {
        let link = html! { a href=(address(&it.subject).with("version", it.version)) { (text::name(&it.subject)) } };
        [text::name(&it.name), link, cell(it.version)]
    });
    html! {
        @if !schema.references.is_empty() {
            h2 { "References" }
            (widgets::table("References", [Text("Name"), Text("Subject"), Number("Version")], rows))
        }
        @if !referenced_by.is_empty() {
            p { "It cannot be deleted, because it is referenced by " (text::counted(referenced_by.len(), "schema")) "." }
        }
    }
}

fn indented(schema: &proto::Schema) -> String {
    let mut text =
        Format::named(&schema.format).map(|it| it.indent(&schema.text)).unwrap_or_default();
    if text.len() > SHOWN_BYTES_MAX {
        text.truncate(text.floor_char_boundary(SHOWN_BYTES_MAX));
        text.push_str("\n… the rest is not shown or compared\n");
    }
    text
}

/// What is compared. Two versions may differ only in what they refer to.
fn lines(schema: &proto::Schema) -> String {
    let references = schema
        .references
        .iter()
        .map(|it| format!("reference {}: version {} of {}\n", it.name, it.version, it.subject));
    references.collect::<String>() + &indented(schema)
}

pub(super) fn differences(old: &proto::Schema, new: &proto::Schema) -> Html {
    let texts = [old, new].map(lines);
    let [old, new] = texts.each_ref().map(|text| text.split_inclusive('\n').collect::<Vec<_>>());
    let groups = group_diff_ops(edits(&old, &new), CONTEXT_LINES);
    html! {
        @if groups.is_empty() { p { "They are equal." } } @else {
            pre.lines {
                @for (index, group) in groups.iter().enumerate() {
                    @if index > 0 { span.quiet { "…\n" } }
                    @for change in group.iter().flat_map(|op| op.iter_changes(&old, &new)) {
                        @match change.tag() {
                            ChangeTag::Equal => { "  " (text::readable(change.value())) }
                            ChangeTag::Delete => del.bad { "- " (text::readable(change.value())) },
                            ChangeTag::Insert => ins.good { "+ " (text::readable(change.value())) },
                        }
                    }
                }
            }
        }
    }
}

/// Names the algorithm. The library's `TextDiff` chooses among several at run time, so all of them would be compiled into the program.
fn edits(old: &[&str], new: &[&str]) -> Vec<DiffOp> {
    let mut edits = Compact::new(Replace::new(Capture::new()), old, new);
    let deadline = Some(Instant::now() + DIFF_TIME_MAX);
    let Ok(()) = myers::diff_deadline(&mut edits, old, 0..old.len(), new, 0..new.len(), deadline);
    edits.into_inner().into_inner().into_ops()
}
