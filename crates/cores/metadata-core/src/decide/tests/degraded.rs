//! R21: brokers that are alive but cannot do their job.

use thalweg_types::Moment;

use super::*;
use crate::Degradation::{self, ClockWrong, CutOff, DiskDead, DiskFull, DiskHangs, DiskSlow};
use crate::health::Health;
use crate::{Flush, HealthReport};

const TIMEOUT_MS: u64 = 9_000;
const BEAT_MS: u64 = 250;

/// A cluster with the topic `t` on brokers 1, 2 and 3, whose brokers report what they are given.
struct Watched {
    cluster: Cluster,
    health: Health,
    now_ms: u64,
}

impl Watched {
    fn of_brokers(count: u32) -> Self {
        let mut cluster = Cluster::of_brokers(count);
        cluster.create_on("t", &[1, 2, 3], &[("min.insync.replicas", "2")]);
        Self { cluster, health: Health::new(TIMEOUT_MS), now_ms: 0 }
    }

    /// The first brokers say this for so long, and the others that they are well.
    fn report(&mut self, ms: u64, reports: &[HealthReport]) {
        for _ in 0..ms / BEAT_MS {
            self.now_ms += BEAT_MS;
            let brokers: Vec<_> = self.cluster.image.live_brokers().map(|it| it.id).collect();
            for id in brokers {
                let report = reports.get(id.0.unsigned_abs() as usize - 1).cloned();
                let (report, now) = (report.unwrap_or_else(well), Moment(self.now_ms));
                let records = self.health.judge(&self.cluster.image, id, report, now);
                self.cluster.image.check_levels(&records).unwrap();
                self.cluster.commit(&records);
            }
        }
    }

    /// Returns when the leader of `t` has first changed, within `ms`.
    fn flush_on(&mut self, ms: u64, disks: &[Disk]) -> Option<u64> {
        (1..=ms / BEAT_MS).map(|beat| beat * BEAT_MS).find(|at_ms| {
            self.report(BEAT_MS, &Vec::from_iter(disks.iter().map(|disk| disk.report(*at_ms))));
            self.roles("t").0 != 1
        })
    }

    fn degraded(&self) -> Vec<(i32, Degradation)> {
        self.cluster.image.nodes().filter_map(|it| Some((it.id.0, it.degraded?))).collect()
    }

    /// The leader and the ISR.
    fn roles(&self, topic: &str) -> (i32, Vec<i32>) {
        let state = self.cluster.partition(topic);
        (state.leader.unwrap().0, state.isr.iter().map(|id| id.0).collect())
    }

    fn propose(&mut self, isr: &[i32]) -> Result<Partition, Error> {
        self.cluster.alter_partition(&self.cluster.proposal("t", isr))
    }
}

/// From `from_ms` on, it takes `flush_ms` for one flush in every `period_ms`, and is fast in between.
#[derive(Debug, Clone, Copy)]
struct Disk {
    from_ms: u64,
    flush_ms: u64,
    period_ms: u64,
    bytes: u64,
}

impl Disk {
    fn steady(flush_ms: u64) -> Self {
        Self { from_ms: 10, flush_ms, period_ms: flush_ms, bytes: 1_000 }
    }

    fn report(self, at_ms: u64) -> HealthReport {
        let ms = at_ms.saturating_sub(self.from_ms);
        let is_usual = self.period_ms == self.flush_ms && ms >= self.flush_ms;
        let disk_wait_ms = Some(ms % self.period_ms).filter(|ms| *ms < self.flush_ms).unwrap_or(0);
        HealthReport {
            disk_wait_ms,
            ..flushing(if is_usual { self.flush_ms } else { 2 }, self.bytes)
        }
    }
}

fn with_wrong_clock() -> HealthReport {
    HealthReport { is_clock_wrong: true, ..well() }
}

fn flushing(ms: u64, bytes: u64) -> HealthReport {
    HealthReport { flush: Some(Flush { ms, bytes }), ..HealthReport::default() }
}

fn well() -> HealthReport {
    flushing(2, 10_000)
}

fn full() -> HealthReport {
    HealthReport { disk_full: true, ..well() }
}

fn waiting(disk_wait_ms: u64) -> HealthReport {
    HealthReport { disk_wait_ms, ..well() }
}

fn missing(ids: &[i32]) -> HealthReport {
    HealthReport { unreachable: nodes(ids).into_iter().collect(), ..well() }
}

