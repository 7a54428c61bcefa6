//! What the callers and the sender of one producer share, and how a producer is flushed and closed.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_client_core::producer::{Accumulator, Memory, Rules, TopicKey};
use thalweg_types::{TopicName, TransactionProtocol};
use tokio::sync::Notify;

use super::coordinator::CoordinatorSession;
use super::delivery::Ticket;
use super::settings::ProducerSettings;
use super::unsent::Failures;
use super::{Interceptor, Partitioner, ProducerBuilder, Unsent, error};
use crate::cluster::{Cluster, Metadata, Tracked, random};
use crate::{Error, ErrorKind};

pub(super) struct Shared {
    pub(super) cluster: Cluster,
    pub(super) settings: ProducerSettings,
    pub(super) interceptors: Vec<Arc<dyn Interceptor>>,
    pub(super) partitioner: Option<Arc<dyn Partitioner>>,
    pub(super) state: Mutex<State>,
    /// Wakes the sender.
    pub(super) work: Notify,
    /// The sender was woken, and may need the caller's thread to run.
    pub(super) should_yield: AtomicBool,
    /// Memory has returned, or the producer has closed.
    pub(super) room: Arc<Notify>,
    /// The sender has handled a response, or has stopped.
    pub(super) answered: Notify,
    /// Held from the beginning of a transaction to its end.
    pub(super) turn: Arc<tokio::sync::Mutex<()>>,
    /// Held during a call to the coordinator.
    pub(super) session: tokio::sync::Mutex<CoordinatorSession>,
}

pub(super) struct State {
    pub(super) accumulator: Accumulator<Arc<Ticket>, Error>,
    /// Every topic that was sent to, with or without metadata.
    pub(super) topics: BTreeMap<TopicName, Tracked>,
    /// Saves the lookup for the next record.
    pub(super) last_topic: Option<(TopicName, TopicKey)>,
    /// The batches whose deliveries the sender is ending now.
    pub(super) ending: Vec<Arc<Ticket>>,
    pub(super) failures: Failures,
    pub(super) transaction: Option<OpenTransaction>,
    pub(super) is_closed: bool,
    pub(super) is_sender_gone: bool,
}

pub(super) struct OpenTransaction {
    pub(super) protocol: TransactionProtocol,
    /// The cluster may know of it.
    pub(super) is_used: bool,
    /// Why it can only be aborted.
    pub(super) failure: Option<Error>,
}

impl Shared {
    pub(super) fn new(builder: ProducerBuilder, rules: Rules) -> Self {
        let ProducerBuilder { cluster, settings, interceptors, partitioner } = builder;
        let room = Arc::new(Notify::new());
        let waiting = Arc::clone(&room);
        let memory =
            Memory::new(settings.memory_bytes, rules.batch_bytes, move || waiting.notify_waiters());
        let state = State {
            accumulator: Accumulator::new(rules, memory, random()),
            topics: BTreeMap::new(),
            last_topic: None,
            ending: Vec::new(),
            failures: Failures::default(),
            transaction: None,
            is_closed: false,
            is_sender_gone: false,
        };
        Self {
            cluster,
            settings,
            interceptors,
            partitioner,
            state: Mutex::new(state),
            work: Notify::new(),
            should_yield: AtomicBool::new(false),
            room,
            answered: Notify::new(),
            turn: Arc::default(),
            session: tokio::sync::Mutex::default(),
        }
    }

    pub(super) async fn flush(&self) -> Result<(), Unsent> {
        let tickets: Vec<_> = {
            let mut state = self.state.lock();
            state.accumulator.hurry();
            // One that has ended may be listed for a moment longer, and its failure may be reported already.
            let ending = state.ending.iter().filter(|ticket| !ticket.has_ended());
            ending.chain(state.accumulator.tickets()).cloned().collect()
        };
        self.work.notify_one();
        for ticket in &tickets {
            ticket.ended().await;
        }
        self.state.lock().failures.report(&tickets)
    }

    pub(super) async fn close(&self, within: Duration) -> Result<(), Unsent> {
        self.refuse_further_records();
        let mut flushing = pin!(self.flush());
        let mut flushed = None;
        let _ = tokio::time::timeout(within, async {
            flushed = Some(flushing.as_mut().await);
            // A dropped transaction may still be aborting.
            drop(self.turn.lock().await);
        })
        .await;
        if let Some(result) = flushed {
            return result;
        }
        let message = format!("the producer was closed after waiting {} ms", within.as_millis());
        self.state.lock().accumulator.give_up(None, &error(ErrorKind::Closed, message));
        self.work.notify_one();
        flushing.await
    }

    /// The sender ends when the present records have.
    pub(super) fn refuse_further_records(&self) {
        let mut state = self.state.lock();
        state.is_closed = true;
        state.accumulator.hurry();
        drop(state);
        self.work.notify_one();
        self.room.notify_waiters();
    }
}

impl State {
    /// Takes over the leaders of all topics. A topic that the cluster no longer describes keeps them: they will say what is wrong.
    pub(super) fn adopt(&mut self, metadata: &Metadata) {
        for name in self.topics.keys() {
            if let Some(topic) = metadata.topic(name.as_str()) {
                self.accumulator.set_leaders(name, topic.partitions.iter().map(|it| it.leader));
            }
        }
    }
}
