//! What a leader does with its key index: it finds the newest records of keys (KEY1), and writes a key if it is unchanged (KEY2).

use std::slice;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use prost::Message as _;
use thalweg_invariants::{Mutant, mutant};
use thalweg_metadata_core::Endpoint;
use thalweg_proto::common::v1::{Header, TimestampType};
use thalweg_proto::consumer::v1::Record;
use thalweg_proto::internal::broker::v1::FoundKey;
use thalweg_record::{BatchError, Batches, DecompressLimits, records};
use thalweg_routes::Certainty;
use thalweg_rpc::Error;
use thalweg_types::{Acks, ErrorCode, LeaderEpoch, Offset};
use tokio::time::{Instant, sleep, timeout_at};

use crate::blocking::blocking;
use crate::broker::Broker;
use crate::error::{AppendError, ConditionError, FetchError, RequestIdError};
use crate::fetch::{await_change, fetch_for_itself};
use crate::keys::{Fault, Index, KeyHash, Progress, Recent, Version, read_from};
use crate::partition::{Checked, Condition, Partition, Pending, View};

/// For an index that is being built. A gateway waits longer than this.
const WAIT_MAX: Duration = Duration::from_secs(3);
/// A commit is acknowledged a moment before its markers are written, so a record of an open transaction may count already.
const TRANSACTION_WAIT_MAX: Duration = Duration::from_secs(1);
const PAUSE: Duration = Duration::from_millis(5);
const DOUBT_PAUSE: Duration = Duration::from_millis(50);
/// Of the records of several keys.
const FOUND_BYTES_MAX: usize = 8 << 20;
/// A larger batch is searched on a blocking thread.
const INLINE_BYTES_MAX: usize = 16 << 10;
/// More keys, or more recent records, are hashed on a blocking thread.
const INLINE_COUNT_MAX: usize = 256;
const PARTITIONS_AT_ONCE: usize = 8;

/// One call's look-up, in any number of partitions.
pub(crate) struct Search {
    pub(crate) keys: Arc<[Bytes]>,
    pub(crate) with_records: bool,
    /// The keys are of several callers. One that would delay or fail the others is left out.
    pub(crate) is_shared: bool,
    pub(crate) began: Instant,
    pub(crate) found_bytes: AtomicUsize,
}

pub(crate) struct KeyWrite {
    pub(crate) batch: Bytes,
    pub(crate) key: Bytes,
    pub(crate) expected: Offset,
    /// As in [`Condition::Request`].
    pub(crate) partition_count: Option<u32>,
}

/// The keys of a search, as they were at one moment.
struct Look {
    index: Arc<Index>,
    view: View,
    progress: Progress,
    keys: Vec<KeyState>,
}

struct KeyState {
    hash: KeyHash,
    committed: Option<Version>,
    /// A newer record that is not aborted, and the offset that will decide it.
    pending: Option<(Version, Offset)>,
}

impl Search {
    /// For offsets only.
    pub(crate) fn of(keys: Vec<Bytes>) -> Self {
        let (began, found_bytes) = (Instant::now(), AtomicUsize::new(0));
        Self { keys: keys.into(), with_records: false, is_shared: false, began, found_bytes }
    }
}

impl Broker {
    pub(crate) async fn find_keys(
        &self,
        partitions: &[Arc<Partition>],
        search: &Search,
    ) -> Result<Vec<FoundKey>, Error> {
        let looks = self.look(partitions, search).await?;
        let finding: Vec<_> =
            partitions.iter().zip(looks).map(|(it, look)| self.find_in(it, search, look)).collect();
        stream::iter(finding).buffer_unordered(PARTITIONS_AT_ONCE).try_concat().await
    }

    async fn find_in(
        &self,
        partition: &Arc<Partition>,
        search: &Search,
        mut look: Look,
    ) -> Result<Vec<FoundKey>, Error> {
        // A record that only the leader has may have been acknowledged too, with acks=1. Later ones do not concern this call.
        let first_end = look.view.offsets.log_end();
        let awaited_until = |key: &KeyState| {
            let (_, decided_by) =
                key.pending.filter(|(it, _)| search.with_records && it.offset < first_end)?;
            Some(
                search.began
                    + if decided_by == Offset::MAX { TRANSACTION_WAIT_MAX } else { WAIT_MAX },
            )
        };
        if search.is_shared {
            let awaited = (0..).zip(&look.keys).filter(|(_, key)| awaited_until(key).is_some());
            let awaited: Vec<_> = awaited.map(|(index, _)| left_out(index)).collect();
            return Ok([awaited, self.load(partition, search, &look).await?]
                .into_iter()
                .flatten()
                .collect());
        }
        while let Some(until) =
            look.keys.iter().filter_map(awaited_until).max().filter(|it| *it > Instant::now())
        {
            await_commit(partition, &look.view, until).await;
            look = self.look(slice::from_ref(partition), search).await?.remove(0);
        }
        self.load(partition, search, &look).await
    }

