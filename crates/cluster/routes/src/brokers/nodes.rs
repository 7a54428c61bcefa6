//! Connections to brokers, by node: made when they are needed, dropped when the metadata names another address.
//!
//! Appends, fetches and other calls use separate connections, so that none waits behind another's bytes. A thread with its own runtime,
//! such as a thread of the Kafka listener, has its own fetch stream, so that records arrive on the thread that forwards them.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use thalweg_metadata_core::{Endpoint, Image};
use thalweg_metadata_feed::Feed;
use thalweg_proto::internal::broker::v1::broker_client::BrokerClient;
use thalweg_rpc::{Dialer, Error, MESSAGE_BYTES_MAX, Purpose, Role};
use thalweg_types::NodeId;
use tokio::runtime::{self, Handle, RuntimeFlavor};
use tonic::transport::Channel;

use super::RoutedOptions;
use super::fetch::{Kept, Link, LinkSession, Way};
use super::pulse::Pulse;
use crate::errors;

pub(super) type Client = BrokerClient<Channel>;

/// Connections to one broker for calls, used in turn, because each carries only a limited number of them.
const READ_CONNECTIONS: usize = 4;

#[derive(Debug)]
pub(super) struct Nodes {
    /// The runtime of all shared connections. A caller's own runtime may end earlier.
    pub(super) runtime: Handle,
    pub(super) kept: Arc<Kept>,
    dialer: Dialer,
    /// Leads to the only broker, in this process. It replaces every connection.
    local: Option<Channel>,
    known: Mutex<BTreeMap<NodeId, Known>>,
}

#[derive(Debug)]
struct Known {
    endpoint: String,
    rack: Option<String>,
    appends: Client,
    reads: Vec<Channel>,
    /// Which of `reads` was used last.
    turn: usize,
    /// Each with the runtime that it lives on.
    links: Vec<(runtime::Id, Link)>,
    pulse: Arc<Pulse>,
}

impl Nodes {
    /// Must be called within a tokio runtime.
    pub(super) fn new(options: &RoutedOptions, local: Option<Channel>) -> Self {
        let runtime = Handle::current();
        let kept = Arc::new(Kept::new(runtime.clone(), options.kept_bytes_max));
        Self { runtime, kept, dialer: options.dialer.clone(), local, known: Mutex::default() }
    }

    /// To append at a broker, and the address behind it.
    pub(super) fn appends(&self, image: &Image, id: NodeId) -> Result<(String, Client), Error> {
        self.with(image, id, |known| (known.endpoint.clone(), known.appends.clone()))
    }

    /// How to open a connection of frames for appends. `None` for a broker in this process.
    pub(super) fn append_dialer(&self, image: &Image, id: NodeId) -> Option<Dialer> {
        let rack = image.node(id).and_then(|node| node.rack.as_deref());
        self.local.is_none().then(|| self.dialer.counting(Purpose::Produce, rack))
    }

    /// For any other call to a broker.
    pub(super) fn reads(&self, image: &Image, id: NodeId) -> Result<Client, Error> {
        self.channel(image, id).map(client)
    }

    /// The same without the generated client.
    pub(super) fn channel(&self, image: &Image, id: NodeId) -> Result<Channel, Error> {
        self.with(image, id, |known| {
            known.turn = (known.turn + 1) % known.reads.len();
            known.reads[known.turn].clone()
        })
    }

    pub(super) fn pulse(&self, image: &Image, id: NodeId) -> Result<Arc<Pulse>, Error> {
        self.with(image, id, |known| Arc::clone(&known.pulse))
    }

    /// To fetch records from a broker. Must be called within a tokio runtime.
    pub(super) fn session(
        &self,
        feed: &Feed,
        image: &Image,
        id: NodeId,
    ) -> Result<Arc<LinkSession>, Error> {
        let here = Handle::current();
        let is_own = here.runtime_flavor() == RuntimeFlavor::CurrentThread && self.local.is_none();
        let runtime = if is_own { &here } else { &self.runtime };
        self.with(image, id, |known| {
            let link = known.links.iter().find(|(home, _)| *home == runtime.id());
            if let Some((_, link)) = link.filter(|(_, link)| !link.session.is_closed()) {
                return Arc::clone(&link.session);
            }
            known.links.retain(|(_, link)| !link.session.is_closed());
            let dialer = self.dialer.counting(Purpose::Fetch, known.rack.as_deref());
            let address = self.local.is_none().then(|| (dialer, known.endpoint.clone()));
            let way = Way { address, channels: known.reads.clone() };
            let link = Link::open(runtime, feed.clone(), Arc::clone(&self.kept), way);
            let session = Arc::clone(&link.session);
            known.links.push((runtime.id(), link));
            session
        })
    }

    /// Drops the connections to nodes that are not registered any more.
    pub(super) fn follow(&self, image: &Image) {
        self.known.lock().retain(|id, _| image.node(*id).is_some());
    }

    fn with<T>(
        &self,
        image: &Image,
        id: NodeId,
        take: impl FnOnce(&mut Known) -> T,
    ) -> Result<T, Error> {
        let endpoint = match self.local {
            Some(_) => String::new(),
            None => internal_endpoint(image, id)?,
        };
        let rack = image.node(id).and_then(|node| node.rack.as_deref());
        let mut known = self.known.lock();
        let is_current =
            |known: &&mut Known| known.endpoint == endpoint && known.rack.as_deref() == rack;
        if let Some(known) = known.get_mut(&id).filter(is_current) {
            return Ok(take(known));
        }
        let _connections_live_there = self.runtime.enter();
        let open = |purpose| match &self.local {
            Some(local) => Ok(local.clone()),
            None => connection(&self.dialer.counting(purpose, rack), &endpoint),
        };
        let appends = client(open(Purpose::Produce)?);
        let reads =
            (0..READ_CONNECTIONS).map(|_| open(Purpose::Fetch)).collect::<Result<_, _>>()?;
        let rack = rack.map(str::to_owned);
        let (links, pulse) = Default::default();
        let mut made = Known { endpoint, rack, appends, reads, turn: 0, links, pulse };
        let taken = take(&mut made);
        known.insert(id, made);
        Ok(taken)
    }
}

fn connection(dialer: &Dialer, endpoint: &str) -> Result<Channel, Error> {
    dialer
        .channel(endpoint, Role::Broker)
        .map_err(|invalid| errors::unavailable(invalid.to_string()))
}

fn client(channel: Channel) -> Client {
    BrokerClient::new(channel)
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX)
}

pub(crate) fn internal_endpoint(image: &Image, id: NodeId) -> Result<String, Error> {
    let node = image
        .node(id)
        .ok_or_else(|| errors::unavailable(format!("node {id} is not registered")))?;
    let endpoint = node.endpoint(Endpoint::INTERNAL).ok_or_else(|| {
        errors::unavailable(format!(
            "node {id} has no listener for other nodes ({})",
            Endpoint::INTERNAL
        ))
    })?;
    Ok(endpoint.address())
}
