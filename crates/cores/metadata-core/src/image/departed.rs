//! The brokers that have left the cluster with a disk that may still hold records (BAL9).
//!
//! Say that broker 4 is switched off, and its replicas are replaced. It is then unregistered, but its files still have the records. So it
//! is *departed* until it registers again, or until an operator says that the disk is gone. A broker that was emptied while it ran says
//! so when it stops, and is never departed.
//!
//! This is a config of the broker outside the catalogue, like a [decommission](super::balancing), so earlier releases keep it and do nothing.
//!
//! | value of `thalweg.disk` | means |
//! |---|---|
//! | `empty=812` | The session with this broker epoch has left no record behind. |
//! | `departed=broker-4:9092` | It was unregistered without that. The address helps people to find the disk. |

use thalweg_types::NodeId;

use super::{Image, Node};
use crate::record::{ConfigResource, Endpoint, Record};

pub(crate) const DISK_CONFIG: &str = "thalweg.disk";

const DEPARTED: &str = "departed=";

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Departed {
    pub id: NodeId,
    /// Where Kafka clients reached it. It may be empty.
    pub address: String,
}

impl Image {
    /// In order of id. A broker that is registered again speaks for its disk itself.
    pub fn departed_brokers(&self) -> impl Iterator<Item = Departed> {
        let resources = self.configs.keys().skip_while(|it| **it == ConfigResource::Cluster);
        let ids = resources.map_while(|resource| match resource {
            ConfigResource::Broker(id) => Some(*id),
            _ => None,
        });
        ids.filter(|id| self.node(*id).is_none()).filter_map(|id| {
            let value = self.config(&ConfigResource::Broker(id), DISK_CONFIG)?;
            Some(Departed { id, address: value.strip_prefix(DEPARTED)?.to_owned() })
        })
    }

    /// The fact that the broker's latest session leaves no record behind, unless that is known.
    pub fn disk_emptied(&self, id: NodeId) -> Option<Record> {
        let node = self.node(id).filter(|node| node.role.keeps_data())?;
        self.config_set(ConfigResource::Broker(id), DISK_CONFIG, Some(&node.empty_disk()))
    }

    /// The facts that unregister a node, or forget a departed broker whose disk is gone.
    pub(crate) fn unregistration(&self, id: NodeId, is_disk_gone: bool) -> Vec<Record> {
        let (node, resource) = (self.node(id), ConfigResource::Broker(id));
        let known = self.config(&resource, DISK_CONFIG);
        let departing = node.filter(|node| {
            node.role.keeps_data() && !is_disk_gone && known != Some(&node.empty_disk())
        });
        let value = departing.map(|node| {
            let kafka = node.endpoints.iter().find(|it| it.listener == Endpoint::KAFKA);
            format!("{DEPARTED}{}", kafka.map(Endpoint::address).unwrap_or_default())
        });
        let unregistered = node.map(|_| Record::NodeUnregistered { node_id: id });
        let disk = self.config_set(resource, DISK_CONFIG, value.as_deref());
        [unregistered, self.decommission_set(id, None), disk].into_iter().flatten().collect()
    }
}

impl Node {
    fn empty_disk(&self) -> String {
        format!("empty={}", self.broker_epoch)
    }
}
