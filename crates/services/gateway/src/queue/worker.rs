//! One worker, for the time of a Take or a Receive: it reads every partition of its topics, and gets decoded records.

use std::collections::BTreeSet;
use std::hash::{BuildHasher as _, RandomState};
use std::time::Duration;

use thalweg_proto::queue::v1 as proto;
use thalweg_rpc::{CallContext, Error};
use thalweg_share::ShareFetcher;
use thalweg_share_core::{
    Ack, AckType, Acknowledgements, AcquiredRange, Acquisition, FetchBudget, Leaders as _,
    SessionEnd, ShareCall, ShareError, ShareMemberId,
};
use thalweg_types::access::Operation::Read;
use thalweg_types::{GroupId, Offset, TopicIdPartition, TopicName};
use tokio::time::{Instant, sleep};

use super::pending_acks::PendingAcks;
use super::token::Token;
use super::{allowed_group, error_of};
use crate::convert;
use crate::decode::{Form, Hidden, decode};
use crate::idle_workers::Line;
use crate::shared::{Shared, unknown_topic};

const TOPICS_MAX: usize = 100;
/// The longest wait at the leaders, and how often a waiting worker looks for new partitions and revoked permissions.
const WAIT_MAX: Duration = Duration::from_secs(5);

pub(super) struct Worker<'a> {
    shared: &'a Shared,
    context: &'a CallContext,
    pub(super) group: GroupId,
    pub(super) topics: Vec<TopicName>,
    /// The member id of the last exchange. Each exchange uses the next number: see `token.rs`.
    pub(super) member_id: ShareMemberId,
    fetcher: ShareFetcher,
    line: Line<'a>,
}

/// The records of one response.
struct Deliveries {
    deliveries: Vec<proto::Delivery>,
    bytes_left: usize,
    /// Withdrawals of records that were acquired by their stored size, but do not fit once they are decompressed.
    left_out: Vec<Acknowledgements>,
}

impl<'a> Worker<'a> {
    pub(super) fn new(
        shared: &'a Shared,
        context: &'a CallContext,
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
            fetcher: ShareFetcher::new(group.clone(), member_id.0),
            line: shared.idle_workers.line(&group, &topics),
            group,
            topics,
            member_id,
        };
        worker.follow_topics()?;
        Ok(worker)
    }

    /// Sends the acknowledgements, and acquires the records that are available now. It fails only if there are no records or results to
    /// return.
    pub(super) async fn exchange(
        &mut self,
        mut pending_acks: PendingAcks,
        records_max: u32,
        bytes_max: usize,
    ) -> Result<proto::ReceiveResponse, Error> {
        self.follow_topics()?;
        self.member_id.0 = self.member_id.0.wrapping_add(1);
        let leaders = self.shared.broker.routed();
        let budget =
            FetchBudget { records_max, bytes_max, is_exact: true, ..FetchBudget::default() };
        let answer = self
            .fetcher
            .exchange(leaders, pending_acks.take_valid(), (self.member_id, budget), |_| Ok(()))
            .await;
        let locks_end =
            Instant::now() + Duration::from_millis(answer.lock_ms.saturating_sub(answer.used_ms));
        let mut out =
            Deliveries { deliveries: Vec::new(), bytes_left: bytes_max, left_out: Vec::new() };
        let mut failure = None;
        for (at, result) in answer.acquisitions {
            let added = match result {
                Ok(acquisition) => self.add(&mut out, at, acquisition).await,
                Err(error) => Err(error_of(error)),
            };
            failure = failure.or_else(|| added.err());
        }
        if !out.left_out.is_empty() {
            leaders
                .share(ShareCall {
                    group: self.group.clone(),
                    acknowledgements: out.left_out,
                    acquire: None,
                })
                .await;
        }
        let results = pending_acks.results(answer.ack_results);
        let lock = locks_end.saturating_duration_since(Instant::now());
        match failure {
            Some(error) if out.deliveries.is_empty() && results.is_empty() => Err(error),
            _ => Ok(proto::ReceiveResponse {
                deliveries: out.deliveries,
                lock_ms: u32::try_from(lock.as_millis()).unwrap_or(u32::MAX),
                results,
            }),
        }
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
        let acknowledgement = |(at, member_id)| Acknowledgements {
            at,
            member_id,
            acks: Vec::new(),
            session_end: Some(session_end),
        };
        let acknowledgements = last.chain(acquisitions).map(acknowledgement).collect();
        self.shared
            .broker
            .routed()
            .share(ShareCall { group: self.group.clone(), acknowledgements, acquire: None })
            .await;
    }

    /// Adds new partitions of the topics. It also checks the permissions, and so runs before every exchange (S4).
    fn follow_topics(&mut self) -> Result<(), Error> {
        self.fetcher.add(self.partitions()?);
        Ok(())
    }

    fn partitions(&self) -> Result<Vec<TopicIdPartition>, Error> {
        let (image, rights) = (self.shared.feed.image(), self.shared.rights(self.context)?);
        rights.check(Read.on_group(self.group.as_str()))?;
        let mut partitions = Vec::new();
        for name in &self.topics {
            rights.check(Read.on_topic(name.as_str()))?;
            let topic = image.topic(name.as_str()).ok_or_else(|| unknown_topic(name))?;
            partitions.extend(
                topic
                    .partitions
                    .keys()
                    .map(|&partition| TopicIdPartition { topic_id: topic.id, partition }),
            );
        }
        Ok(partitions)
    }

    async fn add(
        &self,
        out: &mut Deliveries,
        at: TopicIdPartition,
        Acquisition { batches, ranges }: Acquisition,
    ) -> Result<(), Error> {
        let topic = self
            .shared
            .feed
            .with_image(|image| Some(image.topic_by_id(at.topic_id)?.name.to_string()));
        let (Some(topic), Some(first)) = (topic, ranges.first()) else { return Ok(()) };
        self.shared
            .metrics
            .fetched_bytes
            .inc_by(batches.iter().map(|batch| batch.len() as u64).sum());
        let mut next = first.first;
        if out.bytes_left > 0 {
            let decoded =
                decode(Form::Records, batches, &Hidden::default(), next, out.bytes_left).await?;
            out.bytes_left = out.bytes_left.saturating_sub(decoded.bytes);
            next = decoded.next_offset.unwrap_or(next);
            out.deliveries.extend(decoded.records.into_iter().filter_map(|record| {
                let offset = Offset(record.offset);
                let range = ranges
                    .get(ranges.partition_point(|range| range.last < offset))
                    .filter(|range| range.first <= offset)?;
                Some(proto::Delivery {
                    token: Token { at, offset, member_id: self.member_id }.to_string(),
                    topic: topic.clone(),
                    partition: at.partition.0,
                    record: Some(record),
                    delivery_count: range.deliveries.into(),
                })
            }));
        }
        let withdrawal = |&AcquiredRange { first, last, .. }| {
            (last >= next).then(|| Ack { first: first.max(next), last, kind: AckType::Withdraw })
        };
        let acks: Vec<_> = ranges.iter().filter_map(withdrawal).collect();
        if !acks.is_empty() {
            out.left_out.push(Acknowledgements {
                at,
                member_id: self.member_id,
                acks,
                session_end: None,
            });
        }
        Ok(())
    }
}
