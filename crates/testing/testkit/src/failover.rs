//! What default clients notice when a node dies: records that fail, and how long producers and group members wait.

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use parking_lot::Mutex;

use crate::client::Client;
use crate::members::{Member, What, now};
use crate::process::{self, PATIENCE, Running};
use crate::rate::Rate;
use crate::wait::{wait_repeatable, wait_until};

/// Between two records at the full rate.
const PAUSE: Duration = Duration::from_millis(2);

/// A librdkafka producer with default settings: the verb `trickle` of `clients/README.md`. Killed when it is dropped.
#[derive(Debug)]
pub struct Trickle {
    process: Running,
    reports: Arc<Mutex<Reports>>,
    reader: Option<JoinHandle<()>>,
}

#[derive(Debug, Default)]
struct Reports {
    /// By partition: the offset after the last record that was delivered.
    ends: BTreeMap<i32, i64>,
    longest_wait: Duration,
    failures: Vec<String>,
}

impl Trickle {
    /// # Panics
    /// When the program does not start.
    pub fn start(librdkafka: &Client, kafka: impl ToString, topic: &str, rate: Rate) -> Self {
        let pause_ms = rate.pause(PAUSE).as_millis().to_string();
        let mut command = librdkafka.command(kafka, "trickle", &[topic, &pause_ms]);
        let mut process = Running::start(command.stdout(Stdio::piped()));
        let lines = BufReader::new(process.0.stdout.take().expect("its output is piped")).lines();
        let reports = Arc::new(Mutex::new(Reports::default()));
        let shared = Arc::clone(&reports);
        let read = move || lines.map_while(Result::ok).for_each(|line| shared.lock().add(line));
        Self { process, reports, reader: Some(thread::spawn(read)) }
    }

    /// Runs `fault`, and waits until each group has read a later record from each partition. Returns the longest wait for a delivery
    /// report, and for each group the longest silence of a partition since the fault began.
    ///
    /// # Panics
    /// When a record fails, or a client does not go on.
    pub fn through(
        &self,
        partitions: usize,
        groups: &[Vec<Member>],
        fault: impl FnOnce(),
    ) -> (Duration, Vec<Duration>) {
        self.wait_until_read(partitions, groups);
        self.reports.lock().longest_wait = Duration::ZERO;
        let began = now();
        fault();
        // Twice, because the first records may have been under way.
        self.wait_until_read(partitions, groups);
        self.wait_until_read(partitions, groups);
        let reports = self.reports.lock();
        assert!(reports.failures.is_empty(), "{:?}", reports.failures);
        (reports.longest_wait, groups.iter().map(|group| longest_silence(group, began)).collect())
    }

    /// Until every group has read, from every partition, a record that is not delivered yet.
    fn wait_until_read(&self, partitions: usize, groups: &[Vec<Member>]) {
        wait_repeatable("all partitions have records", || {
            self.reports.lock().ends.len() == partitions
        });
        let ends = self.reports.lock().ends.clone();
        for (number, group) in groups.iter().enumerate() {
            wait_until(&format!("group {number} reads on"), || {
                let mut missing = ends.clone();
                for event in group.iter().flat_map(Member::events) {
                    let end = missing.get(&event.partition);
                    if matches!((event.what, end), (What::Got(at), Some(end)) if at >= *end) {
                        missing.remove(&event.partition);
                    }
                }
                missing.is_empty()
            });
        }
    }

    /// Ends the producer, and checks that it has delivered everything and that the groups have skipped nothing.
    ///
    /// # Panics
    /// When a record has failed or was not read.
    pub fn finish(mut self, groups: &[Vec<Member>]) {
        let asked = Command::new("kill").args(["-TERM", &self.process.0.id().to_string()]).status();
        assert!(asked.is_ok_and(|status| status.success()));
        let status = process::wait(&mut self.process.0, PATIENCE);
        assert!(status.expect("the producer ends in time").success());
        self.reader.take().expect("it finishes once").join().expect("no reader panics");
        let reports = self.reports.lock();
        assert!(reports.failures.is_empty(), "{:?}", reports.failures);
        for group in groups {
            wait_until("every record is read", || {
                let mut next = BTreeMap::new();
                for (_, partition, offset) in reads(group) {
                    let next = next.entry(partition).or_insert(0);
                    assert!(offset <= *next, "{partition} skips to {offset}");
                    *next = (offset + 1).max(*next);
                }
                reports.ends.iter().all(|(partition, end)| next.get(partition) >= Some(end))
            });
        }
    }
}

impl Reports {
    fn add(&mut self, line: String) {
        let numbers: Vec<i64> = line.split(' ').filter_map(|word| word.parse().ok()).collect();
        let [partition, offset, wait_ms] = numbers[..] else { return self.failures.push(line) };
        let end = self.ends.entry(partition as i32).or_default();
        *end = (offset + 1).max(*end);
        self.longest_wait = self.longest_wait.max(Duration::from_millis(wait_ms.unsigned_abs()));
    }
}

/// Time, partition and offset of all that a group has read, in the order of time.
fn reads(group: &[Member]) -> Vec<(u64, i32, i64)> {
    let events = group.iter().flat_map(Member::events);
    let mut reads: Vec<_> = events
        .filter_map(|event| match event.what {
            What::Got(offset) => Some((event.time, event.partition, offset)),
            _ => None,
        })
        .collect();
    reads.sort_by_key(|(time, ..)| *time);
    reads
}

/// Records that come again after a restart of the stream do not end a silence.
fn longest_silence(group: &[Member], since: u64) -> Duration {
    let (mut last, mut longest) = (BTreeMap::new(), 0);
    for (time, partition, offset) in reads(group) {
        let (last_time, last_offset) = last.entry(partition).or_insert((time, -1));
        if offset > *last_offset {
            longest = longest.max(time.saturating_sub(since.max(*last_time)));
            (*last_time, *last_offset) = (time, offset);
        }
    }
    Duration::from_micros(longest)
}
