//! Listeners: the client polls, runs the user's work, retries and commits.
//!
//! ```text
//!   member ── fetches ──► KeyOrder of each partition ──► workers ──► finished ──► commit
//!                                   ▲                       │
//!                                   └─── retry in place ────┼──► retry topic, dead-letter topic
//! ```

mod forward;
mod ledger;
mod member;
mod queue;
mod retry;
mod running;
#[cfg(feature = "sqlite")]
mod sqlite;
mod work;

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use thalweg_client_core::key_order::Order;
use thalweg_client_core::membership::Subscription;
use thalweg_types::TopicName;

use crate::consumer::await_topics;
use crate::consumer::coordinator::group_id;
use crate::consumer::settings::ConsumerSettings;
use crate::consumer::shared::{RunningConsumer, Source};
use crate::settings::{Table as _, invalid, trim};
use crate::{Client, Error, Record, Topic};
use forward::Forwarder;
use ledger::Books;
pub use ledger::{Claim, Ledger};
pub use retry::Retry;
pub use running::{Figures, Running};
#[cfg(feature = "sqlite")]
pub use sqlite::{SqliteLedger, SqliteTransaction};
pub use work::{Acknowledgment, WorkError};
use work::{Plan, Run, Work};

/// Each member has connections and a budget of memory of its own.
const MEMBERS_MAX: usize = 1_000;
const WORKERS_MAX: usize = 100_000;

/// The settings of a listener. One of [`each`](Self::each), [`batches`](Self::batches), [`each_manual`](Self::each_manual) and
/// [`each_in`](Self::each_in) starts it.
///
/// Work may take any time without the member leaving its group. When a partition is revoked, its running work gets 10 seconds, or half
/// of `max.poll.interval.ms` if that is less, and is then cancelled at its next `await`. Work on a lost partition is cancelled at once.
/// The partition's next owner processes these records again.
///
/// A listener copies each record, so a record that waits does not keep its batch in memory. With the feature `opentelemetry`, work on a
/// single record runs in that record's trace.
#[must_use]
pub struct ListenerBuilder<K, V> {
    topic: Topic<K, V>,
    options: Options,
}

/// When finished records are committed. In every mode they are also committed before a partition is given up.
///
/// Every mode except `Time` also commits every `auto.commit.interval.ms`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ack {
    /// After each record, before further work begins. A crash repeats at most one record for each worker.
    Record,
    /// After `max.poll.records` records, and whenever the workers fall idle. The default.
    Batch,
    /// At this interval.
    Time(Duration),
    /// After so many records, or after `auto.commit.interval.ms`.
    Count(usize),
    /// A record is finished when its [`Acknowledgment`] is used. It is then committed as with `Batch`.
    Manual,
    /// Like `Manual`, but each acknowledgment is committed at once.
    ManualImmediate,
}

#[derive(Debug, Clone)]
struct Options {
    client: Client,
    group: String,
    is_queue: bool,
    settings: ConsumerSettings,
    members: usize,
    workers: usize,
    order: Order,
    ack: Option<Ack>,
    retry: Retry,
}

/// What the work gets.
#[derive(Clone)]
enum Form {
    Each,
    Batches,
    Manual,
    InLedger(Arc<dyn Books>),
}

impl Client {
    /// Begins a listener that works on the records of `topic` as a member of the consumer group `group`.
    pub fn listener<K, V>(&self, group: &str, topic: &Topic<K, V>) -> ListenerBuilder<K, V> {
        let options = Options {
            client: self.clone(),
            group: group.to_owned(),
            is_queue: false,
            settings: ConsumerSettings::default(),
            members: 1,
            workers: 1,
            order: Order::Partition,
            ack: None,
            retry: Retry::default(),
        };
        ListenerBuilder { topic: topic.clone(), options }
    }

    /// Begins a listener in a share group (KIP-932), where the brokers hand out single records to any member.
    ///
    /// Records have no order, unless the group has Thalweg's config `thalweg.share.order=key`. Their locks are renewed until their work ends,
    /// if the cluster can (KIP-1222).
    ///
    /// A queue supports only `each` and [`Order::Any`]. A member asks each leader for up to four records per worker. It renews their
    /// acquisition locks after a third of the lock duration, also while they wait for a worker, a retry or `resume`. If the cluster or
    /// the group allows no renewals, work must end within the lock duration. Work continues when its lock is lost, so a record can be
    /// processed twice.
    pub fn queue<K, V>(&self, group: &str, topic: &Topic<K, V>) -> ListenerBuilder<K, V> {
        let mut builder = self.listener(group, topic).workers(1, Order::Any).retry(Retry::server());
        builder.options.is_queue = true;
        builder
    }
}

impl<K, V> ListenerBuilder<K, V> {
    /// Changes one setting of the members, by its name for a Kafka consumer.
    ///
    /// # Errors
    /// If the name is unknown or the value is malformed.
    pub fn set(mut self, name: &str, value: &str) -> Result<Self, Error> {
        if trim(name) == "enable.auto.commit" {
            return Err(invalid(
                "a listener has no enable.auto.commit; choose when it commits with ack",
            ));
        }
        self.options.settings.set(name, value)?;
        Ok(self)
    }

