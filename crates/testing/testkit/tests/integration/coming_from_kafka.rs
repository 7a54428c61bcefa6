//! The commands of `docs/guides/coming-from-kafka.md`, with MirrorMaker 2, Kafka Streams and Kafka Connect, while rules are enforced.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::net::{Ipv4Addr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use serde_json::json;
use thalweg_testkit::documents::{Shell, script};
use thalweg_testkit::secure::{ADMIN, ADMIN_PASSWORD, Files, SecureServer};
use thalweg_testkit::{ApacheKafka, Client, Cluster, KafkaTools, Library, Operator, Shape, finish};

const PAGE: &str = "docs/guides/coming-from-kafka.md";

/// A JVM with Kafka Connect can take a minute to start on a busy machine.
const PATIENCE: Duration = Duration::from_secs(300);

/// The terminal of a reader who has logged in as the admin.
struct Terminal {
    shell: Shell,
    variables: Vec<(&'static str, String)>,
}

/// A Java program that runs until it is dropped.
struct Running {
    process: Child,
    log: PathBuf,
}

impl Terminal {
    fn open(test: &str, files: &Files, grpc: impl std::fmt::Display) -> Option<Self> {
        let shell = Shell::open(test)?;
        fs::create_dir(shell.directory().join("secrets")).expect("the folder is ours");
        fs::copy(files.path("ca.pem"), shell.directory().join("secrets/ca.pem"))
            .expect("the folder is ours");
        let variables = vec![
            ("THALWEG_BOOTSTRAP", format!("https://{grpc}")),
            ("THALWEG_CA", files.path("ca.pem")),
            ("THALWEG_USER", ADMIN.to_owned()),
            ("THALWEG_PASSWORD_FILE", files.write("password", ADMIN_PASSWORD)),
        ];
        Some(Self { shell, variables })
    }

    fn run(&self, script: &str) -> String {
        let variables = self.variables.iter().map(|(name, value)| (*name, OsStr::new(value)));
        self.shell.run(script, &variables.collect::<Vec<_>>())
    }

    /// The standard output, whatever the exit code.
    fn output(&self, line: &str) -> String {
        String::from_utf8(finish(&mut self.command_of(line), b"").stdout).expect("UTF-8")
    }
}

impl Operator for Terminal {
    fn command_of(&self, line: &str) -> Command {
        let mut command = Command::new(self.shell.program());
        command.args(line.split_whitespace()).envs(self.variables.clone());
        command
    }
}

impl Running {
    fn start(mut command: Command, directory: &Path) -> Self {
        let log = directory.join("java.log");
        command.current_dir(directory).stdin(Stdio::piped()).stdout(Stdio::null());
        let process =
            command.stderr(File::create(&log).expect("writable")).spawn().expect("java is there");
        Self { process, log }
    }

    fn log(&self) -> String {
        fs::read_to_string(&self.log).expect("the log is ours")
    }

