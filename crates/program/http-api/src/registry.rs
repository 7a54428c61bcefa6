//! The schema registry's REST API, as Confluent's serializers call it. Each route is one call of the gRPC service `Registry`.
//!
//! Unlike elsewhere in this API, an unknown parameter or member is ignored: clients send those of the newest server to any.

mod input;
mod refused;
mod routes;

use axum::body::Body;
use axum::response::Response;
use http::{Method, StatusCode};
use percent_encoding::percent_decode_str;
use serde_json::{Value, json};

use crate::server::Call;
use input::Input;
pub(crate) use refused::Refused;
use routes::{Routes, Setting, View};

const MEDIA_TYPE: &str = "application/vnd.schemaregistry.v1+json";

pub(crate) async fn answer(call: Call<'_>, path: &[&str], body: Body) -> Result<Response, Refused> {
    // A subject may hold an encoded slash, so the path is split first.
    let decoded = path
        .iter()
        .filter(|part| !part.is_empty())
        .map(|part| percent_decode_str(part).decode_utf8());
    let decoded = decoded.collect::<Result<Vec<_>, _>>();
    let decoded =
        decoded.map_err(|_| Refused::plain(StatusCode::BAD_REQUEST, "the path is not UTF-8"))?;
    let path: Vec<&str> = decoded.iter().map(|part| &**part).collect();
    let routes =
        Routes { registry: call.gateway.registry(), input: Input::read(&call, body).await? };
    let json = match call.head.method {
        Method::GET | Method::HEAD => get(routes, &path).await,
        Method::POST => post(routes, &path).await,
        Method::PUT => put(routes, &path).await,
        Method::DELETE => delete(routes, &path).await,
        _ => Err(Refused::plain(StatusCode::METHOD_NOT_ALLOWED, "use GET, POST, PUT or DELETE")),
    }?;
    // The routes that end in `schema` return its bare text.
    let text = match json {
        Value::String(text) => text,
        json => json.to_string(),
    };
    Ok(call.place.respond(MEDIA_TYPE, text.into_bytes()))
}

async fn get(routes: Routes, path: &[&str]) -> Result<Value, Refused> {
    match *path {
        [] => Ok(json!({})),
        ["schemas"] => routes.all_schemas().await,
        ["schemas", "types"] => Ok(json!(["JSON", "PROTOBUF", "AVRO"])),
        ["schemas", "ids", id] => routes.schema(id, "", View::Whole).await,
        ["schemas", "ids", id, "schema"] => routes.schema(id, "", View::Text).await,
        ["schemas", "ids", id, "subjects"] => routes.schema(id, "", View::Subjects).await,
        ["schemas", "ids", id, "versions"] => routes.schema(id, "", View::Versions).await,
        ["schemas", "guids", guid] => routes.schema("0", guid, View::Whole).await,
        ["subjects"] => routes.subjects().await,
        ["subjects", subject, "versions"] => routes.versions(subject).await,
        ["subjects", subject, "versions", version] => routes.version(subject, version).await,
        ["subjects", subject, "versions", version, "schema"] => {
            Ok(routes.version(subject, version).await?["schema"].take())
        }
        ["subjects", subject, "versions", version, "referencedby"] => {
            routes.referrers(subject, version).await
        }
        ["contexts"] => Ok(json!(["."])),
        // New serializers ask for these first.
        ["associations", "resources", ..] => Ok(json!([])),
        _ => {
            let (setting, subject) = setting(path)?;
            routes.setting(setting, subject).await
        }
    }
}

async fn post(routes: Routes, path: &[&str]) -> Result<Value, Refused> {
    match *path {
        ["subjects", subject] => routes.look_up(subject).await,
        ["subjects", subject, "versions"] => routes.register(subject).await,
        ["compatibility", "subjects", subject, "versions"] => routes.check(subject, None).await,
        ["compatibility", "subjects", subject, "versions", version] => {
            routes.check(subject, Some(version)).await
        }
        _ => Err(no_route()),
    }
}

async fn put(routes: Routes, path: &[&str]) -> Result<Value, Refused> {
    let (setting, subject) = setting(path)?;
    routes.set(setting, subject).await
}

async fn delete(routes: Routes, path: &[&str]) -> Result<Value, Refused> {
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
        ["config"] => Ok((Setting::Level, "")),
        ["config", subject] => Ok((Setting::Level, subject)),
        ["mode"] => Ok((Setting::Mode, "")),
        ["mode", subject] => Ok((Setting::Mode, subject)),
        _ => Err(no_route()),
    }
}

fn no_route() -> Refused {
    let message =
        "no such route; contexts, associations, exporters and data contracts are not supported";
    Refused::plain(StatusCode::NOT_FOUND, message)
}
