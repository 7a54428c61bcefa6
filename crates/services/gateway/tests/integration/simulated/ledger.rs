//! A model of the transactions that gateways run for `finish`, and of the results that they commit.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use thalweg_kafka::messages::{EndTxnResponse, InitProducerIdResponse};
use thalweg_kafka::{Request, Response};
use thalweg_record::{DecompressLimits, records};
use thalweg_types::{
    CoordinatorEpoch, ErrorCode, Marker, ProducerEpoch, ProducerId, TransactionProtocol,
    TransactionResult,
};
use tokio::time::Instant;

use super::report::{Event, Rule};
use super::world::{PARTITIONS_MAX, World};

/// A record of the first topic: its partition and its serial.
type Input = (usize, usize);

#[derive(Default)]
pub(super) struct Ledger {
    transactions: BTreeMap<String, Transaction>,
    /// The inputs whose results a reader sees, in that order.
    pub(super) results: Vec<Input>,
    pub(super) offsets: [i64; PARTITIONS_MAX],
    /// For the group's coordinator.
    pub(super) markers: Vec<Marker>,
}

#[derive(Default)]
struct Transaction {
    producer_id: i64,
    epoch: i16,
    timeout: Duration,
    began: Option<Instant>,
    writes: Vec<Input>,
    /// How the epoch before has ended, if its producer may ask again.
    last: Option<TransactionResult>,
}

impl Ledger {
    /// `None` for a call to a group.
    pub(super) fn answer(&mut self, request: &Request) -> Option<Response> {
        match request {
            Request::InitProducerId(init) => {
                let (id, count) = (init.transactional_id.as_deref()?, self.transactions.len());
                let new = || Transaction { producer_id: 100 + count as i64, ..Default::default() };
                self.transactions.entry(id.to_owned()).or_insert_with(new);
                let it = self.end(id, TransactionResult::Abort);
                it.timeout = Duration::from_millis(init.transaction_timeout_ms as u64);
                it.last = None;
                let (producer_id, producer_epoch) = (it.producer_id, it.epoch);
                Some(
                    InitProducerIdResponse { producer_id, producer_epoch, ..Default::default() }
                        .into(),
                )
            }
            Request::EndTxn(end) => {
                use TransactionResult::{Abort, Commit};
                let (id, result) =
                    (&*end.transactional_id, if end.committed { Commit } else { Abort });
                if self.transactions[id].epoch == end.producer_epoch {
                    self.end(id, result);
                }
                let it = &self.transactions[id];
                let is_so = (it.epoch, it.last) == (end.producer_epoch + 1, Some(result));
                let error_code = if is_so { 0 } else { ErrorCode::ProducerFenced.code() };
                let (producer_id, producer_epoch) = (it.producer_id, it.epoch);
                Some(
                    EndTxnResponse {
                        error_code,
                        producer_id,
                        producer_epoch,
                        ..Default::default()
                    }
                    .into(),
                )
            }
            _ => None,
        }
    }

    /// Opens the producer's transaction, unless its epoch is over.
    pub(super) fn enter(&mut self, id: &str, epoch: ProducerEpoch) -> Result<(), ErrorCode> {
        let it = self.transactions.get_mut(id).filter(|it| it.epoch == epoch.0);
        it.ok_or(ErrorCode::InvalidProducerEpoch)?.began.get_or_insert_with(Instant::now);
        Ok(())
    }

    pub(super) fn write(&mut self, id: &str, batch: &[u8]) -> Result<(), ErrorCode> {
        let batch = records(batch, &DecompressLimits::default()).unwrap();
        self.enter(id, batch.header().producer_epoch)?;
        for record in &batch {
            let record = record.unwrap();
            let input = (record.value.unwrap()[0].into(), record.timestamp.0 as usize);
            self.transactions.get_mut(id).unwrap().writes.push(input);
        }
        Ok(())
    }

    /// Returns whether a transaction has timed out.
    pub(super) fn advance(&mut self) -> bool {
        let is_late =
            |it: &Transaction| it.began.is_some_and(|began| began.elapsed() >= it.timeout);
        let late = self.transactions.iter().find(|(_, it)| is_late(it)).map(|(id, _)| id.clone());
        late.inspect(|id| _ = self.end(id, TransactionResult::Abort)).is_some()
    }

    fn end(&mut self, id: &str, result: TransactionResult) -> &mut Transaction {
        let it = self.transactions.get_mut(id).unwrap();
        (it.epoch, it.began, it.last) = (it.epoch + 1, None, Some(result));
        self.results.extend(it.writes.drain(..).filter(|_| result == TransactionResult::Commit));
        self.markers.push(Marker {
            producer_id: ProducerId(it.producer_id),
            producer_epoch: ProducerEpoch(it.epoch),
            coordinator_epoch: CoordinatorEpoch(0),
            result,
            protocol: TransactionProtocol::V2,
        });
        it
    }
}

impl World {
    /// The committed inputs before these offsets.
    pub(super) fn inputs_before(&self, offsets: [i64; PARTITIONS_MAX]) -> BTreeSet<Input> {
        let of = |partition: usize| {
            let written = self.log(0, partition).written.iter().enumerate();
            let passed =
                written.filter(move |(_, it)| it.is_committed && it.offset < offsets[partition]);
            passed.map(move |(serial, _)| (partition, serial))
        };
        (0..PARTITIONS_MAX).flat_map(of).collect()
    }

    /// Readers see one result for each input that the group has passed and for no other, and each
    /// key's in order.
    pub(super) fn check_results(&mut self) {
        let (mut owed, mut last) = (self.inputs_before(self.ledger.offsets), BTreeMap::new());
        let wrong = self.ledger.results.iter().find(|input @ (partition, serial)| {
            let key = self.log(0, *partition).written[*serial].key;
            !owed.remove(input) || last.insert((*partition, key), *serial) > Some(*serial)
        });
        let what = match (wrong, owed.first()) {
            (Some(input), _) => {
                format!("the result of {input:?} is early, doubled or out of order")
            }
            (_, Some(input)) => format!("the group has passed {input:?} without its result"),
            (None, None) if self.ledger.results.is_empty() => return,
            (None, None) => return self.report.meet(Event::Finished),
        };
        self.fail((Rule::ExactlyOnce, what));
    }
}
