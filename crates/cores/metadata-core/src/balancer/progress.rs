//! How far the moves are, and how long they will take.
//!
//! A speed is how fast the remaining bytes shrink. So it allows for the records that are written meanwhile.

use std::collections::BTreeMap;

use thalweg_types::{Moment, NodeId, TopicIdPartition};

use super::MINUTE_MS;
use super::schedule::Schedule;
use crate::image::Image;
use crate::placement::{Reason, Usage};

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Progress {
    pub moves: Vec<MoveProgress>,
    /// Partitions with a planned move that has not started.
    pub waiting_count: usize,
    pub bytes_left: u64,
    pub seconds_left: Option<u64>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MoveProgress {
    pub id: TopicIdPartition,
    pub reason: Reason,
    pub copied_bytes: u64,
    pub total_bytes: u64,
    pub seconds_left: Option<u64>,
}

#[derive(Debug, Clone, Default)]
pub(super) struct Speeds {
    /// By partition and the brokers that it is copied to.
    moves: BTreeMap<(TopicIdPartition, Vec<NodeId>), Trend>,
}

/// The bytes that were left at two earlier times, the older of them one or two minutes ago.
#[derive(Debug, Clone, Copy, Default)]
struct Trend([(Moment, u64); 2]);

impl Speeds {
    pub(super) fn progress(
        &mut self,
        image: &Image,
        usage: &Usage,
        schedule: &Schedule,
        now: Moment,
    ) -> Progress {
        let (mut progress, mut known) = (Progress::default(), std::mem::take(&mut self.moves));
        let mut speeds = 0;
        for (id, state) in image.stored_partitions().filter(|(_, it)| it.is_reassigning()) {
            let each = usage.of(id).copy_bytes;
            let total_bytes = each * state.adding.len() as u64;
            let copied_bytes = state.adding.iter().map(|it| usage.copied(id, *it).min(each)).sum();
            let key = (id, state.adding.clone());
            let mut trend = known.remove(&key).unwrap_or_default();
            let speed = trend.speed(total_bytes - copied_bytes, now);
            let seconds_left = seconds_for(total_bytes - copied_bytes, speed);
            speeds += speed;
            self.moves.insert(key, trend);
            let reason = schedule.reason(image, id, state);
            progress.bytes_left += total_bytes - copied_bytes;
            progress.moves.push(MoveProgress {
                id,
                reason,
                copied_bytes,
                total_bytes,
                seconds_left,
            });
        }
        for planned in schedule.waiting() {
            let Some(state) = image.partition_by_id(planned.id) else { continue };
            let copies = planned.added().filter(|it| !state.replicas.contains(it)).count();
            progress.bytes_left += usage.of(planned.id).copy_bytes * copies as u64;
            progress.waiting_count += usize::from(state.target() != planned.target);
        }
        let longest = progress.moves.iter().filter_map(|it| it.seconds_left).max();
        Progress { seconds_left: seconds_for(progress.bytes_left, speeds).max(longest), ..progress }
    }
}

impl Trend {
    /// In bytes per second. It is 0 while unknown.
    fn speed(&mut self, bytes_left: u64, now: Moment) -> u64 {
        let [older, newer] = self.0;
        if bytes_left > older.1 {
            self.0 = [(now, bytes_left); 2];
            return 0;
        }
        if now.ms_since(newer.0) >= MINUTE_MS {
            self.0 = [newer, (now, bytes_left)];
        }
        (older.1 - bytes_left).saturating_mul(1_000).checked_div(now.ms_since(older.0)).unwrap_or(0)
    }
}

fn seconds_for(bytes: u64, speed: u64) -> Option<u64> {
    (speed > 0).then(|| bytes.div_ceil(speed))
}
