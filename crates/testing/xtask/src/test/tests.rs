//! What the harness prints, what the kernel counts, what a program may take, and what is repeated.

use std::process::Command;
use std::time::Duration;

use tempfile::TempDir;

use super::outcome::Results;
use super::plan::{Pace, Run};
use super::run::{cpu, run, wall_max};
use super::{BROKEN_PROMISE, over_budget, repeat};

const MINUTE: Duration = Duration::from_secs(60);
const PASSES: &str = "echo 'test result: ok. 1 passed; 0 failed'";
const FAILS: &str = "echo 'test result: FAILED. 0 passed; 1 failed'; exit 101";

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

/// A test program that is this shell script. It runs in a folder of its own, which lives as long as the second value.
fn scripted(script: &str, budget: Duration) -> (Run, TempDir) {
    let folder = TempDir::new().unwrap();
    std::fs::write(folder.path().join("script"), script).unwrap();
    // A child writes the program: a file that this process wrote could still be open in another thread's fork, and would not start.
    let program = folder.path().join("program");
    let install = r#"{ echo '#!/bin/sh'; cat script; } >program && chmod +x program"#;
    assert!(
        Command::new("sh").args(["-c", install]).current_dir(&folder).status().unwrap().success()
    );
    let run = Run {
        name: "scripted".to_owned(),
        program,
        arguments: Vec::new(),
        directory: folder.path().to_owned(),
        log: folder.path().join("log"),
        pace: Pace::Mixed,
        budget,
    };
    (run, folder)
}

#[test]
fn a_program_is_ended_at_its_time_limit() {
    let (sleeper, _folder) = scripted("exec sleep 60", MINUTE);
    let outcome = run(&sleeper, Duration::ZERO);
    assert_eq!(outcome.failed, ["(the program itself) hangs: it was ended after 0 minutes"]);
}

#[test]
fn a_program_fails_only_if_it_exceeds_its_budget_twice() {
    let work = "i=0; while [ $i -lt 100000 ]; do i=$((i + 1)); done";
    let excesses = |script: &str, budget| {
        let (program, _folder) = scripted(&format!("{script}\n{PASSES}"), budget);
        over_budget(&[run(&program, MINUTE)], MINUTE)
    };
    let tight = Duration::from_millis(30);
    assert!(excesses(work, tight)[0].starts_with("over budget: scripted"));
    assert_eq!(excesses(work, MINUTE), [""; 0]);
    let fails_later = format!("[ -e ran ] && exit 1; {work}; : >ran");
    assert_eq!(excesses(&fails_later, tight), ["failed: scripted (the program itself)"]);
    assert_eq!(excesses(&format!("[ -e ran ] || {{ {work}; }}; : >ran"), tight), [""; 0]);
}

#[test]
fn any_number_of_late_tests_is_repeated_but_no_broken_promise() {
    let left = |later: &str, said: &str| {
        let first = format!("echo {said}; printf '\\nfailures:\\n'; printf '    %s\\n' a b c d e");
        let script = format!("[ -e ran ] && {{ {later}; exit; }}; : >ran; {first}; {FAILS}");
        let (program, _folder) = scripted(&script, MINUTE);
        let mut outcomes = [run(&program, MINUTE)];
        (repeat(&mut outcomes, MINUTE).len(), outcomes[0].failed.len())
    };
    assert_eq!(left(PASSES, "late"), (5, 0));
    assert_eq!(left(FAILS, "wrong"), (0, 5));
    assert_eq!(left(PASSES, BROKEN_PROMISE), (0, 5));
}
