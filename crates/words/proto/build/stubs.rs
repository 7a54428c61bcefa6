//! Writes a client and a server for each service, on top of `src/stubs`.
//!
//! They have the names and signatures that tonic's generator would give them. A method here is one line, because everything that methods
//! have in common is in `src/stubs`.

use std::collections::BTreeMap;

use prost_build::{Comments, Method, Service, ServiceGenerator};

/// Requests that come in frames only (`rpc/src/frames.rs`), each with its package.
const FRAMED: &[(&str, &str)] = &[
    ("thalweg.internal.broker.v1", "FetchStreamRequest"),
    ("thalweg.internal.broker.v1", "AppendFrame"),
    ("thalweg.internal.coordinator.v1", "NumberedCalls"),
];

/// Messages with records, which a server reads and writes by itself (`src/stubs/raw.rs`).
const UNDECODED: &[&str] = &[".thalweg.producer.v1.ProduceRequest"];
const ENCODED: &[&str] = &[
    ".thalweg.consumer.v1.FetchResponse",
    ".thalweg.consumer.v1.FetchStreamResponse",
    ".thalweg.consumer.v1.ReadResponse",
    ".thalweg.consumer.v1.SearchResponse",
    ".thalweg.consumer.v1.SubscribeResponse",
    ".thalweg.queue.v1.ReceiveResponse",
    ".thalweg.queue.v1.TakeResponse",
];

/// The generator. Services share messages, and each message may get its codec only once.
pub(crate) struct Stubs {
    /// Each with its place in the table of shapes.
    pub(crate) without_codec: BTreeMap<String, usize>,
}

impl ServiceGenerator for Stubs {
    fn generate(&mut self, service: Service, code: &mut String) {
        let of_methods = service.methods.iter().flat_map(|it| {
            [(&*it.input_proto_type, &*it.input_type), (&*it.output_proto_type, &*it.output_type)]
        });
        let framed = FRAMED.iter().filter(|(package, _)| *package == service.package);
        let framed: Vec<_> =
            framed.map(|(package, name)| (format!("{package}.{name}"), *name)).collect();
        for (name, path) in of_methods.chain(framed.iter().map(|(name, path)| (&**name, *path))) {
            if let Some(shape) = self.without_codec.remove(name.trim_start_matches('.')) {
                code.push_str(&format!("crate::stubs::codec::implement!({path}, {shape});\n"));
            }
        }
        code.push_str(&client(&service));
        code.push_str(&server(&service));
    }
}

fn client(service: &Service) -> String {
    let (name, module) = (&service.name, service.name.to_lowercase());
    let comments = documentation(&service.comments);
    let methods: String = service.methods.iter().map(|it| client_method(service, it)).collect();
    format!(
        "/// The client of `{name}`.
pub mod {module}_client {{
/// Selects the methods of [`{name}Client`].
#[derive(Debug, Clone)]
pub struct Methods;
{comments}pub type {name}Client<T> = crate::stubs::Client<Methods, T>;
impl<T: crate::stubs::Transport> {name}Client<T> {{
{methods}}}
}}
"
    )
}

fn client_method(service: &Service, method: &Method) -> String {
    let Method { name, input_type, output_type, .. } = method;
    let (request, conversion) = if method.client_streaming {
        let bound = format!("tonic::IntoStreamingRequest<Message = super::{input_type}>");
        (bound, "into_streaming_request")
    } else {
        (format!("tonic::IntoRequest<super::{input_type}>"), "into_request")
    };
    let response = if method.server_streaming {
        format!("tonic::Streaming<super::{output_type}>")
    } else {
        format!("super::{output_type}")
    };
    let (comments, kind, path) =
        (documentation(&method.comments), kind(method), path(service, method));
    format!(
        "{comments}pub fn {name}(&mut self, request: impl {request}) -> crate::stubs::Reply<'_, {response}> {{
    self.{kind}({path:?}, request.{conversion}())
}}
"
    )
}