#[test]
fn a_broker_that_most_gateways_miss_is_cut_off() {
    let cases: [(&[&[i32]], bool); 5] = [
        (&[&[1]], true),
        (&[&[1], &[]], false),
        (&[&[1], &[1], &[]], true),
        (&[&[1], &[1, 2, 3], &[]], false),
        (&[&[1, 2], &[1, 2]], false),
    ];
    for (missed, is_cut_off) in cases {
        let mut watched = Watched::of_brokers(3);
        let gateways = Vec::from_iter((10..).zip(missed).map(|(number, missed)| {
            let request = RegisterNode { role: NodeRole::Gateway, past: None, ..broker(number) };
            let id = watched.cluster.register(&request).unwrap().node_id;
            watched.cluster.unfence(id);
            (id, missing(missed))
        }));
        for _ in 0..12 {
            for (id, report) in &gateways {
                let now = Moment(watched.now_ms);
                watched.health.judge(&watched.cluster.image, *id, report.clone(), now);
            }
            watched.report(BEAT_MS, &[]);
        }
        assert_eq!(watched.degraded(), Vec::from_iter(is_cut_off.then_some((1, CutOff))));
        assert_eq!(watched.roles("t").0 != 1, is_cut_off, "{missed:?}");
    }
}

#[test]
fn a_degraded_leader_hands_over_stays_out_and_returns_when_it_is_well() {
    let cases = [
        (DiskFull, 1_000, vec![full()]),
        (DiskDead, 2_000, vec![HealthReport { log_dir_failed: true, ..well() }]),
        (ClockWrong, 2_000, vec![with_wrong_clock()]),
        (CutOff, 2_000, vec![missing(&[2, 3]), missing(&[1]), missing(&[1])]),
        (CutOff, 2_000, vec![missing(&[2, 3])]),
        (CutOff, 2_000, vec![well(), missing(&[1]), missing(&[1])]),
    ];
    for (cause, needed_ms, reports) in cases {
        let mut it = Watched::of_brokers(3);
        it.cluster.create_on("only", &[1], &[]);
        it.report(1_000, &[]);
        it.report(needed_ms, &reports);
        assert_eq!(it.degraded(), [], "{cause:?} has not lasted yet");
        it.report(2 * BEAT_MS, &reports);
        assert_eq!((it.degraded(), it.roles("t")), (vec![(1, cause)], (2, vec![2, 3])));
        assert_eq!(it.roles("only"), (1, vec![1]), "nobody else can serve it");
        assert_eq!(it.propose(&[1, 2, 3]), Err(Error::IneligibleReplica(NodeId(1))));
        let image = &it.cluster.image;
        assert_eq!(&Image::restore(image.position(), &image.to_records()), image);

        it.report(TIMEOUT_MS, &[]);
        assert_eq!(it.degraded(), [(1, cause)], "it is on probation");
        it.report(2 * BEAT_MS, &[]);
        assert_eq!(it.degraded(), []);
        it.propose(&[1, 2, 3]).unwrap();
    }
}

#[test]
fn nothing_moves_when_all_are_equally_ill_nor_when_they_recover_one_by_one() {
    let all = |report: HealthReport| vec![report; 3];
    let cases = [
        all(full()),
        all(waiting(7_000)),
        all(flushing(3_000, 1_000)),
        vec![waiting(7_000), waiting(3_000), waiting(3_000)],
        vec![missing(&[2, 3]), missing(&[1, 3]), missing(&[1, 2])],
    ];
    for reports in cases {
        let mut it = Watched::of_brokers(3);
        let before = it.cluster.partition("t").clone();
        it.report(60_000, &reports);
        it.report(BEAT_MS, &reports[..2]);
        it.report(60_000, &[]);
        assert_eq!((it.cluster.partition("t"), it.degraded()), (&before, vec![]), "{reports:?}");
    }
}

#[test]
fn one_disk_hands_over_however_long_its_flushes_take_steadily_or_in_bursts() {
    let lengths_ms = (1_000..12_000).step_by(173).chain([20_000, 60_000, 1 << 40]);
    for (flush_ms, pause_percent) in lengths_ms.flat_map(|ms| [0, 15, 100, 300].map(|it| (ms, it)))
    {
        let period_ms = flush_ms * (100 + pause_percent) / 100;
        let (mut it, disk) = (Watched::of_brokers(3), Disk { period_ms, ..Disk::steady(flush_ms) });
        let limit_ms = if pause_percent == 0 { 8_000 } else { 24_000 };
        assert!(it.flush_on(limit_ms, &[disk]).is_some(), "{disk:?}");
        assert!(matches!(it.degraded()[..], [(1, DiskHangs | DiskSlow)]), "{disk:?}");
        assert_eq!(it.roles("t"), (2, vec![2, 3]));
        it.report(4 * TIMEOUT_MS + BEAT_MS, &[]);
        assert_eq!(it.degraded(), [], "{disk:?}");
    }
}

