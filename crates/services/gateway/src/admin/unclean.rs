//! Unclean leader elections. The caller must state that it accepts the loss of records.

use std::time::Duration;

use thalweg_metadata_core::Image;
use thalweg_proto::admin::v1 as proto;
use thalweg_proto::internal::controller::v1 as controller;
use thalweg_rpc::Error;
use thalweg_types::{LogIndex, PartitionIndex, TopicIdPartition};

use super::cluster::{public_name, references};
use crate::call::Call;
use crate::convert;

/// Partitions of one call.
const PARTITIONS_MAX: usize = 1_000;

/// The timeout includes the time to query every replica before the election.
const ELECTION_TIME_MAX: Duration = Duration::from_secs(30);

pub(super) async fn elect(
    call: &Call,
    request: proto::ElectUncleanLeadersRequest,
) -> Result<proto::ElectUncleanLeadersResponse, Error> {
    let proto::ElectUncleanLeadersRequest { partitions, validate_only, accept_data_loss } = request;
    convert::some_but_at_most("partitions", partitions.len(), PARTITIONS_MAX)?;
    let message = "an unclean election can lose records permanently: preview the loss with \
                   validate_only, then set accept_data_loss";
    convert::ensure(validate_only || accept_data_loss, message)?;
    let partitions = references(partitions)?;
    let controller = call.controller_within(ELECTION_TIME_MAX);
    let answer =
        controller.call_unclean_election(&call.context.caller, &partitions, validate_only).await?;
    call.see(LogIndex(answer.index)).await;
    let image = call.image();
    let elections = answer.partitions.into_iter().map(|it| election(it, &image)).collect();
    Ok(proto::ElectUncleanLeadersResponse { elections })
}

fn election(election: controller::UncleanElection, image: &Image) -> proto::UncleanElection {
    let partition = election.partition.map(public_name);
    let remote_log = partition.as_ref().and_then(|it| {
        let topic_id = image.topic(&it.topic)?.id;
        image.remote_log(TopicIdPartition { topic_id, partition: PartitionIndex(it.partition) })
    });
    proto::UncleanElection {
        archive_end: remote_log.filter(|it| it.manifest.is_some()).map(|it| it.end.0),
        partition,
        error: election.error,
        leader: election.leader,
        leader_epoch: election.leader_epoch,
        log_end: election.log_end,
        abandoned: election.abandoned,
        replicas: election.replicas.into_iter().map(replica).collect(),
    }
}

fn replica(log: controller::ReplicaLog) -> proto::ReplicaLog {
    proto::ReplicaLog {
        node_id: log.node_id,
        last_epoch: log.last_epoch,
        log_end: log.flushed_end,
        high_watermark: log.high_watermark,
        error: log.error,
    }
}
