//! Asks the coordinator where newly assigned partitions start. Meanwhile the session keeps delivering its other partitions.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use thalweg_routes::{OffsetQuery, Position};
use thalweg_rpc::{CallContext, Deadline, Error};
use thalweg_types::{ErrorCode, LeaderEpoch, Offset, TopicPartition};
use tokio::time::{Instant, sleep};

use super::options::{Options, Reset};
use crate::consumer::reader::{Start, Track};
use crate::convert;
use crate::convert::Name;
use crate::groups::abandoned::Abandoned;
use crate::groups::offsets::{self, Starts, TopicIds};
use crate::shared::Shared;

/// Pause before the coordinator is asked again.
const PAUSE: Duration = Duration::from_millis(100);
const COMMITTED_WAIT_MAX: Duration = Duration::from_secs(30);

pub(super) struct Assigned {
    shared: Arc<Shared>,
    options: Arc<Options>,
    /// Each with where it starts if it has no committed offset.
    waiting: BTreeMap<Name, Reset>,
    asking: Option<BoxFuture<'static, Result<(Starts, TopicIds), Error>>>,
    pause: Duration,
    /// The notes of the starting offsets that were found, until their partitions are read.
    pub(super) abandoned: BTreeMap<Name, Abandoned>,
}

impl Assigned {
    pub(super) fn new(shared: Arc<Shared>, options: Arc<Options>) -> Self {
        let (waiting, abandoned) = Default::default();
        Self { shared, options, waiting, asking: None, pause: Duration::ZERO, abandoned }
    }

    pub(super) fn add(&mut self, names: impl IntoIterator<Item = Name>, reset: Reset) {
        self.waiting.extend(names.into_iter().map(|name| (name, reset)));
        // An answer from before a partition was lost and assigned again would be outdated.
        (self.asking, self.pause) = (None, Duration::ZERO);
    }

    pub(super) fn retain(&mut self, is_kept: impl Fn(&Name) -> bool) {
        self.waiting.retain(|name, _| is_kept(name));
        self.abandoned.retain(|name, _| is_kept(name));
    }

    /// Waits for the next partitions to read. Never resolves while none waits. The future may be dropped.
    pub(super) async fn next(&mut self) -> Result<Vec<(TopicPartition, Track)>, Error> {
        while !self.waiting.is_empty() {
            let asking = self.asking.take().unwrap_or_else(|| self.ask());
            let answer = self.asking.insert(asking).await;
            (self.asking, self.pause) = (None, PAUSE);
            let tracks = match answer {
                Ok((starts, ids)) => self.take(starts, &ids)?,
                Err(error) if passes(&error) => continue,
                Err(error) => return Err(error),
            };
            if !tracks.is_empty() {
                return Ok(tracks);
            }
        }
        std::future::pending().await
    }

    fn ask(&self) -> BoxFuture<'static, Result<(Starts, TopicIds), Error>> {
        let (shared, options, pause) =
            (Arc::clone(&self.shared), Arc::clone(&self.options), self.pause);
        let mut names: Vec<Name> = self.waiting.keys().cloned().collect();
        async move {
            if !pause.is_zero() {
                sleep(pause).await;
            }
            // A topic that stays deleted is taken from the member by the coordinator.
            let (image, mut ids) = (shared.feed.image(), TopicIds::default());
            names.retain(|(topic, _)| {
                image.topic(topic).map(|it| ids.0.insert(topic.clone(), it.id)).is_some()
            });
            if names.is_empty() {
                return Ok((Starts::default(), ids));
            }
            let deadline = Deadline::at(Instant::now() + COMMITTED_WAIT_MAX);
            let context = CallContext::new(Arc::clone(&options.client.caller), deadline);
            // The previous owner's transaction may be about to commit a later offset: such a partition is asked for again.
            Ok((
                offsets::starts(&shared, &options.group, Some(names), &ids, true, &context).await?,
                ids,
            ))
        }
        .boxed()
    }

    fn take(
        &mut self,
        Starts { kept, added }: Starts,
        ids: &TopicIds,
    ) -> Result<Vec<(TopicPartition, Track)>, Error> {
        let mut tracks = Vec::new();
        for (name, kept) in kept.into_iter().filter(|(_, kept)| !kept.as_ref().is_err_and(passes)) {
            let Some(reset) = self.waiting.remove(&name) else { continue };
            let kept = kept?;
            let note = kept.as_ref().and_then(|it| Abandoned::parse(&it.metadata));
            self.abandoned.extend(note.map(|note| (name.clone(), note)));
            let start = match (kept, reset) {
                // Nobody has noted how far tombstones were erased when the group began.
                (Some(it), _) => Start::At(Position {
                    offset: Offset(it.offset),
                    epoch: LeaderEpoch(it.leader_epoch),
                    erased_to: Offset::ZERO,
                }),
                // The group is owed all its records, so it is told of those that are gone.
                (None, Reset::Earliest | Reset::Latest) if added.contains(&name) => {
                    Start::At(Position::at(Offset::ZERO))
                }
                (None, Reset::Earliest) => Start::Query(OffsetQuery::Earliest),
                (None, Reset::Latest) => Start::Query(OffsetQuery::Latest),
                (None, Reset::Refuse) => {
                    return Err(self.options.refusal(format_args!("{}-{}", name.0, name.1)));
                }
            };
            let track = Track::new(ids.0.get(&name.0).copied(), start, usize::MAX);
            let (topic, partition) = (convert::topic_name(&name.0)?, convert::partition(name.1)?);
            tracks.push((TopicPartition { topic, partition }, track));
        }
        Ok(tracks)
    }
}

fn passes(error: &Error) -> bool {
    error.retriable || error.code == ErrorCode::RequestTimedOut
}