    /// How many members join the group. The default is 1.
    ///
    /// With several members, `-0`, `-1` and so on are appended to a `group.instance.id`.
    pub fn concurrency(mut self, members: usize) -> Self {
        self.options.members = members;
        self
    }

    /// How many records each member works on at a time, and which must not run together. The default is 1, by partition.
    ///
    /// With [`Order::Key`] and [`Order::Any`], the listener commits the offset of the first unfinished record, and lists the finished
    /// records beyond it in the commit's metadata. The next listener skips those records, but other clients repeat them. While that
    /// list exceeds 3,072 bytes, only retries and the first unfinished record run.
    ///
    /// With these orders, a partition is read until 10,000 of its records are unfinished, or until they fill its share of half of
    /// `fetch.memory.bytes`. Only then does a failing key hold up other keys.
    pub fn workers(mut self, per_member: usize, order: Order) -> Self {
        (self.options.workers, self.options.order) = (per_member, order);
        self
    }

    /// When finished records are committed.
    pub fn ack(mut self, mode: Ack) -> Self {
        self.options.ack = Some(mode);
        self
    }

    /// What happens to a record whose work fails or panics.
    pub fn retry(mut self, retry: Retry) -> Self {
        self.options.retry = retry;
        self
    }
}

impl<K: Send + 'static, V: Send + 'static> ListenerBuilder<K, V> {
    /// Starts the listener. A record is finished when `work` returns `Ok`.
    ///
    /// # Errors
    /// If the choices contradict each other, if the topic does not exist, or if a retry or dead-letter topic cannot be created.
    pub async fn each<F, R>(self, work: F) -> Result<Running, Error>
    where
        F: Fn(Record<K, V>) -> R + Send + Sync + 'static,
        R: Future<Output = Result<(), WorkError>> + Send,
    {
        self.start(Form::Each, work, |context, input| {
            let (topic, work) = context;
            Box::pin(async move {
                for record in input.records {
                    work(topic.read(record).await?).await?;
                }
                Ok(())
            })
        })
        .await
    }

    /// Like [`each`](Self::each), with up to `max.poll.records` records of one partition at a time.
    ///
    /// If a batch fails, its records run again in batches of one, so that only the failing ones are retried.
    pub async fn batches<F, R>(self, work: F) -> Result<Running, Error>
    where
        F: Fn(Vec<Record<K, V>>) -> R + Send + Sync + 'static,
        R: Future<Output = Result<(), WorkError>> + Send,
    {
        self.start(Form::Batches, work, |context, input| {
            let (topic, work) = context;
            Box::pin(async move {
                let mut batch = Vec::with_capacity(input.records.len());
                for record in input.records {
                    batch.push(topic.read(record).await?);
                }
                work(batch).await
            })
        })
        .await
    }

    /// Like [`each`](Self::each), but a record is finished only when its acknowledgment is used, which may be after `work` has returned.
    ///
    /// With [`Order::Partition`] the next record starts when `work` returns. With [`Order::Key`] it waits for the acknowledgment.
    pub async fn each_manual<F, R>(self, work: F) -> Result<Running, Error>
    where
        F: Fn(Record<K, V>, Acknowledgment) -> R + Send + Sync + 'static,
        R: Future<Output = Result<(), WorkError>> + Send,
    {
        self.start(Form::Manual, work, |context, input| {
            let (topic, work) = context;
            Box::pin(async move {
                for (record, acknowledgment) in input.records.into_iter().zip(input.acknowledgment)
                {
                    work(topic.read(record).await?, acknowledgment).await?;
                }
                Ok(())
            })
        })
        .await
    }

    /// Like [`each`](Self::each), exactly once: `work` gets a transaction of the ledger's database, which also stores the position.
    ///
    /// Write `work` as `|transaction, record| Box::pin(async move { ... })`. The order must be by partition.
    ///
    /// Retry topics are not allowed. While no transaction can begin, the listener waits without using up retries.
    pub async fn each_in<L, F>(self, ledger: L, work: F) -> Result<Running, Error>
    where
        L: Ledger,
        F: for<'t> Fn(&'t mut L::Transaction, Record<K, V>) -> BoxFuture<'t, Result<(), WorkError>>
            + Send
            + Sync
            + 'static,
    {
        let ledger = Arc::new(ledger);
        self.start(Form::InLedger(Arc::clone(&ledger) as _), (ledger, work), |context, input| {
            let (topic, (ledger, work)) = context;
            Box::pin(async move {
                for (record, lease) in input.records.into_iter().zip(input.lease) {
                    let record = topic.read(record).await?;
                    let offset = record.offset;
                    let mut transaction = lease.begin(&**ledger, offset).await?;
                    work(&mut transaction, record).await?;
                    lease.commit(&**ledger, transaction, offset).await?;
                }
                Ok(())
            })
        })
        .await
    }

    async fn start<W: Send + Sync + 'static>(
        self,
        form: Form,
        work: W,
        run: Run<(Topic<K, V>, W)>,
    ) -> Result<Running, Error> {
        let name = self.topic.name().clone();
        let work = Box::new(work::Typed { context: (self.topic, work), run });
        Box::pin(self.options.start(name, form, work)).await
    }
}

