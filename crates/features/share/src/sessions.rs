//! Share sessions. A session remembers which partitions a Kafka client reads through this node, and releases the client's records when it
//! leaves.

mod messages;

use std::collections::{HashMap, HashSet};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_kafka::fetch::{FetchMemory, Topic};
use thalweg_kafka::messages::{
    ShareAcknowledgeRequest, ShareAcknowledgeResponse, ShareFetchRequest, ShareFetchResponse,
};
use thalweg_kafka::{KafkaString, RequestContext};
use thalweg_share_core::{
    AckType, Acknowledgements, FetchBudget, Leaders, SessionEnd, ShareAnswer, ShareCall,
    ShareError, ShareMemberId,
};
use thalweg_types::{ErrorCode, GroupId, Offset, TopicIdPartition};
use tokio::sync::{self, oneshot};
use tokio::time::Instant;

use crate::fetcher::ShareFetcher;
use messages::{AckResults, SessionRequest};

/// The most share sessions on one node. This is Kafka's default.
const SESSIONS_MAX: usize = 2_000;

/// The most partitions in all sessions of one node together.
const PARTITIONS_MAX: usize = 1_000_000;

/// The size limit of one response. Only its first batch may exceed it.
const RESPONSE_BYTES_MAX: usize = 32 << 20;

/// The delay before answering that the node has too many sessions. Without it, the client would repeat its request in a tight loop.
const SESSION_LIMIT_PAUSE: Duration = Duration::from_millis(500);

/// How often a drain looks whether the clients have finished.
const DRAIN_PAUSE: Duration = Duration::from_millis(20);

/// The special session epochs with which a client opens and closes its session.
const INITIAL_EPOCH: i32 = 0;
const FINAL_EPOCH: i32 = -1;

type Key = (GroupId, ShareMemberId);

/// The share sessions of one node. Cheap to clone.
#[derive(Clone, derive_more::Debug)]
#[debug("Sessions")]
pub struct Sessions(Arc<Table>);

struct Table {
    leaders: Arc<dyn Leaders>,
    open: Mutex<HashMap<Key, Entry>>,
    /// The node stops, so no more records are acquired.
    is_draining: AtomicBool,
    partition_count: Arc<AtomicUsize>,
}

struct Entry {
    next_epoch: i32,
    session: Arc<sync::Mutex<ShareSession>>,
    /// Dropping this sender stops the task that watches the session's connection.
    _watch: oneshot::Sender<()>,
}

struct ShareSession {
    fetcher: ShareFetcher,
    /// Offsets that were acquired and not acknowledged. Expired locks stay in the count, which only makes a drain take its full time.
    unacknowledged: u64,
    /// How many partitions this session has added to `partition_count`.
    counted_partitions: usize,
    partition_count: Arc<AtomicUsize>,
}

impl Sessions {
    pub fn new(leaders: Arc<dyn Leaders>) -> Self {
        Self(Arc::new(Table {
            leaders,
            open: Mutex::default(),
            is_draining: AtomicBool::new(false),
            partition_count: Arc::default(),
        }))
    }

    /// Returns a function that counts the open sessions. It holds only a weak reference, because metrics outlive the node and must not keep
    /// its connections open.
    pub fn counter(&self) -> impl Fn() -> usize + Send + Sync + use<> {
        let table = Arc::downgrade(&self.0);
        move || table.upgrade().map_or(0, |table| table.open.lock().len())
    }

    /// Acquires no more records, and returns when the clients have acknowledged theirs. The caller bounds the wait.
    pub async fn drain(&self) {
        self.0.is_draining.store(true, Ordering::SeqCst);
        let sessions: Vec<_> =
            self.0.open.lock().values().map(|it| Arc::downgrade(&it.session)).collect();
        for session in sessions {
            while let Some(session) = session.upgrade() {
                if session.lock().await.unacknowledged == 0 {
                    break;
                }
                tokio::time::sleep(DRAIN_PAUSE).await;
            }
        }
    }

    /// The records are charged to `memory` until they are sent.
    pub async fn fetch(
        &self,
        context: &RequestContext,
        request: ShareFetchRequest,
        memory: &FetchMemory,
    ) -> ShareFetchResponse {
        let parsed = SessionRequest::of_fetch(request);
        let listed = match &parsed {
            Ok(opening) if opening.epoch == INITIAL_EPOCH => opening.added.clone(),
            _ => Vec::new(),
        };
        match self.exchange(context, parsed, Some(memory)).await {
            Ok((acknowledged, mut answer)) => {
                let mut batches: Vec<_> = answer
                    .acquisitions
                    .iter_mut()
                    .flat_map(|it| &mut it.1)
                    .flat_map(|acquisition| &mut acquisition.batches)
                    .collect();
                let mut lease = memory.take(batches.iter().map(|batch| batch.len()).sum()).await;
                batches.iter_mut().for_each(|batch| **batch = lease.tie(std::mem::take(batch)));
                batches.pop().into_iter().for_each(|last| lease.tie_rest(last));
                messages::fetch_response(listed, acknowledged, answer)
            }
            Err(ShareError { code, message }) => ShareFetchResponse {
                error_code: code.code(),
                error_message: Some(message.into()),
                ..Default::default()
            },
        }
    }

