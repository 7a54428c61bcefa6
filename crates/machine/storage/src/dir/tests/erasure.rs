//! What a log has erased leaves every file of the dir, the journal's too.

use thalweg_env::fs::{EntryKind, Fault, read_whole};
use thalweg_log_core::CleanupPolicy;
use thalweg_types::{AgreedTime, Durability};

use super::keyed::Keyed;
use super::*;

const SECRET: &str = "a-personal-value";

/// The promise is a minute. Two sweeps on a disk that takes no time need about half of it.
const BOUND_SECONDS: u32 = 35;

#[derive(Debug, Clone, Copy)]
enum Way {
    Tombstone,
    Retention,
    Deletion,
    Truncation,
}

const WAYS: [Way; 4] = [Way::Tombstone, Way::Retention, Way::Deletion, Way::Truncation];

/// The files at or below `path` that hold the secret.
fn holders(fs: &SimFs, path: &Path) -> Vec<PathBuf> {
    if fs.kind(path).unwrap() == Some(EntryKind::Directory) {
        let entries = fs.list(path).unwrap();
        return entries.iter().flat_map(|entry| holders(fs, &path.join(&entry.name))).collect();
    }
    let bytes = read_whole(fs, path, u64::MAX).unwrap().unwrap();
    let holds = String::from_utf8_lossy(&bytes).contains(SECRET);
    holds.then(|| path.to_owned()).into_iter().collect()
}

/// Also after a power cut, which must leave partition 1 as it is.
#[track_caller]
fn assert_gone(mut keyed: Keyed) {
    assert_eq!(holders(&keyed.bench.fs, keyed.dir.path()), Vec::<PathBuf>::new());
    let kept = |keyed: &Keyed| read_all(&keyed.dir.log(&id(1)).unwrap(), Offset(0));
    let before = kept(&keyed);
    restart(&mut keyed, SimFs::restart_after_power_cut);
    assert_eq!(holders(&keyed.bench.fs, keyed.dir.path()), Vec::<PathBuf>::new());
    assert_eq!(kept(&keyed), before);
}

fn restart(keyed: &mut Keyed, crash: fn(&SimFs)) {
    crash(&keyed.bench.fs);
    keyed.dir = keyed.bench.open();
    assert_eq!(keyed.dir.suspects(), []);
}

/// A dir that is past its first sweep. Partition 0 has `count` secrets, and partition 1 a record that stays.
fn with_secrets(bench: Bench, count: usize) -> Keyed {
    let mut keyed = Keyed::on(bench);
    keyed.bench.idle(&keyed.dir, BOUND_SECONDS);
    append(&new_log(&keyed.dir, 1), batch(&[b"kept"], 1, None)).unwrap();
    (0..count).for_each(|_| keyed.write(&format!("who={}", SECRET.repeat(20))));
    keyed
}

fn erase(keyed: &mut Keyed, way: Way) {
    match way {
        Way::Tombstone => {
            keyed.write("who|other=1");
            keyed.compact();
        }
        Way::Retention => {
            let cleanup_policy = CleanupPolicy { delete: true, compact: false };
            keyed.log.configure(LogConfig { cleanup_policy, ..LogConfig::default() });
            keyed.log.apply_retention(AgreedTime::assumed(Timestamp(1 << 40))).unwrap();
        }
        Way::Deletion => keyed.dir.delete(&id(0)).unwrap(),
        Way::Truncation => _ = keyed.log.truncate(Offset(0), true).unwrap(),
    }
    assert_ne!(holders(&keyed.bench.fs, Path::new("/data/journal")).len(), 0);
}

/// Appends to partition 1 and does the work that follows.
fn write_other(keyed: &Keyed, bytes: usize) {
    append(&keyed.dir.log(&id(1)).unwrap(), batch(&[&vec![7; bytes]], 1, None)).unwrap();
    keyed.dir.step_flush().unwrap();
    keyed.dir.step_write_behind().unwrap();
}

