//! Power cuts on ext4 and XFS, and the controls which show that a cut loses what was not flushed.

use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;
use std::process::Command;

use parking_lot::Mutex;
use rustix::fs::{Mode, OFlags};
use thalweg_testkit::checker::Kind;
use thalweg_testkit::power_loop::{Cache, Drive, Layout, power_loop, power_loop_without_flushes};
use thalweg_testkit::{FileSystem, SmallDisk, finish};

const KINDS: [FileSystem; 2] = [FileSystem::Ext4, FileSystem::Xfs];

/// Each seed begins with new drives, which keeps its history small.
const ROUNDS_OF_A_SEED: u64 = 9;

/// Each of these tests can use up the machine.
static TURN: Mutex<()> = Mutex::new(());

fn loses_nothing(layout: Layout, kind: FileSystem) {
    let _alone = TURN.lock();
    let number = |name, default: u64| {
        std::env::var(name).map_or(default, |text| text.parse().expect("a number"))
    };
    let mut seed = number("THALWEG_CLUSTER_SEED", 1);
    let mut left = number("THALWEG_POWER_ROUNDS", ROUNDS_OF_A_SEED);
    while left > 0 {
        let rounds = left.min(ROUNDS_OF_A_SEED);
        println!(
            "{layout:?} on {kind:?}: THALWEG_CLUSTER_SEED={seed} THALWEG_POWER_ROUNDS={rounds}"
        );
        let run = || power_loop("power cuts", layout, kind, seed, rounds as usize);
        // A node that does not start again is the fault that this test seeks, so no wait may earn a repeat.
        let Some(verdict) = std::panic::catch_unwind(run).expect("the run comes to its end") else {
            return;
        };
        println!("{verdict}");
        (seed, left) = (seed + 1, left - rounds);
    }
}

#[test]
#[ignore = "needs root, and takes minutes; part of make soak"]
fn one_node_on_ext4_loses_nothing() {
    loses_nothing(Layout::OneNode, FileSystem::Ext4);
}

#[test]
#[ignore = "needs root, and takes minutes; part of make soak"]
fn one_node_on_xfs_loses_nothing() {
    loses_nothing(Layout::OneNode, FileSystem::Xfs);
}

#[test]
#[ignore = "needs root, and takes minutes; part of make soak"]
fn a_cluster_on_ext4_loses_nothing() {
    loses_nothing(Layout::Cluster, FileSystem::Ext4);
}

#[test]
#[ignore = "needs root, and takes minutes; part of make soak"]
fn a_cluster_on_xfs_loses_nothing() {
    loses_nothing(Layout::Cluster, FileSystem::Xfs);
}

/// Such records survive the death of their process, so only the cut can have taken them.
#[test]
#[ignore = "needs root and XFS; part of make soak"]
fn a_cut_loses_records_that_are_acknowledged_before_their_flush() {
    let _alone = TURN.lock();
    for kind in KINDS {
        let Some(verdict) = power_loop_without_flushes("unflushed records", kind, 10) else {
            return;
        };
        let lost = verdict.count(&[Kind::Lost]);
        println!("{kind:?}: {lost} of {} acknowledged records are lost", verdict.acknowledged);
        assert!(lost > 0 && lost == verdict.violations.len(), "{kind:?}: {verdict}");
    }
}

#[test]
#[ignore = "needs root and XFS; part of make soak"]
fn a_cut_keeps_flushed_writes_and_takes_others_from_the_drives_cache() {
    const BLOCK_BYTES: usize = 4096;
    const BLOCKS: usize = 4096;
    #[repr(align(4096))]
    struct Aligned([u8; 16 * BLOCK_BYTES]);

    let _alone = TURN.lock();
    let cases = [
        (Cache::Lost, 0..=0),
        (Cache::PartlyLost(1), 1..=BLOCKS - 1),
        (Cache::Kept, BLOCKS..=BLOCKS),
    ];
    for kind in KINDS {
        for (cache, expected) in cases.clone() {
            let Some(drive) = Drive::mount("a drive's cache", kind) else { return };
            let path = drive.path().join("file");
            // Direct writes have reached the drive when they return.
            let flags = OFlags::CREATE | OFlags::WRONLY | OFlags::DIRECT | OFlags::CLOEXEC;
            let file = File::from(rustix::fs::open(&path, flags, Mode::RWXU).unwrap());
            let fill = |byte| {
                let piece = Aligned([byte; 16 * BLOCK_BYTES]);
                for at in (0..BLOCKS * BLOCK_BYTES).step_by(piece.0.len()) {
                    file.write_all_at(&piece.0, at as u64).unwrap();
                }
            };
            fill(1);
            rustix::fs::syncfs(&file).unwrap();
            fill(2);
            drop(file);

            drive.cut(cache).unwrap();
            drive.power_on();

            let bytes = fs::read(path).unwrap();
            let count = |byte: u8| {
                bytes.chunks(BLOCK_BYTES).filter(|it| **it == [byte; BLOCK_BYTES]).count()
            };
            println!(
                "{kind:?}, cache {cache:?}: {} of {BLOCKS} unflushed blocks are left",
                count(2)
            );
            assert_eq!(count(1) + count(2), BLOCKS, "flushed blocks are lost");
            assert!(expected.contains(&count(2)), "expected {expected:?}");
        }
    }
}

/// The other file system is this test's too, so a broken guard does no harm.
#[test]
#[ignore = "needs root and XFS; part of make soak"]
fn a_cut_refuses_another_file_system_at_the_drives_path() {
    const TEST: &str = "the guard of power cuts";
    let _alone = TURN.lock();
    let Some(drive) = Drive::mount(TEST, FileSystem::Ext4) else { return };
    let Some(other) = SmallDisk::mount(TEST, FileSystem::Ext4, 16 << 20) else { return };
    finish(Command::new("mount").arg("--bind").arg(other.path()).arg(drive.path()), b"")
        .expect_success();

    let outcome = drive.cut(Cache::Kept);

    finish(Command::new("umount").arg("--lazy").arg(drive.path()), b"").expect_success();
    assert!(outcome.unwrap_err().to_string().contains("is not on the image"));
    for folder in [other.path(), drive.path()] {
        File::create(folder.join("file")).unwrap().sync_all().unwrap();
    }
}
