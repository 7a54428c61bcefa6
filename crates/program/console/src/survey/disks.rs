//! What each broker stores.

use std::cmp::Reverse;
use std::collections::HashMap;

use thalweg_proto::admin::v1::BrokerStorage;

const LARGEST_MAX: usize = 20;

#[derive(Debug)]
pub(crate) struct Disk {
    pub(crate) stored_bytes: u64,
    /// The topics that take most room, each with its bytes and replicas.
    pub(crate) largest: Vec<(String, (u64, usize))>,
}

impl Disk {
    /// Takes the list of replicas out of `storage`. `None` if the broker did not respond.
    pub(super) fn take(storage: &mut BrokerStorage) -> Option<Self> {
        let mut topics = HashMap::<_, (u64, usize)>::new();
        for replica in std::mem::take(&mut storage.replicas) {
            let (bytes, count) =
                topics.entry(replica.partition.unwrap_or_default().topic).or_default();
            (*bytes, *count) = (*bytes + replica.size_bytes, *count + 1);
        }
        let mut largest: Vec<_> = topics.into_iter().collect();
        let stored_bytes = largest.iter().map(|(_, (bytes, _))| bytes).sum();
        largest.sort_by_cached_key(|(topic, (bytes, _))| (Reverse(*bytes), topic.clone()));
        largest.truncate(LARGEST_MAX);
        storage.error.is_none().then_some(Self { stored_bytes, largest })
    }
}