fn server(service: &Service) -> String {
    let (name, module) = (&service.name, service.name.to_lowercase());
    let comments = documentation(&service.comments);
    let full_name = format!("{}.{}", service.package, service.proto_name);
    let methods: String = service.methods.iter().map(trait_method).collect();
    let arms: String = service.methods.iter().map(|it| arm(service, it)).collect();
    format!(
        "/// The server of `{name}`.
pub mod {module}_server {{
{comments}#[tonic::async_trait]
pub trait {name}: Send + Sync + 'static {{
{methods}}}
/// The name of the service in a call's path.
pub const SERVICE_NAME: &str = {full_name:?};
/// Selects the methods of [`{name}Server`].
#[derive(Debug)]
pub struct Methods;
/// Passes calls to an implementation of [`{name}`].
pub type {name}Server<T> = crate::stubs::Server<Methods, T>;
impl tonic::server::NamedService for Methods {{
    const NAME: &'static str = SERVICE_NAME;
}}
impl<T: {name}> crate::stubs::Dispatch<T> for Methods {{
fn dispatch(call: crate::stubs::Call<T>) -> crate::stubs::Answer {{
match call.path() {{
{arms}    _ => call.unimplemented(),
}}
}}
}}
}}
"
    )
}

fn trait_method(method: &Method) -> String {
    let Method { name, proto_name, input_type, output_type, .. } = method;
    let (mut request, mut output) =
        (format!("super::{input_type}"), format!("super::{output_type}"));
    match (is_undecoded(method), method.client_streaming) {
        (true, true) => "tonic::body::Body".clone_into(&mut request),
        (true, false) => request = format!("crate::stubs::Undecoded<{request}>"),
        (false, true) => request = format!("tonic::Streaming<{request}>"),
        (false, false) => {}
    }
    if is_encoded(method) {
        output = format!("crate::stubs::Encoded<{output}>");
    }
    let (stream, response) = if method.server_streaming {
        let stream = format!(
            "/// The responses of `{proto_name}`.
type {proto_name}Stream: futures_util::Stream<Item = Result<{output}, tonic::Status>> + Send + 'static;
"
        );
        (stream, format!("Self::{proto_name}Stream"))
    } else {
        (String::new(), output)
    };
    let comments = documentation(&method.comments);
    format!(
        "{stream}{comments}async fn {name}(&self, request: tonic::Request<{request}>) -> Result<tonic::Response<{response}>, tonic::Status>;\n"
    )
}

fn arm(service: &Service, method: &Method) -> String {
    let typed = format!("|service, request| service.{}(request)", method.name);
    let handler = if method.client_streaming || method.server_streaming || is_encoded(method) {
        typed
    } else {
        format!("|service, request| crate::stubs::decode_and_call(service, request, {typed})")
    };
    let suffix = if is_encoded(method) {
        "_encoded"
    } else if is_undecoded(method) && method.client_streaming {
        "_unread"
    } else {
        ""
    };
    format!("    {:?} => call.{}{suffix}({handler}),\n", path(service, method), kind(method))
}

fn is_undecoded(method: &Method) -> bool {
    UNDECODED.contains(&&*method.input_proto_type)
}

fn is_encoded(method: &Method) -> bool {
    ENCODED.contains(&&*method.output_proto_type)
}

/// The function of `Client` and of `Call` that makes this kind of call.
fn kind(method: &Method) -> &'static str {
    match (method.client_streaming, method.server_streaming) {
        (false, false) => "unary",
        (false, true) => "server_streaming",
        (true, false) => "client_streaming",
        (true, true) => "streaming",
    }
}

fn path(service: &Service, method: &Method) -> String {
    format!("/{}.{}/{}", service.package, service.proto_name, method.proto_name)
}

fn documentation(comments: &Comments) -> String {
    let mut text = String::new();
    comments.append_with_indent(0, &mut text);
    text
}
