//! Serves every unary gRPC call over the Connect protocol, as a POST of JSON or protobuf to `/SERVICE/METHOD`. It uses only descriptors.

use std::sync::LazyLock;

use axum::body::Body;
use axum::response::Response;
use bytes::{BufMut as _, Bytes};
use http::{Request, StatusCode, header};
use http_body_util::{BodyExt as _, Full};
use prost::Message as _;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use prost_reflect::{
    DescriptorPool, DynamicMessage, Kind, MessageDescriptor, MethodDescriptor, SerializeOptions,
};
use thalweg_proto::stubs::DECODED_BYTES_MAX;
use thalweg_rpc::Error;
use thalweg_types::ErrorCode;
use tonic::{Code, Status};
use tower::ServiceExt as _;

use crate::gateway::Gateway;
use crate::limits::check_parsed_size;
use crate::media::{self, ContentType};
use crate::problem::Problem;
use crate::query;
use crate::server::Call;

const REQUEST_BYTES_MAX: usize = 4 << 20;
const JSON_RESPONSE_BYTES_MAX: usize = 8 << 20;

const TIMEOUT_HEADER: &str = "connect-timeout-ms";
const VERSION_HEADER: &str = "connect-protocol-version";

/// More than any request has.
const DEPTH_MAX: u32 = 16;

/// The most that `grpc-timeout` can say in milliseconds.
const TIMEOUT_MS_MAX: u64 = 99_999_999;

/// Before a gRPC message: whether it is compressed, and its length.
const PREFIX_BYTES: usize = 5;

/// Read at the first call, because most processes never get one.
pub(crate) static PUBLIC_METHODS: LazyLock<Vec<MethodDescriptor>> = LazyLock::new(|| {
    let pool = DescriptorPool::decode(thalweg_proto::FILE_DESCRIPTOR_SET);
    let pool = pool.expect("the build has compiled them");
    let public = pool.services().filter(|it| !it.full_name().starts_with("thalweg.internal."));
    public.flat_map(|service| service.methods().collect::<Vec<_>>()).collect()
});

pub(crate) fn unary_methods() -> impl Iterator<Item = &'static MethodDescriptor> {
    PUBLIC_METHODS.iter().filter(|method| is_unary(method))
}

fn is_unary(method: &MethodDescriptor) -> bool {
    !method.is_client_streaming() && !method.is_server_streaming()
}

pub(crate) async fn post(
    call: Call<'_>,
    service: &str,
    name: &str,
    body: Body,
) -> Result<Response, Problem> {
    let (method, limits) = (find(service, name)?, &call.shared.limits);
    let content_type = ContentType::of(&call.head.headers);
    let is_json = content_type.media_type == media::JSON;
    if !is_json && content_type.media_type != media::PROTOBUF {
        return Err(Problem::media("Content-Type must be application/json or application/proto"));
    }
    if name == "Produce" {
        call.heed.request_id_header();
    }
    let timeout_ms = call.heed.header(TIMEOUT_HEADER);
    let timeout_ms = timeout_ms.map(|ms| query::parse(TIMEOUT_HEADER, ms)).transpose()?;
    if let Some(version) = call.heed.header(VERSION_HEADER).filter(|version| *version != "1") {
        call.heed
            .warn(format!("{VERSION_HEADER} is {version:.20}, and the answer is of version 1"));
    }
    let body = limits.receive(call.head, body, REQUEST_BYTES_MAX).await?;
    if !is_json {
        let bytes = body.clone();
        let look = move || Ok(unknown_field(&method.input(), &bytes, DEPTH_MAX));
        if let Some(field) = limits.convert(body.len(), look).await? {
            call.heed.warn(format!("{field} is unknown to this release, and is ignored"));
        }
        let answer = ask(call.gateway, call.head.uri.path(), &body, timeout_ms).await?;
        return Ok(call.place.respond(media::PROTOBUF, answer.into()));
    }
    let json = body.clone();
    let read = move || from_json(method.input(), &content_type.decode(&json)?);
    let message = limits.convert(body.len(), read).await?;
    let answer = ask(call.gateway, call.head.uri.path(), &message, timeout_ms).await?;
    call.place.outlet.hold(answer.len());
    let json = limits.convert(answer.len(), move || to_json(method.output(), answer)).await?;
    Ok(call.place.respond(media::JSON, json))
}