#[test]
fn equally_slow_disks_move_no_leader() {
    for flush_ms in (300..12_000).step_by(391).chain([1 << 40]) {
        for period_ms in [flush_ms, flush_ms + 1_000, 4 * flush_ms] {
            let disks = [10, 700, 1_500].map(|from_ms| Disk {
                from_ms,
                period_ms,
                ..Disk::steady(flush_ms)
            });
            let mut it = Watched::of_brokers(3);
            assert_eq!((it.flush_on(90_000, &disks), it.degraded()), (None, vec![]), "{disks:?}");
        }
    }
}

#[test]
fn disks_that_have_their_bad_spells_in_turn_move_no_leader() {
    let (mut it, fast) = (Watched::of_brokers(3), Disk::steady(2));
    let stalls = Disk { period_ms: 4_000, ..Disk::steady(1_000) };
    it.flush_on(30_000, &[stalls; 3]);
    for disks in [&[stalls][..], &[fast, stalls], &[fast, fast, stalls]] {
        assert_eq!((it.flush_on(60_000, disks), it.degraded()), (None, vec![]));
    }
    it.report(30_000, &[]);
    assert!(it.flush_on(12_000, &[Disk::steady(1 << 40)]).is_some());
}

#[test]
fn a_broker_whose_disk_stalls_now_and_then_takes_over_late() {
    let (mut it, hangs) = (Watched::of_brokers(3), Disk::steady(1 << 40));
    let stalls = Disk { period_ms: 9_000, ..Disk::steady(2_300) };
    let took_ms = it.flush_on(60_000, &[hangs, stalls, stalls]);
    assert!(took_ms.is_some_and(|ms| (TIMEOUT_MS..=2 * TIMEOUT_MS).contains(&ms)), "{took_ms:?}");
    assert_eq!((it.degraded(), it.roles("t")), (vec![(1, DiskHangs)], (2, vec![2, 3])));
}

#[test]
fn a_disk_that_hangs_hands_over_although_another_stalls_half_of_the_time() {
    let (mut it, fast) = (Watched::of_brokers(3), Disk::steady(2));
    let stalls = Disk { period_ms: 3_000, ..Disk::steady(1_500) };
    assert_eq!(it.flush_on(30_000, &[stalls; 3]), None);
    assert!(it.flush_on(12_000, &[Disk::steady(1 << 40), stalls, fast]).is_some());
    assert_eq!(it.degraded(), [(1, DiskHangs)]);
}

#[test]
fn a_disk_whose_every_flush_is_slow_hands_over_although_the_others_stall() {
    let stalls = Disk { period_ms: 3_000, ..Disk::steady(1_500) };
    for flush_ms in [400, 700, 1_300, 3_100] {
        let mut it = Watched::of_brokers(3);
        assert_eq!(it.flush_on(30_000, &[stalls; 3]), None);
        let took_ms = it.flush_on(60_000, &[Disk::steady(flush_ms), stalls, stalls]);
        assert!(took_ms.is_some_and(|ms| ms <= 15_000), "{flush_ms}: {took_ms:?}");
        assert_eq!(it.degraded(), [(1, DiskSlow)]);
    }
}

#[test]
fn a_disk_that_has_hung_for_long_is_dead() {
    let mut it = Watched::of_brokers(3);
    for ms in (0..100_000).step_by(250) {
        it.report(BEAT_MS, &[waiting(ms)]);
        assert!(ms >= 10 * TIMEOUT_MS || it.cluster.image.is_up(NodeId(1)), "{ms}");
    }
    assert_eq!(it.degraded(), [(1, DiskDead)]);
}

#[test]
fn of_three_brokers_one_is_blamed_and_a_disk_that_hangs_goes_before_a_slow_one() {
    let (mut it, slow) = (Watched::of_brokers(3), Disk::steady(900));
    let hangs = Disk { from_ms: 20_000, ..Disk::steady(1 << 40) };
    for at_ms in (0..70_000).step_by(250) {
        it.report(BEAT_MS, &[hangs.report(at_ms), slow.report(at_ms)]);
        assert!(at_ms != 20_000 || it.degraded() == [(2, DiskSlow)]);
    }
    assert_eq!(it.degraded(), [(1, DiskHangs)]);
}