    pub async fn acknowledge(
        &self,
        context: &RequestContext,
        request: ShareAcknowledgeRequest,
    ) -> ShareAcknowledgeResponse {
        match self.exchange(context, SessionRequest::of_acknowledge(request), None).await {
            Ok((acknowledged, answer)) => {
                messages::acknowledge_response(acknowledged, answer.lock_ms)
            }
            Err(ShareError { code, message }) => ShareAcknowledgeResponse {
                error_code: code.code(),
                error_message: Some(message.into()),
                ..Default::default()
            },
        }
    }

    async fn exchange(
        &self,
        context: &RequestContext,
        parsed: Result<SessionRequest, ShareError>,
        memory: Option<&FetchMemory>,
    ) -> Result<(AckResults, ShareAnswer), ShareError> {
        let SessionRequest { group, member, epoch, added, forgotten, acks, mut budget, wait } =
            parsed?;
        let (key, until) = (key_of(group, member)?, Instant::now() + wait);
        let session = match self.enter(context, &key, epoch) {
            Err(full) if full.code == ErrorCode::ShareSessionLimitReached => {
                tokio::time::sleep(SESSION_LIMIT_PAUSE).await;
                return Err(full);
            }
            entered => entered?,
        };
        let mut session = session.lock().await;
        if let Err(full) = session.change(added, &forgotten) {
            self.0.open.lock().remove(&key);
            return Err(full);
        }
        let (member_id, leaders) = (key.1, &*self.0.leaders);
        let (mut acknowledged, mut acknowledgements) = (AckResults::new(), Vec::new());
        for (at, acks) in acks {
            let acks = read_checker(context)(at).and(acks);
            acknowledged.push((
                at,
                acks.map(|acks| {
                    acknowledgements.push(Acknowledgements {
                        at,
                        member_id,
                        acks,
                        session_end: None,
                    })
                }),
            ));
        }
        let acks = acknowledgements.iter().flat_map(|it| &it.acks);
        for ack in acks.filter(|ack| ack.kind != AckType::Renew) {
            session.unacknowledged =
                session.unacknowledged.saturating_sub(offset_count(ack.first, ack.last));
        }
        let is_held_back = !budget.is_full() && self.0.is_draining.load(Ordering::SeqCst);
        if is_held_back {
            budget = FetchBudget::default();
        }
        if epoch == FINAL_EPOCH {
            acknowledgements.extend(session.session_ends(member_id, SessionEnd::Closed));
        }
        if let Some(memory) = memory.filter(|_| !budget.is_full()) {
            // Wait for memory before acquiring records. Otherwise their locks would run while the response waits for memory.
            drop(memory.take(1).await);
            budget.bytes_max = budget.bytes_max.min(memory.allowance()).min(RESPONSE_BYTES_MAX);
        }
        let mut answer = session
            .fetcher
            .exchange(leaders, acknowledgements, (member_id, budget), read_checker(context))
            .await;
        let applied = acknowledged.iter_mut().filter(|(_, result)| result.is_ok());
        applied
            .zip(answer.ack_results.drain(..))
            .for_each(|((_, result), outcome)| *result = outcome);
        let answer =
            session.wait_for_records(context, leaders, (member_id, budget), until, answer).await;
        let ranges = answer.acquisitions.iter().flat_map(|it| &it.1).flat_map(|it| &it.ranges);
        session.unacknowledged += ranges.map(|it| offset_count(it.first, it.last)).sum::<u64>();
        drop(session);
        if is_held_back {
            // An answer at once would make the client ask in a tight loop.
            context.hurry.interrupt_share(tokio::time::sleep_until(until)).await;
        }
        Ok((acknowledged, answer))
    }

    /// Finds or opens the session, then checks and advances its epoch.
    fn enter(
        &self,
        context: &RequestContext,
        key: &Key,
        epoch: i32,
    ) -> Result<Arc<sync::Mutex<ShareSession>>, ShareError> {
        let mut open = self.0.open.lock();
        if epoch == INITIAL_EPOCH {
            if open.len() >= SESSIONS_MAX && !open.contains_key(key) {
                return Err(ShareError::new(
                    ErrorCode::ShareSessionLimitReached,
                    format!("this node has {SESSIONS_MAX} share sessions"),
                ));
            }
            open.insert(key.clone(), self.open(context, key));
        }
        let entry = open.get_mut(key).ok_or(ErrorCode::ShareSessionNotFound)?;
        let session = Arc::clone(&entry.session);
        match epoch {
            FINAL_EPOCH => drop(open.remove(key)),
            _ if epoch == entry.next_epoch => entry.next_epoch = epoch.checked_add(1).unwrap_or(1),
            _ => {
                let message =
                    format!("the session's next epoch is {}, not {epoch}", entry.next_epoch);
                return Err(ShareError::new(ErrorCode::InvalidShareSessionEpoch, message));
            }
        }
        Ok(session)
    }