#[test]
fn an_idle_dir_overwrites_what_was_erased_and_then_writes_nothing() {
    // In the active file alone, and in all files.
    for (way, count) in WAYS.into_iter().flat_map(|way| [(way, 1), (way, 150)]) {
        let mut keyed = with_secrets(Bench::new(1), count);
        erase(&mut keyed, way);
        keyed.bench.idle(&keyed.dir, BOUND_SECONDS);
        let operations = keyed.bench.fs.operations();
        keyed.bench.idle(&keyed.dir, 100);
        assert_eq!(keyed.bench.fs.operations(), operations, "{way:?}");
        assert_gone(keyed);
    }
}

#[test]
fn a_start_overwrites_what_was_erased_before_it() {
    for (way, stop) in WAYS.into_iter().flat_map(|way| (0..3).map(move |stop| (way, stop))) {
        let mut keyed = with_secrets(Bench::new(stop), 150);
        erase(&mut keyed, way);
        keyed.dir.step_write_behind().unwrap();
        if stop == 0 {
            keyed.dir.shutdown().unwrap();
        }
        let is_cut = stop == 1;
        restart(
            &mut keyed,
            if is_cut { SimFs::restart_after_power_cut } else { SimFs::restart_after_kill },
        );
        keyed.bench.idle(&keyed.dir, BOUND_SECONDS / 2);
        assert_gone(keyed);
    }
}

#[test]
fn what_was_erased_goes_at_any_rate_of_appends() {
    // Large batches leave the end of each file unused.
    for (count, bytes) in [(1, 1), (1, 900), (3, 2_000), (3, 6_000)] {
        for durability in [Durability::Fsync, Durability::Replicated] {
            let mut keyed = with_secrets(Bench::new(1), 150);
            let other = keyed.dir.log(&id(1)).unwrap();
            other.configure(LogConfig { durability, ..LogConfig::default() });
            erase(&mut keyed, Way::Deletion);
            for _ in 0..BOUND_SECONDS {
                (0..count).for_each(|_| write_other(&keyed, bytes));
                keyed.wait(1_000);
            }
            assert_gone(keyed);
        }
    }
}

#[test]
fn a_file_that_is_never_free_for_long_loses_its_stale_end() {
    let mut bench = Bench::new(1);
    bench.options.journal_bytes_max = 2 * bench.options.journal_file_bytes;
    let mut keyed = with_secrets(bench, 150);
    erase(&mut keyed, Way::Deletion);
    keyed.dir.step_write_behind().unwrap();
    // No time passes, so the sweep takes no turn.
    (0..5).for_each(|_| write_other(&keyed, 6_000));
    assert_gone(keyed);
}

#[test]
fn an_erasure_during_a_sweep_gets_the_next_one() {
    for seconds in [1, 14] {
        let mut keyed = with_secrets(Bench::new(1), 0);
        keyed.dir.delete(&new_log(&keyed.dir, 2).id()).unwrap();
        keyed.bench.idle(&keyed.dir, seconds);
        (0..100).for_each(|_| keyed.write(&format!("who={}", SECRET.repeat(20))));
        erase(&mut keyed, Way::Deletion);
        keyed.bench.idle(&keyed.dir, BOUND_SECONDS);
        assert_gone(keyed);
    }
}

#[test]
fn files_larger_than_one_step_are_overwritten_whole() {
    let mut bench = Bench::new(1);
    bench.options.journal_file_bytes = 5 << 20;
    bench.options.journal_bytes_max = 10 << 20;
    let mut keyed = with_secrets(bench, 1);
    erase(&mut keyed, Way::Deletion);
    let spare = Path::new("/data/journal/00000002.journal");
    for at in [4_096, (1 << 20) - 8, (5 << 20) - SECRET.len()] {
        let plant =
            |bytes: &mut Vec<u8>| bytes[at..][..SECRET.len()].copy_from_slice(SECRET.as_bytes());
        keyed.bench.fs.tamper(spare, plant).unwrap();
    }
    restart(&mut keyed, SimFs::restart_after_kill);
    keyed.bench.idle(&keyed.dir, BOUND_SECONDS);
    assert_gone(keyed);
}

