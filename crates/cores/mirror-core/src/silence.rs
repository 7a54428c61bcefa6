//! How long a topic must be silent at the source before its producers count as gone (N7).
//!
//! Kafka has no read-only topic, and a slow producer is silent most of the time. So the silence must be well beyond the topic's own gaps.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_invariants::{Mutant, mutant};
use thalweg_types::{Moment, Offset, ProducerId, Timestamp};

use crate::follow::whole_batches;

/// The silence is this many times the longest gap.
const GAPS: u64 = 3;

const SILENCE_MS_MIN: u64 = 10_000;

/// Producers set the timestamps, and a busy one hides a slow one from the sample. Where that matters, the silence is watched for this long.
const DOUBT_MS: u64 = 60_000;

/// Long enough to see that a busy producer has not stopped after all.
const WORD_MS: u64 = 1_000;

/// The last writes to one topic.
#[derive(Debug, Default)]
pub struct Writes {
    /// Producers that are not idempotent share [`ProducerId::NONE`].
    times: BTreeMap<ProducerId, BTreeSet<Timestamp>>,
    /// The latest time before which some partition was not sampled.
    cut_at: Option<Timestamp>,
}

/// Why the source's producers count as gone.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Proof {
    ReadOnly,
    /// The operator says so.
    Word,
    Silence,
}

/// Watches one topic's ends at the source.
#[derive(Debug)]
pub struct Standstill {
    proof: Proof,
    wait_ms: u64,
    /// The wait after a further write.
    silence_ms: u64,
    seen: Option<(Vec<Offset>, Moment)>,
    has_moved: bool,
}

impl Writes {
    /// Returns the offset after `batches`. `is_cut` says that the partition has earlier ones, which are not taken.
    pub fn take(&mut self, batches: &[u8], mut is_cut: bool) -> Option<Offset> {
        let mut reach = None;
        for header in whole_batches(batches).map_while(Result::ok) {
            reach = Some(header.next_offset());
            if header.attributes.is_control() || header.is_empty() || header.max_timestamp.0 < 0 {
                continue;
            }
            let producer = header.request_id().map_or(header.producer_id, |_| ProducerId::NONE);
            self.times.entry(producer).or_default().insert(header.max_timestamp);
            self.cut_at =
                self.cut_at.max(std::mem::take(&mut is_cut).then_some(header.max_timestamp));
        }
        reach
    }

    /// Each producer's last write.
    pub fn producers(&self) -> impl Iterator<Item = (ProducerId, Timestamp)> {
        self.times.iter().filter_map(|(id, times)| Some((*id, *times.last()?)))
    }

    /// Between two writes of one producer, or of any two, because a job that starts anew has another id.
    pub fn longest_gap_ms(&self) -> u64 {
        let all: BTreeSet<_> = self.times.values().flatten().copied().collect();
        let neighbours =
            self.times.values().chain([&all]).flat_map(|it| it.iter().zip(it.iter().skip(1)));
        neighbours.map(|(one, next)| next.0.abs_diff(one.0)).max().unwrap_or(0)
    }
}

impl Standstill {
    pub fn new(proof: Proof, writes: &Writes, now: Timestamp) -> Self {
        let last = writes.producers().map(|(_, time)| time).max().unwrap_or(now);
        let is_short = writes.cut_at.is_some_and(|cut| last.0.abs_diff(cut.0) < DOUBT_MS);
        let least = if is_short { DOUBT_MS } else { SILENCE_MS_MIN };
        let silence_ms = writes.longest_gap_ms().saturating_mul(GAPS).max(least);
        let past_ms = now.ms_since(last).max(0).unsigned_abs();
        let (wait_ms, silence_ms) = match proof {
            Proof::ReadOnly => (0, 0),
            Proof::Word => (WORD_MS, SILENCE_MS_MIN),
            Proof::Silence => {
                (silence_ms.saturating_sub(past_ms).max(silence_ms.min(DOUBT_MS)), silence_ms)
            }
        };
        Self { proof, wait_ms, silence_ms, seen: None, has_moved: false }
    }

    /// How long the ends must stand still.
    pub fn wait_ms(&self) -> u64 {
        self.wait_ms
    }

    pub fn has_moved(&self) -> bool {
        self.has_moved
    }

    /// Whether they have stood still for long enough. The ends were read shortly before `now`.
    pub fn observe(&mut self, ends: Vec<Offset>, now: Moment) -> bool {
        let (seen, since) = self.seen.get_or_insert_with(|| (ends.clone(), now));
        if *seen != ends {
            if self.proof != Proof::ReadOnly {
                self.silence_ms = self.silence_ms.max(now.ms_since(*since) * GAPS);
            }
            (*seen, *since, self.wait_ms, self.has_moved) = (ends, now, self.silence_ms, true);
        }
        now.ms_since(*since) >= self.wait_ms || mutant!(Mutant::M96)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// For each producer, the seconds at which it wrote.
    fn writes(producers: &[&[i64]]) -> Writes {
        let times =
            producers.iter().map(|all| all.iter().map(|it| Timestamp(it * 1_000)).collect());
        Writes { times: (0..).map(ProducerId).zip(times).collect(), cut_at: None }
    }

    fn wait(writes: &Writes, now: i64) -> u64 {
        Standstill::new(Proof::Silence, writes, Timestamp(now * 1_000)).wait_ms() / 1_000
    }

    #[test]
    fn the_slowest_producer_decides_even_beside_a_fast_one() {
        let fast = Vec::from_iter(0..=30);
        assert_eq!(wait(&writes(&[&fast]), 30), 10);
        assert_eq!(wait(&writes(&[&fast, &[0, 15, 30]]), 30), 45);
        assert_eq!(wait(&Writes { cut_at: Some(Timestamp(0)), ..writes(&[&fast]) }, 30), 60);
    }

    #[test]
    fn past_silence_counts_but_old_timestamps_do_not_replace_the_watch() {
        let hourly = writes(&[&[0], &[3_600]]);
        assert_eq!([7_200, 1_000_000].map(|now| wait(&hourly, now)), [7_200, 60]);
        assert_eq!(wait(&writes(&[&[0, 15]]), 1_000_000), 45);
    }

    #[test]
    fn a_write_begins_the_wait_anew_and_its_gap_counts_whatever_the_operator_says() {
        let mut watch = Standstill::new(Proof::Word, &writes(&[]), Timestamp(0));
        let looks = [(5, 0), (6, 500), (6, 5_000), (7, 8_500), (7, 32_499), (7, 32_500)];
        let still = looks.map(|(end, now)| watch.observe(vec![Offset(end)], Moment(now)));
        assert_eq!(still, [false, false, false, false, false, true]);
        assert!(
            Standstill::new(Proof::ReadOnly, &writes(&[&[0, 99]]), Timestamp(0))
                .observe(vec![], Moment(0))
        );
    }
}
