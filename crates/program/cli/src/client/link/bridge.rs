//! Presents a gateway's gRPC port to the client as a Kafka cluster with one node and the command's topics.
//!
//! That port is often all that a user can reach. Its calls also explain their errors, and can make an append conditional. Batches pass
//! unchanged, so batching, numbering, retrying and decoding are the client's work.

mod appends;
mod history;
mod reads;

use std::future::pending;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;

use parking_lot::Mutex;
use thalweg_client::Client;
use thalweg_kafka::listener::{self, ListenerOptions};
use thalweg_kafka::messages::MetadataResponse;
use thalweg_kafka::messages::metadata::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use thalweg_kafka::{ApiKey, ApiTable, Backend, Reply, Request, RequestContext, VersionRange};
use tokio::io::{BufReader, duplex};
use tokio::sync::{Notify, mpsc};
use tokio_stream::wrappers::UnboundedReceiverStream;

use self::appends::Appends;
pub(crate) use self::appends::Writing;
pub(super) use self::history::History;
use self::reads::Reads;
use super::PartitionCounts;
use crate::client::{Failure, Server};

/// Only a label: nothing is bound, and nothing connects to it.
const ADDRESS: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 9092);
const NODE: i32 = 0;

const PIPE_BYTES: usize = 1 << 20;

/// The last version of Produce and Fetch that names topics, as gRPC does.
const BY_NAME_MAX: i16 = 12;

/// The gateway's own limits end a call before the client gives up on it.
const REQUEST_TIMEOUT_MS: &str = "330000";

pub(crate) struct Bridge {
    pub(crate) server: Server,
    pub(super) topics: Mutex<PartitionCounts>,
    apis: ApiTable,
    appends: Appends,
    reads: Reads,
    history: History,
    /// The first call that failed for good.
    failure: Mutex<Option<Failure>>,
    has_failed: Notify,
}

impl Bridge {
    pub(super) fn new(
        server: Server,
        topics: PartitionCounts,
        history: History,
        writing: Option<Writing>,
    ) -> Arc<Self> {
        let by_name = |key: ApiKey| VersionRange { max: BY_NAME_MAX, ..key.versions() };
        let apis = ApiTable::of(&[ApiKey::Metadata, ApiKey::InitProducerId, ApiKey::ListOffsets])
            .with(ApiKey::Produce, by_name(ApiKey::Produce))
            .with(ApiKey::Fetch, by_name(ApiKey::Fetch));
        let (reads, failure, has_failed) = Default::default();
        let (topics, appends) = (Mutex::new(topics), Appends::new(writing));
        Arc::new(Self { server, topics, apis, appends, reads, history, failure, has_failed })
    }

    pub(super) async fn connect(self: &Arc<Self>) -> Result<Client, Failure> {
        // Unbounded, as the listener takes each pipe at once.
        let (pipes, incoming) = mpsc::unbounded_channel();
        let incoming = UnboundedReceiverStream::new(incoming);
        let listener =
            listener::start_local(ListenerOptions::new(ADDRESS), Arc::clone(self), incoming);
        let connect = move |_| {
            // The listener lives as long as the client.
            let _listener = &listener;
            let (near, far) = duplex(PIPE_BYTES);
            let sent = pipes.send((BufReader::with_capacity(PIPE_BYTES, far), ADDRESS));
            std::future::ready(sent.map(|()| near).map_err(|_| io::ErrorKind::BrokenPipe.into()))
        };
        let builder = Client::builder(&ADDRESS.to_string()).connector(connect);
        Ok(builder.set("request.timeout.ms", REQUEST_TIMEOUT_MS)?.connect().await?)
    }

    /// Waits for a call that fails for good.
    pub(super) async fn failed(&self) -> Failure {
        loop {
            self.has_failed.notified().await;
            if let Some(failure) = self.failure.lock().take() {
                return failure;
            }
        }
    }

    /// Ends the command. The client gets no response, so that it does not report a second, poorer error.
    async fn fail<T>(&self, failure: Failure) -> T {
        self.failure.lock().get_or_insert(failure);
        self.has_failed.notify_one();
        pending().await
    }

    fn metadata(&self) -> MetadataResponse {
        let partition = |partition_index| MetadataResponsePartition {
            partition_index,
            leader_id: NODE,
            ..Default::default()
        };
        let counts = self.topics.lock();
        let topics = counts.iter().map(|(name, count)| MetadataResponseTopic {
            name: Some(name.into()),
            partitions: (0..).take(*count).map(partition).collect(),
            ..Default::default()
        });
        let (host, port) = (ADDRESS.ip().to_string().into(), ADDRESS.port().into());
        MetadataResponse {
            brokers: vec![MetadataResponseBroker { node_id: NODE, host, port, rack: None }],
            topics: topics.collect(),
            ..Default::default()
        }
    }
}

impl Backend for Bridge {
    fn apis(&self) -> &ApiTable {
        &self.apis
    }

    async fn handle(self: &Arc<Self>, context: RequestContext, request: Request) -> Reply {
        let reply = match request {
            Request::Metadata(_) => Ok(self.metadata().into()),
            Request::Produce(request) => Ok(self.produce(context.connection, request).await),
            Request::InitProducerId(_) => Box::pin(self.init_producer()).await.map(Reply::from),
            Request::ListOffsets(request) => {
                Box::pin(self.list_offsets(request)).await.map(Reply::from)
            }
            Request::Fetch(request) => Box::pin(self.fetch(request)).await.map(Reply::from),
            _ => Ok(Reply::Close),
        };
        match reply {
            Ok(reply) => reply,
            Err(failure) => self.fail(failure).await,
        }
    }
}
