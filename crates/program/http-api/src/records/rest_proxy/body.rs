//! The formats of the REST Proxy, and its envelope around records.

use base64::Engine as _;
use base64::alphabet::STANDARD;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use bytes::Bytes;
use serde::Deserialize;
use serde_json::value::RawValue;
use thalweg_notation::record_json;
use thalweg_proto::producer::v1::Record;

use super::TYPE_PREFIX;
use crate::problem::Problem;
use crate::records::input::RECORDS_MAX;

const BASE64: GeneralPurpose = GeneralPurpose::new(
    &STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Format {
    Binary,
    Json,
    /// With the registry's name for it.
    Schema(&'static str),
}

pub(super) enum Schema {
    Id(i32),
    Text(String),
}

pub(super) struct Envelope {
    /// Of the keys and of the values. Those that have one are still JSON.
    pub(super) schemas: [Option<Schema>; 2],
    pub(super) records: Vec<Record>,
    /// One for each record.
    pub(super) partitions: Vec<Option<i32>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Members<'a> {
    #[serde(borrow)]
    records: &'a RawValue,
    key_schema: Option<String>,
    key_schema_id: Option<i32>,
    value_schema: Option<String>,
    value_schema_id: Option<i32>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Item<'a> {
    #[serde(borrow)]
    key: Option<&'a RawValue>,
    #[serde(borrow)]
    value: Option<&'a RawValue>,
    partition: Option<i32>,
}

impl Format {
    /// Version 1 has the same bodies.
    pub(super) fn of(media_type: &str) -> Result<Self, Problem> {
        let rest = media_type.strip_prefix(TYPE_PREFIX).unwrap_or_default();
        match rest.strip_suffix("v2+json").or_else(|| rest.strip_suffix("v1+json")) {
            Some("binary." | "") => Ok(Self::Binary),
            Some("json.") => Ok(Self::Json),
            Some("avro.") => Ok(Self::Schema("AVRO")),
            Some("protobuf.") => Ok(Self::Schema("PROTOBUF")),
            Some("jsonschema.") => Ok(Self::Schema("JSON")),
            _ => Err(Problem::media(format!(
                "Content-Type must be {TYPE_PREFIX}FORMAT.v2+json, with the format json, binary, \
                 avro, protobuf or jsonschema"
            ))),
        }
    }

    fn schema(
        self,
        name: &str,
        id: Option<i32>,
        text: Option<String>,
    ) -> Result<Option<Schema>, String> {
        let (member, schema) = match (id, text) {
            (None, None) => return Ok(None),
            (Some(id), None) => ("schema_id", Schema::Id(id)),
            (None, Some(text)) => ("schema", Schema::Text(text)),
            _ => return Err(format!("send either `{name}_schema` or `{name}_schema_id`")),
        };
        match self {
            Self::Schema(_) => Ok(Some(schema)),
            _ => Err(format!("`{name}_{member}` needs the format avro, protobuf or jsonschema")),
        }
    }

    fn bytes(self, name: &str, json: &str, schema: Option<&Schema>) -> Result<Bytes, String> {
        match (self, schema) {
            (Self::Binary, _) => {
                let text = serde_json::from_str::<String>(json).ok();
                let bytes = text.and_then(|text| BASE64.decode(text).ok());
                bytes.map(Into::into).ok_or_else(|| format!("`{name}` must be a string in base64"))
            }
            (Self::Json, _) => Ok(compact(json).into()),
            (Self::Schema(_), Some(_)) => Ok(json.to_owned().into()),
            (Self::Schema(_), None) => {
                Err(format!("`{name}` needs `{name}_schema` or `{name}_schema_id`"))
            }
        }
    }
}

impl Envelope {
    pub(super) fn read(format: Format, json: &str) -> Result<Self, Problem> {
        Self::parse(format, json)
            .map_err(|why| Problem::input(format!("{why:.300}; nothing was stored")))
    }

    fn parse(format: Format, json: &str) -> Result<Self, String> {
        let members: Members<'_> = object(json)?;
        let schemas = [
            format.schema("key", members.key_schema_id, members.key_schema)?,
            format.schema("value", members.value_schema_id, members.value_schema)?,
        ];
        let items = record_json::items(members.records.get(), RECORDS_MAX);
        let items = items.map_err(|why| format!("`records`: {why}"))?;
        if items.is_empty() {
            return Err("the body has no record".to_owned());
        }
        let record = |json| {
            let Item { key, value, partition } = object(json)?;
            let bytes = |name, json: Option<&RawValue>, schema: &Option<Schema>| {
                json.map(|json| format.bytes(name, json.get(), schema.as_ref())).transpose()
            };
            let (key, value) =
                (bytes("key", key, &schemas[0])?, bytes("value", value, &schemas[1])?);
            Ok((Record { key, value, ..Record::default() }, partition))
        };
        let numbered = (1..).zip(items).map(|(number, json): (u32, _)| {
            record(json).map_err(|why: String| format!("record {number}: {why}"))
        });
        let (records, partitions) = numbered.collect::<Result<_, _>>()?;
        Ok(Self { schemas, records, partitions })
    }
}

/// Serde would also take a list, and read its items as the members in their order.
fn object<'a, T: Deserialize<'a>>(json: &'a str) -> Result<T, String> {
    if json.trim_ascii_start().starts_with('{') {
        serde_json::from_str(json).map_err(|why| why.to_string())
    } else {
        Err("expected a JSON object".to_owned())
    }
}

/// Valid JSON without white space and needless escapes. The proxy stores it so, and a key must keep its bytes to keep its partition.
fn compact(mut json: &str) -> String {
    let mut compact = String::with_capacity(json.len());
    loop {
        let (between, rest) = json.split_at(json.find('"').unwrap_or(json.len()));
        compact.extend(between.split_ascii_whitespace());
        let mut strings = serde_json::Deserializer::from_str(rest).into_iter::<&RawValue>();
        let Some(Ok(string)) = strings.next().map(|read| read.map(RawValue::get)) else {
            return compact;
        };
        let plain = string.contains('\\').then(|| serde_json::from_str::<String>(string).ok());
        match plain.flatten() {
            Some(text) => compact.push_str(&serde_json::Value::from(text).to_string()),
            None => compact.push_str(string),
        }
        json = &rest[string.len()..];
    }
}
