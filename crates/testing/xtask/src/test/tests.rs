//! What the harness prints, and what the kernel counts.

use std::time::Duration;

use super::outcome::Results;
use super::run::cpu;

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
