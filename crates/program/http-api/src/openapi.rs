//! The OpenAPI description. `assets/openapi.json` has the paths of records; the calls and their messages come from the descriptors.

use prost_reflect::{FieldDescriptor, FileDescriptor, Kind, MessageDescriptor, MethodDescriptor};
use serde_json::{Map, Value, json};

use crate::connect;

const RECORDS: &str = include_str!("../assets/openapi.json");

pub(crate) fn document() -> Value {
    let mut document: Value = serde_json::from_str(RECORDS).expect("a test reads it");
    document["info"]["version"] = env!("CARGO_PKG_VERSION").into();
    let mut schemas = Map::new();
    for method in connect::unary_methods() {
        let path = format!("/{}/{}", method.parent_service().full_name(), method.name());
        document["paths"][path] = json!({ "post": operation(method, &mut schemas) });
    }
    for (name, schema) in schemas {
        document["components"]["schemas"][name] = schema;
    }
    document
}

fn operation(method: &MethodDescriptor, schemas: &mut Map<String, Value>) -> Value {
    let mut content = |kind| json!({ "application/json": { "schema": reference(&kind, schemas) } });
    json!({
        "operationId": method.name(),
        "tags": [method.parent_service().name()],
        "description": comment(&method.parent_file(), method.path()),
        "requestBody": { "required": true, "content": content(method.input()) },
        "responses": {
            "200": { "description": "The call's response.", "content": content(method.output()) },
            "default": { "$ref": "#/components/responses/Error" },
        },
    })
}

/// Also adds the message to `schemas`, with all that it needs.
fn reference(message: &MessageDescriptor, schemas: &mut Map<String, Value>) -> Value {
    let name = message.full_name();
    if !schemas.contains_key(name) {
        // Taken first, in case the message contains itself.
        schemas.insert(name.to_owned(), Value::Null);
        let described = |field: FieldDescriptor| {
            let mut schema = of_field(&field, schemas);
            schema["description"] = comment(&field.parent_file(), field.path()).into();
            (field.json_name().to_owned(), schema)
        };
        let properties: Map<_, _> = message.fields().map(described).collect();
        let description = comment(&message.parent_file(), message.path());
        let schema =
            json!({ "type": "object", "description": description, "properties": properties });
        schemas.insert(name.to_owned(), schema);
    }
    json!({ "$ref": format!("#/components/schemas/{name}") })
}

fn of_field(field: &FieldDescriptor, schemas: &mut Map<String, Value>) -> Value {
    let one = match field.kind() {
        Kind::Message(entry) if field.is_map() => {
            let values = of_field(&entry.map_entry_value_field(), schemas);
            return json!({ "type": "object", "additionalProperties": values });
        }
        Kind::Message(message) => reference(&message, schemas),
        Kind::Enum(kind) => {
            let names: Vec<_> = kind.values().map(|value| value.name().to_owned()).collect();
            json!({ "type": "string", "enum": names })
        }
        Kind::Bool => json!({ "type": "boolean" }),
        Kind::String => json!({ "type": "string" }),
        Kind::Bytes => json!({ "type": "string", "contentEncoding": "base64" }),
        Kind::Double | Kind::Float => json!({ "type": "number" }),
        Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 | Kind::Uint32 | Kind::Fixed32 => {
            json!({ "type": "integer" })
        }
        // JavaScript's numbers cannot hold them.
        Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 | Kind::Uint64 | Kind::Fixed64 => {
            json!({ "type": "string", "format": "int64" })
        }
    };
    if field.is_list() { json!({ "type": "array", "items": one }) } else { one }
}

/// What the protobuf file says above the item at `path`.
fn comment(file: &FileDescriptor, path: &[i32]) -> String {
    let source = file.file_descriptor_proto().source_code_info.as_ref();
    let place = source.and_then(|source| source.location.iter().find(|place| place.path == path));
    let text = place.and_then(|place| place.leading_comments.as_deref()).unwrap_or_default();
    text.lines().map(str::trim).collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check_references(document: &Value, part: &Value) {
        if let Some(target) = part["$ref"].as_str() {
            assert!(document.pointer(&target[1..]).is_some_and(Value::is_object), "{target}");
        }
        let members = part.as_object().into_iter().flat_map(Map::values);
        for inner in members.chain(part.as_array().into_iter().flatten()) {
            check_references(document, inner);
        }
    }

    #[test]
    fn it_has_the_public_unary_calls_with_their_comments_and_no_dangling_reference() {
        let document = document();
        check_references(&document, &document);
        let paths = document["paths"].as_object().unwrap();
        let create = &paths["/thalweg.admin.v1.Admin/CreateTopics"]["post"];
        assert!(create["description"].as_str().unwrap().starts_with("Creates"), "{create}");
        assert!(!paths.keys().any(|path| path.contains("internal") || path.ends_with("Stream")));
    }
}