    fn wait_until(&mut self, what: &str, mut holds: impl FnMut() -> bool) {
        let deadline = Instant::now() + PATIENCE;
        while !holds() {
            let is_running = matches!(self.process.try_wait(), Ok(None));
            assert!(is_running && Instant::now() < deadline, "not true: {what}\n{}", self.log());
            thread::sleep(Duration::from_secs(1));
        }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // It may have ended by itself.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

#[test]
#[ignore = "needs scripts/install-kafka; part of make soak"]
fn mirror_maker_moves_records_configs_and_offsets() {
    let test = "coming_from_kafka::mirror_maker";
    let Some(mut mirror_maker) = KafkaTools::mirror_maker(test) else { return };
    let (Some(files), Some(kafka)) = (Files::new(test), source(test)) else { return };
    let shape = Shape::new(1, 3, 1).coordinators(1).direct();
    let shape = files.settings().iter().fold(shape, |shape, (key, value)| shape.with(key, value));
    let Some(cluster) = Cluster::start(test, &shape) else { return };
    let Some(mut terminal) = Terminal::open(test, &files, cluster.grpc(1)) else { return };
    terminal.variables.extend([("SOURCE", kafka.bootstrap()), ("TARGET", cluster.bootstrap())]);

    terminal.run(&script(PAGE, "prepare"));
    let line = script(PAGE, "mirror");
    let arguments = line.strip_prefix("connect-mirror-maker.sh ").expect("Kafka's script");
    mirror_maker.args(arguments.split_whitespace());
    let mut mirror = Running::start(mirror_maker, terminal.shell.directory());
    mirror.wait_until("the group has caught up", || {
        let lag = terminal.output("group lag billing --output json");
        lag.replace(' ', "").matches("\"committed_offset\":50").count() == 2
    });
    mirror.wait_until("the transactions are copied", || {
        terminal.output("consume payments").contains("last")
    });
    let (log, checked) = (mirror.log(), terminal.run(&script(PAGE, "check")));
    drop(mirror);

    assert!(!log.contains("Could not") && !log.contains("AuthorizationException"), "{log}");
    assert!(!checked.contains("one replica"), "{checked}");
    assert_eq!(terminal.ok("consume payments"), "first\nlast\n");
    for partition in 0..2 {
        let copied = terminal.ok(&format!("consume orders --partition {partition}"));
        assert_eq!(copied, (0..50).map(|number| format!("{number}\n")).collect::<String>());
        let replicas = terminal.partition("orders", partition)["replicas"].take();
        assert_eq!(replicas.as_array().unwrap().len(), 3);
    }
    let described = terminal.ok("topic describe orders");
    for config in ["cleanup.policy=compact", "retention.ms=-1"] {
        assert!(described.contains(config), "{described}");
    }
}

/// Apache Kafka with records and a group. From then on, clients have only the rights there that the page names.
fn source(test: &str) -> Option<ApacheKafka> {
    let (tools, client) = (KafkaTools::find(test)?, Client::find(Library::Librdkafka, test)?);
    let settings = [
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("allow.everyone.if.no.acl.found", "true"),
    ];
    let kafka = ApacheKafka::start(test, &settings)?;
    let address = kafka.bootstrap();
    // Thalweg refuses the last three configs.
    let orders = "orders 2 cleanup.policy=compact retention.ms=-1 internal.segment.bytes=100000 \
                  max.decompressed.message.bytes=9000000 unclean.leader.election.enable=true";
    for topic in [orders, "payments 1"] {
        client.run(&address, "create", &topic.split(' ').collect::<Vec<_>>()).expect_success();
    }
    let records: String = (0..50).map(|number| format!("key-{number}={number}\n")).collect();
    for partition in ["0", "1"] {
        let mut kcat = thalweg_testkit::kcat(address.parse().expect("an address"), test)?;
        kcat.args(["-P", "-t", "orders", "-K=", "-p", partition]);
        finish(&mut kcat, records.as_bytes()).expect_success();
    }
    let steps = "send payments 0 first\ncommit\nsend payments 0 aborted\npoll\nabort\n\
                 send payments 0 last\ncommit\n";
    finish(&mut client.command(&address, "transact", &["payer", "payments"]), steps.as_bytes())
        .expect_success();
    let run = |class: &str, line: &str| {
        let mut command = tools.command(class);
        finish(command.args(["--bootstrap-server", &address]).args(line.split(' ')), b"")
            .expect_success()
    };
    let reset = "--reset-offsets --group billing --topic orders --to-latest --execute";
    run("consumer.group.ConsumerGroupCommand", reset);
    let allow = "--add --allow-principal User:ANONYMOUS --operation";
    run("AclCommand", &format!("{allow} Read --operation DescribeConfigs --topic *"));
    run("AclCommand", &format!("{allow} Describe --group *"));
    Some(kafka)
}

/// A server on which Kafka clients need not log in, and have only the rights that the page's block `tag` gives to `app`.
fn server_for(tag: &str, test: &str) -> Option<(SecureServer, Terminal)> {
    let plain = [("broker.kafka.protocol", "PLAINTEXT")];
    let secure = SecureServer::start_with(test, Files::new(test)?, &plain)?;
    let terminal = Terminal::open(test, &secure.files, secure.server.grpc())?;
    terminal.run(&script(PAGE, tag).replace(" app ", " ANONYMOUS "));
    Some((secure, terminal))
}

fn assert_nothing_was_refused(secure: &SecureServer) {
    let log = secure.server.whole_log();
    let refusals: Vec<_> = log.lines().filter(|line| line.contains("ANONYMOUS lacks")).collect();
    assert!(refusals.is_empty(), "{refusals:#?}");
}

#[test]
#[ignore = "starts a JVM; part of make soak"]
fn kafka_streams_counts_exactly_once_with_the_listed_rights() {
    let test = "coming_from_kafka::streams";
    let Some(client) = Client::find(Library::Java, test) else { return };
    let Some((secure, terminal)) = server_for("streams", test) else { return };
    terminal.run("thalweg topic create text; thalweg topic create counts");
    terminal.run("echo a b a | thalweg produce text");
    let arguments = ["text", "words", "state", "counts"];
    let command = client.command(secure.server.kafka(), "count-words", &arguments);
    let mut streams = Running::start(command, terminal.shell.directory());
    streams.wait_until("the words are counted", || {
        terminal.output("consume counts --isolation read-committed").contains("a 2")
    });
    streams.wait_until("the repartition topic is purged", || {
        terminal.partition("words-counts-repartition", 0)["start_offset"].as_i64() > Some(0)
    });
    assert_nothing_was_refused(&secure);
}

#[test]
#[ignore = "needs scripts/install-kafka; part of make soak"]
fn kafka_connect_runs_a_source_exactly_once_with_the_listed_rights() {
    let test = "coming_from_kafka::connect";
    let Some(mut command) = KafkaTools::connect_worker(test) else { return };
    let Some((secure, terminal)) = server_for("connect", test) else { return };
    terminal.run("thalweg acl allow ANONYMOUS produce,create --topic heartbeats");
    let kafka = secure.server.kafka().to_string();
    let rest = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap().local_addr().unwrap();
    let converter = "org.apache.kafka.connect.converters.ByteArrayConverter";
    let mut properties = format!(
        "bootstrap.servers={kafka}\nlisteners=http://{rest}\ngroup.id=etl\n\
         exactly.once.source.support=enabled\nplugin.discovery=service_load\n\
         key.converter={converter}\nvalue.converter={converter}\n"
    );
    for store in ["config", "offset", "status"] {
        properties += &format!("{store}.storage.topic=etl-{store}\n");
        properties += &format!("{store}.storage.replication.factor=1\n");
    }
    fs::write(terminal.shell.directory().join("worker.properties"), properties).unwrap();
    command.arg("worker.properties");
    let mut worker = Running::start(command, terminal.shell.directory());

    let connector = json!({
        "connector.class": "org.apache.kafka.connect.mirror.MirrorHeartbeatConnector",
        "source.cluster.alias": "a",
        "target.cluster.alias": "b",
        "target.cluster.bootstrap.servers": kafka,
        "heartbeats.topic.replication.factor": "1",
    });
    worker.wait_until("the connector is accepted", || {
        let mut curl = Command::new("curl");
        curl.args(["--fail", "--noproxy", "*", "--max-time", "100", "-X", "PUT", "--json"]);
        curl.arg(connector.to_string()).arg(format!("http://{rest}/connectors/beat/config"));
        finish(&mut curl, b"").status.success()
    });
    worker.wait_until("a heartbeat is committed", || {
        !terminal.output("consume heartbeats --isolation read-committed --output json").is_empty()
    });
    let ids = terminal.ok("txn list");
    assert!(ids.contains("connect-cluster-etl") && ids.contains("etl-beat-0"), "{ids}");
    assert_nothing_was_refused(&secure);
}

/// Neither framework runs here. The names are those that their code makes.
#[test]
fn the_rules_for_spring_and_flink_cover_the_ids_that_they_generate() {
    for (tag, needs) in [
        ("spring", "produce --topic invoices --transactional-id shop-1-0"),
        ("flink", "produce --topic totals --transactional-id totals-3-1207"),
    ] {
        let Some((_secure, terminal)) = server_for(tag, "coming_from_kafka::ids") else { return };
        terminal.ok(&format!("acl explain ANONYMOUS {needs}"));
    }
}
