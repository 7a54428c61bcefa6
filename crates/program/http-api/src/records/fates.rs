//! Makes the Produce calls for a body, and keeps the outcome for each of its records.

use bytes::Bytes;
use http::StatusCode;
use serde::Serialize;
use serde_json::Value;
use thalweg_proto::producer::v1::produce_request::Payload;
use thalweg_proto::producer::v1::{ProduceRequest, ProducedPartition, Record, Records};
use thalweg_routes::Receipt;
use thalweg_rpc::Error;
use tonic::Code;

use crate::gateway::Gateway;
use crate::problem::{self, Problem};

/// What one call has done.
pub(super) struct Called {
    /// Empty if the call failed before it sent one.
    pub(super) batches: Vec<ProducedPartition>,
    /// With the next producer token.
    pub(super) result: Result<Bytes, Error>,
}

pub(super) struct Fates {
    /// In the order of the body.
    pub(super) records: Vec<Fate>,
    pub(super) stored: u32,
    /// Of the stored records, those that an earlier attempt had stored.
    pub(super) duplicates: u32,
    pub(super) has_append_time: bool,
    first_error: Option<Error>,
}

#[derive(Clone, Copy, Default, Serialize)]
pub(super) struct Fate {
    pub(super) partition: i32,
    /// Null if the record is not stored, or if an earlier attempt stored it long before.
    pub(super) offset: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) error: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) outcome: Option<&'static str>,
    #[serde(skip)]
    pub(super) is_retriable: bool,
}

impl Called {
    pub(super) async fn produce(
        gateway: &Gateway,
        request: ProduceRequest,
        records: Vec<Record>,
        is_look_up: bool,
    ) -> Self {
        let payload = Some(Payload::Records(Records { records }));
        let mut request = tonic::Request::new(ProduceRequest { payload, ..request });
        let receipt = Receipt { is_look_up, ..Receipt::default() };
        request.extensions_mut().insert(receipt.clone());
        match gateway.clients().producer().produce(request).await.map(tonic::Response::into_inner) {
            Ok(produced) => {
                Self { batches: produced.partitions, result: Ok(produced.producer_token) }
            }
            Err(status) => {
                let batches = receipt.batches.get().cloned().unwrap_or_default();
                Self { batches, result: Err(status.into()) }
            }
        }
    }
}

/// The positions of a batch's records in its call.
pub(super) fn indexes(batch: &ProducedPartition) -> impl Iterator<Item = usize> {
    (0..batch.record_count).map(|at| *batch.record_indexes.get(at as usize).unwrap_or(&at) as usize)
}

impl Fates {
    pub(super) fn new(count: usize) -> Self {
        let records = vec![Fate::default(); count];
        Self { records, stored: 0, duplicates: 0, has_append_time: false, first_error: None }
    }

    /// `in_body` has the positions of the call's records. Returns the next producer token.
    pub(super) fn note(&mut self, called: Called, in_body: &[usize]) -> Bytes {
        if let Err(error) = &called.result {
            in_body.iter().for_each(|at| self.records[*at] = Fate::new(-1, Some(error)));
            self.first_error.get_or_insert_with(|| error.clone());
        }
        called.batches.iter().for_each(|batch| self.note_batch(batch, in_body));
        called.result.unwrap_or_default()
    }

    pub(super) fn note_batch(&mut self, batch: &ProducedPartition, in_body: &[usize]) {
        let error = batch.error.clone().map(Error::from_detail);
        let fate = Fate::new(batch.partition, error.as_ref());
        for (index, ahead) in indexes(batch).zip(0..) {
            let offset = (batch.base_offset >= 0).then(|| batch.base_offset + ahead);
            self.records[in_body[index]] = Fate { offset, ..fate };
        }
        self.stored += if error.is_none() { batch.record_count } else { 0 };
        self.duplicates += if batch.duplicate { batch.record_count } else { 0 };
        self.has_append_time |= batch.log_append_time_ms.is_some();
    }

    /// The error of a body that may be sent again as it is, if a later attempt can complete it, or if it may be complete.
    pub(super) fn check_repeatable(&self) -> Result<(), Error> {
        let is_whole = |error: &Error| error.retriable || error.grpc_code() == Code::AlreadyExists;
        self.first_error.clone().filter(is_whole).map_or(Ok(()), Err)
    }

    /// The error of the whole request, if none of its calls has stored anything.
    pub(super) fn check_any_stored(&self) -> Result<(), Error> {
        let Some(error) = self.first_error.clone().filter(|_| self.stored == 0) else {
            return Ok(());
        };
        let is_like_first = |fate: &Fate| fate.outcome == Some(problem::outcome(&error));
        Err(if self.records.iter().all(is_like_first) { error } else { error.outcome_unknown() })
    }

    /// With the first error, if only some records are stored.
    pub(super) fn status(&self) -> (StatusCode, Option<Value>) {
        let Some(error) = self.first_error.clone() else { return (StatusCode::OK, None) };
        // A client that repeated the whole body would store some records twice.
        let mut json =
            Problem::from(Error { retriable: false, ..error }.outcome_unknown()).to_json();
        json["outcome"] = "partly_applied".into();
        (StatusCode::CONFLICT, Some(json))
    }
}

impl Fate {
    fn new(partition: i32, error: Option<&Error>) -> Self {
        Self {
            partition,
            offset: None,
            error: error.map(|error| error.code.name()),
            outcome: error.map(problem::outcome),
            is_retriable: error.is_some_and(|error| error.retriable),
        }
    }
}
