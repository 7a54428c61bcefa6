//! The history of the metadata, and how much of it a node has seen.

use thalweg_metadata_core::{Lineage, Seen, Tenure};
use thalweg_proto::internal::metadata::v1 as proto;
use thalweg_types::{LogIndex, NodeId};

use super::{DecodeError, uuid_from_proto, uuid_to_proto};

pub fn lineage_to_proto(lineage: &Lineage) -> proto::Lineage {
    let tenure = |tenure: &Tenure| proto::Tenure {
        id: uuid_to_proto(tenure.id),
        first_index: tenure.first.map(|first| first.0),
    };
    let disk = |(node_id, seen): &(NodeId, Seen)| proto::ComparedDisk {
        node_id: node_id.0,
        seen: Some(seen_to_proto(*seen)),
    };
    proto::Lineage {
        tenures: lineage.tenures.iter().map(tenure).collect(),
        recoveries: lineage.recoveries,
        compared: lineage.compared.iter().map(disk).collect(),
    }
}

pub fn lineage_from_proto(lineage: &proto::Lineage) -> Result<Lineage, DecodeError> {
    let tenure = |tenure: &proto::Tenure| {
        let id = uuid_from_proto("tenure", &tenure.id)?;
        Ok(Tenure { id, first: tenure.first_index.map(LogIndex) })
    };
    let disk = |disk: &proto::ComparedDisk| {
        let seen = disk.seen.as_ref().ok_or(DecodeError::Missing { field: "seen" })?;
        Ok((NodeId(disk.node_id), seen_from_proto(seen)?))
    };
    Ok(Lineage {
        tenures: lineage.tenures.iter().map(tenure).collect::<Result<_, DecodeError>>()?,
        recoveries: lineage.recoveries,
        compared: lineage.compared.iter().map(disk).collect::<Result<_, DecodeError>>()?,
    })
}

pub fn seen_to_proto(seen: Seen) -> proto::Seen {
    let Seen { recoveries, tenure, index } = seen;
    proto::Seen { recoveries, tenure: tenure.map(uuid_to_proto), index: index.0 }
}

pub fn seen_from_proto(seen: &proto::Seen) -> Result<Seen, DecodeError> {
    let tenure = seen.tenure.as_ref().map(|id| uuid_from_proto("tenure", id)).transpose()?;
    Ok(Seen { recoveries: seen.recoveries, tenure, index: LogIndex(seen.index) })
}
