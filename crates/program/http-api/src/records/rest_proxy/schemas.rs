//! Resolves the schemas that a body names to subject versions, which the registry needs for encoding.

use std::collections::BTreeSet;

use thalweg_notation::avro_json;
use thalweg_proto::registry::v1 as proto;

use super::body::{Format, Schema};
use crate::gateway::Gateway;
use crate::limits::check_parsed_size;
use crate::problem::Problem;

/// Of one schema as parsed JSON.
const PARSED_BYTES_MAX: usize = 32 << 20;

/// Of the key and of the value. A text is registered under the topic's subject, as a serializer would do it.
pub(super) async fn versions(
    gateway: &Gateway,
    topic: &str,
    format: Format,
    schemas: [Option<Schema>; 2],
) -> Result<[Option<proto::SubjectVersion>; 2], Problem> {
    let mut versions = [None, None];
    let Format::Schema(format) = format else { return Ok(versions) };
    for ((version, schema), part) in versions.iter_mut().zip(schemas).zip(["key", "value"]) {
        let subject = format!("{topic}-{part}");
        *version = match schema {
            None => None,
            Some(Schema::Id(id)) => Some(of_id(gateway, &subject, format, id).await?),
            Some(Schema::Text(text)) => {
                let schema =
                    proto::Schema { format: format.to_owned(), text, ..Default::default() };
                check_readable(gateway, schema.clone()).await?;
                let schema = Some(schema);
                let request =
                    proto::RegisterSchemaRequest { subject, schema, ..Default::default() };
                gateway.clients().registry().register_schema(request).await?.into_inner().version
            }
        };
    }
    Ok(versions)
}

async fn of_id(
    gateway: &Gateway,
    subject: &str,
    format: &str,
    id: i32,
) -> Result<proto::SubjectVersion, Problem> {
    let request = proto::GetSchemaRequest { id, with_uses: true, ..Default::default() };
    let found = gateway.clients().registry().get_schema(request).await?.into_inner();
    let schema = found.schema.unwrap_or_default();
    if schema.format != format {
        let message = format!("schema {id} is {}, but Content-Type says {format}", schema.format);
        return Err(Problem::input(message));
    }
    check_readable(gateway, schema).await?;
    let live = found.uses.into_iter().filter(|version| !version.deleted);
    let version = live.min_by_key(|version| version.subject != subject);
    version.ok_or_else(|| Problem::input(format!("every version of schema {id} is deleted")))
}

/// The proxy reads Avro's bytes as one character each, and the registry reads base64. Many strings are both, and would be stored as other bytes.
async fn check_readable(gateway: &Gateway, schema: proto::Schema) -> Result<(), Problem> {
    let (mut pending, mut seen) = (vec![schema], BTreeSet::new());
    while let Some(schema) = pending.pop().filter(|schema| schema.format == "AVRO") {
        check_parsed_size(&schema.text, PARSED_BYTES_MAX)?;
        if avro_json::has_bytes(&schema.text) {
            return Err(Problem::input(
                "an Avro schema with bytes or fixed is not supported in a body of the REST Proxy; \
                 send the values to /v1/topics/TOPIC/records?encode=true, with bytes in base64",
            ));
        }
        for proto::Reference { subject, version, .. } in schema.references {
            if !seen.insert((subject.clone(), version)) {
                continue;
            }
            let request = proto::ListVersionsRequest {
                subject,
                version,
                include_deleted: true,
                with_schemas: true,
                ..Default::default()
            };
            let listed =
                gateway.clients().registry().list_versions(request).await?.into_inner().versions;
            pending.extend(listed.into_iter().filter_map(|version| version.schema));
        }
    }
    Ok(())
}
