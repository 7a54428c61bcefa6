//! The table that tells an application which process can answer an interactive query.
//!
//! A member names the epoch of the table that it has, and gets the table if that differs. Kafka counts this epoch in memory. Here it is a
//! hash of the table, so it stays right when another coordinator takes over.

use std::sync::Arc;

use thalweg_types::TopicName;

use super::group::Group;
use super::layout::Layout;
use super::{EndpointPartitions, Role, Tasks, Topology, by_subtopology};
use crate::topics::Fnv;

#[derive(Debug, Clone)]
pub(super) struct Endpoints {
    /// 0 if the table is empty, and otherwise positive.
    pub(super) epoch: i32,
    /// One entry for each member that has an endpoint.
    pub(super) table: Arc<[EndpointPartitions]>,
}

impl Group {
    pub(super) fn endpoints(&mut self, topology: &Topology, layout: &Layout) -> Endpoints {
        let make = || {
            let entries = self.members.values().filter_map(|member| {
                let inputs = |role| inputs(&member.current.assigned, role, topology, layout);
                let endpoint = member.metadata.endpoint.clone()?;
                let (active, standby) = (inputs(Role::Active), inputs(Role::Standby));
                Some(EndpointPartitions { endpoint, active, standby })
            });
            let table: Arc<[_]> = entries.collect();
            Endpoints { epoch: epoch_of(&table), table }
        };
        self.unstored.endpoints.get_or_insert_with(make).clone()
    }
}

/// The partitions that the tasks in one role read. A narrower input lacks the higher numbers.
fn inputs(
    tasks: &Tasks,
    role: Role,
    topology: &Topology,
    layout: &Layout,
) -> Vec<(TopicName, Vec<i32>)> {
    let mut inputs = Vec::new();
    for (id, numbers) in by_subtopology(tasks, role) {
        for name in topology.find(&id).into_iter().flat_map(|part| part.inputs()) {
            let size = layout.sizes.get(name).copied().unwrap_or(0);
            let partitions = Vec::from_iter(numbers.iter().copied().filter(|it| *it < size));
            inputs.extend((!partitions.is_empty()).then(|| (name.clone(), partitions)));
        }
    }
    inputs
}

fn epoch_of(table: &[EndpointPartitions]) -> i32 {
    let mut hash = Fnv::new();
    for EndpointPartitions { endpoint, active, standby } in table {
        hash.write(endpoint.host.as_bytes());
        hash.write(&endpoint.port.to_be_bytes());
        for topics in [active, standby] {
            hash.write(&(topics.len() as u64).to_be_bytes());
            for (name, partitions) in topics {
                hash.write(name.as_str().as_bytes());
                hash.write(&(partitions.len() as u64).to_be_bytes());
                partitions.iter().for_each(|partition| hash.write(&partition.to_be_bytes()));
            }
        }
    }
    let positive = i32::try_from(hash.finish() % i64::from(i32::MAX) + 1).unwrap_or(1);
    if table.is_empty() { 0 } else { positive }
}
