//! The read path: fetch with long poll.
//!
//! A fetch scans its partitions, and responds if it finds enough bytes or an error. Otherwise it registers with every partition, scans
//! again so that it misses no change in between, and sleeps until a partition changes or the wait ends. Nothing polls.
//!
//! A leader may redirect the reader to a follower in the reader's rack (KIP-392). A follower serves only readers that allow it.
//!
//! A reader sees records up to the high watermark, or up to the last stable offset with `read_committed`. Batches still in memory are sent
//! as they came in. Older ones are read from their segment, and their checksums are verified every time (D2, ADR 62).
//! Reads that find their batches cached happen inline. Others run on blocking threads, several partitions at a time, so that a slow disk
//! stalls no other request. The empty batches that compaction leaves are skipped. A `read_committed` reader also gets the aborted
//! transactions of exactly the batches that it is sent.
//!
//! Records below the local start come from the remote log's cache. A miss starts a load and counts as "nothing yet", so the other partitions
//! are answered meanwhile.

mod offsets;

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use thalweg_record::{
    BatchHeader, Batches, HEADER_BYTES, surely_has_record_from, without_empty_batches,
};
use thalweg_routes::{Bounds, Fetched, Wanted};
use thalweg_storage::{Chunk, FileRange, Log, ReadError, ReadSlice};
use thalweg_tiered_storage::Slice;
use thalweg_types::{IsolationLevel, LeaderEpoch, NodeId, Offset, RemoteLog};
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

use crate::blocking::blocking;
use crate::error::{FetchError, Unknown};
use crate::partition::{Partition, View};
pub use offsets::list_offset;
pub(crate) use offsets::{list_offset_in, search_both, search_epoch_end};
use thalweg_kafka::fetch::AnswerMemory;
pub use thalweg_kafka::fetch::FetchMemory;

/// Most concurrent disk reads of one fetch. A disk is faster with several, but more would take threads from other requests.
const READS_MAX: usize = 8;

/// A fetch whose partitions have been looked up on this broker.
#[derive(Debug)]
pub struct FetchCall {
    pub partitions: Vec<FetchPartition>,
    /// Index of the partition to scan first. The scan wraps around, and later partitions may find `max_bytes` used up.
    pub first: usize,
    pub bounds: Bounds,
    pub replicas: Replicas,
}

/// Which replicas may answer a reader (KIP-392).
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Replicas {
    /// Whether a follower may serve the fetch.
    pub followers_too: bool,
    /// Brokers to which the leader redirects the reader, if they are in sync and have the requested offset.
    pub preferred: Vec<NodeId>,
}

#[derive(Debug)]
pub struct FetchPartition {
    /// The partition, or why there is none.
    pub target: Result<Arc<Partition>, Unknown>,
    pub wanted: Wanted,
}

/// The answers for the partitions of a node's fetch whose `max_bytes` is 0. A Kafka client gets a first batch for that limit instead.
#[derive(Debug)]
pub struct OffsetsOnly(Vec<Option<Result<Fetched, FetchError>>>);

/// The result of scanning one partition. Segment ranges are not read yet.
enum PartitionScan {
    Slice {
        view: View,
        slice: ReadSlice,
    },
    Remote {
        view: View,
        slice: Slice,
    },
    /// The remote log's records are being loaded.
    Loading {
        view: View,
        wait: Duration,
    },
    Nothing {
        view: View,
    },
    Elsewhere {
        view: View,
        node: NodeId,
    },
}

/// The result of scanning all partitions of a fetch, in scan order.
struct Scan {
    found: Vec<Result<PartitionScan, FetchError>>,
    bytes: usize,
    /// A partition has an error or a redirect, so the fetch must not wait.
    is_final: bool,
    /// The least time to wait for a remote log, if one is being loaded.
    remote_fetch_wait: Option<Duration>,
}

/// Keeps a reader registered with its partitions until it is dropped.
struct ReaderRegistration<'a> {
    partitions: &'a [FetchPartition],
    reader: Arc<Notify>,
}

/// Serves a fetch: one result for each partition, in request order. The records are charged to `memory` until they are sent.
pub async fn fetch(
    call: &FetchCall,
    memory: Option<&FetchMemory>,
) -> Vec<Result<Fetched, FetchError>> {
    let mut scan = scan(call, call.bounds.max_bytes, None);
    if !scan.answers(call) {
        scan = wait_for_more(call).await;
    }
    answer(call, memory, scan).await
}

