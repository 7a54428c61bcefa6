//! One worker, for the time of a Take or a Receive: it reads every partition of its topics, and gets decoded records.

use std::collections::BTreeSet;
use std::hash::{BuildHasher as _, RandomState};
use std::pin::pin;
use std::time::Duration;

use thalweg_proto::consumer::v1::Record;
use thalweg_proto::queue::v1 as proto;
use thalweg_routes::Impatient;
use thalweg_rpc::unsent::{MessageMemory, Outlet, Share};
use thalweg_rpc::{CallContext, Error};
use thalweg_share::ShareFetcher;
use thalweg_share_core::{
    Ack, AckType, Acknowledgements, AcquiredRange, Acquisition, FetchBudget, SessionEnd,
    ShareError, ShareMemberId,
};
use thalweg_types::access::Operation::Read;
use thalweg_types::{GroupId, Offset, TopicIdPartition, TopicName};
use tokio::time::{Instant, sleep, timeout};

use super::pending_acks::PendingAcks;
use super::token::Token;
use super::{acknowledge, allowed_group, error_of};
use crate::budgets::ACQUISITION_BYTES_MAX;
use crate::convert;
use crate::decode::{Decoded, Form, Hidden, decode};
use crate::idle_workers::WorkerLine;
use crate::room::ResponseRoom;
use crate::shared::{Shared, unknown_topic};

const TOPICS_MAX: usize = 100;
/// The longest wait at the leaders, and how often a waiting worker looks for new partitions and revoked permissions.
const WAIT_MAX: Duration = Duration::from_secs(5);
/// After this time, an exchange no longer keeps others waiting. Otherwise a frozen leader would stop the workers of all queues.
const TURN_TIME_MAX: Duration = Duration::from_millis(500);

pub(super) struct Worker<'a> {
    pub(super) shared: &'a Shared,
    pub(super) context: &'a CallContext,
    pub(super) room: &'a ResponseRoom,
    pub(super) group: GroupId,
    pub(super) topics: Vec<TopicName>,
    /// The member id of the last exchange. Each exchange uses the next number: see `token.rs`.
    pub(super) member_id: ShareMemberId,
    fetcher: ShareFetcher,
    impatient: Impatient<'a>,
    line: WorkerLine<'a>,
    /// The memory for its partitions.
    held: Option<Share>,
    /// The size of a record that was withdrawn because there was no memory for it, and then that memory.
    lacking_bytes: Option<usize>,
    granted: Option<MessageMemory>,
    /// The size of the batches that its last records came in.
    acquired_bytes: usize,
}

/// The records of one response.
struct Deliveries {
    deliveries: Vec<proto::Delivery>,
    lease: MessageMemory,
    used_bytes: usize,
    bytes_left: usize,
    /// The size of a first record for which there is no memory.
    lacking_bytes: Option<usize>,
    /// Withdrawals of records that were acquired by their stored size, but do not fit once they are decompressed.
    left_out: Vec<Acknowledgements>,
}

impl<'a> Worker<'a> {
    pub(super) fn new(
        shared: &'a Shared,
        context: &'a CallContext,
        room: &'a ResponseRoom,
        group: &str,
        topics: &[String],
    ) -> Result<Self, Error> {
        convert::some_but_at_most("topics", topics.len(), TOPICS_MAX)?;
        let group = allowed_group(shared, context, group)?;
        let topics: Vec<_> =
            topics.iter().map(|name| convert::topic_name(name)).collect::<Result<_, _>>()?;
        let member_id = ShareMemberId(RandomState::new().hash_one(&group));
        let mut worker = Self {
            shared,
            context,
            room,
            fetcher: ShareFetcher::new(group.clone(), member_id.0),
            impatient: Impatient::new(shared.broker.routed()),
            line: shared.idle_workers.line(&group, &topics),
            group,
            topics,
            member_id,
            held: None,
            lacking_bytes: None,
            granted: None,
            acquired_bytes: ACQUISITION_BYTES_MAX,
        };
        worker.follow_topics()?;
        Ok(worker)
    }

