//! Connections to brokers, by node: made when they are needed, dropped when the metadata names another address.
//!
//! Appends and reads use separate connections, so that neither waits behind the other's bytes. Reads use several, because a connection
//! carries at most a few thousand calls, and each waiting reader is a call. A thread with its own runtime, such as a thread of the Kafka
//! listener, has its own connections for fetches, so that records arrive on the thread that forwards them.

use std::collections::HashMap;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_metadata_core::{Endpoint, Image};
use thalweg_proto::internal::broker::v1::broker_client::BrokerClient;
use thalweg_rpc::{Dialer, Error, MESSAGE_BYTES_MAX, Role};
use thalweg_types::NodeId;
use tokio::runtime::{self, Handle, RuntimeFlavor};
use tokio::time::Instant;
use tonic::transport::Channel;

use crate::errors;

pub(super) type Client = BrokerClient<Channel>;

/// After a broker has timed out, calls do not wait for it during this time.
const SILENCE_REMEMBERED: Duration = Duration::from_secs(5);

/// Connections to one broker for reads, used in turn. A thread with its own connections has the same number.
const READ_CONNECTIONS: usize = 4;

#[derive(Debug)]
pub(super) struct Nodes {
    /// The runtime of all shared connections. A caller's own runtime may end earlier.
    pub(super) runtime: Handle,
    dialer: Dialer,
    /// Leads to the only broker, in this process. It replaces every connection.
    local: Option<Channel>,
    known: Mutex<HashMap<NodeId, Known>>,
}

#[derive(Debug)]
struct Known {
    endpoint: String,
    appends: Client,
    reads: Turns,
    /// By the runtime they live on.
    own: HashMap<runtime::Id, Turns>,
    silent_until: Option<Instant>,
}

/// Connections that take turns.
#[derive(Debug)]
struct Turns {
    channels: Vec<Channel>,
    /// Which of them is next.
    turn: usize,
}

impl Nodes {
    /// Must be called within a tokio runtime.
    pub(super) fn new(dialer: Dialer, local: Option<Channel>) -> Self {
        Self { runtime: Handle::current(), dialer, local, known: Mutex::default() }
    }

    /// To append at a broker, and the address behind it.
    pub(super) fn appends(&self, image: &Image, id: NodeId) -> Result<(String, Client), Error> {
        self.with(image, id, |known| (known.endpoint.clone(), known.appends.clone()))
    }

    /// To read from a broker.
    pub(super) fn reads(&self, image: &Image, id: NodeId) -> Result<Client, Error> {
        self.with(image, id, |known| client(known.reads.next()))
    }

    /// To fetch records from a broker. Must be called within a tokio runtime.
    pub(super) fn fetches(&self, image: &Image, id: NodeId) -> Result<Channel, Error> {
        let here = Handle::current();
        self.with(image, id, |known| match here.runtime_flavor() {
            RuntimeFlavor::CurrentThread if self.local.is_none() => {
                known.own(&self.dialer, here.id())
            }
            _ => Ok(known.reads.next()),
        })?
    }

    /// The broker did not answer in the time it was given.
    pub(super) fn note_silence(&self, id: NodeId) {
        if let Some(known) = self.known.lock().get_mut(&id) {
            known.silent_until = Some(Instant::now() + SILENCE_REMEMBERED);
        }
    }

    /// The broker answered.
    pub(super) fn note_answer(&self, id: NodeId) {
        if let Some(known) = self.known.lock().get_mut(&id) {
            known.silent_until = None;
        }
    }

    /// Whether it was silent lately.
    pub(super) fn is_silent(&self, id: NodeId) -> bool {
        let known = self.known.lock();
        let silent_until = known.get(&id).and_then(|known| known.silent_until);
        silent_until.is_some_and(|until| Instant::now() < until)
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
        let mut known = self.known.lock();
        if let Some(known) = known.get_mut(&id).filter(|known| known.endpoint == endpoint) {
            return Ok(take(known));
        }
        let _connections_live_there = self.runtime.enter();
        let mut made = Known::new(&self.dialer, endpoint, self.local.as_ref())?;
        let taken = take(&mut made);
        known.insert(id, made);
        Ok(taken)
    }
}

impl Known {
    fn new(dialer: &Dialer, endpoint: String, local: Option<&Channel>) -> Result<Self, Error> {
        let (appends, reads) = match local {
            Some(local) => {
                (client(local.clone()), Turns { channels: vec![local.clone()], turn: 0 })
            }
            None => (client(connection(dialer, &endpoint)?), Turns::new(dialer, &endpoint)?),
        };
        Ok(Self { appends, reads, own: HashMap::new(), endpoint, silent_until: None })
    }

    /// The next connection of the runtime within which this is called.
    fn own(&mut self, dialer: &Dialer, here: runtime::Id) -> Result<Channel, Error> {
        if let Some(own) = self.own.get_mut(&here) {
            return Ok(own.next());
        }
        let mut own = Turns::new(dialer, &self.endpoint)?;
        let next = own.next();
        self.own.insert(here, own);
        Ok(next)
    }
}

impl Turns {
    fn new(dialer: &Dialer, endpoint: &str) -> Result<Self, Error> {
        let channels = (0..READ_CONNECTIONS).map(|_| connection(dialer, endpoint));
        Ok(Self { channels: channels.collect::<Result<_, _>>()?, turn: 0 })
    }

    fn next(&mut self) -> Channel {
        self.turn = (self.turn + 1) % self.channels.len();
        self.channels[self.turn].clone()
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