#[test]
fn a_busy_dir_does_not_overwrite_the_files_that_it_reuses() {
    let zeroed_blocks = |keyed: &Keyed| {
        let count = std::cell::Cell::new(0);
        let journal = keyed.dir.inner.shared.journal();
        let next_piece = || {
            count.set(count.get() + 1);
            fs::BLOCK_BYTES
        };
        while journal.erase_stale(next_piece).unwrap() != crate::journal::Erasing::Done {
            keyed.dir.step_write_behind().unwrap();
        }
        count.into_inner()
    };
    let [idle, busy] = [0, 600].map(|count| {
        let mut bench = Bench::new(1);
        bench.options.journal_file_bytes = 64 << 10;
        bench.options.journal_bytes_max = 256 << 10;
        let mut keyed = with_secrets(bench, 500);
        erase(&mut keyed, Way::Deletion);
        keyed.dir.step_write_behind().unwrap();
        (0..count).for_each(|_| write_other(&keyed, 500));
        zeroed_blocks(&keyed)
    });
    assert!(idle > 40 && busy <= 4, "{idle} blocks when idle, {busy} when busy");
}

#[test]
fn a_full_disk_does_not_keep_what_was_erased() {
    let mut keyed = with_secrets(Bench::new(1), 150);
    keyed.dir.write_all_behind().unwrap();
    keyed.bench.fs.set_capacity_bytes(0);
    erase(&mut keyed, Way::Deletion);
    keyed.bench.idle(&keyed.dir, BOUND_SECONDS);
    keyed.bench.fs.set_capacity_bytes(1 << 30);
    assert_gone(keyed);
}

#[test]
fn a_sweep_that_needs_space_waits_for_it() {
    // With one secret, the record of partition 1 needs a segment first. With many, free files cannot be overwritten.
    for (count, is_copy_on_write) in [(1, false), (1, true), (150, true)] {
        let mut keyed = with_secrets(Bench::new(1), count);
        erase(&mut keyed, Way::Deletion);
        keyed.bench.idle(&keyed.dir, 1);
        keyed.bench.fs.set_capacity_bytes(0);
        if is_copy_on_write {
            keyed.bench.fs.copy_on_write();
        }
        keyed.bench.idle(&keyed.dir, BOUND_SECONDS);
        keyed.bench.fs.set_capacity_bytes(1 << 30);
        keyed.bench.idle(&keyed.dir, 1);
        assert_gone(keyed);
    }
}

#[test]
fn a_dir_that_began_below_the_reserve_gets_a_second_file_for_a_sweep() {
    let mut bench = Bench::new(1);
    bench.options.reserve = Reserve::Bytes(1 << 20);
    bench.fs.set_capacity_bytes(900 << 10);
    let dir = bench.open();
    let topic = TopicName::new("__consumer_offsets").unwrap();
    let log = dir.create(TopicPartition { topic, ..name(0) }, topic_id(), LogConfig::default());
    let log = log.unwrap();
    log.begin_leader_epoch(LeaderEpoch(0)).unwrap();
    append(&log, batch(&[SECRET.as_bytes()], 1, None)).unwrap();
    dir.delete(&id(0)).unwrap();
    bench.idle(&dir, BOUND_SECONDS);
    assert_eq!(holders(&bench.fs, dir.path()).len(), 0);
}

#[test]
fn a_sweep_that_fails_at_any_operation_is_finished_later() {
    for fault in [Fault::PowerCut, Fault::Io, Fault::NoSpace] {
        for operation in 0.. {
            let mut keyed = with_secrets(Bench::new(operation), 60);
            write_other(&keyed, 100);
            erase(&mut keyed, Way::Deletion);
            keyed.dir.step_write_behind().unwrap();
            keyed.wait(20_000);
            let at = keyed.bench.fs.operations() + operation;
            keyed.bench.fs.inject(at, fault);
            while matches!(keyed.dir.step_write_behind(), Ok(true)) {}
            if keyed.bench.fs.operations() <= at {
                assert!(operation > 15, "{operation}");
                break;
            }
            if fault == Fault::PowerCut {
                restart(&mut keyed, SimFs::restart_after_power_cut);
            } else if keyed.dir.failure().is_some() {
                restart(&mut keyed, SimFs::restart_after_kill);
            }
            keyed.bench.idle(&keyed.dir, BOUND_SECONDS / 2);
            assert_eq!(keyed.dir.log(&id(1)).unwrap().offsets().log_end(), Offset(2));
            assert_gone(keyed);
        }
    }
}
