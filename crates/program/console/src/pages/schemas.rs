//! The subjects of the schema registry.

use maud::{Html, html};
use thalweg_notation::amounts;
use thalweg_proto::registry::v1::{ListSubjectsRequest, Subject};

use super::{change, subject};
use crate::command::Command;
use crate::html::widgets::Column::{self, Number, Text};
use crate::html::widgets::{self, Tone, cell};
use crate::html::{Page, text};
use crate::listing::Listing;
use crate::problem::Problem;
use crate::route::Route;
use crate::visit::Visit;

const COLUMNS: [Column; 5] =
    [Text("Subject"), Text("Type"), Text("Level"), Number("Versions"), Number("Latest id")];

pub(super) async fn show(visit: &Visit) -> Result<Page, Problem> {
    let request = ListSubjectsRequest { prefix: String::new(), include_deleted: true };
    let (listing, mut listed) =
        (Listing::of(visit), visit.gateway.registry().list_subjects(request).await?.into_inner());
    let is_empty = listed.subjects.is_empty();
    match visit.text("sort") {
        "Type" => listed.subjects.sort_by(|one, other| one.format.cmp(&other.format)),
        "Level" => listed.subjects.sort_by(|one, other| one.level.cmp(&other.level)),
        _ => {}
    }
    listing.arrange(
        &mut listed.subjects,
        |it| &it.name,
        |it, column| match column {
            "Versions" => Some(it.version_count.into()),
            "Latest id" => Some(it.id.into()),
            _ => None,
        },
    );
    let slice = widgets::slice(visit, "skip", &listed.subjects)?;
    let heading = |column: &str, is_number| listing.heading(column, is_number);
    let content = html! {
        h1 { "Schemas" }
        p { (change::link(&Route::AddSchema.address(), "Add a schema")) }
        (widgets::filtered(listed.filtered(), "subjects"))
        @if is_empty && listed.filtered() {
            (widgets::empty("There is no subject that you can see.", html! {}))
        } @else if is_empty {
            (widgets::empty("There are no schemas yet.", html! {
                p { "Give your serializers this address with " code { "/registry" } " appended, or add a schema:" }
                (Command::new("schema add").operand("orders-value").operand("order.avsc"))
            }))
        } @else {
            (listing.form("orders"))
            (widgets::table_with_headings("Subjects", COLUMNS, slice.items.iter().map(row), heading))
            (slice.links)
            p.quiet { "The registry holds " (amounts::bytes(listed.size_bytes)) " of at most " (amounts::bytes(listed.max_bytes)) "." }
            (widgets::same_as(&Command::new("schema list").flag("--deleted")))
        }
    };
    Ok(Page::new("Schemas", content))
}

fn row(it: &Subject) -> [Html; 5] {
    let name = html! {
        a href=(subject::address(&it.name)) { (text::name(&it.name)) }
        @if it.deleted { " " (widgets::badge(Tone::Neutral, "deleted")) }
    };
    [name, cell(&it.format), cell(&it.level), cell(it.version_count), cell(it.id)]
}