    /// Only a committed record is a conflict. Any other may yet be lost or aborted, and a slow first attempt could then succeed after its
    /// repeat was refused. So the write waits for such a record.
    pub(crate) async fn write_key(
        &self,
        partition: &Arc<Partition>,
        write: &KeyWrite,
    ) -> Result<Pending, Error> {
        let search = Search::of(vec![write.key.clone()]);
        loop {
            let look = self.look(slice::from_ref(partition), &search).await?.remove(0);
            let found = self.load(partition, &search, &look).await?.pop();
            let committed =
                found.filter(|it| !it.is_tombstone).map_or(Offset::NONE, |it| Offset(it.offset));
            let appended = self.append_if_unchanged(partition, write, &look, committed).await;
            let is_in_doubt =
                matches!(appended, Err(AppendError::Condition(ConditionError::KeyInDoubt)));
            if is_in_doubt && search.began.elapsed() < WAIT_MAX {
                await_commit(partition, &look.view, Instant::now() + DOUBT_PAUSE).await;
                continue;
            }
            self.metrics.count_append(partition, appended.as_ref(), write.batch.len());
            return appended.map_err(|error| {
                let is_conflict =
                    matches!(error, AppendError::Condition(ConditionError::Key { .. }));
                let error = self.not_produced(&error.into(), &partition.name(), Endpoint::INTERNAL);
                Error { key_offset: is_conflict.then_some(committed.0), ..error }
            });
        }
    }

    /// The decision and the append are one step under the partition's lock. The store was read before, because it may wait for the disk.
    async fn append_if_unchanged(
        &self,
        partition: &Partition,
        write: &KeyWrite,
        look: &Look,
        committed: Offset,
    ) -> Result<Pending, AppendError> {
        let &KeyWrite { expected, partition_count, .. } = write;
        self.check_author(partition, Acks::All, None)?;
        let _turn = self.check_schemas(partition, &write.batch).await?;
        let Checked { batch, produced, timeline, .. } =
            self.check_batch(partition, BytesMut::from(&write.batch[..]))?;
        let _permit = self.admission.enter().await?;
        let mut recent = look.index.recent.lock().await;
        let admit = || {
            if let Some(count) = partition_count {
                let id = produced.header.request_id().ok_or(RequestIdError::Missing)?;
                self.admit_request(partition, id, count, None)?;
                // The winner's repeat is a duplicate.
                if partition.has_already(&produced.header, look.view.epoch) {
                    return Ok(());
                }
            }
            if committed != expected {
                return Err(ConditionError::Key { expected, present: committed }.into());
            }
            match look.is_still_true(partition, &mut recent) {
                true => Ok(()),
                false => Err(ConditionError::KeyInDoubt.into()),
            }
        };
        let condition = Condition::of_call(None, partition_count);
        partition.append_admitted(batch, &produced, Acks::All, condition.as_ref(), timeline, admit)
    }

    /// The stores of all partitions are read in one trip to a blocking thread, which costs more than a few look-ups do.
    async fn look(
        &self,
        partitions: &[Arc<Partition>],
        search: &Search,
    ) -> Result<Vec<Look>, Error> {
        loop {
            let mut looks = Vec::with_capacity(partitions.len());
            for partition in partitions {
                looks.push(self.look_at_recent(partition, search).await?);
            }
            let needs_store = looks.iter().flat_map(|it| &it.keys).any(|it| it.committed.is_none());
            let completing = move || looks.iter_mut().try_for_each(Look::complete).map(|()| looks);
            match if needs_store { blocking(completing).await } else { completing() } {
                Ok(looks) => return Ok(looks),
                Err(_) if search.began.elapsed() < WAIT_MAX => {}
                Err(_) => {
                    return Err(Error::new(
                        ErrorCode::OffsetNotAvailable,
                        "the key index is being built again",
                    )
                    .not_applied());
                }
            }
        }
    }

