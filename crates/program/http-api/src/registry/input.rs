//! The parameters and the body of a request to the registry.

use std::collections::BTreeMap;

use axum::body::Body;
use http::{Method, StatusCode};
use serde::Deserialize;
use serde_json::value::RawValue;
use thalweg_proto::registry::v1 as proto;

use super::Refused;
use crate::limits::check_parsed_size;
use crate::media::{self, ContentType};
use crate::server::Call;

/// The largest schema, with room for its escapes and references.
const BODY_BYTES_MAX: usize = 4 << 20;
/// Dropping one of these in silence would change what a client does: without its encryption rule, it would write clear text.
const UNSUPPORTED: [&str; 12] = [
    "metadata",
    "ruleSet",
    "schemaTagsToAdd",
    "schemaTagsToRemove",
    "alias",
    "normalize",
    "validateFields",
    "compatibilityGroup",
    "defaultMetadata",
    "overrideMetadata",
    "defaultRuleSet",
    "overrideRuleSet",
];

pub(super) struct Input {
    query: BTreeMap<String, String>,
    /// Without the members that are null.
    members: BTreeMap<String, Box<RawValue>>,
}

#[derive(Deserialize)]
struct Reference {
    name: String,
    subject: String,
    version: i32,
}

impl Input {
    pub(super) async fn read(call: &Call<'_>, body: Body) -> Result<Self, Refused> {
        let query = form_urlencoded::parse(call.head.uri.query().unwrap_or_default().as_bytes());
        let mut input = Self { query: query.into_owned().collect(), members: BTreeMap::new() };
        if !matches!(call.head.method, Method::POST | Method::PUT) {
            return Ok(input);
        }
        // No web page can send these types to another site without asking first.
        let content_type = ContentType::of(&call.head.headers);
        if content_type.media_type != media::JSON && !content_type.media_type.ends_with("+json") {
            let message = format!("Content-Type must be {} or {}", super::MEDIA_TYPE, media::JSON);
            return Err(Refused::plain(StatusCode::UNSUPPORTED_MEDIA_TYPE, message));
        }
        let body = call.shared.limits.receive(call.head, body, BODY_BYTES_MAX).await?;
        let json = content_type.decode(&body)?;
        check_parsed_size(&json, BODY_BYTES_MAX)?;
        input.members = serde_json::from_str(&json).map_err(|why| {
            Refused::plain(StatusCode::BAD_REQUEST, format!("the body is not a JSON object: {why}"))
        })?;
        input.members.retain(|_, value| value.get() != "null");
        match UNSUPPORTED
            .into_iter()
            .find(|name| input.members.get(*name).is_some_and(|it| says_something(it)))
        {
            Some(name) => Err(Refused::new(
                42205,
                format!("Not permitted: this registry does not support {name}"),
            )),
            None => Ok(input),
        }
    }

    pub(super) fn parameter(&self, name: &str) -> &str {
        self.query.get(name).map_or("", String::as_str)
    }

    /// Python writes `True`.
    pub(super) fn flag(&self, name: &str) -> bool {
        self.parameter(name).eq_ignore_ascii_case("true")
    }

    pub(super) fn is_serialized(&self) -> bool {
        self.parameter("format") == "serialized"
    }

    /// `offset`, and `limit` or 0 for none.
    pub(super) fn page(&self) -> (u32, u32) {
        let number = |name| self.parameter(name).parse().unwrap_or(0);
        (number("offset"), number("limit"))
    }

    pub(super) fn member<'a, T: Deserialize<'a>>(
        &'a self,
        name: &str,
    ) -> Result<Option<T>, Refused> {
        let value =
            self.members.get(name).map(|value| serde_json::from_str(value.get())).transpose();
        value.map_err(|why| {
            Refused::plain(
                StatusCode::UNPROCESSABLE_ENTITY,
                format!("{name}: {:.200}", why.to_string()),
            )
        })
    }

    pub(super) fn schema(&self) -> Result<Option<proto::Schema>, Refused> {
        let text = self.member("schema").ok().flatten();
        let missing = || {
            Refused::new(
                42201,
                "Invalid schema: the member `schema` must hold its text, as a string",
            )
        };
        let references =
            self.member::<Vec<Reference>>("references")?.unwrap_or_default().into_iter();
        Ok(Some(proto::Schema {
            format: self.member("schemaType")?.unwrap_or_default(),
            text: text.ok_or_else(missing)?,
            references: references
                .map(|Reference { name, subject, version }| proto::Reference {
                    name,
                    subject,
                    version,
                })
                .collect(),
        }))
    }
}

/// Clients send `false`, and objects whose members are all empty.
fn says_something(value: &RawValue) -> bool {
    let is_empty = |json: &str| {
        matches!(
            json.split_whitespace().collect::<String>().as_str(),
            "null" | "false" | "\"\"" | "[]" | "{}"
        )
    };
    match serde_json::from_str::<BTreeMap<String, &RawValue>>(value.get()) {
        Ok(members) => !members.values().all(|member| is_empty(member.get())),
        Err(_) => !is_empty(value.get()),
    }
}
