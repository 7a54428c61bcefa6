//! The programs of `docs/samples`, while they, their gateway, brokers and the coordinator are killed.

mod habits;
mod orders;

use std::collections::BTreeSet;
use std::fs;
use std::io::Write as _;
use std::path::Path;
use std::process::{Command, Stdio};
use std::thread::sleep;
use std::time::Duration;

use thalweg_testkit::documents::{read, repository};
use thalweg_testkit::network::Party;
use thalweg_testkit::{Cluster, Running, Shape, finish, sample_program, wait_until};

const LANGUAGES: [&str; 3] = ["python", "go", "typescript"];

const LINES_AT_ONCE: usize = 100;

const COLUMNS_MAX: usize = 100;

/// One language's three programs: the producer writes `source`, the worker prints it, and the copier writes `sink`.
struct Chain {
    source: String,
    sink: String,
    producer: Running,
    copy: Command,
    copier: Running,
    _worker: Running,
    printed: tempfile::NamedTempFile,
}

impl Chain {
    fn start(language: &str, cluster: &Cluster, test: &str) -> Option<Self> {
        let [source, sink] = ["source", "sink"].map(|name| format!("{language}-{name}"));
        for topic in [&source, &sink] {
            run(cluster, &["topic", "create", topic, "--partitions", "3"]);
        }
        let program = |name, arguments: &[&str]| {
            let mut command = sample_program(language, name, test)?;
            command.arg(cluster.grpc(1).to_string()).args(arguments);
            Some(command)
        };
        let printed = tempfile::NamedTempFile::new().expect("a temporary file");
        let mut work = program("worker", &[&format!("{language}-workers"), &source])?;
        let mut copy = program("exactly-once", &[language, &source, &sink])?;
        Some(Self {
            producer: Running::start(program("produce", &[&source])?.stdin(Stdio::piped())),
            copier: Running::start(&mut copy),
            _worker: Running::start(work.stdout(printed.reopen().expect("it is there"))),
            source,
            sink,
            copy,
            printed,
        })
    }

    /// As a supervisor would.
    fn keep_copier_running(&mut self) {
        if self.copier.0.try_wait().expect("a child").is_some() {
            self.copier = Running::start(&mut self.copy);
        }
    }
}

fn run(cluster: &Cluster, arguments: &[&str]) -> String {
    finish(&mut cluster.command(arguments), b"").expect_success()
}

/// Sorted, with repetitions.
fn stored(cluster: &Cluster, topic: &str) -> Vec<String> {
    let read = ["consume", topic, "--isolation", "read-committed", "--key-separator", "="];
    let mut lines: Vec<_> = run(cluster, &read).lines().map(str::to_owned).collect();
    lines.sort();
    lines
}

/// Python's simple statements, however they are wrapped. Imports and docstrings do not count.
fn count_statements(program: &str) -> usize {
    let code: String = program.split("\"\"\"").step_by(2).collect();
    let (mut count, mut statement) = (0, String::new());
    for line in code.lines() {
        statement += line.split('#').next().unwrap_or_default().trim();
        if statement.matches(['(', '[', '{']).count() == statement.matches([')', ']', '}']).count()
        {
            let is_import = statement.starts_with("import ") || statement.starts_with("from ");
            count += usize::from(!statement.is_empty() && !is_import && !statement.ends_with(':'));
            statement.clear();
        }
    }
    assert_eq!(statement, "", "a bracket is left open");
    count
}

#[test]
fn the_samples_in_python_are_short() {
    for (name, statements_max) in
        [("worker", 13), ("queue_worker", 13), ("exactly_once", 12), ("orders", 40)]
    {
        let count = count_statements(&read(&format!("docs/samples/python/{name}.py")));
        assert!(count <= statements_max, "{name} has {count} statements");
    }
}

#[test]
fn no_line_of_a_sample_is_too_wide() {
    fn check(path: &Path) {
        if path.is_dir() {
            let is_installed =
                ["node_modules", "venv", ".venv"].iter().any(|it| path.ends_with(it));
            for entry in fs::read_dir(path).expect("a directory").filter(|_| !is_installed) {
                check(&entry.expect("an entry").path());
            }
        } else if path
            .extension()
            .is_some_and(|it| ["py", "go", "ts", "js"].iter().any(|known| it == *known))
        {
            for (number, line) in (1..).zip(fs::read_to_string(path).expect("text").lines()) {
                let columns = line.replace('\t', "    ").chars().count();
                assert!(
                    columns <= COLUMNS_MAX,
                    "{}:{number} has {columns} columns",
                    path.display()
                );
            }
        }
    }
    check(&repository().join("docs/samples"));
}