/// Like [`fetch`], but it never waits for records. It only starts the loads from a remote log.
pub(crate) async fn fetch_at_once(
    call: &FetchCall,
    memory: Option<&FetchMemory>,
) -> Vec<Result<Fetched, FetchError>> {
    answer(call, memory, scan(call, call.bounds.max_bytes, None)).await
}

/// Reads one partition for the broker itself, which counts as no traffic of the topic. It waits only for a remote log.
pub(crate) async fn fetch_for_itself(call: &FetchCall) -> Result<Fetched, FetchError> {
    let mut scan = scan(call, call.bounds.max_bytes, None);
    if scan.remote_fetch_wait.is_some() {
        scan = wait_for_more(call).await;
    }
    load_all(call, None, scan).await.pop().unwrap_or(Ok(Fetched::NOTHING))
}

/// Returns when a partition has records, an error or a higher high watermark, or when the call's wait is over.
pub(crate) async fn await_change(call: &FetchCall, high_watermark: Offset) {
    let deadline = Instant::now() + call.bounds.max_wait;
    let registration = ReaderRegistration::new(&call.partitions);
    let is_unchanged = |asked: &FetchPartition| {
        view_of(asked, &call.replicas).is_ok_and(|(_, view)| {
            view.offsets.high_watermark() <= high_watermark
                && readable_end(&view, call.bounds.isolation) <= asked.wanted.offset
        })
    };
    while call.partitions.iter().all(is_unchanged)
        && timeout_at(deadline, registration.reader.notified()).await.is_ok()
    {}
}

/// Returns when the readable end is beyond `end`, or this broker no longer leads.
pub(crate) async fn await_records(
    partition: Arc<Partition>,
    end: Offset,
    isolation: IsolationLevel,
) {
    let wanted = Wanted { offset: end, max_bytes: 0, reader_epoch: LeaderEpoch::NONE };
    let partitions = [FetchPartition { target: Ok(Arc::clone(&partition)), wanted }];
    let registration = ReaderRegistration::new(&partitions);
    while partition.view(LeaderEpoch::NONE).is_ok_and(|view| readable_end(&view, isolation) <= end)
    {
        registration.reader.notified().await;
    }
}

/// Retries once if compaction overtook the read, because its aborted transactions are then unknown, or if the records have just left the disk
/// for the remote log. That is not the reader's error.
async fn answer(
    call: &FetchCall,
    memory: Option<&FetchMemory>,
    found: Scan,
) -> Vec<Result<Fetched, FetchError>> {
    let mut answer = load_all(call, memory, found).await;
    if answer.iter().any(|one| matches!(one, Err(FetchError::Log(ReadError::Outdated { .. })))) {
        drop(answer);
        // Boxed, so that the future of every other fetch stays small.
        let again = load_all(call, memory, scan(call, call.bounds.max_bytes, None));
        answer = Box::pin(again).await;
    }
    for (asked, result) in call.in_order().zip(&answer) {
        // A gateway asks for one byte to learn the age of a group's next record. That does not count as a read of the topic.
        if let (Ok(partition), Ok(fetched), 2..) = (&asked.target, result, asked.wanted.max_bytes) {
            let records = record_count(&fetched.batches, asked.wanted.offset);
            let bytes = fetched.batches.iter().map(|it| it.len() as u64).sum();
            partition.count_out(bytes, records);
        }
    }
    answer.rotate_right(call.first());
    answer
}

/// The records from the offset `from` on that a client sees.
fn record_count(batches: &[Bytes], from: Offset) -> u64 {
    let headers = batches.iter().flat_map(|bytes| Batches::new(bytes).map_while(Result::ok));
    let counts =
        headers.filter(|(header, _)| !header.attributes.is_control()).map(|(header, _)| {
            header.next_offset().records_since(from).min(header.record_count.into())
        });
    counts.map(|count| u64::try_from(count).unwrap_or(0)).sum()
}

