//! A start that finds no journal, as when the volume that holds it is not mounted.

use thalweg_env::fs::{OpenMode, remove_dir_all};

use super::watermarks::commit_one;
use super::*;

const JOURNAL: &str = "/data/journal";

/// Both logs have one record in a segment. The first has a second one, committed and only in the journal.
fn without_journal(is_clean: bool) -> Bench {
    let bench = Bench::new(1);
    let dir = bench.open();
    let logs = [0, 1].map(|partition| new_log(&dir, partition));
    logs.iter().for_each(|log| commit_one(&dir, log));
    dir.write_all_behind().unwrap();
    commit_one(&dir, &logs[0]);
    bench.idle(&dir, 1);
    if is_clean {
        dir.shutdown().unwrap();
    }
    drop((dir, logs));
    bench.fs.restart_after_kill();
    remove_dir_all(&bench.fs, Path::new(JOURNAL)).unwrap();
    bench
}

fn ends(dir: &LogDir) -> [Option<i64>; 2] {
    [0, 1].map(|partition| Some(dir.log(&id(partition))?.offsets().log_end().0))
}

#[test]
fn after_a_clean_stop_nothing_is_missing_and_the_new_journal_counts() {
    let bench = without_journal(true);
    let dir = bench.open();
    commit_one(&dir, &dir.log(&id(0)).unwrap());
    drop(dir);
    bench.fs.restart_after_power_cut();
    assert_eq!(ends(&bench.open()), [Some(3), Some(1)]);
}

#[test]
fn after_a_crash_each_loss_has_to_be_accepted_once() {
    let bench = without_journal(false);
    for _ in 0..2 {
        assert!(matches!(bench.try_open(), Err(OpenError::JournalMissing { .. })));
    }
    let waiver = Path::new(JOURNAL).join(layout::JOURNAL_WAIVER);
    bench.fs.open(&waiver, OpenMode::CreateNew).unwrap();
    let dir = bench.open();
    assert_eq!((ends(&dir), bench.fs.kind(&waiver).unwrap()), ([None, Some(1)], None));
    let [suspect] = dir.suspects() else { panic!("{:?}", dir.suspects()) };
    assert_eq!(suspect.reason, "the log ends at offset 1, but was committed up to 2");
    let mark = suspect.folder.join(layout::SUSPECT);
    dir.shutdown().unwrap();
    drop(dir);

    bench.fs.restart_after_kill();
    bench.fs.remove_file(&mark).unwrap();
    assert_eq!(ends(&bench.open()), [Some(1), Some(1)]);
}