    fn open(&self, context: &RequestContext, key: &Key) -> Entry {
        let partition_count = Arc::clone(&self.0.partition_count);
        let session = Arc::new(sync::Mutex::new(ShareSession {
            fetcher: ShareFetcher::new(key.0.clone(), key.1.0),
            unacknowledged: 0,
            counted_partitions: 0,
            partition_count,
        }));
        let (watch, ended) = oneshot::channel();
        let (closed, table, key) = (context.closing.clone(), Arc::downgrade(&self.0), key.clone());
        let watched = Arc::downgrade(&session);
        tokio::spawn(async move {
            tokio::select! {
                biased;
                _ = ended => {}
                () = closed.closed() => drop(end_broken_session(&table, key, &watched).await),
            }
        });
        Entry { next_epoch: INITIAL_EPOCH, session, _watch: watch }
    }
}

/// Ends a session whose connection has closed, unless the member has opened another session in the meantime.
async fn end_broken_session(
    table: &Weak<Table>,
    key: Key,
    session: &Weak<sync::Mutex<ShareSession>>,
) -> Option<()> {
    let (table, session) = (table.upgrade()?, session.upgrade()?);
    {
        let mut open = table.open.lock();
        open.get(&key).filter(|entry| Arc::ptr_eq(&entry.session, &session))?;
        open.remove(&key);
    }
    let session = session.lock().await;
    // After a drain, the member's only records are those that it has acquired through another node since.
    if session.unacknowledged == 0 && table.is_draining.load(Ordering::SeqCst) {
        return None;
    }
    let acknowledgements = session.session_ends(key.1, SessionEnd::Broken).collect();
    drop(session);
    table.leaders.share(ShareCall { group: key.0, acknowledgements, acquire: None }).await;
    Some(())
}

impl ShareSession {
    fn change(
        &mut self,
        added: Vec<TopicIdPartition>,
        forgotten: &HashSet<TopicIdPartition>,
    ) -> Result<(), ShareError> {
        self.fetcher.add(added);
        self.fetcher.forget(forgotten);
        let count = self.fetcher.partitions().len();
        let more = count.wrapping_sub(std::mem::replace(&mut self.counted_partitions, count));
        if self.partition_count.fetch_add(more, Ordering::Relaxed).wrapping_add(more)
            > PARTITIONS_MAX
        {
            let message = format!(
                "the share sessions of this node would have more than {PARTITIONS_MAX} partitions"
            );
            return Err(ShareError::new(ErrorCode::ShareSessionLimitReached, message));
        }
        Ok(())
    }

    fn session_ends(
        &self,
        member_id: ShareMemberId,
        session_end: SessionEnd,
    ) -> impl Iterator<Item = Acknowledgements> {
        self.fetcher.partitions().map(move |at| Acknowledgements {
            at,
            member_id,
            acks: Vec::new(),
            session_end: Some(session_end),
        })
    }

    /// Fetches again until there are records or the time is up. Permissions are checked again after each wait (S4).
    async fn wait_for_records(
        &mut self,
        context: &RequestContext,
        leaders: &dyn Leaders,
        (member_id, budget): (ShareMemberId, FetchBudget),
        until: Instant,
        mut answer: ShareAnswer,
    ) -> ShareAnswer {
        while answer.acquisitions.is_empty() && !budget.is_full() && Instant::now() < until {
            let waiting =
                self.fetcher.wait(leaders, until.saturating_duration_since(Instant::now()));
            if context.hurry.interrupt_share(waiting).await.is_none() {
                break;
            }
            answer = self
                .fetcher
                .exchange(leaders, Vec::new(), (member_id, budget), read_checker(context))
                .await;
        }
        answer
    }
}

impl Drop for ShareSession {
    fn drop(&mut self) {
        self.partition_count.fetch_sub(self.counted_partitions, Ordering::Relaxed);
    }
}

fn offset_count(first: Offset, last: Offset) -> u64 {
    last.0.abs_diff(first.0).saturating_add(1)
}

fn key_of(group: Option<KafkaString>, member: Option<KafkaString>) -> Result<Key, ShareError> {
    match group.zip(member) {
        Some((group, member)) if !group.is_empty() && !member.is_empty() => {
            Ok((group.as_str().into(), ShareMemberId::hash_of(&member)))
        }
        _ => Err(ShareError::new(
            ErrorCode::InvalidRequest,
            "the group id and the member id must not be empty",
        )),
    }
}

fn read_checker(
    context: &RequestContext,
) -> impl FnMut(TopicIdPartition) -> Result<(), ShareError> {
    let mut check = context.permit.read_checker();
    move |at| Ok(check(&Topic::Id(at.topic_id.0))?)
}
