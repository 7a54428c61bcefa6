//! `/dev/faults`, where a test orders faults from `thalweg dev` and sees how often they have struck.

use std::io;
use std::time::Duration;

use axum::body::Body;
use axum::response::Response;
use futures_util::stream;
use http::Method;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use thalweg_kafka::faults::{Fault, Faults, Order, Placed, Target};
use thalweg_kafka::{ApiKey, ServedBy};
use thalweg_types::ErrorCode;
use thalweg_types::access::Operation;

use crate::connect::PUBLIC_METHODS;
use crate::media::{self, ContentType};
use crate::problem::Problem;
use crate::query::Query;
use crate::server::Call;

const BODY_BYTES_MAX: usize = 4096;

/// Orders that are used up count too, because they stay listed.
const ORDERS_MAX: usize = 10_000;

/// The codec can make no error response for these.
const WITHOUT_REFUSAL: [ApiKey; 2] =
    [ApiKey::AlterUserScramCredentials, ApiKey::DescribeTopicPartitions];

/// An order in JSON.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object with \"call\" and \"fault\"")]
struct Written {
    call: String,
    fault: Kind,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    delay_ms: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    count: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    client_id: Option<String>,
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Kind {
    Silent,
    SilentAfterApplying,
    Error,
    ErrorAfterApplying,
    Close,
    CloseAfterApplying,
    Delay,
}

pub(crate) async fn answer(
    call: Call<'_>,
    faults: &Faults,
    body: Body,
) -> Result<Response, Problem> {
    call.gateway.check_on_cluster(Operation::Alter)?;
    let mut query = Query::of(&call.head.uri)?;
    let client_id = query.text("client_id")?;
    query.finish()?;
    let listed = |placed: Vec<_>| json!({ "faults": placed.iter().map(shown).collect::<Value>() });
    let json = match call.head.method {
        Method::GET => listed(faults.list(client_id.as_deref())),
        Method::DELETE => listed(faults.clear(client_id.as_deref())),
        Method::POST if client_id.is_some() => {
            return Err(Problem::input(
                "an order has its client_id in the body, not in the address",
            ));
        }
        Method::POST => {
            let body = call.shared.limits.receive(call.head, body, BODY_BYTES_MAX).await?;
            let order = read(&ContentType::of(&call.head.headers).decode(&body)?)
                .map_err(Problem::input)?;
            if faults.list(None).len() >= ORDERS_MAX {
                return Err(Problem::input(format!(
                    "there are {ORDERS_MAX} orders already; DELETE /dev/faults clears them"
                )));
            }
            shown(&faults.place(order))
        }
        _ => return Err(Problem::method("GET, POST, DELETE")),
    };
    Ok(call.place.respond(media::JSON, format!("{json}\n").into_bytes()))
}

/// The listener closes the connection when a body fails, before it has sent the head.
pub(crate) fn closing_response() -> Response {
    let failure = Err::<Vec<u8>, _>(io::Error::from(io::ErrorKind::ConnectionAborted));
    Response::new(Body::from_stream(stream::iter([failure])))
}

fn read(text: &str) -> Result<Order, String> {
    let written = serde_json::from_str(text).map_err(|error| format!("invalid order: {error}"))?;
    let Written { call, fault, mut error, mut delay_ms, count, client_id } = written;
    let mut code = || {
        error_named(
            &error
                .take()
                .ok_or("this fault needs \"error\", such as \"NOT_LEADER_OR_FOLLOWER\"")?,
        )
    };
    let fault = match fault {
        Kind::Silent => Fault::Silent,
        Kind::SilentAfterApplying => Fault::SilentAfterApplying,
        Kind::Error => Fault::Error(code()?),
        Kind::ErrorAfterApplying => Fault::ErrorAfterApplying(code()?),
        Kind::Close => Fault::Close,
        Kind::CloseAfterApplying => Fault::CloseAfterApplying,
        Kind::Delay => {
            let delay_ms = delay_ms.take().ok_or("this fault needs \"delay_ms\"")?;
            Fault::Delay(Duration::from_millis(delay_ms.into()))
        }
    };
    let call = call_named(&call)?;
    let is_error = matches!(fault, Fault::Error(_) | Fault::ErrorAfterApplying(_));
    let problem = match (error, delay_ms, count) {
        _ if is_error && WITHOUT_REFUSAL.map(Target::Kafka).contains(&call) => {
            "this call cannot be answered with an ordered error"
        }
        (Some(_), ..) => "only the faults error and error-after-applying take \"error\"",
        (_, Some(_), _) => "only the fault delay takes \"delay_ms\"",
        (.., Some(0)) => {
            "\"count\" must be at least 1; without it, the fault lasts until it is cleared"
        }
        _ => return Ok(Order { call, fault, count, client_id }),
    };
    Err(problem.to_owned())
}

/// A name that both protocols have means Kafka's call, unless it has its service.
fn call_named(name: &str) -> Result<Target, String> {
    // The listener answers some calls itself, so they never reach the faults.
    let kafka = ApiKey::ALL.iter().copied().filter(|key| key.served_by() != ServedBy::Listener);
    let paths = PUBLIC_METHODS
        .iter()
        .map(|it| format!("/{}/{}", it.parent_service().full_name(), it.name()));
    let is_named = |known: &str| known.eq_ignore_ascii_case(name.trim().trim_start_matches('/'));
    let mut calls = kafka.map(Target::Kafka).chain(paths.map(Target::Grpc));
    let found = calls.find(|call| match call {
        Target::Kafka(key) => is_named(key.name()),
        Target::Grpc(path) => {
            path.match_indices(['/', '.']).any(|(at, _)| is_named(&path[at + 1..]))
        }
    });
    found.ok_or_else(|| {
        format!(
            "no fault can be ordered for a call {name:?}; name a Kafka call other than ApiVersions and \
             SASL's, such as Produce, Fetch, OffsetCommit or EndTxn, or a gRPC method, such as \
             Producer/Produce or Consumer/Subscribe"
        )
    })
}

fn name_of(call: &Target) -> &str {
    match call {
        Target::Kafka(key) => key.name(),
        Target::Grpc(path) => path.rsplit('.').next().unwrap_or(path),
    }
}

fn error_named(name: &str) -> Result<ErrorCode, String> {
    let mut codes = ErrorCode::ALL.iter().copied().filter(|code| *code != ErrorCode::None);
    codes.find(|code| code.name().eq_ignore_ascii_case(name.trim())).ok_or_else(|| {
        format!("unknown error {name:?}; use Kafka's name for it, such as NOT_LEADER_OR_FOLLOWER")
    })
}

fn shown(Placed { id, order, struck }: &Placed) -> Value {
    let (fault, code, delay) = match order.fault {
        Fault::Silent => (Kind::Silent, None, None),
        Fault::SilentAfterApplying => (Kind::SilentAfterApplying, None, None),
        Fault::Error(code) => (Kind::Error, Some(code), None),
        Fault::ErrorAfterApplying(code) => (Kind::ErrorAfterApplying, Some(code), None),
        Fault::Close => (Kind::Close, None, None),
        Fault::CloseAfterApplying => (Kind::CloseAfterApplying, None, None),
        Fault::Delay(delay) => (Kind::Delay, None, Some(delay)),
        other => unreachable!("`read` makes no fault {other:?}"),
    };
    let mut json = json!(Written {
        call: name_of(&order.call).to_owned(),
        fault,
        error: code.map(|code| code.name().to_owned()),
        delay_ms: delay.and_then(|delay| delay.as_millis().try_into().ok()),
        count: order.count,
        client_id: order.client_id.clone(),
    });
    json["id"] = json!(id);
    json["struck"] = json!(struck);
    json
}
