//! Repairs a replica in which the scrubber has found damage (D3).
//!
//! 1. Each damaged range is fetched from another replica, in-sync ones first, and the segment is rewritten.
//! 2. If an undamaged in-sync replica has the range but cannot supply it, this replica becomes suspect and is copied again as a whole.
//!    That happens if the two are compacted too differently.
//! 3. Otherwise this replica is the best there is. It serves what is whole and keeps trying, until an operator accepts the loss.

pub(super) mod peers;
mod report;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_metadata_core::Image;
use thalweg_metadata_feed::Feed;
use thalweg_rpc::Dialer;
use thalweg_rpc::Error;
use thalweg_storage::{DamagedRange, LogDir, Repair, RewriteError};
use thalweg_types::{NodeId, Offset, TopicIdPartition};
use tokio::time::Instant;

use crate::blocking::blocking;
use crate::hosting::Hosted;
use crate::metrics::Metrics;
use crate::partition::Partition;
use report::{Obstacle, RepairHistory};

const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// The wait doubles after each failed attempt, which may have copied most of a segment.
const RETRY_WAIT_MAX: Duration = Duration::from_secs(300);

/// Repairs the replicas of one broker, one segment at a time.
#[derive(Debug)]
pub(crate) struct Repairs {
    node_id: NodeId,
    hosted: Arc<Hosted>,
    feed: Feed,
    dialer: Dialer,
    log_dir: Arc<LogDir>,
    metrics: Metrics,
    cases: Mutex<BTreeMap<TopicIdPartition, RepairCase>>,
    history: Mutex<RepairHistory>,
}

/// One damaged replica.
#[derive(Debug, Clone, Default)]
struct RepairCase {
    /// Why the last attempt failed, and when the next one is due.
    failure: Option<(String, Instant)>,
    wait: Duration,
    /// Why each range was not repaired in that attempt.
    obstacles: Vec<Obstacle>,
    /// An operator has accepted the loss of these offsets.
    expendable: Vec<Range<Offset>>,
}

#[derive(Debug, thiserror::Error)]
enum RepairError {
    #[error(transparent)]
    Storage(#[from] RewriteError),
    #[error("no other replica can supply offset {offset}{reasons}")]
    Unavailable {
        offset: Offset,
        reasons: String,
        /// Every other replica has confirmed that it cannot supply the offsets up to this one.
        lost_to: Offset,
    },
    #[error("broker {node} has a whole replica, but cannot supply a part of it: {reason}")]
    NeedsCopy { node: NodeId, reason: String },
}

/// A [`Repair`], whose steps run on threads that may wait for the disk.
struct RepairSteps(Arc<Mutex<Option<Repair>>>);

impl Repairs {
    pub(crate) fn new(
        node_id: NodeId,
        hosted: Arc<Hosted>,
        feed: Feed,
        dialer: Dialer,
        log_dir: Arc<LogDir>,
        metrics: Metrics,
    ) -> Self {
        Self {
            node_id,
            hosted,
            feed,
            dialer,
            log_dir,
            metrics,
            cases: Mutex::default(),
            history: Mutex::default(),
        }
    }

    /// Makes the next attempt now.
    pub(crate) fn retry(&self, id: TopicIdPartition) {
        if let Some(case) = self.cases.lock().get_mut(&id) {
            (case.failure, case.wait) = (None, Duration::ZERO);
            case.obstacles.clear();
        }
    }

    /// Lets the next attempt drop the records that are known to be damaged now, if no replica supplies them.
    pub(crate) fn accept_loss(&self, partition: &Partition) -> Result<(), Error> {
        let expendable =
            partition.log().damaged_ranges().into_iter().map(|it| it.offsets).collect();
        self.cases
            .lock()
            .insert(partition.id(), RepairCase { expendable, ..RepairCase::default() });
        Ok(())
    }

    pub(crate) async fn run(self: Arc<Self>) {
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            let mut damaged =
                if self.log_dir.damages().is_empty() { Vec::new() } else { self.hosted.all() };
            damaged.retain(|it| !it.log().damaged_ranges().is_empty() && !it.is_damaged());
            damaged.sort_by_key(|partition| partition.id());
            self.cases.lock().retain(|id, _| damaged.iter().any(|partition| partition.id() == *id));
            for partition in damaged {
                let case = self.cases.lock().entry(partition.id()).or_default().clone();
                if case.is_due(&partition.log().damaged_ranges()) {
                    self.attempt(&partition, &case).await;
                    self.note_idle();
                }
            }
        }
    }

