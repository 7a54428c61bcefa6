//! A share session with one node: it acquires records when the workers run short, renews their locks, and acknowledges each as its work ends.
//!
//! It speaks for the member's records in all partitions that its node leads, wherever they were acquired. With order by key, their locks
//! outlast a session and a leader. Otherwise they are delivered again, and their acknowledgements may be refused.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use thalweg_client_core::wire::{by_topic, clamped};
use thalweg_kafka_codec::messages::share_acknowledge::{
    AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch,
};
use thalweg_kafka_codec::messages::share_fetch::{
    FetchPartition, FetchTopic, ForgottenTopic, PartitionData,
};
use thalweg_kafka_codec::messages::{
    ApiVersionsRequest, ShareAcknowledgeRequest, ShareFetchRequest,
};
use thalweg_types::{ErrorCode, NodeId, Timestamp, TopicId};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use super::{Member, Share, acquired};
use crate::cluster::{Connection, wire_millis};
use crate::listener::work::{Attempt, Verdict};
use crate::{Error, ErrorKind, Operation, Record};

/// Session epochs that stand for something else.
const OPENS: i32 = 0;
const CLOSES: i32 = -1;

/// Types of acknowledgement.
const GAP: i8 = 0;
const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const REJECT: i8 = 3;
const RENEW: i8 = 4;

/// The longest wait of a fetch while work runs, because acknowledgements queue behind it at Apache Kafka.
const BUSY_WAIT_MAX: Duration = Duration::from_millis(50);

/// Records asked for, per worker. No other member gets them while they wait.
const RECORDS_PER_WORKER: usize = 4;

/// A lock is renewed so often within its time, which leaves room for a slow answer or a new leader.
const RENEWALS_PER_LOCK: u32 = 3;

/// Until a node has named the group's. It is the shortest that Kafka allows by default.
const LOCK_ASSUMED: Duration = Duration::from_secs(15);

/// First version of ShareAcknowledge with renewals (KIP-1222).
const RENEWALS_SINCE: i16 = 2;

/// The acquire mode in which `max_records` is strict (KIP-1206), so that one member does not take all of a large batch. Version 1 has none.
const RECORD_LIMIT: i8 = 1;

/// A record or a gap, from when it is acquired until its acknowledgement is answered.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Hold {
    last_offset: i64,
    /// What to tell the leader: [`RENEW`] until the work ends.
    kind: i8,
    /// Tells the record from another at the same offset, after an unclean election.
    timestamp: Timestamp,
}

/// With its partition and first offset.
type Held = (Share, i64, Hold);

struct QueueSession {
    member: Arc<Member>,
    node: NodeId,
    /// With the epoch of the next request.
    open: Option<(Connection, i32)>,
    known: Vec<Share>,
    work: JoinSet<()>,
    lock: Duration,
    /// No lock has begun earlier.
    renewed_at: Instant,
}

pub(super) async fn run(
    member: Arc<Member>,
    node: NodeId,
    mut wanted: watch::Receiver<Vec<Share>>,
) {
    let (mut orders, mut holds) = (member.plan.board.orders.subscribe(), member.holds.subscribe());
    let mut backoff = member.cluster.backoff();
    // Between two tries of an acknowledgement, so that one partition cannot hold up the others.
    let mut must_fetch = false;
    let mut session = QueueSession {
        member: Arc::clone(&member),
        node,
        open: None,
        known: Vec::new(),
        work: JoinSet::new(),
        lock: LOCK_ASSUMED,
        renewed_at: Instant::now(),
    };
    loop {
        while session.work.try_join_next().is_some() {}
        holds.mark_unchanged();
        let (current, shares) =
            (orders.borrow_and_update().clone(), wanted.borrow_and_update().clone());
        let now = Instant::now();
        if current.stop_by.is_some_and(|by| by <= now || member.working() == 0) {
            break;
        }
        let mut due = session.held();
        let working = due.iter().filter(|(.., hold)| hold.is_working()).count();
        if working == 0 {
            session.renewed_at = now;
        }
        let renew_at = session.renewal_time().filter(|_| working > 0);
        let renews = renew_at.is_some_and(|at| at <= now);
        let must_open = session.open.is_none() && !due.is_empty();
        due.retain(|(.., hold)| renews || !hold.is_working());
        let has_room = !current.is_paused
            && current.stop_by.is_none()
            && !shares.is_empty()
            && working < member.plan.workers;
        let fetches_first = std::mem::take(&mut must_fetch) && has_room;
        let result = if must_open {
            Box::pin(session.fetch(shares, None)).await
        } else if !due.is_empty() && !fetches_first {
            let result = Box::pin(session.settle(&due)).await;
            must_fetch = result.as_ref().is_err_and(is_passing);
            if renews && !must_fetch {
                session.renewed_at = now;
            }
            result
        } else if has_room {
            let wait = if working == 0 { Duration::MAX } else { BUSY_WAIT_MAX };
            Box::pin(session.fetch(shares, Some(wait))).await
        } else {
            let alarm = renew_at.into_iter().chain(current.stop_by).min();
            tokio::select! {
                _ = holds.changed() => {}
                _ = orders.changed() => {}
                Ok(()) = wanted.changed() => {}
                () = sleep_until(alarm.unwrap_or(now)), if alarm.is_some() => {}
            }
            continue;
        };
        match result {
            Ok(()) => backoff.reset(),
            Err(error) => {
                // A lock that is gone says nothing about the node, and other records should not wait for it.
                let pauses = error.code != Some(ErrorCode::InvalidRecordState);
                member.plan.board.judge(error);
                if pauses {
                    member.cluster.refresh_soon();
                    backoff.wait().await;
                }
            }
        }
    }
    session.work.abort_all();
    if let Err(error) = Box::pin(session.close()).await {
        member.plan.board.fail(error);
    }
}