/// The results in scan order.
async fn load_all(
    call: &FetchCall,
    memory: Option<&FetchMemory>,
    mut scan: Scan,
) -> Vec<Result<Fetched, FetchError>> {
    let mut lease = AnswerMemory::default();
    if let Some(memory) = memory {
        (scan, lease) = fit_into(memory, call, scan).await;
    }
    let mut on_disk = Vec::new();
    let isolation = call.bounds.isolation;
    let load = |(at, found): (usize, Result<PartitionScan, FetchError>)| {
        load(at, found?, isolation, &mut on_disk)
    };
    let is_remote = |(at, found)| matches!(found, &Ok(PartitionScan::Remote { .. })).then_some(at);
    let remote: Vec<_> = scan.found.iter().enumerate().filter_map(is_remote).collect();
    let mut answer: Vec<_> = scan.found.into_iter().enumerate().map(load).collect();
    read(call, on_disk, &mut answer).await;
    if call.bounds.isolation == IsolationLevel::ReadCommitted {
        add_aborted(call, &remote, &mut answer).await;
    }
    for (asked, result) in call.in_order().zip(&mut answer) {
        if matches!(result, Err(FetchError::Log(ReadError::OutOfRange { .. })))
            && asked.target.as_ref().is_ok_and(|partition| partition.remote_log().is_some())
        {
            *result = Err(ReadError::Outdated { offset: asked.wanted.offset }.into());
        }
        // The cleaner may have erased more since the view was taken.
        if let (Ok(partition), Ok(fetched)) = (&asked.target, result) {
            fetched.erased_to = fetched.erased_to.max(partition.log().erased_to());
        }
    }
    let mut last = None;
    for batches in answer.iter_mut().flatten().flat_map(|one| &mut one.batches) {
        *batches = lease.tie(std::mem::take(batches));
        last = Some(batches);
    }
    if let Some(last) = last {
        lease.tie_rest(last);
    }
    answer
}

/// Shrinks the result to what the memory budget allows, and reserves that memory before anything is read.
async fn fit_into(memory: &FetchMemory, call: &FetchCall, mut found: Scan) -> (Scan, AnswerMemory) {
    let allowance = memory.allowance();
    if found.bytes > allowance {
        found = scan(call, allowance.min(call.bounds.max_bytes), None);
    }
    let bytes = found.bytes + first_batch_excess(call, &found).await;
    if let Some(lease) = memory.try_take(bytes) {
        return (found, lease);
    }
    // Drop the scan before waiting: it would keep batches of the tail in memory, outside the budget.
    let max_bytes = found.bytes.min(call.bounds.max_bytes);
    drop(found);
    let lease = memory.take(bytes).await;
    (scan(call, max_bytes, None), lease)
}

/// The bytes by which the first batch on disk exceeds what was counted for it. That batch is sent whole, whatever the limits.
async fn first_batch_excess(call: &FetchCall, scan: &Scan) -> usize {
    let first = call.in_order().zip(&scan.found).find_map(|(wanted, found)| match found {
        Ok(PartitionScan::Slice { slice, .. }) => {
            Some((wanted.target.as_ref().ok()?, slice.chunks.first()?, slice.bytes))
        }
        _ => None,
    });
    let Some((partition, Chunk::File(range), counted)) = first else { return 0 };
    // Skip the extra read for readers with the usual limit, which is about the size of the largest batch.
    if counted >= partition.rules().batch_bytes_max / 4 * 3 {
        return 0;
    }
    let bytes = match range.first_batch_bytes_cached() {
        Some(bytes) => bytes,
        None => {
            let range = range.clone();
            blocking(move || range.first_batch_bytes()).await
        }
    };
    bytes.saturating_sub(counted)
}

async fn wait_for_more(call: &FetchCall) -> Scan {
    let began = Instant::now();
    let registration = ReaderRegistration::new(&call.partitions);
    loop {
        let scan = scan(call, call.bounds.max_bytes, Some(&registration.reader));
        if scan.answers(call) {
            return scan;
        }
        let remote_fetch_wait =
            scan.remote_fetch_wait.filter(|_| scan.bytes == 0).unwrap_or_default();
        let deadline = began + call.bounds.max_wait.max(remote_fetch_wait);
        if timeout_at(deadline, registration.reader.notified()).await.is_err() {
            return scan;
        }
    }
}

