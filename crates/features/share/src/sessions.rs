//! Share sessions: which partitions a Kafka client reads at this node, and what becomes of its records when it goes.

mod messages;

use std::collections::{HashMap, HashSet};
use std::fmt;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_kafka::fetch::{FetchMemory, Topic};
use thalweg_kafka::messages::{
    ShareAcknowledgeRequest, ShareAcknowledgeResponse, ShareFetchRequest, ShareFetchResponse,
};
use thalweg_kafka::{KafkaString, RequestContext};
use thalweg_share_core::{
    Holder, Leaders, Parting, Refusal, Room, Settlement, ShareAnswer, ShareCall,
};
use thalweg_types::{ErrorCode, GroupId, TopicIdPartition};
use tokio::sync::{self, oneshot};
use tokio::time::Instant;

use crate::taker::Taker;
use messages::{Acknowledged, Asked};

/// Kafka's default.
const SESSIONS_MAX: usize = 2_000;

/// Of all sessions together.
const PARTITIONS_MAX: usize = 1_000_000;

/// Of one response, unless its first batch is larger.
const RESPONSE_BYTES_MAX: usize = 32 << 20;

/// Before a refusal that the client would answer with the same request at once.
const REFUSAL_PAUSE: Duration = Duration::from_millis(500);

/// Session epochs that stand for something else.
const OPENS: i32 = 0;
const CLOSES: i32 = -1;

type Key = (GroupId, Holder);

/// The share sessions of one node. Cheap to clone.
#[derive(Clone)]
pub struct Sessions(Arc<Table>);

struct Table {
    leaders: Arc<dyn Leaders>,
    open: Mutex<HashMap<Key, Entry>>,
    partition_count: Arc<AtomicUsize>,
}

struct Entry {
    next_epoch: i32,
    session: Arc<sync::Mutex<Session>>,
    /// Dropping it ends the watch over the connection.
    _watch: oneshot::Sender<()>,
}

struct Session {
    taker: Taker,
    /// Its part of the table's count.
    counted: usize,
    partition_count: Arc<AtomicUsize>,
}

impl Sessions {
    pub fn new(leaders: Arc<dyn Leaders>) -> Self {
        Self(Arc::new(Table { leaders, open: Mutex::default(), partition_count: Arc::default() }))
    }

    /// For metrics, which outlive the node and must not keep its routes open.
    pub fn counter(&self) -> impl Fn() -> usize + Send + Sync + use<> {
        let table = Arc::downgrade(&self.0);
        move || table.upgrade().map_or(0, |table| table.open.lock().len())
    }

