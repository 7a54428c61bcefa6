//! What writing the checkpoint costs, in its two forms.

use thalweg_env::fs::read_whole;

use super::watermarks::commit_one;
use super::*;
use crate::checkpoint::{self, HEAD_BYTES};

const LOG_COUNT: i32 = 100;

fn file(bench: &Bench) -> Vec<u8> {
    read_whole(&bench.fs, Path::new("/data/checkpoint"), 1 << 30).unwrap().unwrap()
}

/// Each log has 30 producers in the checkpoint.
fn crowded() -> (Bench, LogDir, Vec<Arc<Log>>) {
    let mut bench = Bench::new(1);
    (bench.options.journal_file_bytes, bench.options.journal_bytes_max) = (1 << 20, 4 << 20);
    bench.options.tail_bytes_max = 16 << 20;
    let dir = bench.open();
    let logs = Vec::from_iter((0..LOG_COUNT).map(|partition| new_log(&dir, partition)));
    for log in &logs {
        for producer in 0..30 {
            append(log, batch(&[b"a"], 1, Some((producer, 0, 0)))).unwrap();
        }
    }
    dir.step_flush().unwrap();
    dir.write_all_behind().unwrap();
    (bench, dir, logs)
}

#[test]
fn a_change_costs_its_own_bytes_until_changes_have_doubled_the_file() {
    let (bench, dir, logs) = crowded();
    let whole = file(&bench);
    commit_one(&dir, &logs[0]);
    bench.idle(&dir, 1);
    let grown = file(&bench);
    assert!(grown[HEAD_BYTES..].starts_with(&whole[HEAD_BYTES..]));
    assert_eq!(grown.len() - whole.len(), 88, "one high watermark");
    dir.write_all_behind().unwrap();
    let entry_bytes = whole.len() / LOG_COUNT as usize;
    assert!((entry_bytes..entry_bytes + 100).contains(&(file(&bench).len() - grown.len())));

    let sizes = logs.iter().cycle().take(300).map(|log| {
        commit_one(&dir, log);
        dir.write_all_behind().unwrap();
        file(&bench).len()
    });
    let sizes = Vec::from_iter(sizes);
    assert!(sizes.iter().all(|size| *size <= whole.len() + whole.len().max(256 << 10) + 1_000));
    let replaced_count = sizes.array_windows().filter(|[one, next]| next < one).count();
    assert!((1..=3).contains(&replaced_count), "{sizes:?}");
}

#[test]
fn a_grown_checkpoint_says_the_same_as_one_that_is_written_whole() {
    let (bench, dir, logs) = crowded();
    let steps: [&dyn Fn(); 4] = [
        &|| logs[..3].iter().for_each(|log| commit_one(&dir, log)),
        &|| dir.write_all_behind().unwrap(),
        &|| dir.delete(&id(1)).unwrap(),
        &|| _ = new_log(&dir, LOG_COUNT),
    ];
    for step in steps {
        step();
        commit_one(&dir, &logs[9]);
        bench.idle(&dir, 1);
        let mut whole = checkpoint::Change::default();
        dir.logs().iter().for_each(|log| log.add_checkpoint(&mut whole, true));
        // Releases up to 0.4.0 stored only this form.
        let plain = checkpoint::decode(&checkpoint::encode(&whole.logs)).unwrap();
        assert_eq!(checkpoint::decode(&file(&bench)), Some(plain));
    }
}

#[test]
fn a_torn_change_is_left_out_and_a_synced_one_is_never_missed() {
    let (bench, dir, logs) = crowded();
    let before = file(&bench);
    commit_one(&dir, &logs[0]);
    bench.idle(&dir, 1);
    let after = file(&bench);
    for end in (before.len()..after.len() - 8).step_by(5) {
        assert_eq!(checkpoint::decode(&after[..end]), None);
        let torn = [&before, &after[before.len()..end]].concat();
        assert_eq!(checkpoint::decode(&torn), checkpoint::decode(&before));
    }
    let old_head = [&before, &after[before.len()..]].concat();
    assert_eq!(checkpoint::decode(&old_head), checkpoint::decode(&after));
}