    /// Waits until the index is near enough to the log's end.
    async fn look_at_recent(
        &self,
        partition: &Arc<Partition>,
        search: &Search,
    ) -> Result<Look, Error> {
        let (name, until) = (partition.name(), search.began + WAIT_MAX);
        if partition.rules().key_index == Some(false) {
            let message = format!(
                "topic {} has no key index, because its config thalweg.key.index is false",
                name.topic
            );
            return Err(Error::new(ErrorCode::PolicyViolation, message).not_applied());
        }
        let not_ready = |state: &str| {
            let message = format!("the key index of {name} on broker {} {state}", self.node_id);
            Error::new(ErrorCode::OffsetNotAvailable, message).not_applied()
        };
        loop {
            let index = timeout_at(until, self.key_indexes.of(partition)).await;
            let index = index.map_err(|_| not_ready("is being opened"))?;
            let index = index.map_err(|why| not_ready(&format!("cannot be kept: {why}")))?;
            // The view comes second, so that it is no older than what the index has.
            let mut recent = Arc::clone(&index.recent).lock_owned().await;
            let progress = *index.progress.borrow();
            let view = partition
                .view(LeaderEpoch::NONE)
                .map_err(|it| self.not_found(partition, &it.into()))?;
            if view.certainty != Certainty::Sure {
                let message =
                    format!("the leader of {name} cannot tell yet which records are committed");
                return Err(Error::new(ErrorCode::ReplicaNotAvailable, message).not_applied());
            }
            let (from, end) = (progress.offset.max(view.start), view.offsets.log_end());
            let is_stale = search.with_records && mutant!(Mutant::M141);
            recent.enter(if is_stale { LeaderEpoch::NONE } else { view.epoch });
            recent.begin_at(from);
            if index.check(progress).is_ok()
                && from >= view.local_from
                && recent.reserve(&self.key_indexes.recent_budget, end)
            {
                let is_quick = search.keys.len() <= INLINE_COUNT_MAX
                    && end.records_since(recent.end) <= INLINE_COUNT_MAX as i64
                    && (is_stale || recent.read_to(&index, end, false));
                let (index, keys) = (Arc::clone(&index), Arc::clone(&search.keys));
                let mut looking = move || {
                    (is_stale || recent.read_to(&index, end, true)).then(|| {
                        let keys = keys
                            .iter()
                            .map(|key| KeyState::of(&recent, index.hash(key), &view))
                            .collect();
                        Look { index: Arc::clone(&index), view, progress, keys }
                    })
                };
                if let Some(look) = if is_quick { looking() } else { blocking(looking).await } {
                    return Ok(look);
                }
            } else {
                drop(recent);
            }
            if Instant::now() >= until {
                return Err(not_ready(&match &*index.obstacle.lock() {
                    Some(why) => format!("is stuck at offset {from}: {why}"),
                    None if from >= view.offsets.last_stable() => {
                        format!("is held back at offset {from} by an open transaction")
                    }
                    None => format!("is being built, and is at offset {from} of {end}"),
                }));
            }
            sleep(PAUSE).await;
        }
    }

    /// Reads the records that are asked for or in doubt. A key whose record is not in the log has been deleted.
    async fn load(
        &self,
        partition: &Arc<Partition>,
        search: &Search,
        look: &Look,
    ) -> Result<Vec<FoundKey>, Error> {
        let found = (0..).zip(&look.keys).filter_map(|(index, key)| {
            let Version { offset, timestamp, is_tombstone } = key.committed?;
            let partition = partition.id().partition.0;
            Some(FoundKey {
                index,
                partition,
                offset: offset.0,
                timestamp_ms: timestamp.0,
                is_tombstone,
                ..Default::default()
            })
        });
        let is_read = |it: &FoundKey| {
            !it.is_tombstone
                && (search.with_records
                    || it.offset < look.progress.doubted_to(look.view.erased_to).0)
        };
        let (mut unread, mut found): (Vec<_>, Vec<_>) = found.partition(is_read);
        unread.sort_by_key(|it| it.offset);
        let mut unread = unread.into_iter().peekable();
        while let Some(first) = unread.peek().map(|it| Offset(it.offset)) {
            let fetched = fetch_for_itself(&read_from(partition, first, 1)).await;
            let batches = fetched.map_err(|it| self.not_found(partition, &it))?.batches;
            let Some((header, batch)) = batches.first().and_then(|bytes| {
                let (header, batch) = Batches::new(bytes).next()?.ok()?;
                Some((header, bytes.slice_ref(batch)))
            }) else {
                let message = format!("offset {first} of {} is being loaded", partition.name());
                return Err(Error::new(ErrorCode::ReplicaNotAvailable, message).not_applied());
            };
            let end = header.next_offset().0.max(first.0 + 1);
            let wanted: Vec<_> =
                std::iter::from_fn(|| unread.next_if(|it| it.offset < end)).collect();
            let places = Vec::from_iter(wanted.iter().map(|it| it.index)).into_iter();
            let (is_large, keys) = (batch.len() > INLINE_BYTES_MAX, Arc::clone(&search.keys));
            let picking = move || pick(&batch, wanted, &keys);
            let picked = if is_large { blocking(picking).await } else { picking() };
            for mut one in
                picked.map_err(|it| Error::new(it.code(), it.to_string()).not_applied())?
            {
                one.record = one.record.filter(|_| search.with_records);
                let bytes = one.encoded_len();
                let total = search.found_bytes.fetch_add(bytes, Ordering::Relaxed) + bytes;
                if total > FOUND_BYTES_MAX && search.is_shared {
                    found.extend(unread.map(|it| left_out(it.index)).chain(places.map(left_out)));
                    return Ok(found);
                } else if total > FOUND_BYTES_MAX && search.keys.len() > 1 {
                    let message =
                        "the records of these keys take more than 8 MiB; ask for fewer at once";
                    return Err(Error::invalid_request(message));
                }
                found.push(one);
            }
        }
        Ok(found)
    }