    async fn attempt(&self, partition: &Partition, case: &RepairCase) {
        let (name, ranges) = (partition.name(), partition.log().damaged_ranges());
        let (mut failure, mut obstacles) = (None, Vec::new());
        for ranges in
            ranges.chunk_by(|one, other| one.segment_base_offset == other.segment_base_offset)
        {
            self.note_repairing(partition, ranges);
            match self.repair_segment(partition, ranges, case).await {
                Ok(()) | Err(RepairError::Storage(RewriteError::Interrupted)) => {}
                Err(error @ RepairError::NeedsCopy { .. }) => {
                    tracing::warn!(partition = %name, %error, "damaged replica will be copied again as a whole");
                    self.note_replaced(partition);
                    return partition.handle_damage();
                }
                Err(error) => {
                    obstacles.extend(self.obstacles(partition, ranges, &error).await);
                    failure = Some(error.to_string());
                }
            }
        }
        let Some(error) = failure else { return };
        if case.failure.as_ref().is_none_or(|(before, _)| *before != error) {
            tracing::error!(partition = %name, %error, "cannot repair damaged records; will retry");
        }
        let mut cases = self.cases.lock();
        // An operator may have accepted the loss meanwhile.
        if let Some(case) =
            cases.get_mut(&partition.id()).filter(|now| now.expendable == case.expendable)
        {
            case.wait = (case.wait * 2).clamp(CHECK_INTERVAL, RETRY_WAIT_MAX);
            case.failure = Some((error, Instant::now() + case.wait));
            case.obstacles = obstacles;
        }
    }

    async fn repair_segment(
        &self,
        partition: &Partition,
        ranges: &[DamagedRange],
        case: &RepairCase,
    ) -> Result<(), RepairError> {
        let (id, name, log) = (partition.id(), partition.name(), Arc::clone(partition.log()));
        // Do not copy the segment only to find that nobody has the records.
        for DamagedRange { offsets, .. } in ranges {
            let start = offsets.start.max(log.offsets().log_start());
            if start < offsets.end && !case.may_drop(offsets) {
                self.obtain(id, start, None).await?;
            }
        }
        let (log_dir, segment) = (Arc::clone(&self.log_dir), ranges[0].segment_base_offset);
        let repair = blocking(move || log_dir.begin_repair(&log, segment)).await?;
        let steps = RepairSteps(Arc::new(Mutex::new(Some(repair))));
        let filled = self.fill(partition, &steps, case).await;
        steps.end(filled.is_ok()).await?;
        let dropped = filled?;
        self.note_rewritten(partition, ranges, &dropped);
        for DamagedRange { offsets, .. } in ranges {
            if !dropped.iter().any(|it| offsets.contains(&it.start)) {
                self.metrics.repaired_ranges.inc();
                tracing::warn!(partition = %name, start = %offsets.start, end = %offsets.end, "damaged records repaired");
            }
        }
        for Range { start, end } in dropped {
            tracing::error!(partition = %name, %start, %end, "damaged records dropped at an operator's request");
        }
        Ok(())
    }

    /// Fills every damaged range of the segment. Returns the offsets that were dropped instead.
    async fn fill(
        &self,
        partition: &Partition,
        steps: &RepairSteps,
        case: &RepairCase,
    ) -> Result<Vec<Range<Offset>>, RepairError> {
        let (id, mut dropped) = (partition.id(), Vec::new());
        while let Some(missing) = steps.run(Repair::next_missing).await? {
            match self.obtain(id, missing.start, Some(steps)).await {
                Err(RepairError::Unavailable { lost_to, .. })
                    if lost_to > missing.start && case.may_drop(&missing) =>
                {
                    let end = lost_to.min(missing.end);
                    steps.run(move |repair| repair.give_up(end)).await?;
                    dropped.push(missing.start..end);
                }
                // A mirror topic has its source's gaps as holes, wherever its own cleaner stands.
                Ok(_) if partition.mirror().is_some() && !case.may_drop(&missing) => {}
                obtained => {
                    dropped.extend(obtained?.dropped_within(&missing, case.may_drop(&missing)))
                }
            }
        }
        Ok(dropped)
    }