    /// Sends the acknowledgements, and acquires the records that are available now. It fails only if there are no records or results to
    /// return. An acknowledgement that finds no leader fails at once.
    pub(super) async fn exchange(
        &mut self,
        mut pending_acks: PendingAcks,
        records_max: u32,
        bytes_max: usize,
    ) -> Result<(proto::ReceiveResponse, MessageMemory), Error> {
        // The permissions are checked after this wait.
        let expected_bytes = if records_max > 0 { self.acquired_bytes } else { 0 };
        let mut turn =
            self.shared.budgets.acquisitions.acquire_many(expected_bytes as u32).await.ok();
        self.follow_topics()?;
        let wanted_bytes = if records_max > 0 { bytes_max } else { 0 };
        let lease = self.granted.take().or_else(|| self.room.outlet.try_lease(0, wanted_bytes));
        let lease = lease.unwrap_or_else(|| self.room.outlet.lease(0));
        let bytes_max = bytes_max.min(lease.bytes()).max(1);
        self.member_id.0 = self.member_id.0.wrapping_add(1);
        let budget =
            FetchBudget { records_max, bytes_max, is_exact: true, ..FetchBudget::default() };
        let answer = {
            let (leaders, acknowledgements) = (&self.impatient, pending_acks.take_valid());
            let asked = (self.member_id, budget);
            let mut answer =
                pin!(self.fetcher.exchange(leaders, acknowledgements, asked, |_| Ok(())));
            match timeout(TURN_TIME_MAX, &mut answer).await {
                Ok(answer) => answer,
                Err(_) => {
                    turn.take();
                    answer.await
                }
            }
        };
        let batches = answer.acquisitions.iter().flat_map(|(_, it)| it).flat_map(|it| &it.batches);
        if let bytes @ 1.. = batches.map(|batch| batch.len()).sum::<usize>() {
            self.acquired_bytes = bytes.min(ACQUISITION_BYTES_MAX);
        }
        let locks_end =
            Instant::now() + Duration::from_millis(answer.lock_ms.saturating_sub(answer.used_ms));
        let mut out = Deliveries {
            deliveries: Vec::new(),
            lease,
            used_bytes: 0,
            bytes_left: bytes_max,
            lacking_bytes: None,
            left_out: Vec::new(),
        };
        let mut failure = None;
        for (at, result) in answer.acquisitions {
            let added = match result {
                Ok(acquisition) => self.add(&mut out, at, acquisition).await,
                Err(error) => Err(error_of(error)),
            };
            failure = failure.or_else(|| added.err());
        }
        if out.deliveries.is_empty() {
            self.lacking_bytes = out.lacking_bytes.or(self.lacking_bytes);
        }
        if !out.left_out.is_empty() {
            acknowledge(self.shared, &self.group, out.left_out).await;
        }
        let results = pending_acks.results(self.shared, &self.group, answer.ack_results).await;
        let lock = locks_end.saturating_duration_since(Instant::now());
        let lock_ms = u32::try_from(lock.as_millis()).unwrap_or(u32::MAX);
        let Deliveries { deliveries, lease, .. } = out;
        match failure {
            Some(error) if deliveries.is_empty() && results.is_empty() => Err(error),
            _ => Ok((proto::ReceiveResponse { deliveries, lock_ms, results }, lease)),
        }
    }

    /// Whether the last records were withdrawn for lack of memory. If so, acquire none before [`Self::wait_for_memory`] has returned.
    pub(super) fn lacks_memory(&self) -> bool {
        self.lacking_bytes.is_some()
    }

    /// Whether the next exchange has the memory that the last one lacked.
    pub(super) fn has_memory_reserved(&self) -> bool {
        self.granted.is_some()
    }

    /// The future may be dropped, because the outlet keeps the place in line.
    pub(super) async fn wait_for_memory(&mut self) {
        if let Some(bytes) = self.lacking_bytes {
            self.granted = Some(self.room.outlet.wait_for_lease(bytes, bytes).await);
            self.lacking_bytes = None;
        }
    }

    /// Gives back reserved memory, which others may be waiting for.
    pub(super) fn stop_waiting_for_memory(&mut self) {
        (self.lacking_bytes, self.granted) = (None, None);
    }

    /// Returns when another exchange may find records, or after `time_max`.
    pub(super) async fn wait(&self, time_max: Duration) {
        let in_line = async {
            // After an error, this is only a pause.
            let _front = match self.transient_error() {
                Some(_) => None,
                None => Some(self.line.front().await),
            };
            self.fetcher.wait(self.shared.broker.routed(), WAIT_MAX).await;
        };
        tokio::select! {
            biased;
            () = in_line => {}
            () = sleep(time_max) => {}
            () = self.outdated() => {}
        }
    }

    /// Resolves when the worker has lost a permission, or its topics have other partitions. It asks no other node.
    async fn outdated(&self) {
        loop {
            sleep(self.shared.ticks.stretch(WAIT_MAX)).await;
            let known: BTreeSet<_> = self.fetcher.partitions().collect();
            if !self.partitions().is_ok_and(|all| all.iter().all(|at| known.contains(at))) {
                return;
            }
        }
    }

