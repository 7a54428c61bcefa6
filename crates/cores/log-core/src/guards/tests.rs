//! A guard lasts until its transaction may have ended, and keeps a producer's first batch first.

use thalweg_types::TransactionProtocol::{V1, V2};

use super::*;
use crate::test_batch::{Vary, abort, batch};

const LEADER: LeaderEpoch = LeaderEpoch(3);

#[test]
fn a_marker_removes_the_guards_of_the_epochs_that_it_ends() {
    for (marker, expected) in [
        (abort(7, 4, V1), [false, false, true]),
        (abort(7, 4, V2), [false, true, true]),
        (abort(8, 9, V1), [true, true, true]),
    ] {
        let mut guards = Guards::default();
        let headers = [3, 4, 5].map(|epoch| batch(1).from(7, epoch, 0));
        let noted = headers.map(|header| (guards.note(&header, LEADER).unwrap(), header));
        guards.ended(&marker);
        assert_eq!(noted.map(|(guard, header)| guards.holds(guard, &header, LEADER)), expected);
    }
}

#[test]
fn a_late_yes_does_not_pass_under_the_guard_of_the_next_transaction() {
    let (mut guards, header) = (Guards::default(), batch(1).from(7, 0, 0));
    let first = guards.note(&header, LEADER).unwrap();
    assert_eq!(guards.note(&header, LEADER), Ok(first));
    guards.ended(&abort(7, 0, V1));
    let second = guards.note(&header, LEADER).unwrap();
    assert!(!guards.holds(first, &header, LEADER) && guards.holds(second, &header, LEADER));
}

#[test]
fn a_new_leader_epoch_voids_every_guard() {
    let (mut guards, header) = (Guards::default(), batch(1).from(7, 0, 0));
    let guard = guards.note(&header, LEADER).unwrap();
    assert!(!guards.holds(guard, &header, LeaderEpoch(4)));
    assert_ne!(guards.note(&header, LeaderEpoch(4)), Ok(guard));
}

#[test]
fn a_later_batch_does_not_go_first_even_across_the_wrap_of_sequences() {
    for (earlier, later) in [(0, 5), (i32::MAX - 1, 2)] {
        let [earlier, later] = [earlier, later].map(|sequence| batch(1).from(7, 0, sequence));
        let mut guards = Guards::default();
        let guard = guards.note(&later, LEADER).unwrap();
        assert_eq!(guards.note(&earlier, LEADER), Ok(guard));
        assert!(guards.holds(guard, &earlier, LEADER) && !guards.holds(guard, &later, LEADER));
        assert!(matches!(guards.note(&later, LEADER), Err(ProducerError::OutOfOrder { .. })));
        guards.opened(&earlier);
        assert!(guards.note(&later, LEADER).is_ok());
    }
}

#[test]
fn the_oldest_guards_make_room() {
    let mut guards = Guards::default();
    let headers = (0..3 * GUARDS_MAX as i64).map(|id| batch(1).from(id, 0, 0));
    let noted: Vec<_> = headers.map(|it| (guards.note(&it, LEADER).unwrap(), it)).collect();
    let held = noted.iter().map(|(guard, header)| guards.holds(*guard, header, LEADER));
    assert!(held.clone().is_sorted());
    assert!((GUARDS_MAX / 2..=GUARDS_MAX).contains(&held.filter(|it| *it).count()));
}
