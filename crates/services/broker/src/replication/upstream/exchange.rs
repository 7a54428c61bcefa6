//! One stream to one leader, from hello to its end.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::{Stream, TryStreamExt as _};
use thalweg_inline::scoped;
use thalweg_metadata_feed::codec;
use thalweg_proto::internal::replication::v1 as proto;
use thalweg_rpc::Error;
use thalweg_storage::AppendError;
use thalweg_types::{
    ClusterId, ErrorCode, LeaderEpoch, NodeId, Offset, Timestamp, TopicIdPartition,
};
use tokio::sync::Notify;

use super::Following;
use crate::blocking::blocking;
use crate::partition::{PartitionHub, PushError, ReceivedPush, Upstream};
use crate::replication::serving::PUSH_BYTES;
use crate::replication::wire;

/// The flow control windows: bytes of batches in flight to this follower, in total and for one partition. The first covers a fast network's
/// round trip. The second limits how long a lagging replica can delay the other partitions.
const WINDOW_BYTES: u64 = 8 << 20;
const PARTITION_WINDOW_BYTES: u64 = 1 << 20;

/// Responses are acknowledged with the next request, or as soon as this many bytes are unacknowledged.
const ACKNOWLEDGE_AFTER_BYTES: u64 = 256 << 10;

/// How long a leader may take to answer the opening of a stream.
const OPEN_PATIENCE: Duration = Duration::from_secs(10);

/// Most partitions with a handshake or a report in one request.
const REQUEST_PARTITIONS_MAX: usize = 5_000;

/// The sending half of the stream.
struct RequestSender {
    hub: Arc<PartitionHub>,
    upstream: Arc<Upstream>,
    progress: Arc<ReceiveProgress>,
    hello: Option<proto::Hello>,
    /// Partitions taken from the outbox and not sent yet.
    left: Vec<Arc<crate::partition::Partition>>,
}

/// How much the receiving half has processed.
#[derive(Default)]
struct ReceiveProgress {
    taken_count: AtomicU64,
    unacknowledged_bytes: AtomicU64,
    has_ended: AtomicBool,
    due: Notify,
}

/// Ends the sending half when the receiving half is dropped.
struct ReceiveGuard(Arc<ReceiveProgress>);

impl Drop for ReceiveGuard {
    fn drop(&mut self) {
        self.0.has_ended.store(true, Ordering::Release);
        self.0.due.notify_one();
    }
}

impl Following {
    /// Opens a stream and runs it until it ends. Returns why it ended.
    pub(super) async fn exchange(&self, upstream: &Arc<Upstream>) -> Error {
        let Err(error) = self.try_exchange(upstream).await else {
            return Error::new(
                ErrorCode::NetworkException,
                "the leader closed the replication stream",
            );
        };
        error
    }

    async fn try_exchange(&self, upstream: &Arc<Upstream>) -> Result<(), Error> {
        let progress = Arc::new(ReceiveProgress::default());
        let receiving = ReceiveGuard(Arc::clone(&progress));
        let sending = RequestSender {
            hub: Arc::clone(&self.hub),
            upstream: Arc::clone(upstream),
            progress,
            hello: Some(self.hello(upstream.leader)),
            left: Vec::new(),
        };
        let opening = async {
            super::open(&self.dialer, &self.feed.image(), upstream.leader, requests(sending)).await
        };
        let opened = tokio::time::timeout(OPEN_PATIENCE, opening).await;
        let mut responses = opened.map_err(|_| Error::timed_out(OPEN_PATIENCE))??;
        let mut parts = wire::PushParts::default();
        while let Some(response) = responses.try_next().await? {
            // The pushes of one response share a flush, and so a report.
            scoped(self.receive(upstream.leader, response, &mut parts, &receiving.0)).await?;
        }
        Ok(())
    }

    fn hello(&self, leader: NodeId) -> proto::Hello {
        let me = self.hub.me();
        let cluster = self
            .feed
            .image()
            .cluster_id()
            .map_or_else(Bytes::new, |ClusterId(id)| codec::uuid_to_proto(id));
        proto::Hello {
            node_id: me.node.0,
            broker_epoch: me.broker_epoch.0,
            stream: self.hub.upstreams.next_stream(),
            leader_id: leader.0,
            window_bytes: WINDOW_BYTES,
            partition_window_bytes: PARTITION_WINDOW_BYTES,
            cluster_id: cluster,
            // A leader of release 0.6.0 asks for both.
            takes_parts: true,
            flushes_parts: true,
        }
    }

    async fn receive(
        &self,
        leader: NodeId,
        response: proto::ReplicateResponse,
        parts: &mut wire::PushParts,
        progress: &ReceiveProgress,
    ) -> Result<(), Error> {
        for answer in response.answers {
            let (id, answer, refused) = wire::answer_from_proto(answer)?;
            if let Some(code) = refused {
                tracing::debug!(
                    %leader, partition = %id, code = code.name(),
                    "leader rejected the replication handshake"
                );
            }
            if let Some(partition) = self.hosted.get(id) {
                partition.handle_answer(&answer);
            }
        }
        // The leader times the acknowledgement of a part, so that is due at once.
        let mut bytes = if response.part.is_some() { ACKNOWLEDGE_AFTER_BYTES } else { 0 };
        let completed = response.part.map(|part| parts.add(part)).transpose()?.flatten();
        let live = response.pushes.into_iter().map(|push| (push, false));
        for (push, is_copy) in live.chain(completed.map(|push| (push, true))) {
            // Count as the leader does. Otherwise its window could fill up before an acknowledgement is due.
            bytes += (PUSH_BYTES + push.batches.iter().map(Bytes::len).sum::<usize>()) as u64;
            let id = wire::id_from_proto(push.partition.clone())?;
            self.take_push(id, push, is_copy).await?;
        }
        for closing in response.closings {
            let id = wire::id_from_proto(closing.partition)?;
            if let Some(partition) = self.hosted.get(id) {
                partition.handle_leader_gone(leader);
            }
        }
        progress.taken_count.fetch_add(1, Ordering::AcqRel);
        let unacknowledged =
            progress.unacknowledged_bytes.fetch_add(bytes, Ordering::AcqRel) + bytes;
        if unacknowledged >= ACKNOWLEDGE_AFTER_BYTES {
            progress.due.notify_one();
        }
        Ok(())
    }

