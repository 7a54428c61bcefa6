//! Reading from several brokers at once as if they were one.
//!
//! ```text
//!  reader ──► gathering ──► session (one for each broker, shared by all readers) ──► link ──► broker
//!                ▲  │         reads:   what a partition has now
//!                │  ▼         watches: one at the end of each idle partition
//!                kept ◄────── records that arrive for nobody
//! ```
//!
//! Readers wait here and not at the brokers. A fetch reads the partitions that may have records, and joins the watches of the others. So an
//! idle partition costs a broker the same for any number of readers, and no read is ever cancelled.
//!
//! Records that a reader does not take are kept for a moment. The next fetch from their offset asks the broker only for what follows them.

mod calls;
mod gathering;
mod inbox;
mod kept;
mod link;
mod resting;
mod route;
mod session;

use thalweg_kafka::fetch::{AnswerMemory, FetchMemory};
use thalweg_types::TopicId;
use tokio::time::Instant;

use super::reads::Reads;
use crate::calls::{FetchCall, FetchedPartition};
pub(super) use calls::fetch_once;
use gathering::{Gathering, Restart};
pub(super) use kept::Kept;
pub use kept::Origin;
pub(super) use link::{Link, Way};
pub use resting::Resting;
pub(super) use session::LinkSession;

/// Where the records of a fetch are counted.
#[derive(Clone, Copy)]
pub(super) enum Counted<'a> {
    Nowhere,
    /// Until the fetch returns.
    WhileGathered(&'a FetchMemory),
    /// Until their last slices are dropped. This is for Kafka's clients.
    UntilSent(&'a FetchMemory),
}

/// `topic_ids` belong to the partitions of the call.
pub(super) async fn fetch(
    reads: &Reads,
    mut call: FetchCall,
    topic_ids: Vec<Option<TopicId>>,
    counted: Counted<'_>,
) -> Vec<FetchedPartition> {
    let (memory, is_for_kafka) = match counted {
        Counted::Nowhere => (None, false),
        Counted::WhileGathered(memory) => (Some(memory), false),
        Counted::UntilSent(memory) => (Some(memory), true),
    };
    let until = Instant::now() + call.bounds.max_wait;
    let mut bytes_max = memory.map_or(usize::MAX, FetchMemory::allowance);
    let mut leased = (AnswerMemory::default(), 0);
    loop {
        call.bounds.max_bytes = call.bounds.max_bytes.min(bytes_max).max(1);
        call.bounds.min_bytes = call.bounds.min_bytes.min(call.bounds.max_bytes);
        let mut gathering =
            Gathering::new(reads, &call, &topic_ids, memory, std::mem::take(&mut leased));
        let Err(restart) = gathering.run(until).await else {
            return gathering.finish(is_for_kafka);
        };
        // Its records are kept, and the next attempt finds them.
        drop(gathering);
        match restart {
            Restart::Moved => {}
            Restart::AtLeaders => call.rack.clear(),
            Restart::WithMemory(memory, bytes) => {
                (leased, bytes_max) = ((memory.take(bytes).await, bytes), bytes);
            }
        }
    }
}
