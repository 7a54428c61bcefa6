//! The batches that one fetch returned for one partition, handed out piece by piece.

use std::collections::VecDeque;

use bytes::Bytes;
use thalweg_proto::consumer::v1 as proto;
use thalweg_record::Batches;
use thalweg_routes::{FetchPartition, Fetched};
use thalweg_rpc::Error;
use thalweg_types::Offset;

use super::fetch::with_positions;
use crate::decode::{self, Form, Hidden};

pub(super) struct InHand {
    /// Its offset is where the next piece begins.
    pub(super) partition: FetchPartition,
    form: Form,
    result: Result<Fetched, Error>,
    hidden: Hidden,
    /// Not yet decoded; for records, one batch each.
    batches: VecDeque<Bytes>,
    /// Of the batch that was decoded last.
    records: VecDeque<proto::Record>,
    /// Where that batch ends.
    records_end: Offset,
}

/// One partition's share of a message.
pub(super) struct Piece {
    pub(super) answer: proto::FetchedPartition,
    /// The size of its records or batches.
    pub(super) bytes: usize,
    /// Where they end; `None` if there are none. Only hidden batches and gaps lie between there and the next offset.
    pub(super) records_end: Option<i64>,
}

impl InHand {
    pub(super) fn new(
        partition: FetchPartition,
        mut result: Result<Fetched, Error>,
        form: Form,
    ) -> Self {
        let records_end = partition.wanted.offset;
        let aborted = result.as_mut().map(|fetched| std::mem::take(&mut fetched.aborted));
        let hidden = Hidden::new(aborted.unwrap_or_default());
        let empty = Self {
            partition,
            form,
            result,
            hidden,
            batches: VecDeque::new(),
            records: VecDeque::new(),
            records_end,
        };
        let split = match &empty.result {
            Ok(fetched) if form == Form::Records => split(&fetched.batches),
            Ok(fetched) => Ok(fetched.batches.iter().cloned().collect()),
            Err(error) => Err(error.clone()),
        };
        match split {
            Ok(batches) => Self { batches, ..empty },
            Err(error) => Self { result: Err(error), ..empty },
        }
    }

    /// Everything has been taken out.
    pub(super) fn is_empty(&self) -> bool {
        self.batches.is_empty() && self.records.is_empty()
    }

    /// The next piece, of about `budget_bytes` and at most so many decoded records. At least one batch or record, if there is one.
    pub(super) async fn answer(&mut self, budget_bytes: usize, records_max: usize) -> Piece {
        let mut answer = proto::FetchedPartition {
            topic: self.partition.topic.to_string(),
            partition: self.partition.partition.0,
            ..Default::default()
        };
        let (mut bytes, mut records_end) = (0, None);
        if let Ok(fetched) = &self.result {
            answer = with_positions(answer, fetched);
            let filled = match self.form {
                Form::Records => {
                    self.fill_records(&mut answer, budget_bytes, records_max).await.map(|bytes| {
                        (bytes, answer.records.last().map(|record| record.offset.saturating_add(1)))
                    })
                }
                Form::Batches | Form::BatchesAndMarkers => self.fill_batches(&mut answer).await,
            };
            match filled {
                Ok(filled) => (bytes, records_end) = filled,
                Err(error) => self.fail(error),
            }
        }
        answer.error = self.result.as_ref().err().map(Error::to_detail);
        answer.next_offset = self.partition.wanted.offset.0;
        Piece { answer, bytes, records_end }
    }

    async fn fill_records(
        &mut self,
        answer: &mut proto::FetchedPartition,
        budget_bytes: usize,
        records_max: usize,
    ) -> Result<usize, Error> {
        let mut used_bytes = 0;
        loop {
            while let Some(record) = self.records.front() {
                let bytes = decode::charged_bytes(record);
                let is_full =
                    used_bytes + bytes > budget_bytes || answer.records.len() >= records_max;
                if used_bytes > 0 && is_full {
                    return Ok(used_bytes);
                }
                used_bytes += bytes;
                self.partition.wanted.offset =
                    Offset(record.offset).checked_add(1).unwrap_or(self.records_end);
                answer.records.extend(self.records.pop_front());
            }
            self.partition.wanted.offset = self.partition.wanted.offset.max(self.records_end);
            let Some(batch) = self.batches.pop_front() else { return Ok(used_bytes) };
            let from = self.partition.wanted.offset;
            let decoded =
                decode::decode(Form::Records, vec![batch], &self.hidden, from, usize::MAX).await?;
            self.records = decoded.records.into();
            self.records_end = decoded.next_offset.unwrap_or(from);
        }
    }

    /// All of them: the brokers were asked for as many as fit. Returns their size and their end.
    async fn fill_batches(
        &mut self,
        answer: &mut proto::FetchedPartition,
    ) -> Result<(usize, Option<i64>), Error> {
        let batches = std::mem::take(&mut self.batches).into();
        let from = self.partition.wanted.offset;
        let decoded = decode::decode(self.form, batches, &self.hidden, from, usize::MAX).await?;
        self.partition.wanted.offset = decoded.next_offset.unwrap_or(from);
        answer.batches = decoded.batches;
        Ok((decoded.bytes, decoded.batches_end.map(|end| end.0)))
    }

    fn fail(&mut self, error: Error) {
        self.result = Err(error);
        self.batches.clear();
        self.records.clear();
    }
}

fn split(batches: &[Bytes]) -> Result<VecDeque<Bytes>, Error> {
    let mut single = VecDeque::new();
    for bytes in batches {
        for batch in Batches::new(bytes) {
            let (_, batch) = batch.map_err(|error| {
                Error::new(error.code(), format!("cannot decode a stored batch: {error}"))
            })?;
            single.push_back(bytes.slice_ref(batch));
        }
    }
    Ok(single)
}
