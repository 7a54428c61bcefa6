//! The transactional producer that a gateway runs for one subscriber's `finish` (ADR 79).
//!
//! It is given everything at once, so a transaction is open only for a few round trips. That allows
//! a short timeout, which is how long readers wait after this gateway has died.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{join, join_all};
use prost::Message as _;
use thalweg_proto::admin::v1::TransactionState;
use thalweg_proto::consumer::v1::{NewRecord, TopicWrites};
use thalweg_proto::producer::v1 as proto;
use thalweg_rpc::{CallContext, Deadline, Error, Setback};
use thalweg_types::coordination::FINISH_ID_PREFIX;
use thalweg_types::{Caller, ErrorCode, ProducerEpoch, ProducerId, TopicName, TransactionResult};
use tokio::time::{Instant, sleep};

use super::request::{self, ProduceRequest, RECORDS_MAX};
use super::token::{Ahead, Token};
use super::transactions::{self, Producer};
use super::{delivery, plan};
use crate::call::Call;
use crate::convert::{self, Name};
use crate::groups::offsets::{GroupOffset, Member};
use crate::shared::{Shared, unknown_topic};
use crate::transactions::describe::describe;
use proto::produce_request::Payload;

/// After a transaction that has used it up, the next one gets twice as much.
const TIMEOUT_MIN: Duration = Duration::from_secs(3);
const TIMEOUT_MAX: Duration = Duration::from_secs(48);

/// A commit whose outcome is unknown is repeated for so long.
const DECISION_WAIT_MAX: Duration = Duration::from_secs(60);
const DECISION_PAUSE: Duration = Duration::from_millis(100);

/// Keeps a request far below the limits on its headers.
const REQUEST_BYTES_MAX: usize = 2 << 20;

const NO_PRODUCER: Producer = (ProducerId::NONE, ProducerEpoch::NONE);

pub(crate) struct OwnProducer {
    shared: Arc<Shared>,
    caller: Arc<Caller>,
    group: String,
    id: String,
    /// `None` if the coordinator must be asked, which also aborts what is open.
    producer: Option<Producer>,
    timeout: Duration,
}

/// Records for one topic.
pub(crate) struct Write {
    pub(crate) topic: TopicName,
    /// A `ProduceRequest` with only these records. Protobuf joins the lists of messages that follow
    /// each other.
    pub(crate) encoded: Bytes,
    count: usize,
}

/// Why a transaction is not committed.
pub(crate) enum Failure {
    /// The error says whether it may succeed another time.
    Aborted(Error),
    /// It is aborted, because a topic refuses one of the writes for good.
    Refused(Error),
    /// It may be committed or not, so its writes must never be repeated.
    InDoubt(Error),
}

impl Write {
    pub(crate) fn new(TopicWrites { topic, records }: TopicWrites) -> Result<Self, Error> {
        let count = convert::at_most("the number of records", records.len(), RECORDS_MAX)?;
        let record = |NewRecord { key, value, headers, timestamp_ms }| proto::Record {
            key,
            value,
            headers,
            timestamp_ms,
        };
        let records = proto::Records { records: records.into_iter().map(record).collect() };
        let payload = Some(Payload::Records(records));
        let encoded = proto::ProduceRequest { payload, ..Default::default() }.encode_to_vec();
        Ok(Self { topic: convert::topic_name(&topic)?, encoded: encoded.into(), count })
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.count == 0
    }
}

impl OwnProducer {
    pub(crate) fn new(shared: Arc<Shared>, caller: Arc<Caller>, group: &str, member: &str) -> Self {
        let id = format!("{FINISH_ID_PREFIX}{}/{member}", convert::shown(group));
        Self { shared, caller, group: group.to_owned(), id, producer: None, timeout: TIMEOUT_MIN }
    }

    /// For the member of a stream that has broken: aborts the transaction that it has left open.
    pub(crate) async fn end_abandoned(self) {
        let call = Call { shared: Arc::clone(&self.shared), context: self.context(TIMEOUT_MIN) };
        let found = describe(&call, &self.id).await;
        if found.is_ok_and(|found| found.state() == TransactionState::Ongoing) {
            // If this fails, the transaction times out.
            let _ = self.init().await;
        }
    }

    /// Stores the writes, in their order, and the member's offsets, or neither.
    pub(crate) async fn commit(
        &mut self,
        writes: Vec<&Write>,
        member: Member,
        positions: BTreeMap<Name, GroupOffset>,
    ) -> Result<(), Failure> {
        let mut by_topic = BTreeMap::<&TopicName, Vec<&Write>>::new();
        for write in writes {
            by_topic.entry(&write.topic).or_default().push(write);
        }
        let producer = match self.producer.take() {
            Some(producer) => producer,
            None => self.init().await.map_err(Failure::aborted)?,
        };
        let (began, context) = (Instant::now(), self.context(self.timeout));
        let writing =
            by_topic.iter().map(|(topic, all)| self.write(producer, topic, all, &context));
        let (id, of_group) = ((&*self.id, producer), (&*self.group, member));
        let adding = transactions::add_offsets_as(&self.shared, id, of_group, positions, &context);
        let (written, added) = join(join_all(writing), adding).await;
        let failures = written.into_iter().filter_map(Result::err);
        let failures = failures.chain(added.err().map(Failure::aborted));
        let ended = match failures.min_by_key(|it| !matches!(it, Failure::Refused(_))) {
            None => self.decide(producer).await,
            Some(failure) => Err(failure),
        };
        let taken = began.elapsed();
        match &ended {
            Ok(next) => self.producer = Some(*next),
            Err(Failure::InDoubt(_)) => {}
            Err(_) => self.producer = self.abort(producer).await,
        }
        self.adapt_timeout(taken, ended.is_ok());
        ended.map(drop)
    }