    /// The transient error that kept the last exchange from reading a partition, if there was one.
    pub(super) fn transient_error(&self) -> Option<&ShareError> {
        self.fetcher.transient_error()
    }

    /// Ends the session for these acquisitions, and for the last exchange, which may have been cancelled before its answer arrived.
    pub(super) async fn end_session(
        &self,
        acquisitions: BTreeSet<(TopicIdPartition, ShareMemberId)>,
        session_end: SessionEnd,
    ) {
        let last = self.fetcher.partitions().map(|at| (at, self.member_id));
        let session_end = Some(session_end);
        let end = |(at, member_id)| Acknowledgements { at, member_id, acks: vec![], session_end };
        acknowledge(self.shared, &self.group, last.chain(acquisitions).map(end).collect()).await;
    }

    /// Adds new partitions of the topics. It also checks the permissions, and so runs before every exchange (S4).
    fn follow_topics(&mut self) -> Result<(), Error> {
        let (partitions, user) = (self.partitions()?, &self.context.caller.identity.principal);
        self.shared.budgets.hold_partitions(&mut self.held, user, partitions.len())?;
        self.fetcher.add(partitions);
        Ok(())
    }

    fn partitions(&self) -> Result<Vec<TopicIdPartition>, Error> {
        let (image, rights) = (self.shared.feed.image(), self.shared.rights(self.context)?);
        rights.check(Read.on_group(self.group.as_str()))?;
        let mut partitions = Vec::new();
        for name in &self.topics {
            rights.check(Read.on_topic(name.as_str()))?;
            let topic = image.topic(name.as_str()).ok_or_else(|| unknown_topic(name))?;
            let at = |&partition| TopicIdPartition { topic_id: topic.id, partition };
            partitions.extend(topic.partitions.keys().map(at));
        }
        Ok(partitions)
    }

    async fn add(
        &self,
        out: &mut Deliveries,
        at: TopicIdPartition,
        Acquisition { batches, ranges }: Acquisition,
    ) -> Result<(), Error> {
        let &Self { shared, member_id, .. } = self;
        let topic =
            shared.feed.with_image(|it| Some(it.topic_by_id(at.topic_id)?.name.to_string()));
        let (Some(topic), Some(first)) = (topic, ranges.first()) else { return Ok(()) };
        shared.metrics.fetched_bytes.inc_by(batches.iter().map(|batch| batch.len() as u64).sum());
        let mut next = first.first;
        if out.bytes_left > 0 {
            let mut decoded =
                decode(Form::Records, batches, &Hidden::default(), next, out.bytes_left).await?;
            if !out.make_room(decoded.bytes, &self.room.outlet) {
                decoded = Decoded::default();
            }
            next = decoded.next_offset.unwrap_or(next);
            out.deliveries.extend(decoded.records.into_iter().filter_map(|record| {
                let offset = Offset(record.offset);
                let range = ranges.get(ranges.partition_point(|range| range.last < offset));
                let range = range.filter(|range| range.first <= offset)?;
                Some(proto::Delivery {
                    token: Token { at, offset, member_id }.to_string(),
                    topic: topic.clone(),
                    partition: at.partition.0,
                    record: Some(Record { partition: at.partition.0, ..record }),
                    delivery_count: range.deliveries.into(),
                })
            }));
        }
        let withdrawal = |&AcquiredRange { first, last, .. }| {
            (last >= next).then(|| Ack { first: first.max(next), last, kind: AckType::Withdraw })
        };
        let acks: Vec<_> = ranges.iter().filter_map(withdrawal).collect();
        if !acks.is_empty() {
            out.left_out.push(Acknowledgements { at, member_id, acks, session_end: None });
        }
        Ok(())
    }
}

impl Deliveries {
    /// Whether so many bytes may be added. A partition's first record is decoded even if it exceeds what is left.
    fn make_room(&mut self, bytes: usize, outlet: &Outlet) -> bool {
        self.used_bytes += bytes;
        if self.used_bytes > self.lease.bytes() {
            match outlet.try_lease(self.used_bytes, self.used_bytes) {
                Some(lease) => self.lease = lease,
                None => self.lacking_bytes = Some(bytes),
            }
        }
        let fits = self.lacking_bytes.is_none();
        self.bytes_left = if fits { self.bytes_left.saturating_sub(bytes) } else { 0 };
        fits
    }
}
