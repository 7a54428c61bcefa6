//! Routes a request to its handler, and adds the headers that every response has.

use std::borrow::Cow;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::{ConnectInfo, Request, State};
use axum::response::{IntoResponse, Response};
use http::request::Parts as Head;
use http::{HeaderName, HeaderValue, Method, StatusCode, header};
use thalweg_kafka::faults::CloseFlag;
use thalweg_rpc::Error;
use thalweg_telemetry::ops::Client;
use thalweg_types::ErrorCode;
use tonic::Status;

use crate::admission::{self, cors};
use crate::gateway::Gateway;
use crate::heed::Heed;
use crate::limits::RequestPermit;
use crate::media::ContentType;
use crate::problem::Problem;
use crate::records::{follow, keys, read, rest_proxy, write};
use crate::{Shared, connect, faults, media, openapi, registry};

/// Whatever a record holds, a browser neither guesses that it is a page nor runs any of it.
const HEADERS: [(HeaderName, &str); 3] = [
    (header::CONTENT_SECURITY_POLICY, "default-src 'none'; frame-ancestors 'none'; sandbox"),
    (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    (header::CACHE_CONTROL, "no-store"),
];

/// A request that was let in.
pub(crate) struct Call<'a> {
    pub(crate) shared: &'a Shared,
    pub(crate) head: &'a Head,
    pub(crate) heed: &'a Heed<'a>,
    pub(crate) gateway: Gateway,
    pub(crate) place: RequestPermit,
}

pub(crate) async fn answer(
    State(shared): State<Arc<Shared>>,
    ConnectInfo(client): ConnectInfo<Client>,
    request: Request,
) -> Response {
    let (mut head, body) = request.into_parts();
    if ContentType::of(&head.headers).media_type.starts_with("application/grpc") {
        let message = "this is the HTTP port; gRPC has its own, 50051 by default";
        let error = Error::new(ErrorCode::UnsupportedVersion, message).not_applied();
        return Status::from(error).into_http();
    }
    // HTTP/2 has the host in the request's address.
    if let Some(host) = head.uri.authority().and_then(|host| host.as_str().parse().ok()) {
        head.headers.insert(header::HOST, host);
    }
    let heed = Heed::of(&head);
    let close_flag = shared.options.faults.as_ref().map(|_| CloseFlag::default());
    let outcome = Box::pin(respond(&shared, &client, &head, &heed, body, close_flag.clone())).await;
    if close_flag.is_some_and(|flag| flag.is_set()) {
        return faults::closing_response();
    }
    let mut response = match outcome {
        Ok(response) if head.method == Method::OPTIONS => response,
        Ok(mut response) => {
            heed.add_warnings(response.headers_mut());
            response
        }
        Err(problem) if is_registry(&head) => registry::Refused::from(problem).into_response(),
        Err(problem) if is_stream(&head) => follow::refuse(&head, problem),
        Err(problem) if rest_proxy::is_asked(&head) => rest_proxy::refuse(problem),
        Err(problem) => problem.into_response(),
    };
    let headers = response.headers_mut();
    headers.extend(HEADERS.map(|(name, value)| (name, HeaderValue::from_static(value))));
    cors::allow(&shared.options.guard, &head.headers, headers);
    response
}

async fn respond(
    shared: &Shared,
    client: &Client,
    head: &Head,
    heed: &Heed<'_>,
    body: Body,
    close_flag: Option<CloseFlag>,
) -> Result<Response, Problem> {
    cors::check_site(&shared.options.guard, head)?;
    if head.method == Method::OPTIONS {
        return Ok(cors::preflight(&head.headers));
    }
    let needs_identity = admission::needs_identity(&shared.options.guard, client, &head.headers)?;
    let Some(parts) = shared.parts.get() else {
        let error = Error::new(ErrorCode::BrokerNotAvailable, "this gateway is starting");
        return Err(Error { retriable: true, ..error.not_applied() }.into());
    };
    let headers =
        if is_stream(head) { follow::with_login(head)? } else { Cow::Borrowed(&head.headers) };
    let gateway = Gateway::log_in(parts, client, &headers, needs_identity, close_flag).await?;
    let place = shared.limits.admit(is_stream(head), gateway.outlet.clone())?;
    let call = Call { shared, head, heed, gateway, place };
    let segments: Vec<_> = head.uri.path().split('/').skip(1).collect();
    match (&segments[..], &head.method) {
        (["dev", "faults"], _) if let Some(faults) = &shared.options.faults => {
            faults::answer(call, faults, body).await
        }
        (["registry", path @ ..] | path, _) if is_registry(head) => {
            Ok(registry::answer(call, path, body).await.into_response())
        }
        (["v1", "topics", topic, "records"], _) if is_stream(head) => {
            follow::open(call, topic).await
        }
        (["v1", "topics", topic, "records"], &Method::GET | &Method::HEAD) => {
            read::page(call, topic).await
        }
        (["v1", "topics", topic, "records"], &Method::POST) if rest_proxy::is_asked(head) => {
            rest_proxy::post(call, topic, None, body).await
        }
        (["v1", "topics", topic, "records"], &Method::POST) => write::post(call, topic, body).await,
        (["v1", "topics", _, "records"], _) => Err(Problem::method("GET, POST")),
        (["v1", "topics", topic, "keys", key @ ..], _) => {
            keys::answer(call, topic, &key.join("/"), body).await
        }
        (["topics", topic] | ["topics", topic, ""], &Method::POST) => {
            rest_proxy::post(call, topic, None, body).await
        }
        (["topics", topic, "partitions", partition], &Method::POST) => {
            rest_proxy::post(call, topic, Some(partition), body).await
        }
        (["topics", ..], _) => {
            let message = "of the REST Proxy's API, only POST to /topics/TOPIC and to \
                           /topics/TOPIC/partitions/NUMBER is served";
            Err(Problem::input(message).with_status(StatusCode::NOT_FOUND))
        }
        (["v1", "openapi.json"], &Method::GET | &Method::HEAD) => {
            Ok(call.place.respond(media::JSON, openapi::document().to_string().into_bytes()))
        }
        (["v1", "openapi.json"], _) => Err(Problem::method("GET")),
        (["v1", ..], _) => {
            let message = "no such path; records are at /v1/topics/TOPIC/records, and \
                           /v1/openapi.json describes the rest";
            Err(Error::new(ErrorCode::ResourceNotFound, message).not_applied().into())
        }
        ([service, method], &Method::POST) => connect::post(call, service, method, body).await,
        ([_, _], _) => Err(Problem::method("POST")),
        _ => Err(Problem::input("expected /SERVICE/METHOD").with_status(StatusCode::NOT_FOUND)),
    }
}

fn is_registry(head: &Head) -> bool {
    registry::ROOTS.iter().any(|root| head.uri.path().starts_with(root))
}

fn is_stream(head: &Head) -> bool {
    head.method == Method::GET && media::is_accepted(&head.headers, media::EVENT_STREAM)
}