    /// The records are charged to `memory` until they are sent.
    pub async fn fetch(
        &self,
        context: &RequestContext,
        request: ShareFetchRequest,
        memory: &FetchMemory,
    ) -> ShareFetchResponse {
        match self.exchange(context, Asked::of_fetch(request), Some(memory)).await {
            Ok((acknowledged, mut answer)) => {
                let mut batches: Vec<_> = answer
                    .granted
                    .iter_mut()
                    .flat_map(|it| &mut it.1)
                    .flat_map(|grant| &mut grant.batches)
                    .collect();
                let mut lease = memory.take(batches.iter().map(|batch| batch.len()).sum()).await;
                batches.iter_mut().for_each(|batch| **batch = lease.tie(std::mem::take(batch)));
                batches.pop().into_iter().for_each(|last| lease.tie_rest(last));
                messages::fetch_response(acknowledged, answer)
            }
            Err(Refusal { code, message }) => ShareFetchResponse {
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
        match self.exchange(context, Asked::of_acknowledge(request), None).await {
            Ok((acknowledged, answer)) => {
                messages::acknowledge_response(acknowledged, answer.lock_ms)
            }
            Err(Refusal { code, message }) => ShareAcknowledgeResponse {
                error_code: code.code(),
                error_message: Some(message.into()),
                ..Default::default()
            },
        }
    }

    async fn exchange(
        &self,
        context: &RequestContext,
        asked: Result<Asked, Refusal>,
        memory: Option<&FetchMemory>,
    ) -> Result<(Acknowledged, ShareAnswer), Refusal> {
        let Asked { group, member, epoch, added, forgotten, acks, mut room, wait } = asked?;
        let (key, until) = (key_of(group, member)?, Instant::now() + wait);
        let session = match self.enter(context, &key, epoch) {
            Err(full) if full.code == ErrorCode::ShareSessionLimitReached => {
                tokio::time::sleep(REFUSAL_PAUSE).await;
                return Err(full);
            }
            entered => entered?,
        };
        let mut session = session.lock().await;
        if let Err(full) = session.change(added, &forgotten) {
            self.0.open.lock().remove(&key);
            return Err(full);
        }
        let (holder, leaders) = (key.1, &*self.0.leaders);
        let (mut acknowledged, mut settlements) = (Acknowledged::new(), Vec::new());
        for (at, acks) in acks {
            let acks = checker(context)(at).and(acks);
            acknowledged.push((
                at,
                acks.map(|acks| settlements.push(Settlement { at, holder, acks, parting: None })),
            ));
        }
        if epoch == CLOSES {
            settlements.extend(session.partings(holder, Parting::Closed));
        }
        if let Some(memory) = memory.filter(|_| !room.is_full()) {
            // Nothing is granted that would then wait for memory under its lock.
            drop(memory.take(1).await);
            room.bytes_max = room.bytes_max.min(memory.allowance()).min(RESPONSE_BYTES_MAX);
        }
        let mut answer =
            session.taker.exchange(leaders, settlements, (holder, room), checker(context)).await;
        let applied = acknowledged.iter_mut().filter(|(_, result)| result.is_ok());
        applied.zip(answer.settled.drain(..)).for_each(|((_, result), settled)| *result = settled);
        let answer =
            session.wait_for_records(context, leaders, (holder, room), until, answer).await;
        Ok((acknowledged, answer))
    }

    /// Finds or opens the session, and counts the request.
    fn enter(
        &self,
        context: &RequestContext,
        key: &Key,
        epoch: i32,
    ) -> Result<Arc<sync::Mutex<Session>>, Refusal> {
        let mut open = self.0.open.lock();
        if epoch == OPENS {
            if open.len() >= SESSIONS_MAX && !open.contains_key(key) {
                return Err(Refusal::new(
                    ErrorCode::ShareSessionLimitReached,
                    format!("this node has {SESSIONS_MAX} share sessions"),
                ));
            }
            open.insert(key.clone(), self.open(context, key));
        }
        let entry = open.get_mut(key).ok_or(ErrorCode::ShareSessionNotFound)?;
        let session = Arc::clone(&entry.session);
        match epoch {
            CLOSES => drop(open.remove(key)),
            _ if epoch == entry.next_epoch => entry.next_epoch = epoch.checked_add(1).unwrap_or(1),
            _ => {
                let message =
                    format!("the session's next epoch is {}, not {epoch}", entry.next_epoch);
                return Err(Refusal::new(ErrorCode::InvalidShareSessionEpoch, message));
            }
        }
        Ok(session)
    }

    fn open(&self, context: &RequestContext, key: &Key) -> Entry {
        let partition_count = Arc::clone(&self.0.partition_count);
        let session = Arc::new(sync::Mutex::new(Session {
            taker: Taker::new(key.0.clone(), key.1.0),
            counted: 0,
            partition_count,
        }));
        let (watch, ended) = oneshot::channel();
        let (closed, table, key) = (context.closing.clone(), Arc::downgrade(&self.0), key.clone());
        let watched = Arc::downgrade(&session);
        tokio::spawn(async move {
            tokio::select! {
                biased;
                _ = ended => {}
                () = closed.closed() => drop(break_off(&table, key, &watched).await),
            }
        });
        Entry { next_epoch: OPENS, session, _watch: watch }
    }
}

/// Ends a session whose connection has closed, unless another has taken its place.
async fn break_off(
    table: &Weak<Table>,
    key: Key,
    session: &Weak<sync::Mutex<Session>>,
) -> Option<()> {
    let (table, session) = (table.upgrade()?, session.upgrade()?);
    {
        let mut open = table.open.lock();
        open.get(&key).filter(|entry| Arc::ptr_eq(&entry.session, &session))?;
        open.remove(&key);
    }
    let settlements = session.lock().await.partings(key.1, Parting::Broken).collect();
    table.leaders.share(ShareCall { group: key.0, settlements, take: None }).await;
    Some(())
}

impl Session {
    fn change(
        &mut self,
        added: Vec<TopicIdPartition>,
        forgotten: &HashSet<TopicIdPartition>,
    ) -> Result<(), Refusal> {
        self.taker.add(added);
        self.taker.forget(forgotten);
        let count = self.taker.partitions().len();
        let more = count.wrapping_sub(std::mem::replace(&mut self.counted, count));
        if self.partition_count.fetch_add(more, Ordering::Relaxed).wrapping_add(more)
            > PARTITIONS_MAX
        {
            let message = format!(
                "the share sessions of this node would have more than {PARTITIONS_MAX} partitions"
            );
            return Err(Refusal::new(ErrorCode::ShareSessionLimitReached, message));
        }
        Ok(())
    }

    fn partings(&self, holder: Holder, parting: Parting) -> impl Iterator<Item = Settlement> {
        self.taker.partitions().map(move |at| Settlement {
            at,
            holder,
            acks: Vec::new(),
            parting: Some(parting),
        })
    }

    /// Rights are checked again after each wait (S4).
    async fn wait_for_records(
        &mut self,
        context: &RequestContext,
        leaders: &dyn Leaders,
        (holder, room): (Holder, Room),
        until: Instant,
        mut answer: ShareAnswer,
    ) -> ShareAnswer {
        while answer.granted.is_empty() && !room.is_full() && Instant::now() < until {
            let waiting = self.taker.wait(leaders, until.saturating_duration_since(Instant::now()));
            if context.hurry.interrupt_share(waiting).await.is_none() {
                break;
            }
            answer =
                self.taker.exchange(leaders, Vec::new(), (holder, room), checker(context)).await;
        }
        answer
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.partition_count.fetch_sub(self.counted, Ordering::Relaxed);
    }
}

fn key_of(group: Option<KafkaString>, member: Option<KafkaString>) -> Result<Key, Refusal> {
    match group.zip(member) {
        Some((group, member)) if !group.is_empty() && !member.is_empty() => {
            Ok((group.as_str().into(), Holder::of_member(&member)))
        }
        _ => Err(Refusal::new(
            ErrorCode::InvalidRequest,
            "the group id and the member id must not be empty",
        )),
    }
}

fn checker(context: &RequestContext) -> impl FnMut(TopicIdPartition) -> Result<(), Refusal> {
    let mut check = context.permit.read_checker();
    move |at| Ok(check(&Topic::Id(at.topic_id.0))?)
}

impl fmt::Debug for Sessions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Sessions").finish_non_exhaustive()
    }
}
