//! `MaintainReplicas` as a protobuf message.

use thalweg_metadata_feed::codec::{uuid_from_proto, uuid_to_proto};
use thalweg_proto::internal::broker::v1 as proto;
use thalweg_rpc::Error;
use thalweg_types::{PartitionIndex, TopicId};

use crate::maintenance::{Maintenance, MaintenanceCall};

/// No topic has more.
const PARTITIONS_MAX: usize = 10_000;

pub(crate) fn encode_request(call: &MaintenanceCall) -> proto::MaintainReplicasRequest {
    let maintenance = match call.maintenance {
        Maintenance::Describe => proto::Maintenance::Describe,
        Maintenance::Compact => proto::Maintenance::Compact,
        Maintenance::Scrub => proto::Maintenance::Scrub,
        Maintenance::DropDamaged => proto::Maintenance::DropDamaged,
    };
    proto::MaintainReplicasRequest {
        topic_id: uuid_to_proto(call.topic_id.0),
        partitions: call.partitions.iter().map(|partition| partition.0).collect(),
        maintenance: maintenance.into(),
    }
}

pub fn decode_request(request: proto::MaintainReplicasRequest) -> Result<MaintenanceCall, Error> {
    let invalid = |message: String| Error::invalid_request(message).not_applied();
    let maintenance = match request.maintenance() {
        proto::Maintenance::Describe => Maintenance::Describe,
        proto::Maintenance::Compact => Maintenance::Compact,
        proto::Maintenance::Scrub => Maintenance::Scrub,
        proto::Maintenance::DropDamaged => Maintenance::DropDamaged,
        proto::Maintenance::Unspecified => {
            return Err(invalid(format!("invalid value {} for maintenance", request.maintenance)));
        }
    };
    let count = request.partitions.len();
    if count > PARTITIONS_MAX {
        return Err(invalid(format!(
            "too many partitions: {count}, the limit is {PARTITIONS_MAX}"
        )));
    }
    let topic_id = uuid_from_proto("topic_id", &request.topic_id);
    Ok(MaintenanceCall {
        topic_id: TopicId(topic_id.map_err(|error| invalid(error.to_string()))?),
        partitions: request.partitions.into_iter().map(PartitionIndex).collect(),
        maintenance,
    })
}