#[test]
fn a_job_that_outlasts_its_gateway_is_acknowledged_on_the_next_stream() {
    const TEST: &str = "samples, a long job";
    let shape = Shape::new(1, 1, 1).coordinators(1).with("broker.offsets_topic_partitions", "1");
    let Some(mut cluster) = Cluster::start(TEST, &shape) else { return };
    run(&cluster, &["topic", "create", "jobs", "--partitions", "1"]);
    let workers = LANGUAGES.map(|language| {
        run(&cluster, &["queue", "create", language, "--topic", "jobs", "--lock", "60s"]);
        let printed = tempfile::NamedTempFile::new().expect("a temporary file");
        let mut work = sample_program(language, "queue-worker", TEST)?;
        work.args([&cluster.grpc(1).to_string(), language, "jobs"]).env("WORK_SECONDS", "4");
        Some((Running::start(work.stdout(printed.reopen().expect("it is there"))), printed))
    });
    let Some(workers) = workers.into_iter().collect::<Option<Vec<_>>>() else { return };
    let all_have = |cluster: &Cluster, names: &[&str], count: u64| {
        let listed = run(cluster, &["queue", "list", "--output", "json"]);
        let queues: [serde_json::Value; 3] = serde_json::from_str(&listed).expect("JSON");
        queues.iter().all(|queue| names.iter().all(|name| queue[name] == count))
    };
    wait_until("the workers have joined", || all_have(&cluster, &["workers"], 1));
    finish(&mut cluster.command(&["produce", "jobs"]), b"job").expect_success();
    wait_until("the job is acquired", || all_have(&cluster, &["waiting"], 0));
    cluster.kill(Party::Gateway(1));
    cluster.restart(Party::Gateway(1));
    wait_until("the job is accepted", || all_have(&cluster, &["waiting", "held", "delayed"], 0));
    for (language, (_, printed)) in LANGUAGES.iter().zip(&workers) {
        assert_eq!(fs::read_to_string(printed).expect("it is there"), "job\n", "{language}");
    }
}

#[test]
fn every_sample_counts_exactly_while_processes_are_killed() {
    count_exactly("samples", 1);
}

#[test]
#[ignore = "kills for minutes; `make soak` runs it"]
fn every_sample_counts_exactly_through_many_kills() {
    count_exactly("samples, many kills", 12);
}

fn count_exactly(test: &str, rounds: usize) {
    let shape = Shape::new(1, 3, 1)
        .coordinators(1)
        .with("broker.offsets_topic_partitions", "1")
        .with("broker.transactions_topic_partitions", "1");
    let Some(mut cluster) = Cluster::start(test, &shape) else { return };
    let chains = LANGUAGES.map(|language| Chain::start(language, &cluster, test));
    let Some(mut chains) = chains.into_iter().collect::<Option<Vec<_>>>() else { return };
    let mut lines = Vec::new();
    let mut feed = |chains: &mut [Chain], requests: usize| {
        for _ in 0..requests {
            let new = (lines.len()..).take(LINES_AT_ONCE).map(|n| format!("{}=v{n}", n % 17));
            let new: Vec<_> = new.collect();
            for chain in &mut *chains {
                chain.keep_copier_running();
                let mut input = chain.producer.0.stdin.as_ref().expect("a pipe");
                writeln!(input, "{}", new.join("\n")).expect("the producer runs");
            }
            lines.extend(new);
            sleep(Duration::from_millis(20));
        }
        lines.len()
    };
    let until_copying = |cluster: &Cluster, chains: &mut [Chain], count: usize| {
        for chain in chains {
            wait_until(&format!("{} has {count} records", chain.sink), || {
                chain.keep_copier_running();
                stored(cluster, &chain.sink).len() >= count
            });
        }
    };
    let mut count = feed(&mut chains, 1);
    for round in 0..rounds {
        let victims = [Party::Gateway(1), Party::Broker(round % 3 + 1), Party::Coordinator(1)];
        for victim in victims.map(Some).into_iter().chain([None]) {
            // So each kill meets programs that are at work.
            until_copying(&cluster, &mut chains, count);
            feed(&mut chains, 4);
            match victim {
                Some(party) => cluster.kill(party),
                None => chains.iter_mut().for_each(|chain| chain.copier.0.kill().expect("a child")),
            }
            count = feed(&mut chains, 3);
            victim.map(|party| cluster.restart(party));
        }
        let partitions = (4 + round).to_string();
        for topic in chains.iter().flat_map(|chain| [&chain.source, &chain.sink]) {
            run(&cluster, &["topic", "add-partitions", topic, "--partitions", &partitions]);
        }
    }
    count = feed(&mut chains, 7);
    until_copying(&cluster, &mut chains, count);
    lines.sort();
    let copies: Vec<_> = lines.iter().map(|line| line.to_uppercase()).collect();
    let distinct: BTreeSet<_> = lines.iter().map(String::as_str).collect();
    for chain in &mut chains {
        drop(chain.producer.0.stdin.take());
        assert!(chain.producer.0.wait().is_ok_and(|status| status.success()));
        assert!(stored(&cluster, &chain.source) == lines, "a promise was broken: {}", chain.source);
        assert!(stored(&cluster, &chain.sink) == copies, "a promise was broken: {}", chain.sink);
        wait_until("the worker has printed every record", || {
            fs::read_to_string(chain.printed.path())
                .unwrap_or_default()
                .lines()
                .collect::<BTreeSet<_>>()
                == distinct
        });
    }
}
