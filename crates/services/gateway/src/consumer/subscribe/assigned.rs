//! Finds the starting offset of newly assigned partitions, and a new offset for partitions whose position is out of range.
//!
//! Meanwhile the session keeps delivering its other partitions, so a partition without a leader delays only itself.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::BoxStream;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use thalweg_routes::{OffsetQuery, is_about_leader};
use thalweg_rpc::{CallContext, Deadline, Error};
use thalweg_types::ErrorCode;
use tokio::time::{Instant, sleep_until};

use super::options::{Options, Reset};
use crate::convert;
use crate::convert::Name;
use crate::groups::offsets;
use crate::groups::offsets::{Kept, Starts};
use crate::shared::Shared;

/// Pause before failed lookups are retried.
const PAUSE: Duration = Duration::from_millis(100);
/// Partitions whose ends are asked for at the same time. Brokers answer at once, but those without a leader keep their place for seconds.
const LOOKS_IN_FLIGHT_MAX: usize = 256;
/// Most positions returned at a time.
const FOUND_MAX: usize = 1_000;
const COMMITTED_WAIT_MAX: Duration = Duration::from_secs(30);

/// A position to read from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Found {
    pub(super) name: Name,
    pub(super) offset: i64,
    /// Whether the offset is the end of the log. The end moves, so a later lookup would find a different offset.
    pub(super) is_end: bool,
}

type Looks = BoxStream<'static, Vec<Result<Found, Error>>>;

pub(super) struct Search {
    shared: Arc<Shared>,
    options: Arc<Options>,
    /// Newly assigned partitions. They start at the committed offset, or else where the client's reset policy says. In an added
    /// partition, the latest offset is the first one.
    assigned: BTreeSet<Name>,
    /// Partitions whose position is out of range. Only the client's reset policy applies to them, not the committed offset.
    astray: BTreeSet<Name>,
    looks: Option<Looks>,
    /// The earliest time for the next lookup.
    look_at: Instant,
}

impl Search {
    pub(super) fn new(shared: Arc<Shared>, options: Arc<Options>) -> Self {
        Self {
            shared,
            options,
            assigned: BTreeSet::new(),
            astray: BTreeSet::new(),
            looks: None,
            look_at: Instant::now(),
        }
    }

    /// Looks for the beginnings of new partitions.
    pub(super) fn begin(&mut self, names: BTreeSet<Name>) {
        self.assigned.extend(names);
        self.start_over();
    }

    /// Looks for another position, because the partition's current one is out of range.
    pub(super) fn replace(&mut self, name: Name) {
        self.astray.insert(name);
        self.start_over();
    }

    /// Drops the lookups in progress: a result from before a partition was lost and assigned again would be outdated.
    fn start_over(&mut self) {
        (self.looks, self.look_at) = (None, Instant::now());
    }

    pub(super) fn is_replacing(&self, name: &Name) -> bool {
        self.astray.contains(name)
    }

    /// Stops looking for a replacement, because the client has chosen a position itself.
    pub(super) fn keep(&mut self, name: &Name) {
        self.astray.remove(name);
    }

    /// Stops looking for the partition's position. Returns whether it was being looked for.
    pub(super) fn forget(&mut self, name: &Name) -> bool {
        self.assigned.remove(name) || self.astray.remove(name)
    }

    pub(super) fn clear(&mut self) {
        self.assigned.clear();
        self.astray.clear();
    }

    /// Waits for the next positions. Never resolves while none is needed. The future may be dropped at any time.
    pub(super) async fn found(&mut self) -> Result<Vec<Found>, Error> {
        if self.assigned.is_empty() && self.astray.is_empty() {
            return std::future::pending().await;
        }
        loop {
            let looks = match &mut self.looks {
                Some(looks) => looks,
                None => {
                    sleep_until(self.look_at).await;
                    let looks = self.look();
                    self.looks.insert(looks)
                }
            };
            let Some(answers) = looks.next().await else {
                (self.looks, self.look_at) = (None, Instant::now() + PAUSE);
                continue;
            };
            let mut found = Vec::new();
            for answer in answers {
                match answer {
                    Ok(one) if self.forget(&one.name) => found.push(one),
                    Ok(_) => {}
                    // A topic that is deleted is taken from the member by the coordinator.
                    Err(error) if error.retriable || is_about_leader(&error) => {}
                    Err(error) => return Err(error),
                }
            }
            if !found.is_empty() {
                return Ok(found);
            }
        }
    }

    /// Starts one lookup for every partition that needs a position.
    fn look(&self) -> Looks {
        let (shared, options) = (Arc::clone(&self.shared), Arc::clone(&self.options));
        let assigned: Vec<Name> = self.assigned.iter().cloned().collect();
        let astray: Vec<Name> = self.astray.iter().cloned().collect();
        let looks = async move {
            let mut starts = Starts::default();
            if !assigned.is_empty() {
                let deadline = Deadline::at(Instant::now() + COMMITTED_WAIT_MAX);
                let context = CallContext::new(Arc::clone(&options.client.caller), deadline);
                let wanted = Some(assigned);
                // The previous owner's transaction may be about to commit a later offset: such a partition is looked for again.
                starts = offsets::starts(&shared, &options.group, wanted, true, &context).await?;
            }
            let Starts { mut kept, added } = starts;
            kept.extend(astray.into_iter().map(|name| (name, Ok(None))));
            let look = move |(name, kept)| {
                let (shared, options) = (Arc::clone(&shared), Arc::clone(&options));
                let reset = match options.reset {
                    Reset::Latest if added.contains(&name) => Reset::Earliest,
                    reset => reset,
                };
                async move { find(&shared, &options, name, kept, reset).await }
            };
            Ok::<_, Error>(stream::iter(kept).map(look).buffer_unordered(LOOKS_IN_FLIGHT_MAX))
        };
        stream::once(looks).try_flatten().ready_chunks(FOUND_MAX).boxed()
    }
}

/// The committed offset, or the end of the log that `reset` names.
async fn find(
    shared: &Shared,
    options: &Options,
    name: Name,
    kept: Kept,
    reset: Reset,
) -> Result<Found, Error> {
    if let Some(position) = kept? {
        return Ok(Found { name, offset: position.offset, is_end: false });
    }
    let at = match reset {
        Reset::Earliest => OffsetQuery::Earliest,
        Reset::Latest => OffsetQuery::Latest,
        Reset::Refuse => {
            let (topic, partition) = name;
            let message = format!(
                "group {:?} has no valid offset for {topic}-{partition}, and offset_reset is \
                 OFFSET_RESET_NONE",
                convert::shown(&options.group)
            );
            return Err(Error::new(ErrorCode::OffsetOutOfRange, message).not_applied());
        }
    };
    let (topic, partition) = (convert::topic_name(&name.0)?, convert::partition(name.1)?);
    // With read_committed the end is the last stable offset, so a transaction that is open now will be read whole.
    let listed = shared.broker.list_offset(topic, partition, at, options.isolation).await?;
    let offset = listed.map_or(0, |listed| listed.offset.0);
    Ok(Found { name, offset, is_end: reset == Reset::Latest })
}
