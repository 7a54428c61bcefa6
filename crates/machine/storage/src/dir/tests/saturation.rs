//! A dir on a volume that is sold by bytes a second: it notices that by itself, and then writes fewer bytes twice.

use thalweg_env::Clock;
use thalweg_types::AgreedTime;

use super::*;

const SECOND_NS: u64 = 1_000_000_000;

/// The volume writes 1 MB/s, so that the test moves few bytes.
const BYTE_NS: u64 = 1_000;
const OPERATION_NS: u64 = 100_000;

const LOG_COUNT: usize = 12;

/// Time passes only while the disk works.
#[derive(Debug)]
struct DiskClock {
    fs: SimFs,
    state: Mutex<DiskTime>,
}

#[derive(Debug, Default)]
struct DiskTime {
    now_ns: u64,
    operations: u64,
    /// The volume holds the next operation up until then.
    busy_until_ns: u64,
}

impl Clock for DiskClock {
    fn now(&self) -> Timestamp {
        Timestamp(1_000_000)
    }

    fn monotonic_ns(&self) -> u64 {
        let (operations, mut time) = (self.fs.operations(), self.state.lock());
        let count = operations - std::mem::replace(&mut time.operations, operations);
        if count > 0 {
            time.now_ns = time.now_ns.max(time.busy_until_ns) + count * OPERATION_NS;
        }
        time.now_ns
    }

    fn agreed(&self) -> AgreedTime {
        AgreedTime::assumed(self.now())
    }
}

struct Rig {
    bench: Bench,
    clock: Arc<DiskClock>,
    dir: LogDir,
}

impl Rig {
    fn new() -> Self {
        let mut bench = Bench::new(1);
        let clock = Arc::new(DiskClock { fs: bench.fs.clone(), state: Mutex::default() });
        bench.options.clock = Arc::clone(&clock) as Arc<dyn Clock>;
        bench.options.journal_file_bytes = 128 << 10;
        bench.options.journal_bytes_max = 4 << 20;
        bench.options.tail_bytes_max = 2 << 20;
        bench.options.bypass_bytes_min = Some(4_000);
        let dir = bench.open();
        (0..LOG_COUNT).for_each(|partition| drop(new_log(&dir, partition as i32)));
        Self { bench, clock, dir }
    }

    /// Each flush has a batch for each log, and `pause_ns` lie between two. Returns the percentage of their bytes that the journal took.
    fn produce(&self, seconds: u64, value_bytes: usize, pause_ns: u64) -> u64 {
        let shared = &self.dir.inner.shared;
        let end_ns = self.clock.monotonic_ns() + seconds * SECOND_NS;
        let (round_bytes, mut rounds) = ((LOG_COUNT * value_bytes) as u64, 0);
        let start = shared.journal().position();
        while self.clock.monotonic_ns() < end_ns {
            let before = shared.journal().position();
            for log in self.dir.logs() {
                append(&log, batch(&[&vec![7; value_bytes]], 1, None)).unwrap();
            }
            self.dir.step_flush().unwrap();
            let is_flushed =
                |log: &Arc<Log>| log.offsets().recovery_point() == log.offsets().log_end();
            assert!(self.dir.logs().iter().all(is_flushed));
            // The segment writer gets the disk when it must.
            if shared.is_short() {
                self.dir.step_write_behind().unwrap();
            }
            let written = round_bytes + shared.journal().position() - before;
            let now_ns = self.clock.monotonic_ns();
            let mut time = self.clock.state.lock();
            (time.now_ns, time.busy_until_ns) = (now_ns + pause_ns, now_ns + written * BYTE_NS);
            rounds += 1;
        }
        (shared.journal().position() - start) * 100 / (rounds * round_bytes)
    }

    fn is_saturated(&self) -> bool {
        self.dir.inner.shared.is_saturated.load(Ordering::Relaxed)
    }
}

#[test]
fn on_a_saturated_disk_small_flushes_bypass_the_journal_by_turns_until_the_load_falls() {
    const IDLE_NS: u64 = SECOND_NS / 5;
    let rig = Rig::new();
    assert!(rig.produce(3, 3_500, IDLE_NS) >= 100 && !rig.is_saturated());

    rig.produce(5, 3_500, 0);
    let journaled = rig.produce(5, 3_500, 0);
    assert!(rig.is_saturated() && (20..70).contains(&journaled), "{journaled} % were journaled");

    rig.produce(3, 3_500, IDLE_NS);
    assert!(rig.produce(2, 3_500, IDLE_NS) >= 100 && !rig.is_saturated());

    let records =
        |dir: &LogDir| Vec::from_iter(dir.logs().iter().map(|it| read_all(it, Offset(0))));
    let (acknowledged, Rig { bench, dir, .. }) = (records(&rig.dir), rig);
    drop(dir);
    bench.fs.restart_after_power_cut();
    assert!(records(&bench.open()) == acknowledged);
}