impl Hold {
    pub(super) fn is_working(self) -> bool {
        self.kind == RENEW
    }
}

impl QueueSession {
    /// In the order of partitions and offsets.
    fn held(&self) -> Vec<Held> {
        let holds = self.member.holds.borrow();
        let led = holds.iter().filter(|(share, holds)| {
            !holds.is_empty() && self.member.leader(**share) == Some(self.node)
        });
        led.flat_map(|(share, holds)| holds.iter().map(|(first, hold)| (*share, *first, *hold)))
            .collect()
    }

    /// `None` unless the node takes renewals.
    fn renewal_time(&self) -> Option<Instant> {
        let version = self.open.as_ref()?.0.version::<ShareAcknowledgeRequest>().ok()?;
        (version >= RENEWALS_SINCE).then(|| self.renewed_at + self.lock / RENEWALS_PER_LOCK)
    }

    fn note_lock(&mut self, lock_ms: i32) {
        if let Ok(ms @ 1..) = u64::try_from(lock_ms) {
            self.lock = Duration::from_millis(ms);
        }
    }

    /// Without a wait it asks for no records, and only opens the session.
    async fn fetch(&mut self, shares: Vec<Share>, wait_max: Option<Duration>) -> Result<(), Error> {
        let (connection, epoch) = match self.open.take() {
            Some(open) => open,
            None => (self.member.cluster.dedicated(self.node).await?, OPENS),
        };
        let (plan, known) = (&self.member.plan, std::mem::replace(&mut self.known, shares));
        let partition = |&(id, partition_index): &Share| {
            (id, FetchPartition { partition_index, ..Default::default() })
        };
        let forgotten =
            known.into_iter().filter(|share| epoch != OPENS && !self.known.contains(share));
        let wait = plan.settings.fetch_wait_max.min(wait_max.unwrap_or_default());
        let records_max = plan.settings.poll_records_max.min(RECORDS_PER_WORKER * plan.workers);
        let records_max = wait_max.map_or(0, |_| clamped(records_max));
        let request = ShareFetchRequest {
            is_renew_ack: false,
            share_acquire_mode: RECORD_LIMIT,
            group_id: Some(plan.group.shared().into()),
            member_id: Some(self.member.id.shared().into()),
            share_session_epoch: epoch,
            max_wait_ms: wire_millis(wait),
            min_bytes: clamped(plan.settings.fetch_bytes_min),
            max_bytes: clamped(plan.settings.fetch_bytes_max.min(plan.settings.memory_bytes)),
            max_records: records_max,
            batch_size: records_max,
            topics: by_topic(self.known.iter().map(partition))
                .into_iter()
                .map(|(id, partitions)| FetchTopic { topic_id: id.0, partitions })
                .collect(),
            forgotten_topics_data: by_topic(forgotten)
                .into_iter()
                .map(|(id, partitions)| ForgottenTopic { topic_id: id.0, partitions })
                .collect(),
        };
        let version = connection.version::<ShareFetchRequest>()?;
        let mut fetching = pin!(connection.call_at(version, request, wait));
        let response = tokio::select! {
            biased;
            response = &mut fetching => response,
            () = self.work_ended(), if wait_max == Some(BUSY_WAIT_MAX) => {
                // Thalweg ends a fetch's wait when any request queues behind it. With order by key, the next record needs the acknowledgement.
                drop(connection.call(ApiVersionsRequest {
                    client_software_name: env!("CARGO_PKG_NAME").into(),
                    client_software_version: env!("CARGO_PKG_VERSION").into(),
                    ..Default::default()
                }));
                fetching.await
            }
        }?;
        Error::check(Operation::Fetch, response.error_code, response.error_message.as_deref())?;
        self.open = Some((connection, epoch.checked_add(1).unwrap_or(1)));
        self.note_lock(response.acquisition_lock_timeout_ms);
        let mut result = Ok(());
        for topic in &response.responses {
            for fetched in &topic.partitions {
                let taken = self.take((TopicId(topic.topic_id), fetched.partition_index), fetched);
                result = result.and(taken);
            }
        }
        result
    }

