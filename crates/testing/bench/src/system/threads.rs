//! Groups the threads of a server process into kinds.
//!
//! The kernel cuts thread names to 15 bytes, so Kafka's network threads and request handlers are all `data-plane-kafk`. Their full names
//! come from a thread dump, which Java prints on SIGQUIT. Threads that start later are grouped by the short name.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use std::{fs, thread};

use rustix::process::Signal;

use super::process::Process;
use crate::error::Error;
use crate::usage::{COMPILER_THREAD, Thread};

pub(crate) const COMPILER_KIND: &str = "JIT compiler";

/// Part of a thread's name, and its kind.
const KAFKA_KINDS: [(&str, &str); 6] = [
    ("kafka-network-thread", "network"),
    ("kafka-request-handler", "request handlers"),
    ("ReplicaFetcher", "replica fetchers"),
    (COMPILER_THREAD, COMPILER_KIND),
    ("GC Thread", "GC"),
    ("G1 ", "GC"),
];

/// A dump takes milliseconds.
const DUMP_WAIT_MAX: Duration = Duration::from_secs(20);
const PAUSE: Duration = Duration::from_millis(20);

pub(super) enum Grouping {
    /// The whole process is one kind.
    Whole(&'static str),
    /// A kind is a thread name without its numbers.
    ByName,
    /// By [`KAFKA_KINDS`], with the full names by thread id.
    Kafka(BTreeMap<u32, String>),
}

impl Grouping {
    /// Reads the full thread names if they are needed. Call it once, when the server has started.
    pub(super) fn read_names(&mut self, process: &mut Process) -> Result<(), Error> {
        let Self::Kafka(names) = self else { return Ok(()) };
        process.signal(Signal::QUIT)?;
        let asked = Instant::now();
        while asked.elapsed() < DUMP_WAIT_MAX {
            thread::sleep(PAUSE);
            if let Some(dumped) = parse_dump(&String::from_utf8_lossy(&fs::read(process.log())?)) {
                *names = dumped;
                return Ok(());
            }
        }
        Err(Error::NoThreadDump(process.log().display().to_string()))
    }

    /// `None` stands for the threads that have ended.
    pub(super) fn kind_of(&self, thread: Option<&Thread>) -> String {
        match (self, thread) {
            (Self::Whole(kind), _) => (*kind).to_owned(),
            (_, None) => "ended threads".to_owned(),
            (Self::ByName, Some(thread)) => without_numbers(&thread.name),
            (Self::Kafka(names), Some(thread)) => {
                let name = names.get(&thread.id).unwrap_or(&thread.name);
                let known = KAFKA_KINDS.iter().find(|(part, _)| name.contains(part));
                known.map_or("other", |(_, kind)| kind).to_owned()
            }
        }
    }
}

/// Thread names by id, or `None` while the dump is incomplete.
fn parse_dump(log: &str) -> Option<BTreeMap<u32, String>> {
    let (dump, _) = log.split_once("JNI global refs")?;
    let thread = |line: &str| {
        let (name, fields) = line.strip_prefix('"')?.rsplit_once('"')?;
        let id = fields.split(' ').find_map(|field| field.strip_prefix("nid="))?;
        // Java 17 prints the id in hexadecimal, newer versions in decimal.
        let (digits, radix) = id.strip_prefix("0x").map_or((id, 10), |digits| (digits, 16));
        Some((u32::from_str_radix(digits, radix).ok()?, name.to_owned()))
    };
    Some(dump.lines().filter_map(thread).collect())
}

fn without_numbers(name: &str) -> String {
    let name = name.replace(|c: char| c.is_ascii_digit(), "");
    name.split('-').filter(|word| !word.is_empty()).collect::<Vec<_>>().join("-")
}

#[cfg(test)]
mod tests {
    use super::*;

    const DUMP: &str = r#"[main] INFO Kafka Server started
"data-plane-kafka-request-handler-0" #40 daemon prio=5 tid=0x00007f nid=0x1f waiting on condition
   java.lang.Thread.State: TIMED_WAITING (parking)
"data-plane-kafka-network-thread-1-ListenerName(PLAINTEXT)-PLAINTEXT-0" #41 [32] nid=32 runnable
JNI global refs: 15, weak refs: 0
"#;

    fn kind(grouping: &Grouping, id: u32, name: &str) -> String {
        grouping.kind_of(Some(&Thread::parse(id, name, "0 0 0").unwrap()))
    }

    #[test]
    fn a_dump_separates_threads_with_the_same_short_name() {
        let kafka = Grouping::Kafka(parse_dump(DUMP).unwrap());
        assert_eq!(kind(&kafka, 31, "data-plane-kafk"), "request handlers");
        assert_eq!(kind(&kafka, 32, "data-plane-kafk"), "network");
        assert_eq!(kind(&kafka, 33, "ReplicaFetcherT"), "replica fetchers");
        assert_eq!(kind(&kafka, 34, "C2 CompilerThre"), "JIT compiler");
        assert_eq!(kind(&kafka, 35, "G1 Refine#0"), "GC");
        assert_eq!(kind(&kafka, 36, "kafka-scheduler"), "other");
    }

    #[test]
    fn an_incomplete_dump_is_not_used() {
        assert_eq!(parse_dump(&DUMP[..DUMP.find("JNI").unwrap()]), None);
    }

    #[test]
    fn numbered_threads_are_one_kind() {
        assert_eq!(kind(&Grouping::ByName, 1, "kafka-12"), "kafka");
        assert_eq!(kind(&Grouping::ByName, 1, "log-0-flush"), "log-flush");
    }

    #[test]
    fn a_whole_process_includes_its_ended_threads() {
        assert_eq!(Grouping::Whole("controllers").kind_of(None), "controllers");
        assert_eq!(Grouping::ByName.kind_of(None), "ended threads");
    }
}
