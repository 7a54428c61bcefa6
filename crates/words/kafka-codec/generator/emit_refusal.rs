//! Writes the refusals: how a response is made from its request and an error code. `schema/README.md` has the rules.

use std::fmt::Write as _;

use crate::emit::line;
use crate::emit_struct::{condition, kind_type};
use crate::model::{Call, Direction, Field, Kind, Struct};

/// Implements `Refused` for the response of a call and for its items.
pub(crate) fn refusal(out: &mut String, call: &Call) {
    if has_refusal(call) {
        let [request, response] = &call.messages;
        let asked = Kind::Struct(request.structs[0].name.clone());
        Emitter { out, call, written: Vec::new() }.structure(&response.structs[0], &asked);
    }
}

/// The same for `Request` and `Response`.
pub(crate) fn any_refusal(out: &mut String, calls: &[&Call]) {
    line!(out, "\n/// `None` if the schema gives the response no place for the error code.");
    line!(out, "impl Refused<Request> for Option<Response> {{");
    line!(out, "    fn refused(asked: &Request, reason: &Reason<'_>) -> Self {{");
    line!(out, "        Some(match asked {{");
    for Call { name, .. } in calls.iter().filter(|call| has_refusal(call)) {
        let refused = format!("{name}Response::refused(asked, reason).into()");
        line!(out, "            Request::{name}(asked) => {refused},");
    }
    line!(out, "            _ => return None,");
    line!(out, "        }})");
    line!(out, "    }}");
    line!(out, "}}");
    line!(out, "\nimpl Response {{");
    line!(
        out,
        "    /// Appends the items of `part`. False if it is of another call, or the call refuses no single items."
    );
    line!(out, "    #[must_use]");
    line!(out, "    pub fn append_refused(&mut self, part: Self) -> bool {{");
    line!(out, "        match (self, part) {{");
    for call in calls.iter().filter(|call| echoed_lists(call).next().is_some()) {
        line!(out, "            (Self::{0}(all), Self::{0}(part)) => {{", call.name);
        for Field { name, .. } in echoed_lists(call) {
            line!(out, "                all.{name}.extend(part.{name});");
        }
        line!(out, "            }}");
    }
    line!(out, "            _ => return false,");
    line!(out, "        }}");
    line!(out, "        true");
    line!(out, "    }}");
    line!(out, "}}");
}

fn has_refusal(call: &Call) -> bool {
    call.messages[1].structs[0].field("error_code").is_some() || echoed_lists(call).next().is_some()
}

fn echoed_lists(call: &Call) -> impl Iterator<Item = &Field> {
    let fields = call.messages[1].structs[0].fields.iter();
    fields.filter(|field| !field.echo.is_empty() && matches!(field.kind, Kind::Array(_)))
}

struct Emitter<'a> {
    out: &'a mut String,
    call: &'a Call,
    /// A structure may be used in two places, and has one implementation.
    written: Vec<String>,
}

impl<'a> Emitter<'a> {
    fn structure(&mut self, one: &Struct, asked: &Kind) {
        let asked_type = kind_type(asked, Direction::Request);
        let head = format!("impl Refused<{asked_type}> for {}", one.name);
        if self.written.contains(&head) {
            return;
        }
        self.written.push(head.clone());
        let mut body = String::new();
        for field in &one.fields {
            let Some(value) = self.value(field, asked) else { continue };
            let set = format!("value.{} = {value};", field.name);
            // An echoed field is at its default in a request whose version lacks it.
            let must_be_default = !field.ignorable && field.echo.is_empty();
            match condition(field.versions, one.versions).filter(|_| must_be_default) {
                Some(condition) => {
                    let condition = condition.replace("version", "reason.version");
                    line!(body, "            if {condition} {{ {set} }}");
                }
                None => line!(body, "            {set}"),
            }
        }
        let out = &mut *self.out;
        line!(out, "\n    #[allow(unused_variables, reason = \"not every refusal needs both\")]");
        line!(out, "    {head} {{");
        line!(out, "        fn refused(asked: &{asked_type}, reason: &Reason<'_>) -> Self {{");
        line!(out, "            let mut value = Self::default();");
        line!(out, "{body}            value");
        line!(out, "        }}");
        line!(out, "    }}");
    }

    /// The expression for a field; `None` if it stays at its default.
    fn value(&mut self, field: &Field, asked: &Kind) -> Option<String> {
        // First, because the items get their refusal even if the list stays empty here.
        let echoed = match field.kind.structure() {
            Some(item) => self.echoed_list(field, item, asked),
            None => self.echoed_scalar(field, asked),
        };
        match (field.refused.as_deref(), field.name.as_str()) {
            (Some("default"), _) => None,
            (Some("code"), _) | (None, "error_code") => Some("reason.code.code()".to_owned()),
            (None, "error_message") => Some("(reason.message)()".to_owned()),
            (Some("null"), _) => Some("None".to_owned()),
            (Some(number), _) => Some(number.to_owned()),
            (None, _) => echoed,
        }
    }

    fn echoed_scalar(&self, field: &Field, asked: &Kind) -> Option<String> {
        let is_plain = asked.structure().is_none();
        let name = field.echo.iter().find(|name| (*name == ".") == is_plain)?;
        let source = (!is_plain).then(|| self.asked_field(asked, name));
        let value = match (source, kind_type(&field.kind, Direction::Response) == "KafkaString") {
            (Some(_), true) => format!("asked.{name}.clone()"),
            (Some(_), false) => format!("asked.{name}"),
            (None, true) => "asked.clone()".to_owned(),
            (None, false) => "*asked".to_owned(),
        };
        let is_optional = source.is_some_and(|source| source.nullable.is_some());
        Some(if field.nullable.is_some() && !is_optional {
            format!("Some({value})")
        } else {
            value
        })
    }

    fn echoed_list(&mut self, field: &Field, item: &str, asked: &Kind) -> Option<String> {
        let lists = field.echo.iter().map(|path| {
            let (mut kind, mut items) = (asked, String::new());
            for name in path.split('.') {
                let list = self.asked_field(kind, name);
                let Kind::Array(inner) = &list.kind else { panic!("`echo {path}`: not a list") };
                let flatten = if list.nullable.is_some() { ".flatten()" } else { "" };
                items = match items.as_str() {
                    "" => format!("asked.{name}.iter(){flatten}"),
                    outer => format!("{outer}.flat_map(|asked| asked.{name}.iter(){flatten})"),
                };
                kind = inner;
            }
            self.structure(self.call.messages[1].find(item), kind);
            format!("{items}.map(|asked| {item}::refused(asked, reason))")
        });
        let items = lists.reduce(|first, second| format!("{first}.chain({second})"))?;
        Some(format!("{items}.collect()"))
    }

    fn asked_field(&self, asked: &Kind, name: &str) -> &'a Field {
        let call = self.call;
        let field = asked.structure().and_then(|one| call.messages[0].find(one).field(name));
        field.unwrap_or_else(|| panic!("{}: `echo {name}`: {asked:?} has no such field", call.name))
    }
}