    /// Returns when this session has something to acknowledge.
    async fn work_ended(&self) {
        let mut holds = self.member.holds.subscribe();
        while self.held().iter().all(|(.., hold)| hold.is_working()) {
            // The member keeps the sender.
            let _ = holds.changed().await;
        }
    }

    fn take(&mut self, share: Share, fetched: &PartitionData) -> Result<(), Error> {
        let partition = self.member.partition(share.1);
        Error::check(Operation::Fetch, fetched.error_code, fetched.error_message.as_deref())
            .map_err(|error| error.at(partition.clone()))?;
        // The locks of unreadable records run out, and the broker hands them out again.
        let mut records = acquired::records(&partition, fetched).map_err(|error| {
            Error::new(Operation::Fetch, ErrorKind::Protocol, "cannot read a batch")
                .caused_by(error)
                .at(partition)
        })?;
        let gaps =
            acquired::gaps(&fetched.acquired_records, records.iter().map(|record| record.offset.0));
        if gaps.is_empty() && records.is_empty() {
            return Ok(());
        }
        self.member.holds.send_modify(|holds| {
            let holds = holds.entry(share).or_default();
            for (first, last_offset) in gaps {
                holds.insert(first, Hold { last_offset, kind: GAP, timestamp: Timestamp::NONE });
            }
            // If a record comes back while it is still here, the work that it has settles the new delivery.
            records.retain(|record| {
                let (offset, timestamp) = (record.offset.0, record.timestamp);
                let is_here = holds
                    .get(&offset)
                    .is_some_and(|hold| hold.timestamp == timestamp && hold.kind != RELEASE);
                if !is_here {
                    holds.insert(offset, Hold { last_offset: offset, kind: RENEW, timestamp });
                }
                !is_here
            });
        });
        for record in records {
            let member = Arc::clone(&self.member);
            self.work.spawn(async move {
                let (offset, timestamp) = (record.offset.0, record.timestamp);
                let kind = work(&member, record).await;
                member.holds.send_modify(|holds| {
                    let hold = holds.entry(share).or_default().get_mut(&offset);
                    if let Some(hold) = hold.filter(|hold| hold.timestamp == timestamp) {
                        hold.kind = kind;
                    }
                });
            });
        }
        Ok(())
    }

    /// Acknowledges and renews. What may succeed later stays held, and such an error is returned before any other.
    async fn settle(&mut self, due: &[Held]) -> Result<(), Error> {
        let (mut requests, mut failure) = (vec![due], None::<Error>);
        while let Some(sent) = requests.pop() {
            let mut refused = self.acknowledge(sent, false).await?;
            for part in sent.chunk_by(|one, next| one.0 == next.0) {
                let error = refused.remove(&part[0].0);
                // A leader applies all of a partition or nothing, so one lost lock would cost the others theirs.
                if part.len() > 1
                    && error
                        .as_ref()
                        .is_some_and(|it| it.code == Some(ErrorCode::InvalidRecordState))
                {
                    requests.extend(part.chunks(1));
                    continue;
                }
                if !error.as_ref().is_some_and(is_passing) {
                    self.forget(part);
                }
                failure = failure.into_iter().chain(error).max_by_key(is_passing);
            }
        }
        failure.map_or(Ok(()), Err)
    }

