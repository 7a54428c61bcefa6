//! [`Error`] to `google.rpc.Status` with an `ErrorDetail`, and back.

use prost::Message as _;
use thalweg_proto::common::v1 as proto;
use thalweg_types::{
    ErrorCode, LeaderEpoch, NodeId, Outcome, PartitionIndex, TopicName, TopicPartition,
};
use tonic::metadata::{MetadataMap, MetadataValue};
use tonic::{Code, Status};

use super::{Error, LeaderHint, MESSAGE_BYTES_MAX, RecordError, codes, cut};

/// Names the type inside the `Any`, as protobuf's convention wants it.
const DETAIL_TYPE_URL: &str = "type.googleapis.com/thalweg.common.v1.ErrorDetail";

/// A status travels in headers, of which some libraries take only 8 KiB.
const RECORDS_IN_STATUS_MAX: usize = 500;

/// Of each of the two sets of records. Beside them, a status names fewer refused records.
const SET_BYTES_IN_STATUS_MAX: usize = 1_000;
const RECORDS_BESIDE_SETS_MAX: usize = 50;

/// How the library begins its messages about an answer that ended too early. These have no source.
const CUT_SHORT: [&str; 3] = [
    "Unexpected EOF decoding stream",
    "Missing response message",
    "protocol error: missing grpc-status",
];

/// How it ends those about the error page of a proxy that has no server. gRPC counts these HTTP statuses as UNAVAILABLE.
const NO_SERVER: [&str; 3] = ["502 Bad Gateway", "503 Service Unavailable", "504 Gateway Timeout"];

impl From<Error> for Status {
    fn from(error: Error) -> Self {
        let code = error.grpc_code();
        let mut detail = error.to_detail();
        detail.record_errors.truncate(RECORDS_IN_STATUS_MAX);
        if let Some(records) = &mut detail.stored_records {
            records.stored.truncate(SET_BYTES_IN_STATUS_MAX);
            records.not_stored.truncate(SET_BYTES_IN_STATUS_MAX);
            detail.record_errors.truncate(RECORDS_BESIDE_SETS_MAX);
        }
        let rich = tonic_types::Status {
            code: code as i32,
            message: error.message.clone(),
            details: vec![prost_types::Any {
                type_url: DETAIL_TYPE_URL.to_owned(),
                value: detail.encode_to_vec(),
            }],
        };
        // Most gRPC libraries need a further package to read the detail.
        let mut metadata = MetadataMap::new();
        metadata.insert("thalweg-error", MetadataValue::from_static(error.code.name()));
        let retriable = if error.retriable { "true" } else { "false" };
        metadata.insert("thalweg-retriable", MetadataValue::from_static(retriable));
        let details = rich.encode_to_vec().into();
        Status::with_details_and_metadata(code, error.to_string(), details, metadata)
    }
}

impl From<Status> for Error {
    fn from(status: Status) -> Self {
        match detail_of(&status) {
            Some(detail) => {
                let error = Self::from_detail(detail);
                let expected = codes::grpc_code(error.code);
                Error { status: (status.code() != expected).then_some(status.code()), ..error }
            }
            None if was_never_sent(&status) => {
                Error::new(ErrorCode::NetworkException, status.message()).not_applied()
            }
            None if is_from_the_connection(&status) => {
                Error::new(ErrorCode::NetworkException, status.message()).outcome_unknown()
            }
            None => {
                let (code, outcome) = codes::without_detail(status.code());
                Error { outcome, ..Error::new(code, status.message()) }
            }
        }
    }
}

/// There was no connection, or the server had announced its end (GOAWAY), so nobody has seen the call. Over HTTP/2, hyper cancels only
/// requests that it has not begun to send.
fn was_never_sent(status: &Status) -> bool {
    let mut source = std::error::Error::source(status);
    while let Some(error) = source {
        if error.is::<tonic::ConnectError>()
            || error.downcast_ref().is_some_and(hyper::Error::is_canceled)
        {
            return true;
        }
        source = error.source();
    }
    false
}

