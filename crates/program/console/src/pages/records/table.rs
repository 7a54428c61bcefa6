//! A list of records, with a column for each field that the user has chosen or that the filter names.

use maud::{Html, html};
use thalweg_notation::amounts;
use thalweg_proto::consumer::v1::FoundRecord;
use thalweg_queue_admin::Letter;

use crate::field::Field;
use crate::html::payload::{self, Payload};
use crate::html::text;
use crate::html::widgets::{Tone, badge};
use crate::problem::Problem;
use crate::route::Address;

/// Of those that are chosen, and again of those that the filter names.
const FIELDS_MAX: usize = 8;

const HEADERS_MAX: usize = 3;

/// How much of a key or value is kept for its line, and how much is searched for the text to mark.
const LINE_BYTES_MAX: usize = 512;
const MARKED_BYTES_MAX: usize = 16 << 10;

pub(super) struct Table<'a> {
    address: &'a Address,
    /// Those that the filter names come first.
    pub(super) fields: Vec<Field>,
    named_count: usize,
}

impl<'a> Table<'a> {
    pub(super) fn of(address: &'a Address) -> Result<Self, Problem> {
        let mut fields = Field::named_by(address.get("where"));
        fields.truncate(FIELDS_MAX);
        let named_count = fields.len();
        for text in address.all("column").filter(|text| !text.trim().is_empty()) {
            let field = text.parse()?;
            fields.extend((!fields.contains(&field)).then_some(field));
            if fields.len() > named_count + FIELDS_MAX {
                return Err(Problem::input(format!("at most {FIELDS_MAX} columns can be chosen")));
            }
        }
        Ok(Self { address, fields, named_count })
    }

    /// The fields that the filter names.
    pub(super) fn marked(&self) -> &[Field] {
        &self.fields[..self.named_count]
    }

    pub(super) fn chosen(&self) -> &[Field] {
        &self.fields[self.named_count..]
    }

    pub(super) fn is_full(&self) -> bool {
        self.chosen().len() == FIELDS_MAX
    }

    /// The script finds it by its id.
    pub(super) fn with_rows(&self, id: &str, name: &str, rows: &[Html]) -> Html {
        let without = |field| {
            let others = self.chosen().iter().filter(|it| *it != field);
            self.address.clone().without("open").with_all("column", others)
        };
        html! {
            div.records id=(id) {
                @if !self.chosen().is_empty() {
                    p.columns {
                        span.quiet { "Columns:" }
                        @for field in self.chosen() {
                            @let name = text::shortened(&field.to_string());
                            a.action href=(without(field)) aria-label={ "Remove the column " (name) } { (name) " ×" }
                        }
                    }
                }
                table aria-label=(name) {
                    thead { tr {
                        th.place scope="col" { "Partition / offset" }
                        th.time scope="col" { "Time" }
                        th.narrow scope="col" { "Key" }
                        @for (index, field) in self.fields.iter().enumerate() {
                            @let name = text::dotted(&field.to_string());
                            th.field scope="col" { @if index < self.named_count { mark { (name) } } @else { (name) } }
                        }
                        th.value.beside[!self.fields.is_empty()] scope="col" { "Value" }
                        @if self.fields.is_empty() { th.narrow scope="col" { "Headers" } th.size.number scope="col" { "Size" } }
                    } }
                    tbody { @for row in rows { (row) } }
                }
            }
        }
    }

    pub(super) fn row(&self, found: &FoundRecord) -> Html {
        let Some(record) = &found.record else { return html! {} };
        let (partition, offset, wanted) =
            (found.partition, record.offset, self.address.get("contains"));
        let bytes_max = if wanted.is_empty() { LINE_BYTES_MAX } else { MARKED_BYTES_MAX };
        let line = |bytes: Option<&[u8]>| {
            payload::line(bytes.map(|it| Payload::cut(it, bytes_max)).as_ref(), wanted)
        };
        let cell = |heading: &str, content: Html| html! { td data-heading=(heading) { div.line { (content) } } };
        let [key, value] =
            Payload::key_and_value(found, bytes_max).map(|it| payload::line(it.as_ref(), wanted));
        let letter = Letter::of(record);
        let headers = &letter.as_ref().map_or(record, |letter| &letter.record).headers;
        let value = match &letter {
            Some(letter) => html! {
                (badge(Tone::Bad, "dead letter")) " " (text::name(&letter.cause)) " "
                @if record.value.is_some() { (value) } @else { span.quiet { (text::name(&letter.origin.to_string())) } }
            },
            None => value,
        };
        let (address, place) = (
            super::address_of(&found.topic, partition, offset),
            format!("partition {partition}, offset {offset}"),
        );
        html! {
            tr {
                th scope="row" data-heading="Partition / offset" {
                    (super::opener(&address, &place))
                    a href=(address) { (partition) " / " (offset) }
                }
                td data-heading="Time" { (text::time(record.timestamp_ms)) }
                (cell("Key", key))
                @for (index, field) in self.fields.iter().enumerate() {
                    @let content = field.of(found).map(|content| line(Some(content.bytes())));
                    (cell(&text::shortened(&field.to_string()), match content {
                        Some(content) if index < self.named_count => html! { mark { (content) } },
                        content => content.unwrap_or_else(|| html! { span.quiet { "none" } }),
                    }))
                }
                (cell("Value", value))
                @if self.fields.is_empty() {
                    (cell("Headers", html! {
                        @for header in headers.iter().take(HEADERS_MAX) { (line(Some(header.key.as_bytes()))) "=" (line(header.value.as_deref())) " " }
                        @if headers.len() > HEADERS_MAX { "…" }
                    }))
                    td.number data-heading="Size" { (amounts::bytes(record.value.as_ref().map_or(0, |it| it.len() as u64))) }
                }
            }
        }
    }

    /// A row that is not a record.
    pub(super) fn note(&self, content: Html) -> Html {
        let column_count = if self.fields.is_empty() { 6 } else { 4 + self.fields.len() };
        html! { tr { td.quiet colspan=(column_count) { (content) } } }
    }
}
