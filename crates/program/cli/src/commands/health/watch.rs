//! `thalweg health --watch`: a check that ends when its result changes.
//!
//! Starting a check costs Docker a hundred times what a question costs the node. Rare checks are thus cheap, but Docker's verdict is then
//! old, and `docker compose up --wait` believes it. A check that stays and keeps asking is both cheap and fresh.
//!
//! | the last run | this run ends | and otherwise, after 30 s |
//! |---|---|---|
//! | has passed | with a failure, after two bad answers in a row | passes |
//! | has failed, was killed, or there was none | with success, at the first good answer | fails |

use std::fs::{self, File};
use std::path::Path;
use std::thread::sleep;
use std::time::{Duration, Instant};

#[derive(Debug, Clone, Copy)]
pub(super) struct Pace {
    time_max: Duration,
    pause_while_well: Duration,
    pause_while_unwell: Duration,
}

/// A recovery is noticed sooner than a fault, because Compose gives up at once on a container that is still called unhealthy.
pub(super) const PACE: Pace = Pace {
    time_max: Duration::from_secs(30),
    pause_while_well: Duration::from_secs(1),
    pause_while_unwell: Duration::from_millis(100),
};

/// Returns the last outcome of `look`. The file `note` tells the next run that this one has passed.
pub(super) fn until_changed<T>(
    note: &Path,
    pace: Pace,
    mut look: impl FnMut() -> T,
    is_well: impl Fn(&T) -> bool,
) -> T {
    // The supervisor counts a run that it has killed as failed, so such a run must leave no note.
    let was_well = take(note);
    let (end, mut has_doubt) = (Instant::now() + pace.time_max, false);
    loop {
        let outcome = look();
        let (is_well, is_late) = (is_well(&outcome), Instant::now() >= end);
        let is_over = match (was_well, is_well) {
            (false, true) => true,
            (true, false) => has_doubt,
            _ => is_late,
        };
        if is_over {
            if is_well {
                // Without the note the next run ends at its first good answer, which is right too and only costs more.
                File::create_new(note).ok();
            }
            return outcome;
        }
        has_doubt = !is_well;
        sleep(if was_well { pace.pause_while_well } else { pace.pause_while_unwell });
    }
}

/// Removes the note, and says whether it was there. A file with contents is someone else's, and stays.
fn take(note: &Path) -> bool {
    let is_note = fs::symlink_metadata(note).is_ok_and(|it| it.is_file() && it.len() == 0);
    is_note && fs::remove_file(note).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The result, and how many of the answers it took.
    fn run(note: &Path, time_max: Duration, answers: &[bool]) -> (bool, usize) {
        let pace =
            Pace { time_max, pause_while_well: Duration::ZERO, pause_while_unwell: Duration::ZERO };
        let mut left = answers.iter();
        let result = until_changed(note, pace, || *left.next().expect("an answer"), |it| *it);
        (result, answers.len() - left.len())
    }

    #[test]
    fn a_run_ends_when_the_result_changes_or_its_time_is_over() {
        let folder = tempfile::tempdir().expect("a folder");
        let (note, long, over) =
            (folder.path().join("note"), Duration::from_hours(1), Duration::ZERO);
        assert_eq!(run(&note, over, &[false, true]), (false, 1));
        assert_eq!(run(&note, long, &[false, false, true, true]), (true, 3));
        assert_eq!(run(&note, over, &[true, true]), (true, 1));
        assert_eq!(run(&note, over, &[false, true]), (true, 2), "one bad answer is no fault");
        assert_eq!(run(&note, long, &[true, false, true, false, false, true]), (false, 5));
        assert_eq!(run(&note, long, &[true, true]), (true, 1));
    }

    #[test]
    fn a_file_that_is_no_note_is_left_alone_and_the_result_is_still_right() {
        let folder = tempfile::tempdir().expect("a folder");
        let file = folder.path().join("settings");
        fs::write(&file, "kept").expect("it is ours");
        for note in [&file, &folder.path().join("no/such/folder")] {
            for _ in 0..2 {
                assert_eq!(run(note, Duration::from_hours(1), &[false, true, true]), (true, 2));
            }
        }
        assert_eq!(fs::read_to_string(file).expect("it is there"), "kept");
    }
}