#[test]
fn slow_disks_in_most_brokers_move_no_leader() {
    let (mut it, slow) = (Watched::of_brokers(3), Disk::steady(900));
    let disks = [slow, Disk { from_ms: 1_500, ..slow }];
    assert_eq!((it.flush_on(90_000, &disks), it.degraded()), (None, vec![]));
}

#[test]
fn a_broker_takes_nothing_over_during_a_stall_of_its_disk() {
    let mut it = Watched::of_brokers(3);
    it.report(60_000, &[full(), waiting(3_000), waiting(3_000)]);
    assert_eq!((it.degraded(), it.roles("t").0), (vec![(1, DiskFull)], 1));
    it.report(2 * BEAT_MS, &[full()]);
    assert_eq!(it.roles("t"), (2, vec![2, 3]));
}

#[test]
fn a_busy_disk_is_not_a_sick_one() {
    let cases = [
        // It writes 80 MB/s while the others idle.
        vec![Disk { bytes: 64_000_000, ..Disk::steady(800) }],
        vec![Disk::steady(200)],
        vec![Disk::steady(900), Disk::steady(100), Disk::steady(100)],
        vec![Disk { bytes: 200_000_000, ..Disk::steady(9_000) }],
        // All disks have just become slow, and this one rolls its segments.
        vec![Disk::steady(25_000), Disk::steady(2_000), Disk::steady(1_500)],
        // One stall.
        vec![Disk { period_ms: 1 << 40, ..Disk::steady(5_000) }],
    ];
    for disks in cases {
        let mut it = Watched::of_brokers(3);
        assert_eq!((it.flush_on(49_000, &disks), it.degraded()), (None, vec![]), "{disks:?}");
    }
}

#[test]
fn the_isr_keeps_its_minimum_and_takes_a_degraded_broker_back_to_regain_it() {
    let (mut it, slow) = (Watched::of_brokers(3), [waiting(7_000)]);
    it.report(10_000, &slow);
    it.cluster.fence(NodeId(3));
    it.propose(&[1, 2]).unwrap();
    it.report(10_000, &slow);
    assert_eq!(it.roles("t"), (2, vec![1, 2]));
    assert_eq!(it.cluster.image.decide_elect_all_preferred().response, 0, "it is not to lead");

    it.cluster.unfence(NodeId(3));
    it.propose(&[1, 2, 3]).unwrap();
    it.report(2 * BEAT_MS, &slow);
    assert_eq!(it.roles("t"), (2, vec![2, 3]));
}

#[test]
fn one_end_of_a_cut_link_gives_way_and_so_does_the_smaller_side_of_a_split() {
    let mut it = Watched::of_brokers(3);
    it.report(3_000, &[well(), missing(&[1])]);
    assert_eq!(it.degraded(), [(1, CutOff)]);
    it.report(60_000, &[missing(&[2]), missing(&[1])]);
    assert_eq!(it.degraded(), [(1, CutOff)], "the blame stays where it is");

    let mut it = Watched::of_brokers(5);
    let (few, many) = (missing(&[3, 4, 5]), missing(&[1, 2]));
    it.report(3_000, &[few.clone(), few, many.clone(), many.clone(), many]);
    assert_eq!(it.degraded(), [(1, CutOff), (2, CutOff)]);
}

#[test]
fn each_relapse_doubles_the_probation_until_a_long_time_of_health() {
    let mut it = Watched::of_brokers(3);
    let probation = |it: &mut Watched| {
        it.report(2_000, &[full()]);
        let began_ms = it.now_ms;
        while !it.degraded().is_empty() {
            it.report(BEAT_MS, &[]);
        }
        (it.now_ms - began_ms) / TIMEOUT_MS
    };
    assert_eq!([(); 8].map(|()| probation(&mut it)), [1, 2, 4, 8, 16, 32, 64, 64]);
    it.report(65 * TIMEOUT_MS, &[]);
    assert_eq!(probation(&mut it), 1);
}

#[test]
fn a_pause_of_the_broker_confirms_no_symptom() {
    let mut it = Watched::of_brokers(3);
    it.report(BEAT_MS, &[waiting(6_000)]);
    it.now_ms += 7_000;
    it.report(2 * BEAT_MS, &[waiting(13_000)]);
    assert_eq!(it.degraded(), []);
}
