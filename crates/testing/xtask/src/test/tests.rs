//! What the harness prints, what the kernel counts, what a program may take, and what is repeated.

use std::process::Command;
use std::time::Duration;

use tempfile::TempDir;

use super::outcome::Results;
use super::plan::{Pace, Run};
use super::run::{cpu, run, wall_max};
use super::{repeat, verdict};

const MINUTE: Duration = Duration::from_secs(60);
const PASSES: &str = "echo 'test result: ok. 1 passed; 0 failed'";
const LATE: &str = "thread 'a' (7) panicked at a.rs:1:1:\nthe machine may be too slow: no leader";
const LOST: &str = "thread 'a' (7) panicked at a.rs:2:1:\na record is lost";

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
    let results = Results::read(output, Some(101));
    let failed = vec!["a::two".to_owned(), "c".to_owned()];
    assert_eq!(results, Results { passed: 1, failed, ignored: 1, ..Results::default() });
}

#[test]
fn a_program_that_ends_in_the_middle_has_failed() {
    let results = Results::read("\nrunning 4 tests\ntest a::one ... ok\n", Some(101));
    assert_eq!(results.failed, ["(the program itself)"]);
    // An exit in a test that looks like success.
    assert_eq!(Results::read("running 1 test\n", Some(0)).failed.len(), 1);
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
fn scripted(script: &str) -> (Run, TempDir) {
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
        weight: 0,
    };
    (run, folder)
}

#[test]
fn a_program_is_ended_at_its_time_limit() {
    let (sleeper, _folder) = scripted("exec sleep 60");
    let outcome = run(&sleeper, Duration::ZERO);
    assert_eq!(
        outcome.results.failed,
        ["(the program itself) hangs: it was ended after 0 minutes"]
    );
}

/// What the harness prints when these tests fail with these outputs.
fn report(tests: &[(&str, &str)]) -> String {
    let outputs: String =
        tests.iter().map(|(test, said)| format!("---- {test} stdout ----\n{said}\n\n")).collect();
    let names: String = tests.iter().map(|(test, _)| format!("    {test}\n")).collect();
    format!("\nfailures:\n\n{outputs}\nfailures:\n{names}\ntest result: FAILED. 0 passed\n")
}

fn fails(tests: &[(&str, &str)]) -> String {
    format!("echo \"{}\"; exit 101", report(tests))
}

#[test]
fn a_test_is_late_only_if_all_its_panics_are_declared_waits() {
    let output = report(&[
        ("late", LATE),
        ("lost", LOST),
        ("lost_long_before", &format!("{LOST}{}{LATE}", "\n".repeat(1_000))),
        ("servers_panic", &format!("{LATE}\nERROR the writer panicked at b.rs:1:1: full")),
        ("returned_error", &format!("{LATE}\nError: Lost")),
        ("only_quoted", &format!("{LOST}\nthe machine may be too slow: no leader")),
        ("silent", ""),
        ("twice", &format!("{LATE}\n{LATE}")),
    ]);
    let late = Results::read(&output, Some(101)).late;
    assert_eq!(Vec::from_iter(late.keys()), ["late", "twice"]);
    assert_eq!(late["late"], "no leader");
}

#[test]
fn only_late_tests_are_repeated_and_only_while_they_are_late() {
    let play = |first: &str, later: &str| {
        let script = format!("[ -e ran ] && {{ {later}; exit; }}; : >ran; {first}");
        let (program, _folder) = scripted(&script);
        let mut outcomes = [run(&program, MINUTE)];
        let repeats = repeat(&mut outcomes, MINUTE);
        assert!(repeats.iter().all(|it| it == "scripted a: no leader"), "{repeats:?}");
        format!("{} repeats, failed: {}", repeats.len(), outcomes[0].results.failed.join(" "))
    };
    let (late, lost) = (fails(&[("a", LATE)]), fails(&[("a", LOST)]));
    assert_eq!(play(&late, PASSES), "1 repeats, failed: ");
    assert_eq!(play(&late, &late), "2 repeats, failed: a");
    assert_eq!(play(&late, &lost), "1 repeats, failed: a");
    assert_eq!(play(&lost, PASSES), "0 repeats, failed: a");
    assert_eq!(play(&fails(&[("a", LATE), ("b", LOST)]), PASSES), "1 repeats, failed: b");
    let crash = late.replace("exit 101", "kill -KILL $$");
    assert_eq!(play(&crash, PASSES), "1 repeats, failed: (the program itself)");
}

#[test]
fn a_skipped_test_has_not_passed_and_fails_in_ci() {
    let script = "echo 'skipped: a::b: no Java'; echo 'skipped: a::b: no Go'
                  echo 'test result: ok. 3 passed; 0 failed; 4 ignored'";
    let (program, _folder) = scripted(script);
    let outcomes = [run(&program, MINUTE)];
    let counts = "2 passed, 0 failed, 1 skipped, 4 left to `make soak`";
    assert_eq!(verdict(&outcomes, false).unwrap(), counts);
    assert_eq!(
        verdict(&outcomes, true).unwrap_err(),
        ["with CI=true nothing may be skipped", counts]
    );
}