    fn forget(&self, answered: &[Held]) {
        self.member.holds.send_modify(|holds| {
            for (share, first, hold) in answered {
                let holds = holds.entry(*share).or_default();
                if !hold.is_working() && holds.get(first) == Some(hold) {
                    holds.remove(first);
                }
            }
        });
    }

    /// Acknowledges the work that has ended. The node releases all other records.
    async fn close(&mut self) -> Result<(), Error> {
        let mut ended = self.held();
        ended.retain(|(.., hold)| !hold.is_working());
        let mut result = Ok(());
        if !ended.is_empty() {
            if self.open.is_none() {
                self.fetch(self.known.clone(), None).await?;
            }
            result = self.settle(&ended).await;
        }
        // If this fails, the session ends with its connection.
        let _ = self.acknowledge(&[], true).await;
        result
    }

    /// One request. Returns the partitions that were refused.
    async fn acknowledge(
        &mut self,
        due: &[Held],
        closes: bool,
    ) -> Result<BTreeMap<Share, Error>, Error> {
        let batches = due.iter().map(|&(share, first_offset, Hold { last_offset, kind, .. })| {
            (
                share,
                AcknowledgementBatch { first_offset, last_offset, acknowledge_types: vec![kind] },
            )
        });
        let partitions = by_topic(batches).into_iter().map(
            |((id, partition_index), acknowledgement_batches)| {
                (id, AcknowledgePartition { partition_index, acknowledgement_batches })
            },
        );
        let Some((connection, epoch)) = self.open.take() else {
            return Err(Error::refused(Operation::Commit, ErrorCode::ShareSessionNotFound));
        };
        let request = ShareAcknowledgeRequest {
            is_renew_ack: due.iter().any(|(.., hold)| hold.is_working()),
            group_id: Some(self.member.plan.group.shared().into()),
            member_id: Some(self.member.id.shared().into()),
            share_session_epoch: if closes { CLOSES } else { epoch },
            topics: by_topic(partitions)
                .into_iter()
                .map(|(id, partitions)| AcknowledgeTopic { topic_id: id.0, partitions })
                .collect(),
        };
        let response = connection.call(request).await?;
        Error::check(Operation::Commit, response.error_code, response.error_message.as_deref())?;
        self.open = Some((connection, epoch.checked_add(1).unwrap_or(1)));
        self.note_lock(response.acquisition_lock_timeout_ms);
        let mut refused = BTreeMap::new();
        for topic in &response.responses {
            for one in &topic.partitions {
                if let Err(error) =
                    Error::check(Operation::Commit, one.error_code, one.error_message.as_deref())
                {
                    let error = error.at(self.member.partition(one.partition_index));
                    refused.insert((TopicId(topic.topic_id), one.partition_index), error);
                }
            }
        }
        Ok(refused)
    }
}

/// Whether an acknowledgement is worth sending again. Kafka calls a partition unknown when it has dropped the group's locks there.
fn is_passing(error: &Error) -> bool {
    error.retriable && error.kind != ErrorKind::UnknownTopic
}

/// Works on one record, and returns its type of acknowledgement.
async fn work(member: &Member, record: Record) -> i8 {
    let (plan, mut failures) = (&member.plan, 0);
    let mut orders = plan.board.orders.subscribe();
    loop {
        let worker = member.workers.acquire().await;
        let may_start = orders
            .wait_for(|orders| !orders.is_paused || orders.stop_by.is_some())
            .await
            .is_ok_and(|orders| orders.stop_by.is_none());
        if !may_start {
            return RELEASE;
        }
        let verdict =
            plan.attempt(Attempt { records: vec![record.clone()], failures, lease: None }).await;
        drop(worker);
        match verdict {
            Verdict::Finished => {
                plan.board.count(|figures| figures.finished += 1);
                return ACCEPT;
            }
            Verdict::Retry(delay, count) => {
                failures = count;
                let _ =
                    tokio::time::timeout(delay, orders.wait_for(|orders| orders.stop_by.is_some()))
                        .await;
            }
            Verdict::GivenUp(_) => return REJECT,
            Verdict::Stuck(error) => plan.board.fail(error),
            Verdict::Release | Verdict::Split | Verdict::Fenced | Verdict::Unacknowledged(..) => {
                return RELEASE;
            }
        }
    }
}
