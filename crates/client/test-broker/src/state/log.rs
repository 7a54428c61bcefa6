//! One partition: `log-core` decides, and the batches stay in a list.

use bytes::{Bytes, BytesMut};
use thalweg_log_core::{AppendDecision, AppendError, LogConfig, Origin, PartitionLog};
use thalweg_record::{
    BatchHeader, ControlRecord, DecompressLimits, ProduceLimits, Produced, Record, check_produced,
    control_batch, records, stamp, stamp_create_time, stamp_log_append_time,
};
use thalweg_types::{
    AbortedRange, ErrorCode, IsolationLevel, LeaderEpoch, Marker, NodeId, Offset, Timestamp,
    TimestampType, TransactionProtocol,
};

pub(crate) struct Log {
    rules: PartitionLog,
    leader: NodeId,
    /// In the order of their offsets.
    batches: Vec<(BatchHeader, Bytes)>,
    aborted: Vec<AbortedRange>,
}

/// Where a batch is, whether this call appended it or an earlier one.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Appended {
    pub(crate) base_offset: Offset,
    /// [`Timestamp::NONE`] unless the topic stamps the time of the append.
    pub(crate) log_append_time: Timestamp,
}

/// A copy of a record in the test broker's log.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct StoredRecord {
    /// The number of its partition.
    pub partition: i32,
    /// Its position in that partition.
    pub offset: Offset,
    /// When it was created or appended.
    pub timestamp: Timestamp,
    /// `None` if it was sent without a key.
    pub key: Option<Bytes>,
    /// `None` in a tombstone.
    pub value: Option<Bytes>,
    /// Names and values, in order.
    pub headers: Vec<(String, Option<Bytes>)>,
}

impl Log {
    pub(super) fn new(config: LogConfig, leader: NodeId, now: Timestamp) -> Self {
        let rules = PartitionLog::new(config, 0, now);
        let mut log = Self { rules, leader, batches: Vec::new(), aborted: Vec::new() };
        log.elect(leader);
        log
    }

    // ---- Changes ----

    /// Begins the next leader epoch.
    pub(crate) fn elect(&mut self, leader: NodeId) {
        self.leader = leader;
        let epoch = LeaderEpoch(self.rules.leader_epoch().0 + 1);
        self.rules.begin_leader_epoch(epoch).expect("the next epoch is not an older one");
    }

    /// `transaction` is the producer's protocol, and whether the coordinator has confirmed this partition.
    pub(crate) fn append(
        &mut self,
        batch: &[u8],
        produced: &Produced,
        transaction: Option<(TransactionProtocol, bool)>,
        now: Timestamp,
    ) -> Result<Appended, AppendError> {
        let (leader_epoch, min_timestamp) =
            (self.rules.leader_epoch(), produced.records.min_timestamp);
        let origin = match transaction {
            None => Origin::Client { leader_epoch, min_timestamp },
            Some((protocol, is_verified)) => {
                Origin::Transaction { leader_epoch, min_timestamp, protocol, is_verified }
            }
        };
        let max_timestamp = produced.records.max_timestamp;
        let header = BatchHeader { max_timestamp, ..produced.header };
        let decision = self.rules.decide_append(&header, origin, now)?;
        let mut batch = BytesMut::from(batch);
        stamp_create_time(&mut batch, max_timestamp);
        Ok(self.apply(decision, batch, now))
    }

    /// For a batch that was built in this process, without a producer.
    pub(crate) fn append_own(
        &mut self,
        batch: &[u8],
        now: Timestamp,
    ) -> Result<Appended, AppendError> {
        let produced = check_produced(batch, &ProduceLimits { batch_bytes_max: usize::MAX });
        self.append(batch, &produced.expect("the batch was built here"), None, now)
    }

    pub(super) fn write_marker(
        &mut self,
        marker: &Marker,
        now: Timestamp,
    ) -> Result<(), AppendError> {
        let batch = control_batch(marker, now);
        let header = BatchHeader::parse(&batch).expect("a control batch has a header");
        let decision = self.rules.decide_marker(marker, &header, self.rules.leader_epoch(), now)?;
        self.apply(decision, batch, now);
        Ok(())
    }