impl Options {
    async fn start(
        self,
        topic: TopicName,
        form: Form,
        work: Box<dyn Work>,
    ) -> Result<Running, Error> {
        let (group, cluster) = (group_id(&self.group)?, &self.client.cluster);
        let is_manual = matches!(form, Form::Manual);
        let ack = self.ack.unwrap_or(if is_manual { Ack::Manual } else { Ack::Batch });
        self.check(&form, ack).map_err(invalid)?;
        if self.is_queue {
            queue::check_support(cluster).await?;
        }
        let mut topics = BTreeSet::from([topic.clone()]);
        let tracked = await_topics(cluster, &topics, self.settings.creates_topics).await?;
        let forwarder = Forwarder::start(&self.client, &group, &topic, &self.retry).await?;
        let from_start: BTreeSet<_> =
            forwarder.iter().flat_map(Forwarder::retry_topics).cloned().collect();
        topics.extend(from_start.iter().cloned());
        let terms =
            self.settings.terms(cluster.settings(), group.clone(), Subscription::Topics(topics))?;

        // Half of the memory is for fetched batches, and half for the records that wait for a worker.
        let settings =
            ConsumerSettings { memory_bytes: self.settings.memory_bytes / 2, ..self.settings };
        let Self { workers, order, retry, .. } = self;
        let plan = Plan {
            group,
            settings,
            workers,
            order,
            ack,
            retry,
            form,
            work,
            forwarder,
            board: Default::default(),
        };
        let (plan, tracked) = (Arc::new(plan), Arc::new(tracked));
        let start_member = |index| {
            let plan = Arc::clone(&plan);
            if self.is_queue {
                return tokio::spawn(queue::run(
                    plan,
                    cluster.clone(),
                    topic.clone(),
                    Arc::clone(&tracked),
                ));
            }
            let (mut settings, mut terms) = (plan.settings.clone(), terms.clone());
            if let Some(instance) = settings.instance_id.as_mut().filter(|_| self.members > 1) {
                *instance = format!("{instance}-{index}");
                terms.instance = Some(instance.as_str().into());
            }
            let source = Source::Group {
                terms: Box::new(terms),
                is_polled: false,
                from_start: from_start.clone(),
            };
            let session =
                RunningConsumer::start(cluster.clone(), settings, Some(plan.group.clone()), source);
            tokio::spawn(member::run(plan, session))
        };
        let members = (0..self.members).map(start_member).collect();
        Ok(Running::new(plan, members))
    }

    fn check(&self, form: &Form, ack: Ack) -> Result<(), String> {
        if !(1..=MEMBERS_MAX).contains(&self.members) || !(1..=WORKERS_MAX).contains(&self.workers)
        {
            return Err(format!(
                "a listener needs 1 to {MEMBERS_MAX} members, each with 1 to {WORKERS_MAX} workers"
            ));
        }
        let has_topics = self.retry.has_topics();
        let has_ledger = matches!(form, Form::InLedger(_));
        let conflicts = [
            (
                ack == Ack::Count(0) || ack == Ack::Time(Duration::ZERO),
                "the count or time of an ack mode must not be zero",
            ),
            (
                matches!(ack, Ack::Manual | Ack::ManualImmediate) != matches!(form, Form::Manual),
                "the manual ack modes go with each_manual, and only they do",
            ),
            (
                has_topics && self.order == Order::Key,
                "retry topics would break the order by key; retry in place",
            ),
            (has_ledger && self.order != Order::Partition, "a ledger needs the order by partition"),
            (
                has_ledger && has_topics,
                "retry topics could apply a record twice; with a ledger, retry in place",
            ),
            (
                !self.is_queue && self.retry.is_by_server(),
                "only a queue can leave retries to the server",
            ),
            (
                self.is_queue && has_topics,
                "a queue has no retry topics; retry in place or on the server",
            ),
            (
                self.is_queue && self.order != Order::Any,
                "a queue has no order of its own; use Order::Any, and the group config thalweg.share.order=key",
            ),
            (self.is_queue && !matches!(form, Form::Each), "a queue works with each only"),
            (
                self.is_queue && self.ack.is_some(),
                "a queue has no ack modes; it acknowledges every record",
            ),
        ];
        conflicts.iter().find(|(holds, _)| *holds).map_or(Ok(()), |(_, why)| Err((*why).to_owned()))
    }
}

impl<K, V> fmt::Debug for ListenerBuilder<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ListenerBuilder")
            .field("topic", &self.topic)
            .field("options", &self.options)
            .finish()
    }
}
