//! JSON as a tree that folds. Each field has a button that makes it a column, for the form around the tree.

use maud::{Html, html};

use super::text;
use crate::field::{FIELD_BYTES_MAX, Field, Step};
use crate::json;

/// Deeper JSON is shown as text, because a phone has no room to indent it.
const DEPTH_MAX: usize = 10;

/// Levels that are unfolded at first.
const DEPTH_OPEN: usize = 3;

/// So that a page stays small. Further fields can be named in the address.
const BUTTONS_MAX: usize = 500;

pub(crate) struct Tree<'a> {
    /// The fields that the filter names.
    marked: &'a [Field],
    button_count: usize,
}

impl<'a> Tree<'a> {
    pub(crate) fn new(marked: &'a [Field]) -> Self {
        Self { marked, button_count: 0 }
    }

    /// `json` is a valid object or list.
    pub(crate) fn of(&mut self, whole: &Field, json: &str) -> Html {
        html! { div.json { p.hint { "+ shows a field as a column" } (self.node(Some(whole), "", json, 0)) } }
    }

    /// `content` with the button for its field.
    pub(crate) fn entry(&mut self, field: Option<&Field>, content: Html) -> Html {
        let name = field.map(Field::to_string).filter(|_| self.button_count < BUTTONS_MAX);
        let name = name.filter(|name| name.len() <= FIELD_BYTES_MAX);
        self.button_count += 1;
        html! {
            div.entry.marked[field.is_some_and(|it| self.marked.contains(it))] {
                @if let Some(name) = name {
                    button name="column" value=(name) title={ "Show " (text::shortened(&name)) " as a column" } {}
                }
                (content)
            }
        }
    }

    /// `field` is `None` below a name that is too long for a column.
    fn node(&mut self, field: Option<&Field>, label: &str, json: &str, depth: usize) -> Html {
        let members = json::members(json).map(|(name, value)| {
            let text = json::string(name).filter(|_| name.len() <= FIELD_BYTES_MAX);
            (text.map(|it| Step::Member(it.into_owned())), name, value)
        });
        let items =
            json::items(json).enumerate().map(|(at, item)| (Some(Step::Item(at)), "", item));
        let children: Vec<_> = members.chain(items).filter(|_| depth < DEPTH_MAX).collect();
        let label = html! { @if !label.is_empty() { span.member { (text::readable(&json::unescaped(label))) ": " } } };
        if children.is_empty() {
            return html! { div { (label) (text::readable(&json::unescaped(json))) } };
        }
        let (brackets, noun) =
            if json.starts_with('{') { ("{…}", "field") } else { ("[…]", "item") };
        html! {
            details open[depth < DEPTH_OPEN] {
                summary { (label) (brackets) " " span.quiet { (text::counted(children.len(), noun)) } }
                @for (step, name, value) in children {
                    @let inner = field.zip(step).map(|(field, step)| field.then(step));
                    @let content = self.node(inner.as_ref(), name, value, depth + 1);
                    (self.entry(inner.as_ref(), content))
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::field::Part;

    fn shown(json: &str) -> String {
        Tree::new(&Field::named_by("value.z > 1")).of(&Part::Value.whole(), json).into_string()
    }

    #[test]
    fn json_keeps_its_order_and_digits() {
        let markup = shown(r#"{"z": 12345678901234567890123, "a,:\"]": [1.10, {}], "b": "\\"}"#);
        let places = [
            "3 fields",
            r#"entry marked"><button name="column" value="value.z""#,
            "12345678901234567890123",
            "a,:\\&quot;]",
            "2 items",
            "1.10",
            "{}",
            "b&quot;",
        ];
        assert!(places.map(|part| markup.find(part).unwrap()).is_sorted(), "{markup}");
    }

    #[test]
    fn deep_and_long_json_stays_within_bounds() {
        let deep = shown(&("[".repeat(20_000) + &"]".repeat(20_000)));
        assert_eq!(deep.matches("<details").count(), DEPTH_MAX);
        let long = shown(&format!("[{}0]", "0,".repeat(2000)));
        assert_eq!(long.matches("<button").count(), BUTTONS_MAX);
    }
}
