//! Other people's Kafka clients, behind the command-line programs that `scripts/dev/install-test-clients` builds.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::process::{Finished, finish, finish_repeatable};
use crate::record_line::RecordLine;
use crate::skip::skip;

/// A client library.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Library {
    /// Through Python's `confluent-kafka`.
    Librdkafka,
    Java,
    FranzGo,
    /// Generated from the protobuf files; speaks to gateways' gRPC, with fewer verbs.
    PythonGrpc,
    Sarama,
    KafkaGo,
    KafkaJs,
    KafkaPython,
}

/// A client program that is installed.
#[derive(Debug, Clone, Copy)]
pub struct Client {
    library: Library,
}

impl Library {
    /// Those of Kafka's protocol that have every verb.
    pub const ALL: [Self; 3] = [Self::Librdkafka, Self::Java, Self::FranzGo];

    /// Old libraries, which have few verbs. Only `make soak` installs them.
    const OLD: [Self; 4] = [Self::Sarama, Self::KafkaGo, Self::KafkaJs, Self::KafkaPython];

    fn program(self) -> PathBuf {
        let file = match self {
            Self::Librdkafka => "python/.installed",
            Self::Java => "java/client.jar",
            Self::FranzGo => "go-client",
            Self::PythonGrpc => "python-grpc/.generated",
            Self::Sarama | Self::KafkaGo => "old-go-client",
            Self::KafkaJs => "old-node/.installed",
            Self::KafkaPython => "old-python/.installed",
        };
        clients_directory().join(file)
    }
}

impl Client {
    /// The library's program, or a recorded skip of the test.
    pub fn find(library: Library, test: &str) -> Option<Self> {
        if library.program().exists() {
            return Some(Self { library });
        }
        let flag = if Library::OLD.contains(&library) { " --old" } else { "" };
        skip(test, &format!("no {library:?} client: run scripts/dev/install-test-clients{flag}"));
        None
    }

    pub fn library(&self) -> Library {
        self.library
    }

    /// Runs a class or a source file with Kafka's Java client.
    pub fn java(main: impl AsRef<std::ffi::OsStr>) -> Command {
        let (directory, mut command) = (clients_directory(), Command::new("java"));
        // The cheapest start: these processes live a second.
        command.args(["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx512m"]);
        // Without a word from Java when it is missing or of another version.
        let classes = directory.join("java/client.jsa");
        command.arg(format!("-XX:SharedArchiveFile={}", classes.display()));
        command.args(["-Xshare:auto", "-Xlog:disable", "-cp"]);
        command.arg(format!("{0}/java/client.jar:{0}/java/lib/*", directory.display())).arg(main);
        command
    }

    /// The Python that has the client libraries.
    pub fn python() -> Command {
        Command::new(clients_directory().join("python/bin/python"))
    }

    /// The program with a verb of `clients/README.md` and its arguments, on the cluster that one of the addresses of `kafka` is of.
    pub fn command(&self, kafka: impl ToString, verb: &str, arguments: &[&str]) -> Command {
        let directory = clients_directory();
        let sources = Path::new(env!("CARGO_MANIFEST_DIR")).join("clients");
        let mut command = match self.library {
            Library::Librdkafka => {
                let mut command = Self::python();
                command.arg(sources.join("python/client.py"));
                command
            }
            Library::Java => Self::java("Client"),
            Library::FranzGo => Command::new(directory.join("go-client")),
            Library::PythonGrpc => {
                let mut command = Self::python();
                command.arg(sources.join("python/grpc_client.py"));
                command.env("PYTHONPATH", directory.join("python-grpc"));
                command
            }
            Library::Sarama | Library::KafkaGo => {
                let mut command = Command::new(self.library.program());
                command.arg(if self.library == Library::Sarama { "sarama" } else { "kafka-go" });
                command
            }
            Library::KafkaJs => {
                let mut command = Command::new("node");
                command.arg(sources.join("old/node/client.js"));
                command.env("NODE_PATH", directory.join("old-node/node_modules"));
                command
            }
            Library::KafkaPython => {
                let mut command = Self::python();
                command.arg(sources.join("old/python/client.py"));
                command.env("PYTHONPATH", directory.join("old-python"));
                command
            }
        };
        command.arg(kafka.to_string()).arg(verb).args(arguments);
        command
    }

    /// Runs a verb to its end.
    pub fn run(&self, kafka: impl ToString, verb: &str, arguments: &[&str]) -> Finished {
        finish(&mut self.command(kafka, verb, arguments), &[])
    }