    fn apply(&mut self, decision: AppendDecision, mut batch: BytesMut, now: Timestamp) -> Appended {
        match decision {
            AppendDecision::Duplicate { base_offset, timestamp, .. } => {
                let is_stamped = self.rules.config().timestamp_type == TimestampType::LogAppendTime;
                let log_append_time = if is_stamped { timestamp } else { Timestamp::NONE };
                Appended { base_offset, log_append_time }
            }
            AppendDecision::Append { base_offset, leader_epoch, log_append_time, roll, .. } => {
                stamp(&mut batch, base_offset, leader_epoch);
                if let Some(time) = log_append_time {
                    stamp_log_append_time(&mut batch, time);
                }
                let header = BatchHeader::parse(&batch).expect("the batch was checked");
                let control =
                    ControlRecord::parse(&header, &batch).expect("the marker was built here");
                self.aborted.extend(self.rules.apply_append_with(&header, control, roll, now).1);
                self.rules.flushed(header.next_offset());
                self.rules.advance_high_watermark(header.next_offset());
                self.batches.push((header, batch.freeze()));
                Appended {
                    base_offset,
                    log_append_time: log_append_time.unwrap_or(Timestamp::NONE),
                }
            }
        }
    }

    /// Returns the new log start offset.
    pub(crate) fn delete_before(&mut self, offset: Offset) -> Result<Offset, ErrorCode> {
        let start = self.rules.decide_log_start(offset).map_err(|error| error.code())?;
        self.rules.move_log_start(start);
        self.batches.retain(|(header, _)| header.next_offset() > start);
        self.aborted.retain(|range| range.last_offset >= start);
        Ok(start)
    }

    // ---- Reading ----

    pub(crate) fn rules(&self) -> &PartitionLog {
        &self.rules
    }

    pub(crate) fn leader(&self) -> NodeId {
        self.leader
    }

    /// The first offset that a reader at this level may not see.
    pub(crate) fn end(&self, isolation: IsolationLevel) -> Offset {
        match isolation {
            IsolationLevel::ReadUncommitted => self.rules.offsets().high_watermark(),
            IsolationLevel::ReadCommitted => self.rules.offsets().last_stable(),
        }
    }

    /// The visible batches, beginning with the one that holds `from`.
    pub(crate) fn batches(
        &self,
        from: Offset,
        isolation: IsolationLevel,
    ) -> impl Iterator<Item = &(BatchHeader, Bytes)> {
        let first = self.batches.partition_point(|(header, _)| header.next_offset() <= from);
        let end = self.end(isolation);
        self.batches[first..].iter().take_while(move |(header, _)| header.base_offset < end)
    }

    /// The aborted transactions that overlap `from..end`.
    pub(crate) fn aborted(&self, from: Offset, end: Offset) -> impl Iterator<Item = &AbortedRange> {
        self.aborted
            .iter()
            .filter(move |range| range.last_offset >= from && range.first_offset < end)
    }

    /// The records that a consumer at this level gets from the log start on.
    pub(crate) fn records(&self, partition: i32, isolation: IsolationLevel) -> Vec<StoredRecord> {
        let start = self.rules.offsets().log_start();
        let mut stored = Vec::new();
        for (header, batch) in self.batches(start, isolation) {
            let is_aborted = header.attributes.is_transactional()
                && self
                    .aborted(header.base_offset, header.next_offset())
                    .any(|range| range.producer_id == header.producer_id);
            let is_hidden = is_aborted && isolation == IsolationLevel::ReadCommitted;
            if header.attributes.is_control() || is_hidden {
                continue;
            }
            let records =
                records(batch, &DecompressLimits::default()).expect("the batch was checked");
            let readable = records.iter().flatten().filter(|record| record.offset >= start);
            stored.extend(readable.map(|record| StoredRecord::of(partition, record)));
        }
        stored
    }
}

impl StoredRecord {
    fn of(partition: i32, record: Record<'_>) -> Self {
        let headers = record.headers.map(|header| {
            (String::from_utf8_lossy(header.key).into(), header.value.map(Bytes::copy_from_slice))
        });
        Self {
            partition,
            offset: record.offset,
            timestamp: record.timestamp,
            key: record.key.map(Bytes::copy_from_slice),
            value: record.value.map(Bytes::copy_from_slice),
            headers: headers.collect(),
        }
    }
}