    /// Asks the other replicas, and last this one's memory, for the batches at `offset` until `steps` takes them, or without `steps`
    /// until one has them.
    async fn obtain(
        &self,
        id: TopicIdPartition,
        offset: Offset,
        steps: Option<&RepairSteps>,
    ) -> Result<peers::Offer, RepairError> {
        let image = self.feed.image();
        let (mut reasons, mut needs_copy, mut lost_to) = (String::new(), None, Offset(i64::MAX));
        for node in self.other_replicas(&image, id).into_iter().chain([self.node_id]) {
            let offer = if node == self.node_id {
                peers::recall(&self.hosted, id, offset).await
            } else {
                peers::fetch(&self.dialer, &image, node, id, offset).await
            };
            let (reason, is_whole) = match (offer, steps) {
                (Ok(offer), None) => return Ok(offer),
                (Ok(offer), Some(steps)) => {
                    let peers::Offer { batches, state, is_damaged } = offer.clone();
                    match steps.run(move |repair| repair.supply(&batches, &state)).await {
                        Err(RewriteError::Unusable { reason, .. }) => (reason, !is_damaged),
                        supplied => return Ok(supplied.map(|()| offer)?),
                    }
                }
                (Err(_), _) if node == self.node_id => break,
                (Err(missing @ peers::NoOffer::Missing { to }), _) => {
                    lost_to = lost_to.min(to);
                    (missing.to_string(), false)
                }
                (Err(peers::NoOffer::Failed(error)), _) => {
                    lost_to = offset;
                    (error.message.to_string(), false)
                }
            };
            if node == self.node_id {
                break;
            }
            reasons.push_str(&format!("; broker {node}: {reason}"));
            // A replica that is catching up may be able to use the batches later.
            if is_whole
                && [node, self.node_id].iter().all(|it| is_in_sync(&self.feed.image(), id, *it))
            {
                needs_copy = Some(RepairError::NeedsCopy { node, reason });
            }
        }
        Err(needs_copy.unwrap_or(RepairError::Unavailable { offset, reasons, lost_to }))
    }

    /// In-sync ones first. The others will do too, because batches are checked against this log's leader epochs.
    fn other_replicas(&self, image: &Image, id: TopicIdPartition) -> Vec<NodeId> {
        let mut nodes = image.partition_by_id(id).map_or_else(Vec::new, |it| it.replicas.clone());
        nodes.retain(|node| *node != self.node_id);
        nodes.sort_by_key(|node| !is_in_sync(image, id, *node));
        nodes
    }
}

impl RepairCase {
    /// New damage does not wait for the next attempt on older damage.
    fn is_due(&self, ranges: &[DamagedRange]) -> bool {
        self.failure.as_ref().is_none_or(|(_, retry_at)| *retry_at <= Instant::now())
            || ranges.iter().any(|range| self.obstacle(range).is_none())
    }

    fn obstacle(&self, range: &DamagedRange) -> Option<&Obstacle> {
        self.obstacles.iter().find(|obstacle| obstacle.offsets == range.offsets)
    }

    fn may_drop(&self, offsets: &Range<Offset>) -> bool {
        self.expendable.iter().any(|it| it.start <= offsets.start && offsets.end <= it.end)
    }
}

impl RepairSteps {
    async fn run<T: Send + 'static>(
        &self,
        step: impl FnOnce(&mut Repair) -> T + Send + 'static,
    ) -> T {
        let repair = Arc::clone(&self.0);
        blocking(move || step(repair.lock().as_mut().expect("only `end` takes it"))).await
    }

    /// Swaps the segment in if it is complete, and discards it otherwise.
    async fn end(self, is_complete: bool) -> Result<(), RewriteError> {
        blocking(move || {
            self.0.lock().take().filter(|_| is_complete).map_or(Ok(()), Repair::finish)
        })
        .await
    }
}

fn is_in_sync(image: &Image, id: TopicIdPartition, node: NodeId) -> bool {
    image.partition_by_id(id).is_some_and(|partition| partition.isr.contains(&node))
}