    /// Produces `records`, idempotently and with acks=all; returns each record's offset.
    ///
    /// # Panics
    /// When any record is not acknowledged.
    pub fn produce(
        &self,
        kafka: impl ToString,
        topic: &str,
        partition: i32,
        codec: &str,
        records: &[RecordLine],
    ) -> Vec<i64> {
        let input: String = records.iter().map(RecordLine::to_line).collect();
        let arguments = [topic, &partition.to_string(), codec];
        let mut command = self.command(kafka, "produce", &arguments);
        let output = finish_repeatable(&mut command, input.as_bytes()).expect_success();
        let mut offsets = vec![-1; records.len()];
        for line in output.lines() {
            let (index, offset) = parse_ack(line);
            offsets[index] = offset;
        }
        assert!(!offsets.contains(&-1), "{:?}: a record has no offset: {offsets:?}", self.library);
        offsets
    }

    /// Reads `count` records of a partition from an offset on, by assignment.
    ///
    /// # Panics
    /// When they do not come.
    pub fn consume(
        &self,
        kafka: impl ToString,
        topic: &str,
        partition: i32,
        from: i64,
        count: usize,
    ) -> Vec<(i64, RecordLine)> {
        let arguments = [topic, &partition.to_string(), &from.to_string(), &count.to_string()];
        let output = self.run(kafka, "consume", &arguments).expect_success();
        output.lines().map(RecordLine::parse).collect()
    }
}

/// Index and offset of an `ack INDEX OFFSET` line of the produce verb.
pub(crate) fn parse_ack(line: &str) -> (usize, i64) {
    let parts: Vec<_> = line.split(' ').collect();
    match parts[..] {
        ["ack", index, offset] => {
            (index.parse().expect("an index"), offset.parse().expect("an offset"))
        }
        _ => panic!("not an acknowledgement: {line:?}"),
    }
}

/// The system's kcat on a broker, or a recorded skip of the test.
pub fn kcat(kafka: SocketAddr, test: &str) -> Option<Command> {
    let mut command = system_tool("kcat", test)?;
    command.args(["-b", &kafka.to_string()]);
    Some(command)
}

/// The system's `ss`, which lists sockets, or a recorded skip of the test.
pub fn ss(test: &str) -> Option<Command> {
    system_tool("ss", test)
}

fn system_tool(name: &str, test: &str) -> Option<Command> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let Some(program) =
        std::env::split_paths(&path).map(|folder| folder.join(name)).find(|file| file.exists())
    else {
        skip(test, &format!("no {name}: run scripts/dev/install-test-clients"));
        return None;
    };
    Some(Command::new(program))
}

/// A script of `clients/browser` that drives Debian's Chromium, or a recorded skip of the test.
pub fn browser(script: &str, test: &str) -> Option<Command> {
    let environment = clients_directory().join("browser");
    let axe = clients_directory().join("axe/node_modules/axe-core/axe.min.js");
    if !environment.join(".installed").exists() || !axe.exists() {
        skip(test, "no browser: run scripts/dev/install-test-clients");
        return None;
    }
    let mut command = Command::new(environment.join("bin/python"));
    command.arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("clients/browser").join(script));
    command.env("THALWEG_AXE", axe);
    Some(command)
}

/// A program of `docs/samples`, or a recorded skip of the test. `name` has hyphens in every language.
pub fn sample_program(language: &str, name: &str, test: &str) -> Option<Command> {
    let built = clients_directory().join("samples").join(language);
    if language == "python" {
        Client::find(Library::PythonGrpc, test)?;
        let file = format!("docs/samples/python/{}.py", name.replace('-', "_"));
        let mut command = Client::python();
        command.arg(crate::documents::repository().join(file));
        command.env("PYTHONPATH", clients_directory().join("python-grpc"));
        return Some(command);
    }
    if !built.join(".built").exists() {
        skip(test, &format!("no samples in {language}: run scripts/dev/install-test-clients"));
        return None;
    }
    let mut node = Command::new("node");
    node.arg(built.join(format!("out/{name}.js")));
    Some(if language == "go" { Command::new(built.join("bin").join(name)) } else { node })
}

/// Prometheus's `promtool`, or a recorded skip of the test.
pub fn promtool(test: &str) -> Option<Command> {
    tool("promtool", test)
}

/// Helm, or a recorded skip of the test.
pub fn helm(test: &str) -> Option<Command> {
    tool("helm", test)
}

/// The log shipper syslog-ng, or a recorded skip of the test.
pub fn syslog_ng(test: &str) -> Option<Command> {
    tool("syslog-ng", test)
}

fn tool(name: &str, test: &str) -> Option<Command> {
    let program = clients_directory().join(name);
    if !program.exists() {
        skip(test, &format!("no {name}: run scripts/dev/install-test-clients"));
        return None;
    }
    Some(Command::new(program))
}

/// Where the client programs were built.
pub fn clients_directory() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../target/clients")
}