    async fn take_push(
        &self,
        id: TopicIdPartition,
        push: proto::Push,
        is_copy: bool,
    ) -> Result<(), Error> {
        // The replica was just moved away or deleted.
        let Some(partition) = self.hosted.get(id) else { return Ok(()) };
        if is_copy {
            partition.log().expect_bulk(push.batches.iter().map(Bytes::len).sum());
        }
        let appended_at = push.appended_at_ms.map(Timestamp);
        let push = ReceivedPush::new(
            push.session,
            LeaderEpoch(push.leader_epoch),
            Offset(push.high_watermark),
            Offset(push.log_start),
            Offset(push.log_end),
            push.batches,
        )
        .map_err(|error| bad_push(id, &error))?
        .dated(appended_at);
        let pushed = if !push.has_batches() {
            partition.handle_push(&push)
        } else {
            // The stream is not read while this waits for room, so the leader's window fills up.
            match self.admission.enter().await {
                Ok(permit) if partition.may_restart_for(&push) => {
                    drop(permit);
                    let partition = Arc::clone(&partition);
                    blocking(move || partition.handle_push(&push)).await
                }
                Ok(_permit) => partition.handle_push(&push),
                Err(error) => return Err(Error::new(error.code(), error.to_string())),
            }
        };
        if is_copy {
            // The leader waits for the flush before it sends much more.
            partition.log().flush_soon();
        }
        match pushed {
            Ok(()) => Ok(()),
            Err(PushError::Refused(refusal)) => Err(bad_push(id, &refusal)),
            Err(PushError::Damaged(error)) => Err(bad_push(id, &error)),
            // No other partition can append now either, so close the stream.
            Err(PushError::Log(
                error @ (AppendError::Throttled
                | AppendError::NoSpace { .. }
                | AppendError::Failed(_)),
            )) => Err(Error::new(error.code(), error.to_string())),
            Err(PushError::Log(error)) => {
                tracing::warn!(
                    partition = %partition.name(), %error,
                    "follower cannot append replicated batches"
                );
                Ok(())
            }
        }
    }
}

/// The error for a push that is corrupt or breaks the protocol.
fn bad_push(id: TopicIdPartition, error: &dyn std::fmt::Display) -> Error {
    tracing::error!(
        partition = %id, %error,
        "follower rejected batches from the leader; closing the replication stream"
    );
    Error::new(ErrorCode::CorruptMessage, format!("{id}: {error}"))
}

/// The requests, each made when the connection asks for it.
fn requests(
    sending: RequestSender,
) -> impl Stream<Item = proto::ReplicateRequest> + Send + 'static {
    futures_util::stream::unfold(sending, |mut sending| async move {
        let request = sending.next().await?;
        Some((request, sending))
    })
}

impl Drop for RequestSender {
    /// Leaves the unsent partitions to the next stream.
    fn drop(&mut self) {
        self.left.drain(..).for_each(|partition| self.upstream.outbox.put(partition));
        self.upstream.outbox.nudge();
    }
}

impl RequestSender {
    /// `None` at the end of the stream.
    async fn next(&mut self) -> Option<proto::ReplicateRequest> {
        loop {
            if self.progress.has_ended.load(Ordering::Acquire) {
                return None;
            }
            let mut request = self.compose();
            let is_news = request.hello.is_some()
                || !request.handshakes.is_empty()
                || !request.reports.is_empty()
                || self.progress.unacknowledged_bytes.load(Ordering::Acquire)
                    >= ACKNOWLEDGE_AFTER_BYTES;
            if is_news {
                // The order matters: a response that arrives in between must be either in the count or in the unacknowledged bytes.
                // Otherwise the leader's window could stay closed permanently.
                self.progress.unacknowledged_bytes.swap(0, Ordering::AcqRel);
                request.taken_count = self.progress.taken_count.load(Ordering::Acquire);
                request.defer_commits = !self.hub.has_follower_reads();
                return Some(request);
            }
            if !self.left.is_empty() {
                continue;
            }
            tokio::select! {
                () = self.upstream.outbox.filled() => {}
                () = self.progress.due.notified() => {}
            }
        }
    }

    fn compose(&mut self) -> proto::ReplicateRequest {
        let mut request =
            proto::ReplicateRequest { hello: self.hello.take(), ..Default::default() };
        if self.left.is_empty() {
            self.left = self.upstream.outbox.take_now();
        }
        let count = self.left.len().min(REQUEST_PARTITIONS_MAX);
        for partition in self.left.drain(..count) {
            let (handshake, report) = partition.take_for_leader(self.upstream.leader);
            let id = partition.id();
            request.handshakes.extend(handshake.map(|it| wire::handshake_to_proto(id, &it)));
            request.reports.extend(report.map(|it| wire::report_to_proto(id, &it)));
        }
        request
    }
}
