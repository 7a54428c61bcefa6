//! Each case runs in a process of its own, because it installs the hook and may exit.

use std::pin::pin;
use std::process::Command;
use std::task::{Context, Poll, Waker};

use thalweg_invariants::{OFFSETS, check};

use super::*;

/// Runs the calling test again in a child, which runs `case`. Returns the child's exit status and its last message.
fn in_a_node(case: impl FnOnce()) -> (i32, String) {
    if std::env::var_os("IS_NODE").is_some() {
        install();
        case();
        std::process::exit(0);
    }
    let mut child = Command::new(std::env::current_exe().unwrap());
    child.args(["--exact", std::thread::current().name().unwrap()]);
    let output = child.env("IS_NODE", "1").env_remove("RUST_BACKTRACE").output().unwrap();
    let log = String::from_utf8(output.stderr).unwrap();
    (output.status.code().unwrap(), log.lines().last().unwrap_or_default().to_owned())
}

fn poll<F: Future>(future: F) -> Poll<F::Output> {
    pin!(future).poll(&mut Context::from_waker(Waker::noop()))
}

#[test]
fn a_broken_invariant_ends_the_process_even_within_a_request() {
    let (status, last) = in_a_node(|| _ = contain(|| check!(OFFSETS, 1 > 2, "1 after 2")));
    assert_eq!(status, 70);
    assert!(
        last.contains("because an invariant is broken") && last.contains("1 after 2"),
        "{last}"
    );
}

#[test]
fn a_panic_in_critical_work_ends_the_process_even_within_a_request() {
    let work = || poll(critical("the writer", async { panic!("too large") }));
    let (status, last) = in_a_node(|| _ = contain(work));
    assert_eq!(status, 70);
    assert!(last.contains("because the writer has failed") && last.contains("too large"), "{last}");
}

#[test]
fn giving_up_ends_the_process_and_blames_no_bug() {
    let work = || poll(critical("the writer", async { give_up(format_args!("it is too old")) }));
    let (status, last) = in_a_node(|| _ = contain(work));
    assert_eq!((status, last.as_str()), (70, "thalweg: process is exiting because it is too old"));
}

#[test]
fn a_request_that_critical_work_runs_fails_alone_whatever_it_says() {
    let (status, last) = in_a_node(|| {
        let request = pin!(async { panic!("invariant I8 broken\n{}", "ä".repeat(1 << 20)) });
        let outcome: Poll<Result<(), _>> = poll(critical("the writer", contained(request)));
        assert_eq!((outcome, count()), (Poll::Ready(Err(Panicked)), 1));
    });
    assert_eq!(status, 0, "{last}");
    assert!(last.contains(r"broken\nää") && last.len() < 5000, "{last}");
}

#[test]
fn a_failed_request_may_clean_up_in_critical_work() {
    struct Waiter;
    impl Drop for Waiter {
        fn drop(&mut self) {
            let _critical = Critical::enter("the list of waiters");
        }
    }
    let request = || {
        let _waiter = Waiter;
        panic!("on purpose");
    };
    assert_eq!(in_a_node(|| _ = contain(request)).0, 0);
}

#[test]
fn only_an_essential_task_that_finishes_is_reported() {
    let (status, last) = in_a_node(|| {
        assert!(poll(critical("finished", async {})).is_ready());
        assert!(poll(essential("aborted", std::future::pending::<()>())).is_pending());
        assert!(poll(ended()).is_pending());
        assert!(poll(essential("first", async {})).is_ready());
        assert!(poll(essential("second", async {})).is_ready());
        assert_eq!(poll(ended()), Poll::Ready("first"));
    });
    assert_eq!(status, 0, "{last}");
}
