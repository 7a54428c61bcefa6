//! The CPU time, memory and disk writes of a process and its threads, read from `/proc`.

use std::fs;
use std::path::Path;

/// Ticks of the kernel's CPU accounting in a second: fixed at 100 on Linux, whatever the kernel's own tick is.
const TICKS_PER_SECOND: f64 = 100.0;

/// Part of the names of Java's JIT compiler threads, as far as the kernel keeps them.
const COMPILER_THREAD: &str = "CompilerThre";

/// The counters of one process at one moment.
#[derive(Debug)]
pub(crate) struct Sample {
    /// Includes threads that have ended.
    cpu_seconds: f64,
    threads: Vec<Thread>,
}

#[derive(Debug, PartialEq, Eq)]
struct Thread {
    /// The kernel keeps only the first 15 bytes.
    name: String,
    cpu_ns: u64,
}

impl Sample {
    /// `None` if the process is gone or the kernel keeps no scheduler statistics.
    pub(crate) fn take(pid: u32) -> Option<Self> {
        let cpu_seconds = cpu_seconds(pid)?;
        // A thread may end between the listing and the reading.
        let threads: Vec<_> = fs::read_dir(format!("/proc/{pid}/task"))
            .ok()?
            .filter_map(|entry| Thread::read(&entry.ok()?.path()))
            .collect();
        (!threads.is_empty()).then_some(Self { cpu_seconds, threads })
    }

    pub(crate) fn compiler_seconds(&self) -> f64 {
        let compilers = self.threads.iter().filter(|thread| thread.name.contains(COMPILER_THREAD));
        compilers.map(|thread| thread.cpu_ns).sum::<u64>() as f64 / 1e9
    }

    /// CPU time without the JIT compiler, whose work a server that runs for days has behind it.
    pub(crate) fn serving_seconds(&self) -> f64 {
        self.cpu_seconds - self.compiler_seconds()
    }
}

impl Thread {
    fn read(task: &Path) -> Option<Self> {
        let read = |name| fs::read_to_string(task.join(name)).ok();
        Self::parse(&read("comm")?, &read("schedstat")?)
    }

    /// `schedstat` holds the time on a CPU, the time waiting for one, and the number of time slices.
    fn parse(comm: &str, schedstat: &str) -> Option<Self> {
        let cpu_ns = schedstat.split_ascii_whitespace().next()?.parse().ok()?;
        Some(Self { name: comm.trim_end().to_owned(), cpu_ns })
    }
}

/// User and system time of a process so far.
fn cpu_seconds(pid: u32) -> Option<f64> {
    parse_cpu_seconds(&fs::read_to_string(format!("/proc/{pid}/stat")).ok()?)
}

/// See [`Sample::serving_seconds`]. Without scheduler statistics, the compiler is included.
pub(crate) fn serving_seconds(pid: u32) -> Option<f64> {
    Sample::take(pid).map(|sample| sample.serving_seconds()).or_else(|| cpu_seconds(pid))
}

/// CPU time of the calling thread so far.
pub(crate) fn own_thread_seconds() -> Option<f64> {
    let thread = Thread::read(&fs::canonicalize("/proc/thread-self").ok()?)?;
    Some(thread.cpu_ns as f64 / 1e9)
}

/// Fields 14 and 15 of the kernel's line; counted after the program's name, which may hold anything.
fn parse_cpu_seconds(stat: &str) -> Option<f64> {
    let (_, after_name) = stat.rsplit_once(')')?;
    let mut fields = after_name.split_ascii_whitespace().skip(11);
    let user: u32 = fields.next()?.parse().ok()?;
    let system: u32 = fields.next()?.parse().ok()?;
    Some((f64::from(user) + f64::from(system)) / TICKS_PER_SECOND)
}

/// Resident memory of a process, without files' pages that it has mapped.
pub(crate) fn resident_bytes(pid: u32) -> Option<u64> {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    Some((number_after(&status, "RssAnon:")? + number_after(&status, "RssShmem:")?) * 1024)
}

/// Bytes that a process has written to disks or to their page cache so far.
pub(crate) fn written_bytes(pid: u32) -> Option<u64> {
    number_after(&fs::read_to_string(format!("/proc/{pid}/io")).ok()?, "write_bytes:")
}

fn number_after(text: &str, label: &str) -> Option<u64> {
    let line = text.lines().find_map(|line| line.strip_prefix(label))?;
    line.split_ascii_whitespace().next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample(cpu_seconds: f64, threads: &[(&str, &str)]) -> Sample {
        let parse = |&(comm, schedstat)| Thread::parse(comm, schedstat).unwrap();
        Sample { cpu_seconds, threads: threads.iter().map(parse).collect() }
    }

    #[test]
    fn cpu_time_is_found_behind_any_program_name() {
        let line = "42 (a) b (c) S 1 2 3 4 5 6 7 8 9 10 250 150 0 0 20 0 1 0";
        assert_eq!(parse_cpu_seconds(line), Some(4.0));
        assert_eq!(parse_cpu_seconds("42 (a) S 1"), None);
    }

    #[test]
    fn a_process_has_resident_memory_and_one_that_is_gone_has_none() {
        assert!(resident_bytes(std::process::id()).expect("this process is there") > 0);
        assert_eq!(resident_bytes(u32::MAX), None);
    }

    #[test]
    fn a_thread_has_its_running_time_and_not_its_waiting_time() {
        let expected = Thread { name: "G1 Conc#0".to_owned(), cpu_ns: 500 };
        assert_eq!(Thread::parse("G1 Conc#0\n", "500 90 3\n"), Some(expected));
        assert_eq!(Thread::parse("a\n", "\n"), None);
    }

    #[test]
    fn the_compiler_does_not_count_as_serving() {
        let threads = [("java", "1000000000 0 1"), ("C2 CompilerThre", "500000000 0 1")];
        let sample = sample(2.0, &threads);
        assert_eq!((sample.serving_seconds(), sample.compiler_seconds()), (1.5, 0.5));
    }
}
