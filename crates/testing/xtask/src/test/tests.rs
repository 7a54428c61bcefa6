//! What the harness prints, what the kernel counts, and how long a program may take.

use std::time::Duration;

use super::outcome::Results;
use super::plan::{Pace, Run};
use super::run::{cpu, run, wall_max};

#[test]
fn counts_and_names_of_failed_tests_are_read() {
    let output = "\nrunning 4 tests\ntest a::one ... ok\ntest a::two ... FAILED\ntest b ... ignored\ntest c ... FAILED\n
failures:

---- a::two stdout ----
failures:
    not a name

failures:
    a::two
    c

test result: FAILED. 1 passed; 2 failed; 1 ignored; 0 measured; 0 filtered out; finished in 0.02s\n";
    let results = Results::read(output, false);
    let failed = vec!["a::two".to_owned(), "c".to_owned()];
    assert_eq!(results, Results { passed: 1, failed, ignored: 1 });
}

#[test]
fn a_program_that_ends_in_the_middle_has_failed() {
    let results = Results::read("\nrunning 4 tests\ntest a::one ... ok\n", false);
    assert_eq!(results.failed, ["(the program itself)"]);
    // An exit in a test that looks like success.
    assert_eq!(Results::read("running 1 test\n", true).failed.len(), 1);
}

#[test]
fn processor_time_is_that_of_the_process_and_its_children() {
    let stat = "12 (a) b) Z 1 12 12 0 -1 4194304 9 9 0 0 100 50 20 30 20 0 1 0 5 0 0";
    assert_eq!(cpu(stat), Duration::from_secs(2));
}

#[test]
fn the_time_limit_can_be_set_in_minutes() {
    assert_eq!(wall_max(None), Ok(Duration::from_secs(1800)));
    assert_eq!(wall_max(Some("180")), Ok(Duration::from_secs(10_800)));
    assert!(wall_max(Some("3h")).is_err_and(|error| error.contains("'3h'")));
}

#[test]
fn a_program_is_ended_at_its_time_limit() {
    let sleeper = Run {
        name: "sleeper".to_owned(),
        program: "sleep".into(),
        arguments: vec!["60".to_owned()],
        directory: "/".into(),
        log: "/dev/null".into(),
        pace: Pace::Mixed,
    };
    let outcome = run(&sleeper, Duration::ZERO);
    assert_eq!(outcome.failed, ["(the program itself) hangs: it was ended after 0 minutes"]);
}