/// Whether the connection broke, which the library reports with generic codes. A status sent by the peer has no local source error.
///
/// `ResourceExhausted` with a source is HTTP/2's ENHANCE_YOUR_CALM, which says nothing about the size of a message.
fn is_from_the_connection(status: &Status) -> bool {
    matches!(status.code(), Code::Unknown | Code::Internal | Code::ResourceExhausted)
        && (std::error::Error::source(status).is_some()
            || CUT_SHORT.iter().any(|start| status.message().starts_with(start))
            || NO_SERVER.iter().any(|end| status.message().ends_with(end)))
}

/// `None` also for details of another system, or garbage: then the status stands for itself.
fn detail_of(status: &Status) -> Option<proto::ErrorDetail> {
    let rich = tonic_types::Status::decode(status.details()).ok()?;
    let detail = rich.details.iter().find(|detail| detail.type_url == DETAIL_TYPE_URL)?;
    proto::ErrorDetail::decode(detail.value.as_slice()).ok()
}

impl Error {
    /// As a detail inside an answer.
    pub fn to_detail(&self) -> proto::ErrorDetail {
        let named = |RecordError { index, message }| proto::RecordError { index, message };
        proto::ErrorDetail {
            code: self.code.code().into(),
            name: self.code.name().to_owned(),
            outcome: match self.outcome {
                Outcome::NotApplied => proto::Outcome::NotApplied,
                Outcome::Unknown if self.is_partly_applied() => proto::Outcome::PartlyApplied,
                Outcome::Unknown => proto::Outcome::Unknown,
            }
            .into(),
            retriable: self.retriable,
            message: self.message.clone(),
            leader: self.leader.as_deref().map(|leader| proto::LeaderHint {
                topic: leader.partition.topic.to_string(),
                partition: leader.partition.partition.0,
                node_id: leader.node_id.0,
                leader_epoch: leader.leader_epoch.0,
                endpoint: leader.endpoint.clone().unwrap_or_default(),
            }),
            record_errors: self.record_errors.iter().cloned().map(named).collect(),
            stored_records: self.stored_records.clone(),
            earlier_batch: self.earlier_batch.clone(),
            key_offset: self.key_offset,
        }
    }

    /// From a detail inside an answer. Codes this build does not know become [`ErrorCode::UnknownServerError`], keeping the rest.
    pub fn from_detail(detail: proto::ErrorDetail) -> Self {
        let code = i16::try_from(detail.code)
            .ok()
            .and_then(ErrorCode::from_code)
            .filter(|code| *code != ErrorCode::None)
            .unwrap_or(ErrorCode::UnknownServerError);
        let outcome = match detail.outcome() {
            proto::Outcome::NotApplied => Outcome::NotApplied,
            proto::Outcome::Unknown
            | proto::Outcome::PartlyApplied
            | proto::Outcome::Unspecified => Outcome::Unknown,
        };
        let mut message = detail.message;
        cut(&mut message, MESSAGE_BYTES_MAX);
        let leader = detail.leader.and_then(from_leader_hint).map(Box::new);
        let named = |proto::RecordError { index, message }| RecordError { index, message };
        let record_errors = detail.record_errors.into_iter().map(named).collect();
        Self {
            code,
            outcome,
            retriable: detail.retriable,
            message,
            status: None,
            leader,
            record_errors,
            stored_records: detail.stored_records,
            earlier_batch: detail.earlier_batch,
            key_offset: detail.key_offset,
        }
    }
}

/// A hint with an impossible topic name is no hint.
fn from_leader_hint(hint: proto::LeaderHint) -> Option<LeaderHint> {
    Some(LeaderHint {
        partition: TopicPartition {
            topic: TopicName::new(&hint.topic).ok()?,
            partition: PartitionIndex(hint.partition),
        },
        node_id: NodeId(hint.node_id),
        leader_epoch: LeaderEpoch(hint.leader_epoch),
        endpoint: (!hint.endpoint.is_empty()).then_some(hint.endpoint),
    })
}
