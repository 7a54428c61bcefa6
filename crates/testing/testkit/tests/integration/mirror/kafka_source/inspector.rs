//! Java's consumer and admin client on one cluster, behind the verb `inspect` of `clients/README.md`.

use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{ChildStdout, Stdio};

use thalweg_testkit::{Client, RecordLine, Running};

/// Records with their offsets.
pub(crate) type Log = Vec<(i64, RecordLine)>;

#[derive(Debug, Clone, Copy)]
pub(crate) enum Isolation {
    Committed,
    Uncommitted,
}

pub(crate) struct Inspector {
    process: Running,
    answers: BufReader<ChildStdout>,
}

impl Inspector {
    pub(crate) fn start(java: Client, bootstrap: &str) -> Self {
        let mut command = java.command(bootstrap, "inspect", &[]);
        let mut process = Running::start(command.stdin(Stdio::piped()).stdout(Stdio::piped()));
        let answers = BufReader::new(process.0.stdout.take().unwrap());
        Self { process, answers }
    }

    /// The answer to a step that must succeed.
    #[track_caller]
    pub(crate) fn ask(&mut self, step: &str) -> Vec<String> {
        self.attempt(step).expect(step)
    }

    /// The start and the end, or `None` while the partition is not served.
    pub(crate) fn bounds(&mut self, topic: &str, partition: i32) -> Option<(i64, i64)> {
        self.pairs(&format!("bounds {topic} {partition}"))?.pop()
    }

    /// Each partition's leader, and how many replicas are in sync.
    pub(crate) fn leaders(&mut self, topic: &str) -> Option<Vec<(i64, i64)>> {
        self.pairs(&format!("leaders {topic}"))
    }

    /// Reads to the end, from an offset or from the log's start.
    #[track_caller]
    pub(crate) fn read(
        &mut self,
        topic: &str,
        partition: i32,
        isolation: Isolation,
        from: Option<i64>,
    ) -> Log {
        let level = match isolation {
            Isolation::Committed => "read_committed",
            Isolation::Uncommitted => "read_uncommitted",
        };
        let from = from.map(|offset| format!(" {offset}")).unwrap_or_default();
        let lines = self.ask(&format!("read {topic} {partition} {level}{from}"));
        lines.iter().map(|line| RecordLine::parse(line)).collect()
    }

    fn pairs(&mut self, step: &str) -> Option<Vec<(i64, i64)>> {
        let pair = |line: &String| {
            let (first, second) = line.split_once(' ').unwrap();
            (first.parse().unwrap(), second.parse().unwrap())
        };
        Some(self.attempt(step).ok()?.iter().map(pair).collect())
    }

    pub(crate) fn attempt(&mut self, step: &str) -> Result<Vec<String>, String> {
        writeln!(self.process.0.stdin.as_mut().unwrap(), "{step}").unwrap();
        let mut lines = Vec::new();
        for line in (&mut self.answers).lines().map(Result::unwrap) {
            match line.as_str() {
                "done" => return Ok(lines),
                error if error.starts_with("error ") => return Err(line),
                _ => lines.push(line),
            }
        }
        panic!("the inspector has ended at {step:?}");
    }
}

/// Names only the first difference, because the logs are long. The test is not repeated after this failure.
#[track_caller]
pub(crate) fn assert_same<T: PartialEq + std::fmt::Debug>(what: &str, found: &[T], expected: &[T]) {
    let counts = (found.len(), expected.len());
    for index in 0..counts.0.max(counts.1) {
        let (found, expected) = (found.get(index), expected.get(index));
        assert_eq!(found, expected, "{what}: item {index} of {counts:?}");
    }
}