/// `reader` is woken when a load from a remote log ends.
fn scan(call: &FetchCall, max_bytes: usize, reader: Option<&Arc<Notify>>) -> Scan {
    let found = Vec::with_capacity(call.partitions.len());
    let mut scan = Scan { found, bytes: 0, is_final: false, remote_fetch_wait: None };
    for wanted in call.in_order() {
        let found = scan_partition(wanted, call, max_bytes, scan.bytes, reader);
        match &found {
            Ok(PartitionScan::Slice { slice, .. }) => scan.bytes += slice.bytes,
            Ok(PartitionScan::Remote { slice, .. }) => scan.bytes += slice.bytes,
            Ok(PartitionScan::Loading { wait, .. }) => scan.remote_fetch_wait = Some(*wait),
            Ok(PartitionScan::Nothing { .. }) => {}
            Ok(PartitionScan::Elsewhere { .. }) | Err(_) => scan.is_final = true,
        }
        scan.found.push(found);
    }
    scan
}

/// Fails unless this replica may serve the reader at its offset.
fn view_of<'a>(
    FetchPartition { target, wanted }: &'a FetchPartition,
    replicas: &Replicas,
) -> Result<(&'a Partition, View), FetchError> {
    let partition = target.as_ref().map_err(Clone::clone)?;
    let view = if replicas.followers_too {
        partition.any_view(wanted.reader_epoch)?
    } else {
        partition.view(wanted.reader_epoch)?
    };
    let (start, end) = (view.start, view.offsets.log_end());
    if !view.is_leaders && wanted.offset > end {
        return Err(FetchError::AheadOfFollower { offset: wanted.offset, end });
    }
    if wanted.offset < start || wanted.offset > end {
        return Err(FetchError::OutOfRange { offset: wanted.offset, start, end });
    }
    Ok((partition, view))
}

fn scan_partition(
    asked: &FetchPartition,
    call: &FetchCall,
    max_bytes: usize,
    bytes_so_far: usize,
    reader: Option<&Arc<Notify>>,
) -> Result<PartitionScan, FetchError> {
    let ((partition, mut view), wanted) = (view_of(asked, &call.replicas)?, asked.wanted);
    let preferred = &call.replicas.preferred;
    if view.is_leaders
        && !preferred.is_empty()
        && let Some(node) = partition.preferred_reader(preferred, wanted.offset)
    {
        return Ok(PartitionScan::Elsewhere { view, node });
    }
    let readable_end = readable_end(&view, call.bounds.isolation);
    let room = max_bytes.saturating_sub(bytes_so_far).min(wanted.max_bytes);
    let first = bytes_so_far == 0;
    if wanted.offset >= readable_end || (room == 0 && !first) {
        return Ok(PartitionScan::Nothing { view });
    }
    let mut from = wanted.offset;
    if from < view.local_from {
        match scan_remote_log(partition, view, from, room, first, reader)? {
            // Compaction or a loss has left no record in the rest of the remote log.
            PartitionScan::Remote { view: newer, slice }
                if slice.bytes == 0 && slice.next_offset > from =>
            {
                (view, from) = (newer, slice.next_offset);
            }
            found => return Ok(found),
        }
        if from >= readable_end {
            return Ok(closing_hole(partition, view, wanted.offset..from));
        }
    }
    let slice = partition.log().read_records(from, readable_end, room, first)?;
    Ok(PartitionScan::Slice { view, slice })
}

/// If the partition ends with offsets that were given up, a consumer could never reach its end. So it gets one hole, as from a log.
fn closing_hole(partition: &Partition, view: View, offsets: Range<Offset>) -> PartitionScan {
    let is_final = |it: &RemoteLog| offsets.end == view.offsets.log_end() && offsets.end == it.end;
    let start = offsets.start.max(Offset(offsets.end.0 - i64::from(i32::MAX)));
    let remote_log = partition.remote_log().filter(is_final);
    let Some(hole) = remote_log.and_then(|it| BatchHeader::hole(start..it.end, it.end_epoch))
    else {
        return PartitionScan::Nothing { view };
    };
    let batches = vec![hole.to_bytes().to_vec().into()];
    let slice =
        Slice { batches, bytes: HEADER_BYTES, aborted: Vec::new(), next_offset: offsets.end };
    PartitionScan::Remote { view, slice }
}

