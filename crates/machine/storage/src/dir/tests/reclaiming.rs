//! Large deleted segments are shortened before they are closed, on real files.

use std::time::Instant;

use thalweg_env::SystemClock;
use thalweg_env::fs::RealFs;
use thalweg_types::AgreedTime;

use super::*;

fn wait_until(is_so: impl Fn() -> bool) {
    let begun = Instant::now();
    while !is_so() {
        assert!(begun.elapsed() < Duration::from_secs(60));
        std::thread::sleep(Duration::from_millis(5));
    }
}

#[test]
fn retention_and_deletion_shorten_their_segments_and_no_others() {
    let place = tempfile::tempdir().unwrap();
    let dir = LogDir::open(LogDirOptions {
        path: place.path().into(),
        fs: Arc::new(RealFs),
        clock: Arc::new(SystemClock::new()),
        journal_file_bytes: 1 << 20,
        journal_bytes_max: 32 << 20,
        tail_bytes_max: 32 << 20,
        threads: true,
        ..Bench::new(1).options
    })
    .unwrap();
    let log = new_log(&dir, 0);
    log.configure(LogConfig { segment_bytes: 3 << 20, ..LogConfig::default() });
    for _ in 0..12 {
        append(&log, batch(&[&vec![7; 500_000]], 1, None)).unwrap();
    }
    dir.step_flush().unwrap();
    dir.write_all_behind().unwrap();
    let open =
        |base| std::fs::File::open(log.folder().join(layout::file_name(Offset(base), "log")));
    let [first, second] = [0, 6].map(|base| open(base).unwrap());
    let is_shortened = |file: &std::fs::File| file.metadata().unwrap().len() < 3_000_000;

    log.advance_high_watermark(Offset(12));
    log.delete_records(Offset(6)).unwrap();
    log.apply_retention(AgreedTime::assumed(Timestamp(2))).unwrap();
    wait_until(|| is_shortened(&first));
    assert!(!is_shortened(&second));

    dir.delete(&id(0)).unwrap();
    wait_until(|| {
        RealFs.list(dir.path()).unwrap().iter().all(|entry| !entry.name.starts_with("orders"))
    });
    assert!(is_shortened(&second));
}

#[test]
fn a_log_can_be_deleted_again_before_its_first_folder_is_gone() {
    let bench = Bench::new(1);
    let dir = bench.open();
    let folders = || {
        bench.fs.list(dir.path()).unwrap().iter().filter(|it| it.name.starts_with("orders")).count()
    };
    for _ in 0..2 {
        new_log(&dir, 0);
        dir.delete(&id(0)).unwrap();
    }
    assert_eq!(folders(), 2);
    dir.step_write_behind().unwrap();
    assert_eq!(folders(), 0);
}
