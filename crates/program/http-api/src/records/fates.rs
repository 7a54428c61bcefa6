//! The outcome for each record of a body.

use http::StatusCode;
use serde::Serialize;
use serde_json::Value;
use thalweg_proto::producer::v1::ProduceResponse;
use thalweg_rpc::Error;

use crate::problem::{self, Problem};

pub(super) struct Fates {
    /// In the order of the body.
    pub(super) records: Vec<Fate>,
    pub(super) stored: u32,
    /// Of the stored records, those that an earlier attempt had stored.
    pub(super) duplicates: u32,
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

impl Fates {
    pub(super) fn new(count: usize) -> Self {
        Self { records: vec![Fate::default(); count], stored: 0, duplicates: 0, first_error: None }
    }

    /// `in_body` turns a position in the call into one in the body.
    pub(super) fn note(
        &mut self,
        produced: &ProduceResponse,
        in_body: impl Fn(usize) -> Option<usize>,
    ) {
        for batch in &produced.partitions {
            let error = batch.error.clone().map(Error::from_detail);
            let fate = Fate::new(batch.partition, error.as_ref());
            for place in 0..batch.record_count {
                let index = batch.record_indexes.get(place as usize).unwrap_or(&place);
                let offset = (batch.base_offset >= 0).then(|| batch.base_offset + i64::from(place));
                if let Some(record) =
                    in_body(*index as usize).and_then(|it| self.records.get_mut(it))
                {
                    *record = Fate { offset, ..fate };
                }
            }
            self.stored += if error.is_none() { batch.record_count } else { 0 };
            self.duplicates += if batch.duplicate { batch.record_count } else { 0 };
            self.first_error = self.first_error.take().or(error);
        }
    }

    /// For a call that has failed as a whole.
    pub(super) fn note_failure(&mut self, error: Error, partition: i32, in_body: &[usize]) {
        in_body.iter().for_each(|at| self.records[*at] = Fate::new(partition, Some(&error)));
        self.first_error.get_or_insert(error);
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
