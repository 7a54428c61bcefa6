//! B50: the largest requests of empty items, for every list of every method. They are made from the descriptors, so none can be forgotten.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use bytes::BufMut as _;
use prost::encoding::{WireType, encode_key, encode_varint};
use prost_reflect::{DescriptorPool, FieldDescriptor, Kind, MessageDescriptor, MethodDescriptor};
use thalweg_proto::admin::v1::DescribeClusterRequest;
use thalweg_proto::admin::v1::admin_client::AdminClient;
use thalweg_rpc::channel;
use thalweg_testkit::network::Party;
use thalweg_testkit::{Cluster, Operator as _, Shape};
use tokio::time::{sleep, timeout};
use tonic::client::Grpc;
use tonic::codec::{Codec, CompressionEncoding, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::{Code, Request, Status};

/// What the chart gives a gateway.
const MEMORY_BYTES_MAX: u64 = 1 << 30;

const PATIENCE: Duration = Duration::from_secs(120);

/// The topic, and every other name in a request.
const NAME: &str = "t";

/// A method, and the fields that lead from its request to one list.
struct Case(MethodDescriptor, Vec<FieldDescriptor>);

/// Sends bytes as they are, and discards what comes.
struct Raw;

#[tokio::test]
async fn empty_items_are_answered_within_bounded_memory() {
    let some = [
        "Produce records.records.headers",
        "Search ranges",
        "CreateTopics topics",
        "AppendMirrored logs",
    ];
    let cases: Vec<_> = cases().into_iter().filter(|it| some.contains(&&*it.name())).collect();
    assert!(cases.len() >= some.len());
    send_all("empty items", &cases).await;
}

#[tokio::test]
#[ignore = "takes minutes; part of make soak"]
async fn empty_items_are_answered_within_bounded_memory_by_every_method() {
    send_all("empty items, all", &cases()).await;
}

async fn send_all(test: &str, cases: &[Case]) {
    let shape = Shape::new(1, 1, 1).coordinators(1).direct();
    let Some(mut cluster) = Cluster::start(test, &shape) else { return };
    cluster.ok(&format!("topic create {NAME} --partitions 1"));
    let gateway = cluster.listener_itself(Party::Gateway(1), "grpc");
    for case in cases {
        let party = case.served_by();
        let listener = if party == Party::Gateway(1) { "grpc" } else { "internal" };
        let (address, began) = (cluster.listener_itself(party, listener), Instant::now());
        let (bytes, outcome) = tokio::select! {
            done = case.send_until_decoded(address) => done,
            failure = keep_calling(gateway) => panic!("beside {}: {failure}", case.name()),
        };
        for party in cluster.parties() {
            assert!(cluster.is_running(party), "{}: {party} has ended", case.name());
            let peak = cluster.resident_bytes_peak(party);
            assert!(peak < MEMORY_BYTES_MAX, "{}: {party} took {} MiB", case.name(), peak >> 20);
        }
        let (peak, time) = (cluster.resident_bytes_peak(party) >> 20, began.elapsed());
        println!("{}: {} KiB, {outcome:?}, {time:.1?}, peak {peak} MiB", case.name(), bytes >> 10);
    }
}

/// Another client. Returns only when it fails.
async fn keep_calling(gateway: SocketAddr) -> String {
    let mut client = AdminClient::new(channel(&gateway.to_string()).expect("an address"));
    loop {
        match timeout(PATIENCE, client.describe_cluster(DescribeClusterRequest {})).await {
            Ok(Ok(_)) => sleep(Duration::from_millis(50)).await,
            failed => return format!("{failed:?}"),
        }
    }
}

fn cases() -> Vec<Case> {
    let pool = DescriptorPool::decode(thalweg_proto::FILE_DESCRIPTOR_SET).expect("it was compiled");
    let methods = pool.services().flat_map(|service| service.methods().collect::<Vec<_>>());
    let of = |method: MethodDescriptor| {
        lists(&method.input()).into_iter().map(move |path| Case(method.clone(), path))
    };
    methods.flat_map(of).collect()
}

fn lists(message: &MessageDescriptor) -> Vec<Vec<FieldDescriptor>> {
    let mut paths = Vec::new();
    for field in message.fields() {
        let own = (field.is_list() || field.is_map()).then(Vec::new);
        let nested = field.kind().as_message().map(lists).unwrap_or_default();
        paths
            .extend(own.into_iter().chain(nested).map(|rest| [vec![field.clone()], rest].concat()));
    }
    paths
}

impl Case {
    fn name(&self) -> String {
        let path: Vec<_> = self.1.iter().map(FieldDescriptor::name).collect();
        format!("{} {}", self.0.name(), path.join("."))
    }

    fn served_by(&self) -> Party {
        match self.0.parent_service().full_name().strip_prefix("thalweg.internal.") {
            None => Party::Gateway(1),
            Some(name) if name.starts_with("coordinator") => Party::Coordinator(1),
            Some(name) if name.starts_with("controller") || name.starts_with("raft") => {
                Party::Controller(1)
            }
            Some(_) => Party::Broker(1),
        }
    }

    /// Halves the request until it is not refused for its size, so that the service gets about as many items as it ever can.
    async fn send_until_decoded(&self, address: SocketAddr) -> (usize, Code) {
        let mut bytes = 32 << 20;
        loop {
            let request = request(&self.1, bytes - 1_024);
            // Only the public services take compressed requests.
            if self.served_by() == Party::Gateway(1) && [32 << 20, 4 << 20].contains(&bytes) {
                self.send(address, request.clone(), true).await;
            }
            let status = self.send(address, request, false).await;
            let too_large = ["too many items", "length too large", "request memory"];
            if !too_large.iter().any(|words| status.message().contains(words)) {
                return (bytes, status.code());
            }
            bytes /= 2;
        }
    }

    async fn send(&self, address: SocketAddr, request: Vec<u8>, is_compressed: bool) -> Status {
        let mut grpc = Grpc::new(channel(&address.to_string()).expect("an address"))
            .max_decoding_message_size(usize::MAX);
        if is_compressed {
            grpc = grpc.send_compressed(CompressionEncoding::Gzip);
        }
        let path = format!("/{}/{}", self.0.parent_service().full_name(), self.0.name());
        let call = async {
            grpc.ready().await.expect("it connects");
            let path = path.parse().expect("a path");
            grpc.server_streaming(Request::new(request), path, Raw).await?.get_mut().message().await
        };
        let answer = timeout(PATIENCE, call).await.unwrap_or_else(|_| panic!("{}", self.name()));
        answer.err().unwrap_or_else(|| Status::ok(""))
    }
}

/// The names beside the list are set, so that a service gets as far as the items.
fn request(path: &[FieldDescriptor], bytes: usize) -> Vec<u8> {
    let delimited = |field: &FieldDescriptor, content: &[u8]| {
        let mut encoded = Vec::new();
        encode_key(field.number(), WireType::LengthDelimited, &mut encoded);
        encode_varint(content.len() as u64, &mut encoded);
        [&encoded, content].concat()
    };
    let (field, rest) = path.split_first().expect("a path has a field");
    let is_name = |it: &FieldDescriptor| {
        it.kind() == Kind::String && !it.is_list() && it.containing_oneof().is_none()
    };
    let parent = field.parent_message();
    let names = parent.fields().filter(is_name).map(|it| delimited(&it, NAME.as_bytes()));
    let list = match field.kind() {
        _ if !rest.is_empty() => delimited(field, &request(rest, bytes)),
        Kind::Message(_) | Kind::String | Kind::Bytes => {
            let item = delimited(field, &[]);
            item.repeat(bytes / item.len())
        }
        _ => delimited(field, &vec![0; bytes]),
    };
    names.chain([list]).collect::<Vec<_>>().concat()
}

impl Codec for Raw {
    type Encode = Vec<u8>;
    type Decode = ();
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for Raw {
    type Item = Vec<u8>;
    type Error = Status;

    fn encode(&mut self, message: Vec<u8>, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put_slice(&message);
        Ok(())
    }
}

impl Decoder for Raw {
    type Item = ();
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<()>, Status> {
        bytes::Buf::advance(buffer, bytes::Buf::remaining(buffer));
        Ok(Some(()))
    }
}
