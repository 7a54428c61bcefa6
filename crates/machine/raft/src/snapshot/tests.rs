//! Snapshots on a disk that damages, tears and fails: whole, noticed, or the one before.

use thalweg_env::fs::{Fault, SimFs, create_dir_all};

use super::*;
use crate::types::{LeaderId, LogId};

const DIR: &str = "/snapshots";

fn disk() -> Arc<SimFs> {
    let fs = SimFs::new(1);
    create_dir_all(&fs, Path::new(DIR)).unwrap();
    Arc::new(fs)
}

fn open(fs: &Arc<SimFs>) -> Result<SnapshotStore, SnapshotError> {
    SnapshotStore::open(fs.clone(), Path::new(DIR))
}

/// A state of so many entries, applied up to as many.
fn state(count: u64) -> (AppliedState, Entries) {
    let leader_id = LeaderId { term: 2, node_id: 1 };
    let mut applied = AppliedState::default();
    applied.advance(LogId { leader_id, index: count });
    let entry = |number: u64| {
        (Bytes::from(format!("key {number:03}")), Bytes::from(format!("value {number}")))
    };
    (applied, (0..count).map(entry).collect())
}

fn write(store: &SnapshotStore, count: u64) -> Result<SnapshotFile, SnapshotError> {
    let (applied, entries) = state(count);
    store.write(&applied, &entries)
}

/// How many entries the current snapshot holds, all of them checked.
fn held(store: &SnapshotStore) -> Option<u64> {
    let (stands_for, file) = store.current()?;
    let read = file.read().unwrap();
    let count = read.1.len() as u64;
    assert_eq!(read, state(count));
    assert_eq!(stands_for, read.0);
    Some(count)
}

/// Does this to a snapshot's file at every byte; says how often that was noticed.
fn damage_every_byte(damage: impl Fn(&mut Vec<u8>, usize)) -> (usize, usize) {
    let fs = disk();
    let written = write(&open(&fs).unwrap(), 4).unwrap();
    let (path, size) = (written.path.clone(), usize::try_from(written.size_bytes()).unwrap());
    let mut noticed = 0;
    for at in 0..size {
        let fs = Arc::new(SimFs::new(2));
        create_dir_all(&*fs, Path::new(DIR)).unwrap();
        write(&open(&fs).unwrap(), 4).unwrap();
        fs.tamper(&path, |bytes| damage(bytes, at)).unwrap();
        match held(&open(&fs).unwrap()) {
            // Zeros between two frames mean nothing.
            Some(count) => assert_eq!(count, 4, "byte {at}"),
            None => {
                noticed += 1;
                let names: Vec<_> = fs.list(Path::new(DIR)).unwrap();
                let set_aside = names.iter().any(|entry| entry.name.ends_with(DAMAGED_SUFFIX));
                assert!(set_aside && names.len() == 1, "byte {at}: {names:?}");
            }
        }
    }
    (noticed, size)
}

#[test]
fn a_flipped_bit_anywhere_sets_a_snapshot_aside_or_means_nothing() {
    let (noticed, size) = damage_every_byte(|bytes, at| bytes[at] ^= 0x10);
    assert!(noticed > size - 3 * 8, "{noticed} of {size}");
}

#[test]
fn a_snapshot_cut_anywhere_is_set_aside() {
    let (noticed, size) = damage_every_byte(|bytes, at| bytes.truncate(at));
    assert!(noticed > size - 8, "{noticed} of {size}");
}

#[test]
fn a_disk_that_fails_any_step_leaves_the_snapshot_before_or_the_new_one() {
    let steps = {
        let fs = disk();
        let store = open(&fs).unwrap();
        write(&store, 3).unwrap();
        let before = fs.operations();
        write(&store, 5).unwrap();
        fs.operations() - before
    };
    assert!(steps >= 7, "{steps}: create, frames, flush, rename, directory, removal");
    let mut failed_count = 0;
    for fault in [Fault::Io, Fault::NoSpace, Fault::PowerCut] {
        for step in 0..steps {
            for is_power_lost in [false, true] {
                let fs = disk();
                let store = open(&fs).unwrap();
                write(&store, 3).unwrap();
                fs.inject(fs.operations() + step, fault);
                let written = write(&store, 5);
                failed_count += usize::from(written.is_err());
                // Whoever asks meanwhile gets a whole one, of which more is not said than is so.
                if fs.is_powered() {
                    assert!(matches!(held(&store), Some(3 | 5)), "{fault:?} at step {step}");
                }
                if is_power_lost || !fs.is_powered() {
                    fs.restart_after_power_cut();
                } else {
                    fs.restart_after_kill();
                }
                let found = held(&open(&fs).unwrap());
                let expected = found == Some(5) || (written.is_err() && found == Some(3));
                assert!(expected, "{fault:?} at step {step}: {written:?}, found {found:?}");
            }
        }
    }
    assert!(failed_count > 20, "{failed_count}");
}

/// An installation that has begun goes on when the sender's call has ended.
#[test]
fn a_received_snapshot_stays_until_the_last_who_has_it_lets_go() {
    let (applied, entries) = state(4);
    let sent = write(&open(&disk()).unwrap(), 4).unwrap();
    let mut bytes = vec![0; usize::try_from(sent.size_bytes()).unwrap()];
    sent.file.read_exact_at(&mut bytes, 0).unwrap();
    let fs = disk();
    let store = open(&fs).unwrap();
    let receive = |number| {
        let mut incoming = store.receive(number).unwrap();
        incoming.append(&bytes).unwrap();
        incoming.finish(&applied.to_meta()).unwrap()
    };
    let file_count = || fs.list(Path::new(DIR)).unwrap().len();

    store.install(receive(0), &applied, &entries).unwrap();
    assert_eq!((held(&store), file_count()), (Some(4), 1));

    let unused = receive(1);
    let also_unused = unused.clone();
    drop(unused);
    assert_eq!(file_count(), 2);
    drop(also_unused);
    assert_eq!(file_count(), 1);
}