    fn not_found(&self, partition: &Partition, error: &FetchError) -> Error {
        let error = self.unreadable(error, &partition.name(), Endpoint::INTERNAL);
        match error.code {
            // The record has expired since the look, and the next look will know.
            ErrorCode::OffsetOutOfRange => {
                Error::new(ErrorCode::ReplicaNotAvailable, error.message).not_applied()
            }
            _ => error,
        }
    }
}

impl Look {
    /// Waits for the disk, unless every key has a recent record.
    fn complete(&mut self) -> Result<(), Fault> {
        for key in &mut self.keys {
            let committed = if key.committed.is_some() {
                key.committed
            } else {
                self.index.stored(key.hash)?
            };
            key.committed =
                committed.filter(|it| !it.is_dead(self.view.start, self.view.erased_to));
        }
        // A keyspace that has been deleted meanwhile finds nothing.
        self.index.check(self.progress)
    }

    /// Whether the log, to its very end, has no newer record of the key, except aborted ones. Runs under the partition's lock.
    fn is_still_true(&self, partition: &Partition, recent: &mut Recent) -> bool {
        let (end, epoch) = partition.log().inspect(|log| {
            let end = log.offsets().log_end();
            (end, log.epochs().epoch_at(end))
        });
        let (seen_to, key) = (self.view.offsets.log_end(), &self.keys[0]);
        key.pending.is_none()
            && (epoch, recent.epoch()) == (Some(self.view.epoch), self.view.epoch)
            && recent.start <= seen_to
            && recent.read_to(&self.index, end, false)
            && recent.of(key.hash).last().is_none_or(|it| it.version.offset < seen_to)
    }
}

impl KeyState {
    fn of(recent: &Recent, key: KeyHash, view: &View) -> Self {
        let (seen, end) = (recent.of(key), view.offsets.high_watermark());
        let newer = seen.iter().rposition(|it| it.decided_by < end).map_or(0, |place| place + 1);
        Self {
            hash: key,
            committed: seen[..newer].last().map(|it| it.version),
            pending: seen.get(newer).map(|it| (it.version, it.decided_by)),
        }
    }
}

fn left_out(index: u32) -> FoundKey {
    FoundKey { index, is_left_out: true, ..Default::default() }
}

/// Returns when more is committed than in `view`, or at `until`.
async fn await_commit(partition: &Arc<Partition>, view: &View, until: Instant) {
    let mut change = read_from(partition, view.offsets.high_watermark(), 0);
    change.bounds.max_wait = until.saturating_duration_since(Instant::now());
    await_change(&change, Offset::MAX).await;
}

/// Gives each of `wanted`, which is sorted by offset, its record. The keys are compared, so a collision of hashes finds nothing.
fn pick(batch: &[u8], wanted: Vec<FoundKey>, keys: &[Bytes]) -> Result<Vec<FoundKey>, BatchError> {
    let records = records(batch, &DecompressLimits::default())?;
    let (header, mut wanted, mut picked) =
        (*records.header(), wanted.into_iter().peekable(), Vec::new());
    for record in &records {
        let record = record?;
        while let Some(one) = wanted.next_if(|it| it.offset <= record.offset.0) {
            let key = &keys[one.index as usize];
            if one.offset < record.offset.0 || record.key != Some(key) {
                continue;
            }
            let headers = record.headers.clone().map(|it| Header {
                key: String::from_utf8_lossy(it.key).into_owned(),
                value: it.value.map(Bytes::copy_from_slice),
            });
            let timestamp_type = match header.attributes.timestamp_type() {
                thalweg_types::TimestampType::CreateTime => TimestampType::CreateTime,
                thalweg_types::TimestampType::LogAppendTime => TimestampType::LogAppendTime,
            };
            let record = Record {
                partition: one.partition,
                offset: one.offset,
                timestamp_ms: record.timestamp.0,
                timestamp_type: timestamp_type.into(),
                leader_epoch: header.leader_epoch.0,
                key: Some(key.clone()),
                value: record.value.map(Bytes::copy_from_slice),
                headers: headers.collect(),
            };
            picked.push(FoundKey { record: Some(record), ..one });
        }
        if wanted.peek().is_none() {
            break;
        }
    }
    Ok(picked)
}
