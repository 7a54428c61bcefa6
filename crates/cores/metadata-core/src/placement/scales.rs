//! How uneven a layout is, as one number: the sum of the squares of the brokers' loads.
//!
//! A broker has three loads, and a count for each topic. Each is divided by its mean, so that they can be added. The sum is least when all
//! brokers carry their share. Where racks rule that out, it is least when the brokers within each rack do.
//!
//! Squares make the fullest broker give to the emptiest. Say that three brokers have 1.3, 1.0 and 0.7 shares of the bytes, so that the sum is
//! 3.18. Moving 0.2 from the first to the third lowers it to 3.02, but moving it to the second only to 3.14.

use super::layout::{Layout, Placed};

/// Two measured loads, then the count.
type Loads = [f64; 3];

/// Bytes and traffic weigh most, because they are what runs out. Counts spread new, empty partitions before their load arrives.
const WEIGHTS: Loads = [1.0, 1.0, 0.1];
const TOPIC_WEIGHT: f64 = 0.2;

/// A smaller mean is not scaled up, so a few stray records weigh next to nothing.
const BYTES_UNIT_MIN: f64 = 1e6;
const RATE_UNIT_MIN: f64 = 1e4;

/// A topic is not far off because of a single replica.
const TOPIC_UNIT_MIN: f64 = 5.0;

/// Rates and disks below these start no moves.
const RATE_MIN: f64 = 1e6;
const DISK_PERCENT_MIN: u64 = 10;

/// A load is far off if it differs from its share by more than `FAR`, and near enough within `NEAR`. The gap between them keeps a load that
/// was just evened out from starting moves again.
const FAR: f64 = 0.2;
const NEAR: f64 = 0.1;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Subject {
    /// Weighed by bytes, write rate and count.
    Replicas,
    /// Weighed by read rate, write rate and count.
    Leaders,
}

#[derive(Debug, Clone)]
pub(super) struct Scales {
    /// What each partition puts on a broker.
    sizes: Vec<Size>,
    loads: Vec<Loads>,
    /// Each broker's fair part of a load, where the mean is 1.
    shares: Vec<Loads>,
    /// A row for each topic, with a column for each broker.
    topic_counts: Vec<u32>,
    /// Whether a load is large enough to start moves.
    matters: [bool; 3],
}

#[derive(Debug, Clone, Copy)]
struct Size {
    loads: Loads,
    topic_row: usize,
    topic_weight: f64,
}

/// How one load, or one topic, is spread.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Spread {
    pub(super) is_far_off: bool,
    /// The sum of the brokers' distances from being near enough.
    excess: f64,
}

impl Subject {
    /// The brokers that carry this load of a partition.
    #[inline(always)]
    pub(super) fn carriers<'a>(self, placed: &'a Placed<'_>) -> &'a [usize] {
        match self {
            Self::Replicas => &placed.target,
            Self::Leaders => &placed.target[..1],
        }
    }

    fn measure(self, placed: &Placed<'_>) -> Loads {
        let usage = placed.usage;
        let first = if self == Self::Replicas { usage.size_bytes } else { usage.read_rate };
        [first as f64, usage.write_rate as f64, 1.0]
    }
}