fn scan_remote_log(
    partition: &Partition,
    mut view: View,
    offset: Offset,
    room: usize,
    at_least_one: bool,
    reader: Option<&Arc<Notify>>,
) -> Result<PartitionScan, FetchError> {
    // The start has moved since the view was taken.
    let remote_log = partition.remote_log().filter(|remote_log| remote_log.start <= offset);
    let remote_log = remote_log.ok_or(ReadError::Outdated { offset })?;
    view.erased_to = view.erased_to.max(remote_log.erased_to);
    if offset >= remote_log.end {
        let (end, start) = (remote_log.end, view.offsets.log_start());
        return Err(FetchError::RemoteLog(format!(
            "it ends at offset {end}, but the log starts at {start}"
        )));
    }
    let reader = reader.cloned().unwrap_or_default();
    let read = tiered_storage_of(partition)?.read(
        partition.id(),
        &remote_log,
        offset,
        room,
        at_least_one,
        &reader,
    );
    Ok(match read.map_err(|error| FetchError::RemoteLog(error.to_string()))? {
        Some(slice) => PartitionScan::Remote { view, slice },
        None => PartitionScan::Loading { view, wait: partition.remote_fetch_wait() },
    })
}

pub(crate) fn tiered_storage_of(
    partition: &Partition,
) -> Result<&thalweg_tiered_storage::TieredStorage, FetchError> {
    partition
        .tiered_storage()
        .ok_or_else(|| FetchError::RemoteLog(crate::error::NO_BUCKET.to_owned()))
}

/// Takes the batches of the partition at `at` that are in memory or cached, and notes where the others are.
fn load(
    at: usize,
    found: PartitionScan,
    isolation: IsolationLevel,
    on_disk: &mut Vec<(usize, FileRange)>,
) -> Result<Fetched, FetchError> {
    let mut aborted = Vec::new();
    let (view, chunks, read_at) = match found {
        PartitionScan::Nothing { view } | PartitionScan::Loading { view, .. } => {
            (view, Vec::new(), None)
        }
        PartitionScan::Remote { view, slice } => {
            if isolation == IsolationLevel::ReadCommitted {
                aborted = slice.aborted;
            }
            (view, slice.batches.into_iter().map(Chunk::Tail).collect(), None)
        }
        PartitionScan::Slice { view, slice } => (view, slice.chunks, None),
        PartitionScan::Elsewhere { view, node } => (view, Vec::new(), Some(node)),
    };
    let mut batches = Vec::with_capacity(chunks.len());
    for chunk in chunks {
        match chunk {
            Chunk::Tail(bytes) => batches.push(bytes),
            Chunk::File(range) => match range.read_cached()? {
                Some(slice) if slice.bytes.is_empty() => {}
                cached => match cached.map(|slice| without_empty_batches(slice.bytes)) {
                    Some(records) if surely_has_record_from(&records, range.start_offset()) => {
                        batches.push(records)
                    }
                    _ => on_disk.push((at, range)),
                },
            },
        }
    }
    Ok(Fetched { batches, aborted, read_at, ..without_records(&view) })
}

fn without_records(view: &View) -> Fetched {
    Fetched {
        high_watermark: view.offsets.high_watermark(),
        last_stable_offset: view.offsets.last_stable(),
        log_start_offset: view.start,
        erased_to: view.erased_to,
        clean_to: view.clean_to,
        last_epoch: view.last_epoch,
        certainty: view.certainty,
        batches: Vec::new(),
        aborted: Vec::new(),
        read_at: None,
    }
}

/// Reads the ranges from disk into their partitions' results. A slice with a file range has no other chunk, so the order is kept.
async fn read(
    call: &FetchCall,
    on_disk: Vec<(usize, FileRange)>,
    answer: &mut [Result<Fetched, FetchError>],
) {
    let reads = on_disk.into_iter().filter_map(|(at, range)| {
        let log = call.log_at(at)?;
        Some(async move { (at, blocking(move || log.load_records(range)).await) })
    });
    let mut reads = stream::iter(reads).buffer_unordered(READS_MAX);
    while let Some((at, read)) = reads.next().await {
        match (answer.get_mut(at), read) {
            (Some(Ok(fetched)), Ok(batches)) => fetched.batches.extend(batches),
            (Some(fetched), Err(error)) => *fetched = Err(error.into()),
            _ => {}
        }
    }
}