    async fn init(&self) -> Result<Producer, Error> {
        let (timeout_ms, context) = (self.timeout.as_millis() as i32, self.context(TIMEOUT_MAX));
        transactions::init_as(&self.shared, &self.id, NO_PRODUCER, timeout_ms, &context).await
    }

    async fn write(
        &self,
        producer: Producer,
        topic: &TopicName,
        mut writes: &[&Write],
        context: &CallContext,
    ) -> Result<(), Failure> {
        let (shared, image) = (&*self.shared, self.shared.feed.image());
        let known = image.topic(topic.as_str());
        let known = known.ok_or_else(|| Failure::Refused(unknown_topic(topic)))?;
        let mut options = proto::ProduceRequest {
            topic: topic.to_string(),
            producer_token: Token::new(producer, self.id.clone(), [&**known]).to_bytes(),
            ..Default::default()
        };
        while !writes.is_empty() {
            options.request_number += 1;
            let (mut message, mut count) = (options.encode_to_vec(), 0);
            while let Some((write, later)) = writes.split_first()
                && (count == 0
                    || count + write.count <= RECORDS_MAX
                        && message.len() + write.encoded.len() <= REQUEST_BYTES_MAX)
            {
                message.extend_from_slice(&write.encoded);
                (count, writes) = (count + write.count, later);
            }
            let produced = async {
                let request = request::read(Bytes::from(message).into())?;
                let request = ProduceRequest { is_own: true, ..request };
                let plan = plan::plan(shared, request, context, Ahead::Nothing).await?;
                delivery::deliver(shared, plan, context, None, None).await
            };
            options.producer_token = produced.await.map_err(Failure::of_write)?.producer_token;
        }
        Ok(())
    }

    async fn decide(&self, producer: Producer) -> Result<Producer, Failure> {
        let (context, commit) = (self.context(DECISION_WAIT_MAX), TransactionResult::Commit);
        loop {
            match transactions::decide(&self.shared, &self.id, producer, commit, &context).await {
                Ok(next) => return Ok(next),
                Err(error) if is_aborted(&error) => return Err(Failure::aborted(error)),
                Err(error) if passes(&error) && context.deadline.remaining() > DECISION_PAUSE => {
                    sleep(DECISION_PAUSE).await;
                }
                Err(error) => return Err(Failure::InDoubt(error)),
            }
        }
    }

    async fn abort(&self, producer: Producer) -> Option<Producer> {
        let (context, abort) = (self.context(TIMEOUT_MIN), TransactionResult::Abort);
        transactions::decide(&self.shared, &self.id, producer, abort, &context).await.ok()
    }

    /// Only a new producer can have another timeout.
    fn adapt_timeout(&mut self, taken: Duration, is_committed: bool) {
        let timeout = match is_committed {
            true if taken < TIMEOUT_MIN / 2 => TIMEOUT_MIN,
            false if taken >= self.timeout => TIMEOUT_MAX.min(2 * self.timeout),
            _ => self.timeout,
        };
        if std::mem::replace(&mut self.timeout, timeout) != timeout {
            self.producer = None;
        }
    }

    fn context(&self, time: Duration) -> CallContext {
        CallContext::new(Arc::clone(&self.caller), Deadline::at(Instant::now() + time))
    }
}

impl Failure {
    fn of_write(error: Error) -> Self {
        match Self::aborted(error) {
            Self::Aborted(error) if !error.retriable => Self::Refused(error),
            passing => passing,
        }
    }

    /// The next transaction has another epoch, so what was wrong with this one passes too.
    fn aborted(error: Error) -> Self {
        let is_about_producer = matches!(
            error.code,
            ErrorCode::ProducerFenced
                | ErrorCode::OutOfOrderSequenceNumber
                | ErrorCode::UnknownProducerId
                | ErrorCode::UnknownTopicId
        );
        let retriable = passes(&error) || is_aborted(&error) || is_about_producer;
        Self::Aborted(Error { retriable, ..error })
    }
}

fn passes(error: &Error) -> bool {
    error.retriable || error.is_setback(&[Setback::Away, Setback::Silent])
}

fn is_aborted(error: &Error) -> bool {
    matches!(error.code, ErrorCode::TransactionAbortable | ErrorCode::InvalidTxnState)
}
