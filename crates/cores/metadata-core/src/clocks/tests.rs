//! W1 and W3: the time that the active controller finds from right and wrong clocks.

use proptest::prelude::*;

use super::*;

const START: Timestamp = Timestamp(1_800_000_000_000);
const MINUTE_MS: i64 = 60_000;
const WEEK_MS: i64 = 7 * 24 * 60 * MINUTE_MS;

/// The active controller, which has the id 0.
struct Active {
    clocks: Clocks,
    voters: Vec<u64>,
    grace: JumpGrace,
    now: Moment,
}

impl Active {
    fn new(voter_count: u64, stored: Option<Timestamp>) -> Self {
        let grace = JumpGrace { ms: 3_600_000, is_disk_filling: false };
        let (clocks, voters) = (Clocks::new(0, stored), (0..voter_count).collect());
        Self { clocks, voters, grace, now: Moment(0) }
    }

    fn truth(&self) -> Timestamp {
        START.saturating_add_ms(self.now.0.cast_signed())
    }

    /// A minute later, hears clocks that are so far ahead. The others are silent.
    fn hear(&mut self, controllers: &[i64], nodes: &[i64]) -> Option<ClusterTime> {
        self.now = self.now.saturating_add_ms(MINUTE_MS.unsigned_abs());
        let (truth, ids) = (self.truth(), (0..).map(NodeId).map(ClockOwner::Node));
        let heard = (0..).map(ClockOwner::Controller).zip(controllers).chain(ids.zip(nodes));
        for (owner, ahead_ms) in heard {
            self.clocks.note(owner, truth.saturating_add_ms(*ahead_ms), self.now);
        }
        let own = truth.saturating_add_ms(controllers[0]);
        self.clocks.agree(&self.voters, own, self.grace, self.now)
    }

    /// How far the stamps, and the ages, are ahead of the truth if three controllers are.
    fn all_ahead(&mut self, ms: i64) -> (i64, i64) {
        let time = self.hear(&[ms; 3], &[]).unwrap();
        (time.now.ms_since(self.truth()), time.agreed().ms_since(self.truth()))
    }
}

proptest! {
    #[test]
    fn one_wrong_clock_never_moves_the_time(
        voter_count in 1usize..=5,
        silent_count in 0usize..=2,
        wrong in 0usize..8,
        jumps in prop::collection::vec((MINUTE_MS..520 * WEEK_MS, -1i64..=1), 1..100),
    ) {
        let mut active = Active::new(voter_count as u64, None);
        let heard_count = voter_count - silent_count.min((voter_count - 1) / 2);
        for (ms, sign) in jumps {
            let mut ahead = [0; 8];
            ahead[wrong] = ms * sign;
            let time = active.hear(&ahead[..heard_count], &ahead[5..]).unwrap();
            prop_assert_eq!((time.now, time.jump_ms()), (active.truth(), 0));
            prop_assert!(time.reached <= active.truth());
        }
    }
}

#[test]
fn controllers_that_agree_outvote_any_number_of_other_nodes() {
    let mut active = Active::new(3, None);
    assert_eq!(active.hear(&[0, 0], &[WEEK_MS; 9]).unwrap().now, active.truth());
}

#[test]
fn without_a_majority_the_time_is_unknown_or_runs_on() {
    let mut active = Active::new(3, None);
    assert_eq!(active.hear(&[WEEK_MS], &[]), None);
    active.all_ahead(0);
    assert_eq!(active.hear(&[WEEK_MS], &[]).unwrap().reached, active.truth());
}

#[test]
fn after_a_jump_of_all_clocks_stamps_follow_at_once_and_ages_after_the_grace_period() {
    let mut active = Active::new(3, None);
    active.all_ahead(0);
    (0..59).for_each(|_| assert_eq!(active.all_ahead(WEEK_MS), (WEEK_MS, 0)));
    for minute in 0..60 {
        assert_eq!(active.all_ahead(2 * WEEK_MS), (2 * WEEK_MS, 0), "it begins again");
        if minute == 30 {
            let mut successor = Clocks::new(0, None);
            successor.follow(active.clocks.time(active.now).unwrap(), active.now);
            active.clocks = successor;
        }
    }
    assert_eq!(active.all_ahead(2 * WEEK_MS), (2 * WEEK_MS, 2 * WEEK_MS));
}

#[test]
fn clocks_that_return_end_the_grace_period() {
    for jump_ms in [WEEK_MS, -WEEK_MS] {
        let mut active = Active::new(3, None);
        active.all_ahead(0);
        let time = active.hear(&[jump_ms; 3], &[]).unwrap();
        assert_eq!((time.jump_ms(), time.agreed().is_future(active.truth())), (jump_ms, false));
        assert_eq!(active.hear(&[0; 3], &[]).unwrap().jump_ms(), 0);
    }
}

#[test]
fn a_filling_disk_ends_the_wait_only_for_the_logs_on_disks() {
    let mut active = Active::new(1, Some(START));
    active.grace.is_disk_filling = true;
    let time = active.hear(&[WEEK_MS], &[]).unwrap();
    assert_eq!(time.agreed_for_disks().ms_since(active.truth()), WEEK_MS);
    assert_eq!(time.agreed().ms_since(active.truth()), 0);
}

#[test]
fn a_long_stop_counts_as_a_jump_and_a_short_one_does_not() {
    assert_eq!(Active::new(3, Some(START)).all_ahead(WEEK_MS), (WEEK_MS, 0));
    let short_ms = 10 * MINUTE_MS;
    assert_eq!(Active::new(3, Some(START)).all_ahead(short_ms), (short_ms, short_ms));
}

#[test]
fn clocks_that_return_after_a_restart_end_the_grace_period_too() {
    let mut active = Active::new(3, Some(START));
    active.all_ahead(WEEK_MS);
    assert_eq!(active.hear(&[0; 3], &[]).unwrap().jump_ms(), 0);
}
