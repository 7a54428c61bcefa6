//! Notes every replica that a partition gains, also one that it loses again later.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Weak};
use std::thread;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_proto::admin::v1::admin_client::AdminClient;
use thalweg_proto::admin::v1::{DescribeTopicsRequest, ListTopicsRequest};
use tokio::time::timeout;

use super::spread::storage;
use crate::history::Place;
use crate::load::{block_on, channel};
use crate::wait::wait_repeatable;

const LOOK_PAUSE: Duration = Duration::from_millis(400);
const ANSWER_TIME_MAX: Duration = Duration::from_secs(10);

/// Each partition's epoch and replicas.
type Placement = BTreeMap<Place, (i32, Vec<i32>)>;

/// Watches until it is dropped, also through times in which the cluster is down.
#[derive(Debug)]
pub struct Moves {
    grpc: SocketAddr,
    seen: Arc<Mutex<Seen>>,
}

#[derive(Debug, Default)]
struct Seen {
    placement: Placement,
    added: Vec<(Place, i32)>,
}

impl Moves {
    pub fn watch(grpc: SocketAddr) -> Self {
        let moves = Self { grpc, seen: Arc::default() };
        moves.catch_up();
        let seen = Arc::downgrade(&moves.seen);
        thread::spawn(move || {
            while let Some(seen) = Weak::upgrade(&seen) {
                look(grpc, &seen);
                thread::sleep(LOOK_PAUSE);
            }
        });
        moves
    }

    /// The new replicas so far, each with its broker's node id.
    pub fn added(&self) -> Vec<(Place, i32)> {
        self.catch_up();
        self.seen.lock().added.clone()
    }

    /// The bytes of those replicas, as a part of all replicas' bytes. Both are counted at the partitions' present sizes.
    pub fn copied_part(&self) -> f64 {
        let (mut sizes, mut total) = (BTreeMap::new(), 0);
        for replica in storage(self.grpc).into_iter().flat_map(|broker| broker.replicas) {
            let of = replica.partition.unwrap_or_default();
            sizes.insert(Place { topic: of.topic, partition: of.partition }, replica.size_bytes);
            total += replica.size_bytes;
        }
        let copied: u64 = self.added().iter().filter_map(|(place, _)| sizes.get(place)).sum();
        copied as f64 / total as f64
    }

    fn catch_up(&self) {
        wait_repeatable("a gateway describes the topics", || look(self.grpc, &self.seen));
    }
}

/// Returns whether a gateway has answered.
fn look(grpc: SocketAddr, seen: &Mutex<Seen>) -> bool {
    let Ok(Some(now)) = block_on(async { timeout(ANSWER_TIME_MAX, placement(grpc)).await }) else {
        return false;
    };
    let mut seen = seen.lock();
    let Seen { placement, added } = &mut *seen;
    for (place, (epoch, replicas)) in now {
        let known = placement.entry(place.clone()).or_insert_with(|| (epoch, replicas.clone()));
        // One gateway may be behind another.
        if epoch > known.0 {
            let new = replicas.iter().filter(|id| !known.1.contains(id));
            added.extend(new.map(|id| (place.clone(), *id)));
            *known = (epoch, replicas);
        }
    }
    true
}

async fn placement(grpc: SocketAddr) -> Option<Placement> {
    let mut admin = AdminClient::new(channel(grpc));
    let request = ListTopicsRequest { include_internal: true, ..Default::default() };
    let listed = admin.list_topics(request).await.ok()?.into_inner().topics;
    let names = listed.into_iter().map(|topic| topic.name).collect();
    let request = DescribeTopicsRequest { names, topic_ids: Vec::new() };
    let mut placement = Placement::new();
    for topic in admin.describe_topics(request).await.ok()?.into_inner().topics {
        for it in topic.partitions {
            let place = Place { topic: topic.name.clone(), partition: it.partition };
            placement.insert(place, (it.partition_epoch, it.replicas));
        }
    }
    Some(placement)
}
