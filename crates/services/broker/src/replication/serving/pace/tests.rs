//! Paced streams and live traffic on a model of one link: a queue that drains at a fixed rate.

use super::*;

const TICK_US: u64 = 100;
const SECONDS: u64 = 15;
const MB: u64 = 1_000_000;

/// What an acknowledgement takes besides the network.
const FLUSH_US: u64 = 1_500;

#[derive(Debug, Clone, Copy)]
struct Link {
    bytes_per_second: u64,
    round_trip_us: u64,
    /// Each begins 300 ms after the last, and has a clock that is 10 ms further ahead.
    streams: u64,
    /// Other traffic fills the queue up to this.
    crowded_us: u64,
    /// That traffic is the leader's own replication.
    is_crowd_known: bool,
    /// To the moving partitions of each stream.
    written_per_second: u64,
}

const SLOW: Link = Link {
    bytes_per_second: 5 * MB,
    round_trip_us: 300,
    streams: 1,
    crowded_us: 0,
    is_crowd_known: false,
    written_per_second: 0,
};

#[derive(Default)]
struct Copier {
    pace: Pace,
    /// When each response is acknowledged.
    acknowledgements_us: Vec<u64>,
    acknowledged: usize,
    bytes: u64,
}

impl Link {
    /// The median acknowledgement of a small live record, and each stream's share of the link in percent.
    fn run(self) -> (u64, Vec<u64>) {
        let mut copiers: Vec<_> = (0..self.streams).map(|_| Copier::default()).collect();
        let (mut free_at_us, mut waits_us) = (0, Vec::new());
        for now_us in (0..SECONDS * MB / TICK_US).map(|tick| tick * TICK_US) {
            free_at_us = now_us.max(free_at_us);
            let crowd_us = (now_us + self.crowded_us).saturating_sub(free_at_us);
            free_at_us += crowd_us;
            let live = u64::from(self.is_crowd_known) * crowd_us * self.bytes_per_second / MB;
            for (number, it) in (0..=now_us / 300_000).zip(&mut copiers) {
                let wall_ms = (now_us / 1_000 + 700 + 10 * number).cast_signed();
                let now = Now { monotonic_us: now_us, wall_ms };
                while it.acknowledgements_us.get(it.acknowledged).is_some_and(|at| *at <= now_us) {
                    it.acknowledged += 1;
                }
                it.pace.acknowledged(it.acknowledged as u64, || now);
                it.pace.earn((self.written_per_second * TICK_US / MB) as usize, live as usize);
                while let Some(bytes) =
                    it.pace.take(1 << 20, it.acknowledgements_us.len() as u64 + 1, now)
                {
                    it.bytes += bytes as u64;
                    free_at_us += bytes as u64 * MB / self.bytes_per_second;
                    it.acknowledgements_us.push(free_at_us + self.round_trip_us);
                }
            }
            if now_us % 3_700 == 0 {
                waits_us.push(free_at_us - now_us + self.round_trip_us + FLUSH_US);
            }
        }
        waits_us.sort_unstable();
        let shares = copiers.iter().map(|it| 100 * it.bytes / (SECONDS * self.bytes_per_second));
        (waits_us[waits_us.len() / 2], shares.collect())
    }

    /// Checks BAL4, and that the copies together get at least this share of the link.
    fn assert_copies(self, percent_min: u64) {
        let ((usual_us, _), (median_us, shares)) = (Self { streams: 0, ..self }.run(), self.run());
        let seen = format!("{self:?}: {median_us} us, usually {usual_us}; shares {shares:?}");
        assert!(median_us <= 3 * usual_us, "{seen}");
        assert!(shares.iter().sum::<u64>() >= percent_min, "{seen}");
        assert!(shares.iter().all(|share| *share >= percent_min / self.streams / 3), "{seen}");
    }
}

#[test]
fn copies_fill_a_link_of_any_speed_and_leave_its_queue_short() {
    for bytes_per_second in [MB, 5 * MB, 125 * MB, 1_250 * MB] {
        Link { bytes_per_second, ..SLOW }.assert_copies(80);
    }
    Link { bytes_per_second: 50 * MB, round_trip_us: 30_000, ..SLOW }.assert_copies(70);
}

#[test]
fn streams_that_share_a_link_do_not_add_up_their_queues() {
    Link { streams: 5, ..SLOW }.assert_copies(80);
}

#[test]
fn copies_go_on_while_unknown_traffic_saturates_the_link() {
    Link { crowded_us: 30_000, ..SLOW }.assert_copies(10);
}

/// With round trips this long, the window hardly leaves its lulls.
#[test]
fn credit_outruns_the_writes_and_takes_a_share_from_live_records() {
    let jammed = Link { crowded_us: 2 * MB, ..SLOW };
    Link { written_per_second: 2 * MB, ..jammed }.assert_copies(49);
    Link { is_crowd_known: true, ..jammed }.assert_copies(10);
}
