//! Sending records.
//!
//! ```text
//!  the caller's task                            the sender's task                 a connection's task
//!  codecs ─► interceptors ─► partition ─► batch ─► numbers, compression ─► request ─► leader
//!                                           ▲                                           │
//!  Delivery ◄───────────────────────────────┴── retry, or the end of the batch ◄────────┘
//! ```
//!
//! `thalweg_client_core::producer` makes all decisions, under one lock. The modules here drive it.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use thalweg_types::TopicPartition;

use crate::{Error, ErrorKind, Operation, Outgoing, Topic};

mod admit;
mod builder;
mod burst;
mod coordinator;
mod delivery;
mod encode;
mod hooks;
mod invalid;
mod request;
mod sender;
mod settings;
mod shared;
mod transaction;
mod unsent;

pub use builder::ProducerBuilder;
pub use burst::Burst;
pub use delivery::{Delivery, Receipt};
pub use hooks::{Choice, Encoded, Interceptor, Layout, Partitioner, Sent};
use shared::Shared;
pub use transaction::Transaction;
pub use unsent::Unsent;

/// Sends records in batches. Cheap to clone, and clones share their batches.
///
/// With the default settings, a partition gets the records once, and in the order in which `send` accepted them. If the last clone is dropped without
/// [`close`](Self::close), the records are still sent in the background, and failures are logged.
///
/// A record goes to the partition that it names, or else to the one that the murmur2 hash of its key selects, as in Java. Records
/// without a key fill one batch, and then another partition is drawn; a partition with a shorter queue is more likely to be drawn.
///
/// A batch is sent when it reaches `batch.size` or has waited for `linger.ms`. Its buffer grows as it fills and counts against
/// `buffer.memory`; spare buffers take up to a quarter more. Compression runs in one task for each producer, so use several producers
/// if one core cannot keep up. A producer remembers every topic that it has written to.
#[derive(Clone)]
pub struct Producer(Arc<Handle>);

/// The sender keeps [`Shared`] alive, so this wrapper detects when the last clone is dropped.
struct Handle(Arc<Shared>);

impl Producer {
    /// Puts a record into a batch. The [`Delivery`] tells when the leader has acknowledged it.
    ///
    /// It waits only for memory and for a new topic's metadata, at most `max.block.ms`. If the future is dropped before it ends, the
    /// record is not sent.
    ///
    /// # Errors
    /// If the record cannot be encoded, is too large, or has no topic or partition to go to; if the memory stays full; if the producer
    /// is closed or has a `transactional.id`. The record was not sent then.
    pub fn send<K: 'static, V: 'static>(
        &self,
        record: Outgoing<'_, K, V>,
    ) -> impl Future<Output = Result<Delivery, Error>> {
        self.shared().send(record, Scope::Plain)
    }

    /// As [`send`](Self::send), but never waits.
    ///
    /// # Errors
    /// Also [`ErrorKind::MemoryFull`] at once, and [`ErrorKind::NotReady`] until the topic's metadata has arrived. Call
    /// [`partition_count`](Self::partition_count) first to wait for that.
    pub fn try_send<K: 'static, V: 'static>(
        &self,
        record: Outgoing<'_, K, V>,
    ) -> Result<Delivery, Error> {
        self.shared().try_send(&record, Scope::Plain)
    }

    /// Begins a run of records that takes the producer's lock only when a batch opens or fills.
    pub fn burst(&self) -> Burst<'_> {
        Burst::new(self.shared(), Scope::Plain)
    }

    /// Begins a transaction. If a clone has one open, this waits for its end, at most `max.block.ms`.
    ///
    /// # Errors
    /// Without a `transactional.id`; if a newer producer with that id has fenced this one; if the last transaction cannot be ended.
    pub async fn begin(&self) -> Result<Transaction<'_>, Error> {
        Box::pin(Transaction::begin(self.shared())).await
    }

    /// The number of partitions of a topic. Waits for its metadata, at most `max.block.ms`.
    ///
    /// # Errors
    /// If the topic does not exist by then, or the user may not use it.
    pub async fn partition_count<K, V>(&self, topic: &Topic<K, V>) -> Result<usize, Error> {
        Box::pin(self.shared().await_topic(topic.name())).await
    }

    /// Sends all batches without lingering, and waits until every earlier record has ended and its callback has run.
    ///
    /// # Errors
    /// If one of these records fails, or if an earlier one failed and neither its delivery nor a flush has reported that.
    pub async fn flush(&self) -> Result<(), Error> {
        self.shared().flush().await.map_err(|unsent| unsent.first_error)
    }

    /// With `on.failure=hold`, lets a partition take records again after a failure.
    pub fn resume(&self, partition: &TopicPartition) {
        self.shared().state.lock().accumulator.resume(partition);
    }

    /// Refuses further records, also from clones, and flushes. Records that have not ended `within` this time are given up.
    ///
    /// # Errors
    /// As [`flush`](Self::flush), with the number of records.
    pub async fn close(self, within: Duration) -> Result<(), Unsent> {
        Box::pin(self.shared().close(within)).await
    }

    fn shared(&self) -> &Arc<Shared> {
        &self.0.0
    }
}

/// Where a record is sent from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Scope {
    Plain,
    Transaction,
}

fn error(kind: ErrorKind, message: impl Into<Arc<str>>) -> Error {
    Error::new(Operation::Produce, kind, message)
}

impl Drop for Handle {
    fn drop(&mut self) {
        self.0.refuse_further_records();
    }
}

impl fmt::Debug for Producer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Producer")
            .field("settings", &self.shared().settings)
            .finish_non_exhaustive()
    }
}
