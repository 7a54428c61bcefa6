//! How the controller reaches brokers. Nearly all calls go the other way.

use std::sync::{Arc, OnceLock};

use thalweg_metadata_core::{Endpoint, Image};
use thalweg_metadata_feed::codec::uuid_to_proto;
use thalweg_proto::internal::broker::v1::ReplicaName;
use thalweg_proto::internal::broker::v1::broker_client::BrokerClient;
use thalweg_rpc::{Dialer, Error, Role};
use thalweg_types::{ErrorCode, NodeId, TopicIdPartition};
use tonic::transport::Channel;

/// A broker's internal address, if it has one, or why it cannot be called.
pub(crate) type Address = Result<Option<String>, Error>;

/// Makes clients of brokers. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Brokers {
    dialer: Dialer,
    /// The channel to a standalone node's broker, which has no internal listener.
    own: Arc<OnceLock<Channel>>,
}

impl Brokers {
    pub(crate) fn new(dialer: Dialer) -> Self {
        Self { dialer, own: Arc::default() }
    }

    pub(crate) fn connect_own(&self, channel: Channel) {
        self.own.get_or_init(|| channel);
    }

    pub(crate) fn client(&self, address: Address) -> Result<BrokerClient<Channel>, Error> {
        let channel = match address? {
            Some(address) => {
                let dialed = self.dialer.channel(&address, Role::Broker);
                dialed.map_err(|error| unreachable(&error.to_string()))?
            }
            None => {
                let own = self.own.get().cloned();
                own.ok_or_else(|| unreachable("the broker has no internal listener"))?
            }
        };
        Ok(BrokerClient::new(channel))
    }
}

pub(crate) fn address(image: &Image, id: NodeId) -> Address {
    let node = image.node(id).ok_or_else(|| unreachable("the broker is not registered"))?;
    if !node.is_live() {
        return Err(unreachable("the broker is not live"));
    }
    Ok(node.endpoint(Endpoint::INTERNAL).map(Endpoint::address))
}

pub(crate) fn unreachable(why: &str) -> Error {
    Error::new(ErrorCode::BrokerNotAvailable, why).not_applied()
}

pub(crate) fn replica_name(id: TopicIdPartition) -> ReplicaName {
    ReplicaName { topic_id: uuid_to_proto(id.topic_id.0), partition: id.partition.0 }
}