fn find(service: &str, name: &str) -> Result<&'static MethodDescriptor, Problem> {
    let mut named = PUBLIC_METHODS.iter().filter(|method| method.name() == name);
    let (message, status) = match named.find(|it| it.parent_service().full_name() == service) {
        Some(method) if is_unary(method) => return Ok(method),
        Some(_) => (
            format!("{name} is a stream, which needs gRPC; or use /v1/topics/TOPIC/records"),
            StatusCode::NOT_IMPLEMENTED,
        ),
        None => (format!("there is no method {service:.80}/{name:.80}"), StatusCode::NOT_FOUND),
    };
    let error = Error::new(ErrorCode::UnsupportedVersion, message).not_applied();
    Err(Problem::from(error).with_status(status))
}

/// An unknown field is an error, because it is usually a misspelt one.
fn from_json(kind: MessageDescriptor, json: &str) -> Result<Vec<u8>, Problem> {
    if json.trim().is_empty() {
        return Ok(Vec::new());
    }
    check_parsed_size(json, DECODED_BYTES_MAX)?;
    let mut reader = serde_json::Deserializer::from_str(json);
    let message = DynamicMessage::deserialize(kind.clone(), &mut reader);
    let message = message.and_then(|message| reader.end().map(|()| message));
    let refuse = |why| Problem::input(format!("the body is not a {}: {why}", kind.name()));
    Ok(message.map_err(refuse)?.encode_to_vec())
}

/// Protobuf passes over unknown fields, so that a newer client can call an older server. Broken bytes are left for the call to refuse.
fn unknown_field(kind: &MessageDescriptor, mut bytes: &[u8], levels: u32) -> Option<String> {
    while !bytes.is_empty() {
        let (number, wire_type) = decode_key(&mut bytes).ok()?;
        let Some(field) = kind.get_field(number) else {
            return Some(format!("field {number} of {}", kind.name()));
        };
        let mut content = bytes;
        skip_field(wire_type, number, &mut bytes, DecodeContext::default()).ok()?;
        if let (Kind::Message(inner), WireType::LengthDelimited) = (field.kind(), wire_type) {
            let length = usize::try_from(decode_varint(&mut content).ok()?).ok()?;
            let found = unknown_field(&inner, content.get(..length)?, levels.checked_sub(1)?);
            if found.is_some() {
                return found;
            }
        }
    }
    None
}

/// With the fields that have their default, so that a person sees partition 0 and offset 0.
fn to_json(kind: MessageDescriptor, bytes: Bytes) -> Result<Vec<u8>, Problem> {
    if bytes.len() > JSON_RESPONSE_BYTES_MAX {
        let message = format!(
            "the response has {} bytes, too many for JSON; ask for less, or use application/proto",
            bytes.len()
        );
        return Err(Error::new(ErrorCode::MessageTooLarge, message).outcome_unknown().into());
    }
    let mut writer = serde_json::Serializer::new(Vec::new());
    let options = SerializeOptions::new().skip_default_fields(false);
    let message = DynamicMessage::decode(kind, bytes).ok();
    let written = message.and_then(|it| it.serialize_with_options(&mut writer, &options).ok());
    written.ok_or_else(|| Error::from(ErrorCode::UnknownServerError))?;
    let mut json = writer.into_inner();
    json.push(b'\n');
    Ok(json)
}

/// One gRPC call with messages that are encoded already.
async fn ask(
    gateway: Gateway,
    path: &str,
    message: &[u8],
    timeout_ms: Option<u64>,
) -> Result<Bytes, Status> {
    let mut frame = Vec::with_capacity(PREFIX_BYTES + message.len());
    frame.put_u8(0);
    frame.put_u32(u32::try_from(message.len()).unwrap_or(u32::MAX));
    frame.extend(message);
    let mut request = Request::post(path).header(header::CONTENT_TYPE, "application/grpc");
    if let Some(ms) = timeout_ms {
        request = request.header("grpc-timeout", format!("{}m", ms.min(TIMEOUT_MS_MAX)));
    }
    let request = request.body(tonic::body::Body::new(Full::new(Bytes::from(frame))));
    let request = request.map_err(|why| Status::invalid_argument(why.to_string()))?;
    let Ok(response) = gateway.oneshot(request).await;
    let (head, body) = response.into_parts();
    let body = body.collect().await?;
    match Status::from_header_map(body.trailers().unwrap_or(&head.headers)) {
        Some(status) if status.code() != Code::Ok => Err(status),
        _ => {
            let frame = body.to_bytes();
            Ok(frame.slice(PREFIX_BYTES.min(frame.len())..))
        }
    }
}
