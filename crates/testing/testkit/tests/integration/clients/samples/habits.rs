//! The samples where nothing is killed: on a secured server, with slow work, with a second copy, and through a connection that goes silent.

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use thalweg_testkit::secure::{ADMIN, ADMIN_PASSWORD, SecureServer};
use thalweg_testkit::{
    Rate, Running, assert_in_time, finish, sample_program, wait_repeatable, wait_until,
};

use super::LANGUAGES;

const TEST: &str = "samples' habits";

/// Each job outlasts the queue's lock of two seconds.
const SLOW_SECONDS: &str = "2.5";

const WITH_HEADER: &str = r#"{"value": "x", "headers": [{"key": "a", "value": "b"}]}"#;

/// The manual says 15 s. Only `make soak`, which has the optimised server, checks this.
const SILENCE_MAX: Duration = Duration::from_secs(25);

/// One language's programs, and names of its own on a server that all share.
struct Stage<'a> {
    server: &'a SecureServer,
    language: &'static str,
    address: SocketAddr,
}

struct Program(Running, tempfile::NamedTempFile);

/// Carries connections to the server. As a dead machine behind a load balancer does, it can drop all bytes of the open ones.
struct Relay {
    address: SocketAddr,
    silences: Arc<AtomicUsize>,
}

#[test]
fn slow_work_and_a_second_copy_repeat_nothing() {
    in_every_language(|stage| {
        let jobs: Vec<_> = (0..12).map(|number| format!("k{number}=v{number}")).collect();
        stage.admin("topic create @ --partitions 6", "");
        stage.admin("topic create @-sink --partitions 1", "");
        stage.admin("queue create @-queue --topic @ --lock 2s", "");
        let mut producers = [stage.start("produce", "@", "0"), stage.start("produce", "@", "0")];
        for (job, producer) in jobs.iter().zip([0, 1].into_iter().cycle()) {
            producers[producer].write(job);
        }
        producers[0].write("gone");
        wait_until("the lines are sent although more may follow", || stage.stored("@").len() == 13);
        producers.iter_mut().for_each(Program::expect_good_end);
        stage.admin("produce @ --input json", WITH_HEADER);
        thread::scope(|scope| {
            scope.spawn(|| {
                let others = ["gone", "=x"].map(str::to_owned);
                stage.share("worker", "@-group @", [&jobs[..], &others].concat());
            });
            scope.spawn(|| {
                let values = (0..12).map(|number| format!("v{number}")).chain(["x".into()]);
                stage.share("queue-worker", "@-queue @", values.collect());
                let letters = || stage.admin("dlq show @-queue", "");
                wait_until("the tombstone has its letter", || !letters().is_empty());
                assert!(letters().lines().all(|it| it.contains(r#""key":"gone","value":null"#)));
            });
            stage.share_copying();
        });
    });
}

#[test]
fn every_sample_goes_on_when_its_connection_goes_silent() {
    in_every_language(|stage| {
        let relay = Relay::to(stage.address);
        let stage = Stage { address: relay.address, ..*stage };
        stage.admin("queue create @-queue --topic @", "");
        stage.admin("topic create @-sink", "");
        stage.admin("topic create @-written", "");
        let mut producer = stage.start("produce", "@-written", "0");
        let workers = [
            stage.start("worker", "@-group @", "0"),
            stage.start("queue-worker", "@-queue @", "0"),
        ];
        let _copier = stage.start("exactly-once", "@-copier @ @-sink", "0");
        for (count, value) in [(1, "before"), (2, "after")] {
            let began = Instant::now();
            producer.write(&format!("k={value}"));
            stage.admin("produce @", value);
            for worker in &workers {
                wait_until("a worker prints", || {
                    worker.lines().iter().any(|it| it.ends_with(value))
                });
            }
            for topic in ["@-written", "@-sink"] {
                wait_until("a record is written", || stage.stored(topic).len() == count);
            }
            println!("{} had {value:?} after {:.1?}", stage.language, began.elapsed());
            let is_short = count == 1 || began.elapsed() < SILENCE_MAX;
            assert_in_time!(
                is_short || Rate::for_program() == Rate::Tenth,
                "{:?}",
                began.elapsed()
            );
            relay.silences.fetch_add(1, Ordering::Relaxed);
        }
    });
}

#[test]
fn a_sample_names_its_arguments_and_waits_for_its_topic() {
    in_every_language(|stage| {
        let program = |name| sample_program(stage.language, name, TEST).expect("it was there");
        for name in ["produce", "worker", "queue-worker", "exactly-once"] {
            let said = finish(&mut program(name), b"").expect_failure();
            assert!(said.contains("usage: ") && said.lines().count() == 1, "{name}: {said}");
        }

        let (mut command, said) = (program("produce"), tempfile::NamedTempFile::new().unwrap());
        command.arg(stage.address.to_string()).stdin(Stdio::piped()).stderr(said.reopen().unwrap());
        let mut producer = Program(Running::start(stage.complete(&mut command, "@")), said);
        producer.write("k=v");
        wait_until("the producer names the missing topic", || {
            producer.lines().iter().any(|line| line.contains("there is no topic"))
        });
        stage.admin("topic create @", "");
        producer.expect_good_end();
        assert_eq!(stage.stored("@").len(), 1);
    });
}

/// Side by side, because they mostly wait.
fn in_every_language(play: impl Fn(&Stage<'_>) + Sync) {
    if LANGUAGES.iter().any(|language| sample_program(language, "produce", TEST).is_none()) {
        return;
    }
    let Some(server) = SecureServer::start(TEST) else { return };
    server.files.write("password", &format!("{ADMIN_PASSWORD}\r\n"));
    thread::scope(|scope| {
        for language in LANGUAGES {
            let (stage, play) =
                (Stage { server: &server, language, address: server.server.grpc() }, &play);
            let thread = thread::Builder::new().name(language.into());
            thread.spawn_scoped(scope, move || play(&stage)).expect("a thread");
        }
    });
}

impl Stage<'_> {
    /// In `line`, `@` stands for the language.
    fn complete<'c>(&self, command: &'c mut Command, line: &str) -> &'c mut Command {
        command.args(line.replace('@', self.language).split(' '));
        command.env("THALWEG_CA", self.server.files.path("ca.pem")).env("THALWEG_USER", ADMIN);
        command.env("THALWEG_PASSWORD_FILE", self.server.files.path("password"))
    }

    fn admin(&self, line: &str, input: &str) -> String {
        let mut command = self.server.server.command(&[]);
        command.env("THALWEG_BOOTSTRAP", format!("https://{}", self.server.server.grpc()));
        finish(self.complete(&mut command, line), input.as_bytes()).expect_success()
    }

    /// Sorted, each as its key, its value and its headers.
    fn stored(&self, topic: &str) -> Vec<String> {
        // Each look starts a program and logs in.
        thread::sleep(Duration::from_millis(500));
        let lines =
            self.admin(&format!("consume {topic} --isolation read-committed --output json"), "");
        let parts = |line| {
            let record: serde_json::Value = serde_json::from_str(line).expect("JSON");
            format!("{} {} {}", record["key"], record["value"], record["headers"]).to_uppercase()
        };
        let mut records: Vec<_> = lines.lines().map(parts).collect();
        records.sort();
        records
    }

    fn start(&self, name: &str, line: &str, work_seconds: &str) -> Program {
        let mut command = sample_program(self.language, name, TEST).expect("it was there");
        let printed = tempfile::NamedTempFile::new().expect("a temporary file");
        command.arg(self.address.to_string()).env("WORK_SECONDS", work_seconds);
        command.stdin(Stdio::piped()).stdout(printed.reopen().expect("it is there"));
        Program(Running::start(self.complete(&mut command, line)), printed)
    }

    /// A second worker joins the first, and leaves in the middle of its work. Then a fast one takes the first one's place.
    fn share(&self, name: &str, line: &str, mut expected: Vec<String>) {
        let mut first = self.start(name, line, SLOW_SECONDS);
        wait_until("the first worker works", || !first.lines().is_empty());
        let mut second = self.start(name, line, SLOW_SECONDS);
        wait_until("the second worker works", || !second.lines().is_empty());
        second.stop();
        first.stop();
        let mut last = self.start(name, line, "0");
        let done = |last: &Program| [first.lines(), second.lines(), last.lines()].concat();
        wait_until("all is done", || BTreeSet::from_iter(done(&last)).len() == expected.len());
        if !last.lines().is_empty() {
            last.stop();
        }
        let mut done = done(&last);
        done.sort();
        expected.sort();
        assert_eq!(done, expected, "{name}");
    }

    /// A second copier joins the first in the middle of its work, and both stay.
    fn share_copying(&self) {
        // A key's records are copied one after another, so the first copier needs four rounds.
        let keyed = (0..48).map(|n| format!(r#"{{"key": "k{}", "value": "v{n}"}}"#, n % 12));
        let others = [r#"{"key": "gone", "value": null}"#, WITH_HEADER].map(str::to_owned);
        self.admin("topic create @-source --partitions 6", "");
        self.admin(
            "produce @-source --input json",
            &Vec::from_iter(keyed.chain(others)).join("\n"),
        );
        let start = |seconds| self.start("exactly-once", "@-copier @-source @-sink", seconds);
        let older = start(SLOW_SECONDS);
        wait_until("the older copier works", || !self.stored("@-sink").is_empty());
        let newer = start("0.1");
        let source = self.stored("@-source");
        wait_until("all is copied, and the group has both copiers", || {
            let lag = || self.admin("group lag @-copier --output json", "");
            let group = || serde_json::from_str::<serde_json::Value>(&lag()).expect("JSON");
            self.stored("@-sink").len() >= source.len()
                && group()[0]["members"].as_array().is_some_and(|members| members.len() == 2)
        });
        assert_eq!(self.stored("@-sink"), source);
        assert!(source.contains(&r#""GONE" NULL []"#.to_owned()), "{source:?}");
        for mut copier in [older, newer] {
            assert!(copier.0.0.try_wait().expect("a child").is_none());
        }
    }
}

impl Program {
    fn lines(&self) -> Vec<String> {
        let printed = fs::read_to_string(self.1.path()).expect("it is there");
        printed
            .split_inclusive('\n')
            .filter_map(|it| it.strip_suffix('\n'))
            .map(Into::into)
            .collect()
    }

    fn write(&mut self, line: &str) {
        writeln!(self.0.0.stdin.as_ref().expect("a pipe"), "{line}").expect("it runs");
    }

    fn stop(&mut self) {
        finish(Command::new("kill").arg(self.0.0.id().to_string()), b"").expect_success();
        self.expect_good_end();
    }

    fn expect_good_end(&mut self) {
        drop(self.0.0.stdin.take());
        wait_repeatable("a sample ends", || self.0.0.try_wait().expect("a child").is_some());
        assert!(self.0.0.wait().is_ok_and(|status| status.success()));
    }
}

impl Relay {
    fn to(server: SocketAddr) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let relay =
            Self { address: listener.local_addr().expect("it is bound"), silences: Arc::default() };
        let silences = Arc::clone(&relay.silences);
        thread::spawn(move || -> io::Result<()> {
            loop {
                let (near, far) = (listener.accept()?.0, TcpStream::connect(server)?);
                let opened_in = silences.load(Ordering::Relaxed);
                for (from, to) in [(near.try_clone()?, far.try_clone()?), (far, near)] {
                    let silences = Arc::clone(&silences);
                    thread::spawn(move || {
                        carry(from, to, || silences.load(Ordering::Relaxed) > opened_in)
                    });
                }
            }
        });
        relay
    }
}

fn carry(mut from: TcpStream, mut to: TcpStream, is_silent: impl Fn() -> bool) -> io::Result<()> {
    let mut buffer = [0; 4096];
    loop {
        match from.read(&mut buffer)? {
            0 if is_silent() => return Ok(()),
            0 => return to.shutdown(Shutdown::Write),
            _ if is_silent() => {}
            count => to.write_all(&buffer[..count])?,
        }
    }
}
