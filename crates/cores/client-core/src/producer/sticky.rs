//! The partition for records without a key: the same for one batch's worth of bytes, then one drawn at random (KIP-794).
//!
//! Counting bytes instead of batches keeps a slow leader, whose batches fill for longer, from getting more than its share.

use thalweg_record::HEADER_BYTES;

#[derive(Debug)]
pub(super) struct Sticky {
    /// The partition, with the size that a batch of all records since the draw would have.
    current: Option<(usize, usize)>,
    random: u64,
}

/// What the draw knows of a partition.
#[derive(Debug, Clone, Copy)]
pub(super) struct Queue {
    pub(super) batch_count: usize,
    pub(super) is_available: bool,
}

impl Sticky {
    pub(super) fn new(seed: u64) -> Self {
        Self { current: None, random: seed }
    }

    pub(super) fn partition(&self) -> Option<usize> {
        self.current.map(|(partition, _)| partition)
    }

    /// The current partition, if it has room for `bytes` more.
    #[inline]
    pub(super) fn with_room(&self, bytes: usize, batch_bytes: usize) -> Option<usize> {
        self.current.filter(|(_, size)| size + bytes <= batch_bytes).map(|it| it.0)
    }

    #[inline]
    pub(super) fn count(&mut self, partition: usize, bytes: usize) {
        if let Some((_, size)) = self.current.as_mut().filter(|it| it.0 == partition) {
            *size += bytes;
        }
    }

    pub(super) fn forget(&mut self) {
        self.current = None;
    }

    /// Draws among the available partitions, or among all if none is. A shorter queue has a better chance. There is at least one.
    pub(super) fn draw(&mut self, queues: impl Iterator<Item = Queue> + Clone) -> usize {
        let is_any_available = queues.clone().any(|queue| queue.is_available);
        let candidates = queues.enumerate().filter(|it| it.1.is_available || !is_any_available);
        let longest = candidates.clone().map(|it| it.1.batch_count).max().unwrap_or(0);
        let mut weights = candidates.map(|(at, it)| (at, (longest + 1 - it.batch_count) as u64));
        let mut rest = self.next_random() % weights.clone().map(|it| it.1).sum::<u64>().max(1);
        let drawn = weights.find(|(_, weight)| {
            let is_hit = rest < *weight;
            rest = rest.saturating_sub(*weight);
            is_hit
        });
        let partition = drawn.map_or(0, |it| it.0);
        self.current = Some((partition, HEADER_BYTES));
        partition
    }

    /// SplitMix64.
    fn next_random(&mut self) -> u64 {
        self.random = self.random.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.random ^ (self.random >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shares(queues: [(usize, bool); 3]) -> [u32; 3] {
        let queues = queues.map(|(batch_count, is_available)| Queue { batch_count, is_available });
        let (mut sticky, mut hits) = (Sticky::new(1), [0; 3]);
        for _ in 0..6000 {
            hits[sticky.draw(queues.into_iter())] += 1;
        }
        hits.map(|count| (count + 250) / 500)
    }

    #[test]
    fn shorter_queues_are_drawn_more_often_and_unavailable_ones_only_as_a_last_resort() {
        assert_eq!(shares([(0, true), (1, true), (2, true)]), [6, 4, 2]);
        assert_eq!(shares([(0, false), (4, true), (4, true)]), [0, 6, 6]);
        assert_eq!(shares([(0, false), (0, false), (0, false)]), [4, 4, 4]);
    }
}
