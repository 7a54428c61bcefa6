//! The parameters and the body of a request to the registry. A route takes out what it honours, and the response warns of the rest.

use std::collections::BTreeMap;

use axum::body::Body;
use http::{Method, StatusCode};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use thalweg_proto::registry::v1 as proto;
use thalweg_registry_core::confluent::{UNSUPPORTED, changes_nothing, unqualified};

use super::Refused;
use crate::heed::{Heed, WARNINGS_MAX};
use crate::limits::check_parsed_size;
use crate::media::{self, ContentType};
use crate::server::Call;

/// The largest schema, with room for its escapes and references.
const BODY_BYTES_MAX: usize = 4 << 20;

pub(super) struct Input {
    query: Vec<(String, String)>,
    members: BTreeMap<String, Value>,
}

#[derive(Deserialize)]
struct Reference {
    name: String,
    subject: String,
    version: i32,
    #[serde(flatten)]
    rest: BTreeMap<String, Value>,
}

impl Input {
    pub(super) async fn read(call: &Call<'_>, body: Body) -> Result<Self, Refused> {
        let query = call.heed.parameters().filter(|(_, value)| !value.is_empty()).collect();
        let mut input = Self { query, members: BTreeMap::new() };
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
        let is_asked_for =
            |name: &&str| input.members.get(*name).is_some_and(|it| !changes_nothing(name, it));
        match UNSUPPORTED.into_iter().find(is_asked_for) {
            Some(name) => Err(Refused::unsupported(name)),
            None => Ok(input),
        }
    }

    /// The last of this name that `parse` understands. Any other is left for the warning.
    fn parsed<T>(&mut self, name: &str, parse: impl Fn(&str) -> Option<T>) -> Option<T> {
        let mut given = self.query.iter().enumerate().rev().filter(|(_, it)| it.0 == name);
        let (place, value) = given.find_map(|(place, it)| Some((place, parse(&it.1)?)))?;
        self.query.remove(place);
        Some(value)
    }

    pub(super) fn parameter(&mut self, name: &str) -> String {
        self.parsed(name, |text| Some(text.to_owned())).unwrap_or_default()
    }

    /// Python writes `True`.
    pub(super) fn flag(&mut self, name: &str) -> bool {
        self.parsed(name, |text| text.to_ascii_lowercase().parse().ok()).unwrap_or(false)
    }

    /// For parameters that cannot change this answer.
    pub(super) fn pass_over(&mut self, names: &[&str]) {
        self.query.retain(|(name, _)| !names.contains(&name.as_str()));
    }

    /// For parameters without which the answer would be wrong.
    pub(super) fn refuse(&self, names: &[&str]) -> Result<(), Refused> {
        let found = self.query.iter().find(|(name, _)| names.contains(&name.as_str()));
        found.map_or(Ok(()), |(name, _)| Err(Refused::unsupported(name)))
    }

    /// `format=serialized`. Its other values are left for the warning, because the text as it was registered means the same.
    pub(super) fn is_serialized(&mut self) -> bool {
        self.parsed("format", |text| text.eq_ignore_ascii_case("serialized").then_some(()))
            .is_some()
    }

    /// `offset`, and `limit` or 0 for none. Clients send a limit of -1.
    pub(super) fn page(&mut self) -> (u32, u32) {
        let mut number = |name| {
            self.parsed(name, |text| text.parse().ok())
                .map_or(0, |it: i32| it.max(0).unsigned_abs())
        };
        (number("offset"), number("limit"))
    }

    /// Such as `"validateFields": false`, which asks for what this registry does anyway.
    pub(super) fn has_member_without_effect(&self) -> bool {
        UNSUPPORTED.iter().any(|name| self.members.contains_key(*name))
    }

    /// The inner `None` is a null.
    pub(super) fn nullable<T: DeserializeOwned>(
        &mut self,
        name: &str,
    ) -> Result<Option<Option<T>>, Refused> {
        self.members.remove(name).map(serde_json::from_value).transpose().map_err(|why| {
            let message = format!("{name}: {:.200}", why.to_string());
            Refused::plain(StatusCode::UNPROCESSABLE_ENTITY, message)
        })
    }

    pub(super) fn member<T: DeserializeOwned>(&mut self, name: &str) -> Result<Option<T>, Refused> {
        Ok(self.nullable(name)?.flatten())
    }

    /// 0 for none. Confluent's registry makes `metadata` of -1, so that is left for the warning.
    pub(super) fn version(&mut self) -> Result<i32, Refused> {
        match self.members.get("version").and_then(Value::as_i64) {
            Some(..0) => Ok(0),
            _ => Ok(self.member("version")?.unwrap_or(0)),
        }
    }

    pub(super) fn schema(&mut self) -> Result<Option<proto::Schema>, Refused> {
        let text = self.member("schema").ok().flatten().ok_or_else(|| {
            Refused::new(
                42201,
                "Invalid schema: the member `schema` must hold its text, as a string",
            )
        })?;
        let mut references = Vec::new();
        for Reference { name, subject, version, rest } in
            self.member::<Vec<_>>("references")?.unwrap_or_default()
        {
            self.members
                .extend(rest.into_iter().map(|(name, it)| (format!("references.{name}"), it)));
            references.push(proto::Reference {
                name,
                subject: unqualified(&subject).to_owned(),
                version,
            });
        }
        Ok(Some(proto::Schema {
            format: self.member("schemaType")?.unwrap_or_default(),
            text,
            references,
        }))
    }

    /// Names what no route has taken out.
    pub(super) fn warn_of_the_rest(self, heed: &Heed<'_>) {
        let parameters =
            self.query.iter().map(|(name, it)| format!("parameter {name:.40}={it:.40}"));
        let members = self.members.iter().filter(|(name, value)| !changes_nothing(name, value));
        let members = members.map(|(name, _)| format!("member {name:.40}"));
        for what in parameters.chain(members).take(WARNINGS_MAX) {
            heed.warn(format!("{what} is ignored"));
        }
    }
}