/// Adds the aborted transactions. A partition for which that fails returns the error and no batches. The results at `remote`
/// have theirs already.
async fn add_aborted(
    call: &FetchCall,
    remote: &[usize],
    answer: &mut [Result<Fetched, FetchError>],
) {
    let mut on_disk = Vec::new();
    for (at, (wanted, result)) in call.in_order().zip(answer.iter_mut()).enumerate() {
        let (Ok(partition), Ok(fetched)) = (&wanted.target, &mut *result) else { continue };
        if remote.binary_search(&at).is_ok() {
            continue;
        }
        match partition.log().aborted_ranges_cached(&fetched.batches) {
            Ok(Some(aborted)) => fetched.aborted = aborted,
            Ok(None) => {
                let (log, batches) = (Arc::clone(partition.log()), fetched.batches.clone());
                on_disk.push(
                    async move { (at, blocking(move || log.aborted_ranges(&batches)).await) },
                );
            }
            Err(error) => *result = Err(error.into()),
        }
    }
    let mut reads = stream::iter(on_disk).buffer_unordered(READS_MAX);
    while let Some((at, read)) = reads.next().await {
        match (answer.get_mut(at), read) {
            (Some(Ok(fetched)), Ok(aborted)) => fetched.aborted = aborted,
            (Some(fetched), Err(error)) => *fetched = Err(error.into()),
            _ => {}
        }
    }
}

pub(crate) fn readable_end(view: &View, isolation: IsolationLevel) -> Offset {
    match isolation {
        IsolationLevel::ReadUncommitted => view.offsets.high_watermark(),
        IsolationLevel::ReadCommitted => view.offsets.last_stable(),
    }
}

impl FetchCall {
    /// The partitions in scan order.
    fn in_order(&self) -> impl Iterator<Item = &FetchPartition> {
        let (late, early) = self.partitions.split_at(self.first());
        early.iter().chain(late)
    }

    /// The log of the partition at this position in scan order.
    fn log_at(&self, at: usize) -> Option<Arc<Log>> {
        Some(Arc::clone(self.in_order().nth(at)?.target.as_ref().ok()?.log()))
    }

    fn first(&self) -> usize {
        self.first.min(self.partitions.len())
    }
}

impl OffsetsOnly {
    /// Answers those partitions, and removes them from the call.
    pub fn take(call: &mut FetchCall) -> Self {
        let offsets = |asked| view_of(asked, &call.replicas).map(|(_, it)| without_records(&it));
        let answers =
            call.partitions.iter().map(|it| (it.wanted.max_bytes == 0).then(|| offsets(it)));
        let answers = Self(answers.collect());
        call.partitions.retain(|it| it.wanted.max_bytes > 0);
        answers
    }

    /// All results in the order of the call. `read` has those of the remaining partitions.
    pub fn among(
        self,
        read: Vec<Result<Fetched, FetchError>>,
    ) -> impl Iterator<Item = Result<Fetched, FetchError>> {
        let mut read = read.into_iter();
        self.0.into_iter().filter_map(move |it| it.or_else(|| read.next()))
    }
}

impl Scan {
    /// Whether to respond now. As in Kafka, an error or a redirect is returned without waiting.
    fn answers(&self, call: &FetchCall) -> bool {
        let is_enough = self.bytes >= call.bounds.min_bytes || call.bounds.max_wait.is_zero();
        let has_only_loads = self.bytes == 0 && self.remote_fetch_wait.is_some();
        self.is_final || (is_enough && !has_only_loads) || call.partitions.is_empty()
    }
}

impl<'a> ReaderRegistration<'a> {
    fn new(partitions: &'a [FetchPartition]) -> Self {
        let reader = Arc::new(Notify::new());
        for target in partitions.iter().filter_map(|wanted| wanted.target.as_ref().ok()) {
            target.notify_on_change(Arc::clone(&reader));
        }
        Self { partitions, reader }
    }
}

impl Drop for ReaderRegistration<'_> {
    fn drop(&mut self) {
        for target in self.partitions.iter().filter_map(|wanted| wanted.target.as_ref().ok()) {
            target.forget_reader(&self.reader);
        }
    }
}

#[cfg(test)]
mod tests;
