//! A cluster of one node that acknowledges every batch at once and keeps nothing.

use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::thread;

use bytes::BytesMut;
use thalweg_kafka::messages::api_versions::ApiVersion;
use thalweg_kafka::messages::metadata::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use thalweg_kafka::messages::produce::{PartitionProduceResponse, TopicProduceResponse};
use thalweg_kafka::messages::{
    ApiVersionsResponse, InitProducerIdResponse, MetadataRequest, MetadataResponse, ProduceRequest,
    ProduceResponse, RequestHeader, ResponseHeader,
};
use thalweg_kafka::{ApiKey, Reader, Request, Response, Writer};

use crate::error::Error;

/// Far above what the measured clients send.
const REQUEST_BYTES_MAX: usize = 32 << 20;

/// librdkafka writes the present batch format, lz4 and zstd only to nodes that list Fetch and FindCoordinator.
const LISTED: [ApiKey; 6] = [
    ApiKey::Produce,
    ApiKey::Fetch,
    ApiKey::Metadata,
    ApiKey::FindCoordinator,
    ApiKey::ApiVersions,
    ApiKey::InitProducerId,
];

/// Serves until the process ends.
pub(super) struct Sink {
    pub(super) address: SocketAddr,
}

impl Sink {
    pub(super) fn start() -> Result<Self, Error> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        let address = listener.local_addr()?;
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                thread::spawn(move || match serve(stream, address) {
                    // The client has gone.
                    Err(Error::Io(_)) | Ok(()) => {}
                    Err(error) => eprintln!("sink: {error}"),
                });
            }
        });
        Ok(Self { address })
    }

    /// A topic's name is its number of partitions.
    pub(super) fn topic(partitions: i32) -> String {
        partitions.to_string()
    }
}

fn serve(mut stream: TcpStream, address: SocketAddr) -> Result<(), Error> {
    stream.set_nodelay(true)?;
    let mut buffer = BytesMut::new();
    loop {
        let mut length = [0; 4];
        stream.read_exact(&mut length)?;
        let length = u32::from_be_bytes(length) as usize;
        if !(4..=REQUEST_BYTES_MAX).contains(&length) {
            return Err(Error::Malformed("a request has an impossible size"));
        }
        buffer.resize(length, 0);
        stream.read_exact(&mut buffer)?;
        let number = |at: usize| i16::from_be_bytes([buffer[at], buffer[at + 1]]);
        let key = ApiKey::from_code(number(0)).ok_or(Error::Malformed("unknown call"))?;
        let (version, mut reader) = (number(2), Reader::new(buffer.split()));
        let header_version = if version >= key.request_flexible_from() { 2 } else { 1 };
        let correlation_id = RequestHeader::decode(header_version, &mut reader)?.correlation_id;
        let response = answer(Request::decode(key, version, &mut reader)?, address)?;

        let is_flexible = key != ApiKey::ApiVersions && version >= key.response_flexible_from();
        let mut writer = Writer::frame();
        ResponseHeader { correlation_id }.encode(is_flexible.into(), &mut writer)?;
        response.encode(version, &mut writer)?;
        stream.write_all(&writer.finish_frame()?.to_bytes())?;
    }
}

fn answer(request: Request, address: SocketAddr) -> Result<Response, Error> {
    Ok(match request {
        Request::ApiVersions(_) => {
            let api_keys = LISTED.map(|key| ApiVersion {
                api_key: key as i16,
                min_version: 0,
                max_version: key.versions().max,
            });
            ApiVersionsResponse { api_keys: api_keys.into(), ..Default::default() }.into()
        }
        Request::Metadata(request) => describe(request, address).into(),
        Request::InitProducerId(_) => {
            InitProducerIdResponse { producer_id: 1, ..Default::default() }.into()
        }
        Request::Produce(request) => acknowledge(request).into(),
        _ => return Err(Error::Malformed("the sink only takes records")),
    })
}

fn describe(request: MetadataRequest, address: SocketAddr) -> MetadataResponse {
    let topics = request.topics.into_iter().flatten().map(|topic| {
        let count = topic.name.as_ref().and_then(|name| name.parse().ok()).unwrap_or(1);
        let partitions = (0..count).map(|partition_index| MetadataResponsePartition {
            partition_index,
            replica_nodes: vec![0],
            isr_nodes: vec![0],
            ..Default::default()
        });
        MetadataResponseTopic {
            name: topic.name,
            partitions: partitions.collect(),
            ..Default::default()
        }
    });
    let (host, port) = (address.ip().to_string().into(), address.port().into());
    let brokers = vec![MetadataResponseBroker { host, port, ..Default::default() }];
    MetadataResponse { brokers, topics: topics.collect(), ..Default::default() }
}

fn acknowledge(request: ProduceRequest) -> ProduceResponse {
    let responses = request.topic_data.into_iter().map(|topic| {
        let partitions = topic.partition_data.iter();
        let partitions =
            partitions.map(|it| PartitionProduceResponse { index: it.index, ..Default::default() });
        TopicProduceResponse {
            name: topic.name,
            topic_id: topic.topic_id,
            partition_responses: partitions.collect(),
        }
    });
    ProduceResponse { responses: responses.collect(), ..Default::default() }
}
