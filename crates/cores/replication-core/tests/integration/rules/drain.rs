//! R15.1: a leader finishes its writes before a planned change ends its epoch.

use thalweg_replication_core::AppendRefusal;
use thalweg_types::{Acks, LeaderEpoch, Outcome};

use super::bench::{Bench, EPOCH, nodes};

fn drain(bench: &mut Bench) -> bool {
    bench.replica.handle_drain(EPOCH, bench.now)
}

#[test]
fn a_draining_leader_refuses_who_would_wait_and_is_done_when_the_rest_is_committed() {
    let mut bench = Bench::leading();
    let (two, three) = (bench.connect(2, 10), bench.connect(3, 10));
    bench.append_and_flush(5);
    assert!(!drain(&mut bench));
    for acks in [Acks::Leader, Acks::All] {
        assert_eq!(bench.replica.admit_append(acks), Err(AppendRefusal::Draining));
    }
    assert_eq!(AppendRefusal::Draining.outcome(), Outcome::NotApplied);
    assert_eq!(bench.replica.admit_append(Acks::None), Ok(EPOCH));
    bench.append_and_flush(5);

    bench.flushed(2, two, 15);
    assert!(!drain(&mut bench));
    bench.flushed(3, three, 15);
    assert!(drain(&mut bench), "nobody waits for the later records");

    let next = EPOCH.next().expect("small");
    bench.change(|partition| partition.leader_epoch = next);
    assert!(drain(&mut bench), "a late request changes nothing");
    assert_eq!(bench.replica.admit_append(Acks::All), Ok(next));
}

#[test]
fn a_change_that_never_comes_keeps_producers_out_for_a_tenth_of_the_time() {
    let mut bench = Bench::leading();
    bench.connect(2, 10);
    bench.connect(3, 10);
    drain(&mut bench);
    assert_eq!(bench.replica.next_deadline(bench.now), Some(bench.now.saturating_add_ms(3_000)));
    let mut refused_s = 0;
    for _ in 0..60 {
        assert!(drain(&mut bench));
        refused_s += u32::from(bench.replica.admit_append(Acks::All).is_err());
        bench.wait(1_000);
    }
    assert_eq!(refused_s, 6);
}

#[test]
fn an_epoch_is_waited_for_until_it_has_begun_and_a_leader_that_cannot_commit_is_not() {
    let mut bench = Bench::leading();
    assert!(!bench.replica.handle_drain(LeaderEpoch(EPOCH.0 + 1), bench.now));
    assert_eq!(bench.replica.admit_append(Acks::All), Ok(EPOCH));

    let mut alone = Bench::leading_with(|partition| partition.isr = nodes(&[1]));
    alone.append_and_flush(5);
    assert!(drain(&mut alone));
}
