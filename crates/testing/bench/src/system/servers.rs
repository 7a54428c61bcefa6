//! A running system, for loads that do not care whether it has one node or three.

use std::net::SocketAddr;

use super::{Cluster, Running, Site, System};
use crate::error::Error;

pub(crate) enum Servers {
    One(Running),
    Three(Cluster),
}

impl Servers {
    pub(crate) fn start(site: &Site, system: &System, has_replicas: bool) -> Result<Self, Error> {
        Ok(if has_replicas {
            Self::Three(Cluster::start(site, system)?)
        } else {
            Self::One(Running::start(site, system)?)
        })
    }

    /// With a replica on each node.
    pub(crate) fn make_topic(&mut self, topic: &str, partitions: i32) -> Result<(), Error> {
        match self {
            Self::One(running) => running.make_topic(topic, partitions),
            Self::Three(cluster) => cluster.make_topic(topic, partitions, &[]),
        }
    }

    /// Of a Kafka listener.
    pub(crate) fn address(&self) -> SocketAddr {
        match self {
            Self::One(running) => running.address(),
            Self::Three(cluster) => cluster.address(),
        }
    }

    pub(crate) fn pids(&self) -> Vec<u32> {
        match self {
            Self::One(running) => vec![running.pid()],
            Self::Three(cluster) => cluster.pids().collect(),
        }
    }
}
