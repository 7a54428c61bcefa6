//! Translates between `metadata-core` and `replication-core`, which do not know each other. The broker, the simulator and the model share it.

use std::sync::Arc;

use thalweg_metadata_core::{AlterPartition, Image, LeaderRecovery, Node, Partition};
use thalweg_replication_core::{self as replication, Peer, Proposal};
use thalweg_types::TopicIdPartition;

/// The registration of a partition.
pub fn registration(state: &Partition) -> replication::Partition {
    replication::Partition {
        leader: state.leader,
        leader_epoch: state.leader_epoch,
        partition_epoch: state.partition_epoch,
        replicas: state.replicas.clone(),
        isr: state.isr.clone(),
        eligible: state.elr.clone(),
        min_isr: state.min_isr,
        durability: state.durability,
        unproven: state.unproven.clone(),
        recovering: state.recovery == LeaderRecovery::Recovering,
        unclean_epoch: state.unclean_epoch,
    }
}

/// The partition's replicas whose brokers are registered.
pub fn peers(image: &Image, state: &Partition) -> Vec<Peer> {
    let peer = |node: &Arc<Node>| Peer {
        node: node.id,
        broker_epoch: node.broker_epoch,
        dir_id: node.dir_id,
        live: node.is_live() && !image.is_kept_out(node.id, state),
    };
    state.replicas.iter().filter_map(|id| image.node(*id).map(peer)).collect()
}

/// A leader's proposal, as the controller takes it.
pub fn alteration(id: TopicIdPartition, proposal: &Proposal) -> AlterPartition {
    AlterPartition {
        id,
        leader: proposal.leader,
        broker_epoch: proposal.broker_epoch,
        leader_epoch: proposal.leader_epoch,
        partition_epoch: proposal.partition_epoch,
        isr: proposal.isr.clone(),
        recovering: proposal.recovering,
        unfit: proposal.unfit.clone(),
        proven: proposal.proven.clone(),
    }
}