impl Scales {
    pub(super) fn new(layout: &Layout<'_>, subject: Subject) -> Self {
        let (width, open) = (layout.brokers.len(), layout.open.len().max(1) as f64);
        let (mut means, mut topic_means) = ([0.0; 3], vec![0.0; layout.topics.len()]);
        for placed in &layout.partitions {
            let part = subject.carriers(placed).len() as f64 / open;
            let measured = subject.measure(placed);
            means = each(|load| means[load] + measured[load] * part);
            topic_means[placed.topic] += part;
        }
        // Within seconds, even a few records make a high rate.
        let rate_min =
            RATE_UNIT_MIN.max(BYTES_UNIT_MIN * 1e3 / layout.usage.watched_ms.max(1) as f64);
        let first_min = if subject == Subject::Replicas { BYTES_UNIT_MIN } else { rate_min };
        let units = each(|load| means[load].max([first_min, rate_min, 1.0][load]));
        let size = |placed: &Placed<'_>| Size {
            loads: each(|load| subject.measure(placed)[load] / units[load]),
            topic_row: placed.topic * width,
            topic_weight: TOPIC_WEIGHT / units[2] / f64::max(topic_means[placed.topic], 1.0),
        };
        let mut scales = Self {
            sizes: layout.partitions.iter().map(size).collect(),
            loads: vec![[0.0; 3]; width],
            shares: shares(layout, subject),
            topic_counts: vec![0; layout.topics.len() * width],
            matters: [true; 3],
        };
        for (partition, placed) in layout.partitions.iter().enumerate() {
            subject.carriers(placed).iter().for_each(|broker| scales.add(partition, *broker, 1));
        }
        let is_busy = |load: usize| {
            layout.usage.has_steady_rates
                && scales.loads.iter().any(|it| it[load] * units[load] >= RATE_MIN)
        };
        let is_filled = layout.usage.disks.values().any(|disk| disk.is_above(DISK_PERCENT_MIN));
        let first = if subject == Subject::Replicas { is_filled } else { is_busy(0) };
        Self { matters: [first, is_busy(1), true], ..scales }
    }

    pub(super) fn shift(&mut self, partition: usize, source: usize, target: usize) {
        self.add(partition, source, -1);
        self.add(partition, target, 1);
    }

    /// A `sign` of -1 takes the load off.
    pub(super) fn add(&mut self, partition: usize, broker: usize, sign: i32) {
        let (size, loads) = (&self.sizes[partition], &mut self.loads[broker]);
        *loads = each(|load| loads[load] + f64::from(sign) * size.loads[load]);
        let count = &mut self.topic_counts[size.topic_row + broker];
        *count = count.saturating_add_signed(sign);
    }

    /// Half of the rise of the sum if the broker takes the partition.
    pub(super) fn cost_of_adding(&self, partition: usize, broker: usize) -> f64 {
        self.slope(partition, broker, 0.5)
    }

    /// Half of the fall of the sum if the broker gives the partition up.
    pub(super) fn gain_of_removing(&self, partition: usize, broker: usize) -> f64 {
        self.slope(partition, broker, -0.5)
    }

    /// A step `s` changes the square of a load `x` by `2 * s * (x + s / 2)`. So a move is judged from its two brokers alone, without a new sum.
    #[inline(always)]
    fn slope(&self, partition: usize, broker: usize, half: f64) -> f64 {
        let Size { loads: step, topic_row, topic_weight } = &self.sizes[partition];
        let (loads, shares) = (&self.loads[broker], &self.shares[broker]);
        WEIGHTS[0] * step[0] * (loads[0] + half * step[0]) / shares[0]
            + WEIGHTS[1] * step[1] * (loads[1] + half * step[1])
            + WEIGHTS[2] * step[2] * (loads[2] + half * step[2])
            + topic_weight * (f64::from(self.topic_counts[topic_row + broker]) + half)
    }

    /// How much load the partition is. Its price is in proportion to this, so that large and small replicas need the same margin to move.
    pub(super) fn weight(&self, partition: usize) -> f64 {
        let size = &self.sizes[partition].loads;
        WEIGHTS[0] * size[0] + WEIGHTS[1] * size[1] + WEIGHTS[2] * size[2]
    }

    /// Whether the partition alone is far more than a broker's share of a load that matters.
    pub(super) fn is_too_large(&self, partition: usize) -> bool {
        (0..2).any(|load| self.matters[load] && self.sizes[partition].loads[load] > 1.0 + FAR)
    }

    /// By how much the counts of the partition's topic differ among `brokers`.
    pub(super) fn topic_gap(&self, partition: usize, brokers: &[usize]) -> u32 {
        let counts =
            brokers.iter().map(|it| self.topic_counts[self.sizes[partition].topic_row + it]);
        counts.clone().max().unwrap_or(0) - counts.min().unwrap_or(0)
    }

    /// Among `brokers`: of each load that matters, then of each topic.
    pub(super) fn spreads(&self, brokers: &[usize]) -> Vec<Spread> {
        let loads = (0..3).filter(|load| self.matters[*load]).map(|load| {
            let carried = brokers.iter().map(|it| (self.loads[*it][load], self.shares[*it][load]));
            Spread::of(carried, f64::MIN_POSITIVE)
        });
        let topics = self.topic_counts.chunks(self.loads.len().max(1)).map(|row| {
            Spread::of(brokers.iter().map(|it| (f64::from(row[*it]), 1.0)), TOPIC_UNIT_MIN)
        });
        loads.chain(topics).collect()
    }
}

impl Spread {
    /// From each broker's load and share.
    fn of(carried: impl ExactSizeIterator<Item = (f64, f64)> + Clone, unit_min: f64) -> Self {
        let mean = carried.clone().map(|(load, _)| load).sum::<f64>() / carried.len() as f64;
        carried.fold(Self::default(), |spread, (load, share)| {
            let off = (load - mean * share).abs() / (mean * share).max(unit_min);
            Self {
                is_far_off: spread.is_far_off || off > FAR,
                excess: spread.excess + (off - NEAR).max(0.0),
            }
        })
    }

    /// Whether this load is far off, and the moves that lead to `after` bring it clearly nearer.
    ///
    /// A load that stays far off, such as that of one huge partition, must not start moves again and again.
    pub(super) fn is_mended_by(self, after: Self) -> bool {
        self.is_far_off && self.excess - after.excess >= FAR - NEAR
    }
}

fn each(load: impl Fn(usize) -> f64) -> Loads {
    [load(0), load(1), load(2)]
}

/// Bytes are shared by the disks' sizes, if all are known.
fn shares(layout: &Layout<'_>, subject: Subject) -> Vec<Loads> {
    let size = |broker: &usize| {
        let disk = layout.usage.disks.get(&layout.brokers[*broker].id)?;
        (subject == Subject::Replicas && disk.total_bytes > 0).then_some(disk.total_bytes as f64)
    };
    let mut shares = vec![[1.0; 3]; layout.brokers.len()];
    let sizes = layout.open.iter().map(size).collect::<Option<Vec<_>>>().unwrap_or_default();
    let mean = sizes.iter().sum::<f64>() / sizes.len() as f64;
    for (broker, size) in layout.open.iter().zip(&sizes) {
        shares[*broker][0] = size / mean;
    }
    shares
}
