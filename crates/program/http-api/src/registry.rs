//! The schema registry's REST API, as Confluent's serializers call it. Each route is one call of the gRPC service `Registry`.
//!
//! Unlike elsewhere in this API, an unknown parameter or member is not refused, because clients send those of the newest server to any.
//! The response names it in a warning.

mod input;
mod refused;
mod routes;
mod settings;

use axum::body::Body;
use axum::response::Response;
use http::{Method, StatusCode};
use percent_encoding::percent_decode_str;
use serde_json::{Value, json};
use thalweg_registry_core::confluent::unqualified;

use crate::server::Call;
use input::Input;
pub(crate) use refused::Refused;
use routes::{Routes, View};
use settings::Setting;

const MEDIA_TYPE: &str = "application/vnd.schemaregistry.v1+json";

/// The API is below the first. The others are for clients that drop the path of their URL. `/schemas` itself is a page of the console.
pub(crate) const ROOTS: [&str; 10] = [
    "/registry",
    "/associations",
    "/compatibility",
    "/config",
    "/contexts",
    "/mode",
    "/schemas/guids",
    "/schemas/ids",
    "/schemas/types",
    "/subjects",
];

pub(crate) async fn answer(call: Call<'_>, path: &[&str], body: Body) -> Result<Response, Refused> {
    // A subject may hold an encoded slash, so the path is split first.
    let parts = path.iter().filter(|part| !part.is_empty());
    let decoded: Result<Vec<_>, _> = parts.map(|it| percent_decode_str(it).decode_utf8()).collect();
    let decoded =
        decoded.map_err(|_| Refused::plain(StatusCode::BAD_REQUEST, "the path is not UTF-8"))?;
    let path: Vec<&str> = decoded.iter().map(|part| unqualified(part)).collect();
    let path = match &path[..] {
        ["contexts", "." | "", rest @ ..] if !rest.is_empty() => rest,
        whole => whole,
    };
    let input = Input::read(&call, body).await?;
    let mut routes = Routes { registry: call.gateway.clients().registry(), input };
    let json = match call.head.method {
        Method::GET | Method::HEAD => get(&call, &mut routes, path).await,
        Method::POST => post(&mut routes, path).await,
        Method::PUT => put(&mut routes, path).await,
        Method::DELETE => delete(&mut routes, path).await,
        _ => Err(Refused::plain(StatusCode::METHOD_NOT_ALLOWED, "use GET, POST, PUT or DELETE")),
    }?;
    // The routes that end in `schema` return its bare text.
    let text = match json {
        Value::String(text) => text,
        json => json.to_string(),
    };
    routes.input.warn_of_the_rest(call.heed);
    Ok(call.place.respond(MEDIA_TYPE, text.into_bytes()))
}

async fn get(call: &Call<'_>, routes: &mut Routes, path: &[&str]) -> Result<Value, Refused> {
    match *path {
        [] => Ok(json!({})),
        ["schemas"] => routes.all_schemas().await,
        ["schemas", "types"] => Ok(json!(["JSON", "PROTOBUF", "AVRO"])),
        ["schemas", "ids", id] => routes.schema(id, "", View::Whole).await,
        ["schemas", "ids", id, "schema"] => routes.schema(id, "", View::Text).await,
        ["schemas", "ids", id, "subjects"] => routes.schema(id, "", View::Subjects).await,
        ["schemas", "ids", id, "versions"] => routes.schema(id, "", View::Versions).await,
        ["schemas", "guids", guid] => routes.schema("0", guid, View::Whole).await,
        ["schemas", "guids", guid, "ids"] => routes.schema("0", guid, View::Ids).await,
        ["subjects"] => routes.subjects().await,
        ["subjects", subject, "versions"] => routes.versions(subject).await,
        ["subjects", subject, "versions", version] => routes.version(subject, version).await,
        ["subjects", subject, "versions", version, "schema"] => {
            Ok(routes.version(subject, version).await?["schema"].take())
        }
        ["subjects", subject, "versions", version, "referencedby"] => {
            routes.referrers(subject, version).await
        }
        ["contexts"] => Ok(routes.contexts()),
        // New serializers ask for associations first. The list is always empty, so its filters can be ignored.
        ["associations", "resources" | "subjects", ..] => {
            let filters = ["resourceType", "associationType", "lifecycle", "offset", "limit"];
            routes.input.pass_over(&filters);
            Ok(json!([]))
        }
        ["v1", "metadata", "id"] => {
            let clusters = json!({ "kafka-cluster": call.gateway.cluster_id(), "schema-registry-cluster": "schema-registry" });
            Ok(json!({ "id": "", "scope": { "path": [], "clusters": clusters } }))
        }
        ["v1", "metadata", "version"] => {
            Ok(json!({ "version": env!("CARGO_PKG_VERSION"), "commitId": "" }))
        }
        ["v1", "metadata", "deployment"] => Ok(json!({ "attributes": [] })),
        _ => {
            let (setting, subject) = setting(path)?;
            routes.setting(setting, subject).await
        }
    }
}

async fn post(routes: &mut Routes, path: &[&str]) -> Result<Value, Refused> {
    match *path {
        [] => Ok(json!({})),
        ["subjects", subject] => routes.look_up(subject).await,
        ["subjects", subject, "versions"] => routes.register(subject).await,
        ["compatibility", "subjects", subject, "versions"] => routes.check(subject, None).await,
        ["compatibility", "subjects", subject, "versions", version] => {
            routes.check(subject, Some(version)).await
        }
        _ => Err(no_route()),
    }
}

async fn put(routes: &mut Routes, path: &[&str]) -> Result<Value, Refused> {
    let (setting, subject) = setting(path)?;
    routes.set(setting, subject).await
}

async fn delete(routes: &mut Routes, path: &[&str]) -> Result<Value, Refused> {
    match *path {
        ["subjects", subject] => routes.delete(subject, None).await,
        ["subjects", subject, "versions", version] => {
            Ok(routes.delete(subject, Some(version)).await?[0].take())
        }
        _ => {
            let (setting, subject) = setting(path)?;
            routes.unset(setting, subject).await
        }
    }
}

/// The subject is empty for the global setting.
fn setting<'a>(path: &[&'a str]) -> Result<(Setting, &'a str), Refused> {
    match *path {
        ["config"] => Ok((Setting::Config, "")),
        ["config", subject] => Ok((Setting::Config, subject)),
        ["mode"] => Ok((Setting::Mode, "")),
        ["mode", subject] => Ok((Setting::Mode, subject)),
        _ => Err(no_route()),
    }
}

fn no_route() -> Refused {
    let message = "no such route; contexts, associations, exporters, tags and data contracts are not supported";
    Refused::plain(StatusCode::NOT_FOUND, message)
}
