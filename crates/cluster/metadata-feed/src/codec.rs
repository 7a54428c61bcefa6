//! Facts as protobuf messages and as bytes.
//!
//! Decoding checks what the types require: ids of 16 bytes, valid names, known enum values. A fact (metadata record) that this build does
//! not know is an error and is never skipped, because an image that lacks a committed fact would be wrong.

mod decode;
mod encode;
mod lineage;
mod log_starts;
pub mod mirrors;
mod remote_logs;
mod security;
mod security_change;
mod stock;
mod time;

use bytes::Bytes;
use prost::Message as _;
use thalweg_metadata_core::{Position, Record};
use thalweg_proto::internal::metadata::v1 as proto;
use thalweg_types::{ControllerEpoch, LogIndex, Uuid};

pub use decode::{
    endpoint_from_proto, features_from_proto, node_role_from_proto, partition_from_proto,
    record_from_proto,
};
pub use encode::{
    endpoint_to_proto, features_to_proto, node_role_to_proto, partition_to_proto, record_to_proto,
};
pub use lineage::{lineage_from_proto, lineage_to_proto, seen_from_proto, seen_to_proto};
pub use log_starts::{log_start_proposal_from_proto, log_start_proposal_to_proto};
pub use remote_logs::{
    backup_change_from_proto, backup_change_to_proto, backup_name_to_proto,
    remote_log_proposal_from_proto, remote_log_proposal_to_proto, restore_from_proto,
};
pub use security::{rule_from_proto, rule_to_proto};
pub use security_change::{security_request_from_proto, security_request_to_proto};
pub use stock::{apply_facts, facts_to_proto, stock_from_proto, stock_to_proto};
pub use time::{time_from_proto, time_to_proto};

/// The bytes or message are not a fact that this build knows.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    #[error("cannot decode a metadata record: {0}")]
    Malformed(String),
    #[error("field {field} of a metadata record is missing")]
    Missing { field: &'static str },
    #[error("field {field} of a metadata record is invalid: {value}")]
    Invalid { field: &'static str, value: String },
}

pub fn encode_record(record: &Record) -> Bytes {
    record_to_proto(record).encode_to_vec().into()
}

pub fn decode_record(bytes: Bytes) -> Result<Record, DecodeError> {
    let message =
        proto::Record::decode(bytes).map_err(|error| DecodeError::Malformed(error.to_string()))?;
    record_from_proto(message)
}

pub fn position_to_proto(position: Position) -> proto::Position {
    proto::Position { index: position.index.0, controller_epoch: position.controller_epoch.0 }
}

pub fn position_from_proto(position: &proto::Position) -> Position {
    Position {
        index: LogIndex(position.index),
        controller_epoch: ControllerEpoch(position.controller_epoch),
    }
}

/// An identity field: exactly 16 bytes.
pub fn uuid_from_proto(field: &'static str, bytes: &[u8]) -> Result<Uuid, DecodeError> {
    let sized = <[u8; 16]>::try_from(bytes)
        .map_err(|_| DecodeError::Invalid { field, value: format!("{} bytes", bytes.len()) })?;
    Ok(Uuid::from_bytes(sized))
}

pub fn uuid_to_proto(uuid: Uuid) -> Bytes {
    Bytes::copy_from_slice(uuid.as_bytes())
}

#[cfg(test)]
mod tests;
