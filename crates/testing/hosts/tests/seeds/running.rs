//! Running seeds, each in a process of its own, and reading what they say.

use std::process::{Command, Output};
use std::sync::Mutex;
use std::time::{Duration, Instant};

/// Processes at a time.
const AT_A_TIME: usize = 2;

/// Seeds within which a planted bug must be found.
const SEEDS_TO_FIND: u64 = 8;

/// One seed and what its process printed.
pub(super) struct Ran {
    pub(super) seed: u64,
    pub(super) text: String,
    pub(super) is_sound: bool,
}

pub(super) fn run(seed: u64, arguments: &[&str]) -> Ran {
    let mut command = Command::new(env!("CARGO_BIN_EXE_thalweg-hosts"));
    command.arg(seed.to_string()).args(arguments).arg("--trace");
    let Output { stdout, stderr, status } = command.output().expect("the program starts");
    let text = String::from_utf8_lossy(&stdout).into_owned();
    let text = if text.is_empty() { String::from_utf8_lossy(&stderr).into_owned() } else { text };
    Ran { seed, text, is_sound: status.success() }
}

/// Runs these seeds, in their order as far as they run after each other; begins none any more once `time` is over.
fn run_all(
    seeds: impl Iterator<Item = u64> + Send,
    time: Duration,
    arguments: &[&str],
) -> Vec<Ran> {
    let began = Instant::now();
    let seeds = Mutex::new(seeds);
    let next = || seeds.lock().ok()?.next().filter(|_| began.elapsed() < time);
    let work = || {
        let mut done = Vec::new();
        while let Some(seed) = next() {
            done.push(run(seed, arguments));
        }
        done
    };
    let mut done = std::thread::scope(|scope| {
        let workers: Vec<_> = (0..AT_A_TIME).map(|_| scope.spawn(work)).collect();
        let ended =
            workers.into_iter().map(|worker| worker.join().expect("a run says how it ended"));
        ended.flatten().collect::<Vec<_>>()
    });
    done.sort_by_key(|ran| ran.seed);
    done
}

pub(super) fn number(variable: &str) -> Option<u64> {
    std::env::var(variable).ok()?.parse().ok()
}

/// Runs `count` seeds, unless the variables say otherwise.
pub(super) fn run_soundly(count: u64, arguments: &[&str]) -> Vec<Ran> {
    let first = number("THALWEG_HOSTS_SEED").unwrap_or(1);
    let (seeds, time) = match number("THALWEG_HOSTS_SECONDS") {
        Some(seconds) => (first..=u64::MAX, Duration::from_secs(seconds)),
        None => (first..=first + count - 1, Duration::MAX),
    };
    let all = run_all(seeds, time, arguments);
    all.iter().for_each(Ran::expect_sound);
    all
}

impl Ran {
    /// The number before a word of the last line.
    pub(super) fn figure(&self, word: &str) -> u64 {
        let last = self.text.lines().last().unwrap_or_default();
        let words: Vec<_> = last.split([' ', ',']).collect();
        let at = words.iter().position(|it| *it == word).expect("the word is in the summary");
        words[at - 1].parse().expect("a number is before it")
    }

    pub(super) fn expect_sound(&self) {
        let lines: Vec<_> = self.text.lines().collect();
        let end = lines[lines.len().saturating_sub(60)..].join("\n");
        assert!(self.is_sound, "seed {}:\n{end}", self.seed);
    }
}

/// Runs seeds until one finds the bug that `arguments` plant, in the words of `found`.
pub(super) fn expect_found(arguments: &[&str], found: &[&str]) {
    for seed in 1..=SEEDS_TO_FIND {
        let ran = run(seed, arguments);
        let line = ran.text.lines().rev().find(|line| found.iter().any(|it| line.starts_with(it)));
        if let Some(line) = line.filter(|_| !ran.is_sound) {
            println!("{arguments:?} is found by seed {seed}: {line}");
            return;
        }
    }
    panic!("{SEEDS_TO_FIND} seeds do not find {arguments:?}");
}

/// Runs each seed twice: the same trace, and another one for each seed.
pub(super) fn expect_same_traces(seeds: impl Iterator<Item = u64>, arguments: &[&str]) {
    let twice: Vec<u64> = seeds.flat_map(|seed| [seed, seed]).collect();
    let ran = run_all(twice.into_iter(), Duration::MAX, arguments);
    let mut traces = Vec::new();
    for pair in ran.chunks(2) {
        let [first, second] = pair else { panic!("a seed ran once") };
        let lines = first.text.lines().zip(second.text.lines());
        let parted = lines.enumerate().find(|(_, (one, other))| one != other);
        assert_eq!(parted, None, "seed {}", first.seed);
        assert_eq!(first.text.len(), second.text.len(), "seed {}", first.seed);
        assert!(first.text.lines().count() > 100, "{}", first.text);
        traces.push(&first.text);
    }
    let count = traces.len();
    traces.dedup();
    assert_eq!(traces.len(), count, "different seeds are different runs");
}
