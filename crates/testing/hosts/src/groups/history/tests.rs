//! Every check fails on a history that breaks its rule, and passes on a similar one that does not.

use super::*;
use Step::{Acknowledged, Failed, Fetched};

const LOST: ErrorCode = ErrorCode::NetworkException;

#[derive(Clone, Copy)]
enum Step {
    Acknowledged(&'static str, i64),
    Failed(&'static str, i64, ErrorCode),
    Fetched(i64),
}

/// The rule that these calls break when they are made one after another.
fn broken(steps: &[Step]) -> String {
    let history = History::default();
    for (at, step) in (0..).zip(steps) {
        let (begun, ended) = (Duration::from_secs(2 * at), Duration::from_secs(2 * at + 1));
        let commit = |member: &str, offset, result| {
            let commit = Commit { member_id: member.into(), offset, begun, ended, result };
            history.add_commit("group", 0, commit);
        };
        match *step {
            Acknowledged(member, offset) => commit(member, offset, Ok(())),
            Failed(member, offset, code) => commit(member, offset, Err(code)),
            Fetched(offset) => history.add_fetch("group", 0, Fetch { offset, begun, ended }),
        }
    }
    history.check().map_or_else(|what| what[..2].to_owned(), |()| "none".to_owned())
}

#[test]
fn an_acknowledged_commit_is_neither_lost_nor_moved_back() {
    assert_eq!(broken(&[Fetched(NO_OFFSET), Acknowledged("a", 1), Fetched(1)]), "none");
    assert_eq!(broken(&[Acknowledged("a", 1), Fetched(NO_OFFSET)]), "G1");
    assert_eq!(broken(&[Acknowledged("a", 1), Acknowledged("a", 2), Fetched(1)]), "G1");
}

#[test]
fn an_unanswered_commit_stays_once_it_has_been_fetched() {
    let (first, second) = (Acknowledged("a", 1), Failed("a", 2, LOST));
    assert_eq!(broken(&[first, second, Fetched(1), Fetched(2)]), "none");
    assert_eq!(broken(&[first, second, Fetched(2), Fetched(1)]), "G1");
}

#[test]
fn only_an_unanswered_commit_of_the_same_member_may_arrive_late() {
    let late = |first| broken(&[first, Acknowledged("a", 2), Fetched(2), Fetched(1)]);
    assert_eq!(late(Failed("a", 1, LOST)), "none");
    assert_eq!(late(Failed("b", 1, LOST)), "G1");
    assert_eq!(late(Failed("a", 1, ErrorCode::NotCoordinator)), "G1");
}

#[test]
fn a_commit_from_an_old_epoch_is_refused() {
    let stale = |second| broken(&[Acknowledged("b", 2), second, Fetched(2)]);
    assert_eq!(stale(Failed("a", 1, ErrorCode::IllegalGeneration)), "none");
    assert_eq!(stale(Acknowledged("a", 1)), "G2");
}

#[test]
fn a_fetched_offset_was_sent_and_not_refused() {
    assert_eq!(broken(&[Fetched(1), Acknowledged("a", 1)]), "G4");
    assert_eq!(broken(&[Failed("a", 1, ErrorCode::UnknownMemberId), Fetched(1)]), "G4");
}

#[test]
fn a_run_without_progress_fails() {
    assert_eq!(broken(&[]), "V6");
    assert_eq!(broken(&[Failed("a", 1, LOST), Fetched(NO_OFFSET)]), "V6");
}
