//! The commands of `docs/guides/coming-from-kafka.md`, with Apache Kafka, Kafka Streams and Kafka Connect, while rules are enforced.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use serde_json::json;
use thalweg_testkit::documents::{Shell, script};
use thalweg_testkit::network::Party;
use thalweg_testkit::secure::{ADMIN, ADMIN_PASSWORD, Files, SecureServer};
use thalweg_testkit::{
    ApacheKafka, Client, Cluster, KafkaRelease, KafkaTools, Library, Operator, Running, Shape,
    finish, wait_until,
};

use crate::mirror::{WHOLE, file_of, status};

const PAGE: &str = "docs/guides/coming-from-kafka.md";

const MIRROR_PASSWORD: &str = "planted-mirror-password";

/// A JVM with Kafka Connect can take a minute to start on a busy machine.
const PATIENCE: Duration = Duration::from_secs(300);

/// The terminal of a reader who has logged in as the admin.
struct Terminal {
    shell: Shell,
    variables: Vec<(&'static str, String)>,
}

/// A Java program that runs until it is dropped.
struct Java {
    process: Running,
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

impl Java {
    fn start(mut command: Command, directory: &Path) -> Self {
        let log = directory.join("java.log");
        command.current_dir(directory).stdin(Stdio::piped()).stdout(Stdio::null());
        let process = Running::start(command.stderr(File::create(&log).expect("writable")));
        Self { process, log }
    }

    fn log(&self) -> String {
        fs::read_to_string(&self.log).expect("the log is ours")
    }

    fn wait_until(&mut self, what: &str, mut holds: impl FnMut() -> bool) {
        let deadline = Instant::now() + PATIENCE;
        while !holds() {
            let is_running = matches!(self.process.0.try_wait(), Ok(None));
            assert!(is_running && Instant::now() < deadline, "not true: {what}\n{}", self.log());
            thread::sleep(Duration::from_secs(1));
        }
    }
}

#[test]
#[ignore = "needs scripts/dev/install-kafka --old; part of make soak"]
fn a_mirror_moves_in_from_kafka_2_8_and_back() {
    move_in_and_back(KafkaRelease::V2_8);
}

#[test]
#[ignore = "needs scripts/dev/install-kafka --old; part of make soak"]
fn a_mirror_moves_in_from_kafka_3_9_and_back() {
    move_in_and_back(KafkaRelease::V3_9);
}

#[test]
#[ignore = "needs scripts/dev/install-kafka --old; part of make soak"]
fn a_mirror_moves_in_from_the_newest_kafka_and_back() {
    move_in_and_back(KafkaRelease::Newest);
}

fn move_in_and_back(release: KafkaRelease) {
    let test = "coming_from_kafka::mirror";
    let Some(client) = Client::find(Library::Librdkafka, test) else { return };
    let (Some(files), Some(kafka)) = (Files::new(test), source(test, release, &client)) else {
        return;
    };
    let shape = Shape::new(1, 3, 1).coordinators(1);
    let shape = files.settings().iter().fold(shape, |shape, (key, value)| shape.with(key, value));
    // Clients do not log in, so they have only the rights that were copied from Kafka.
    let shape = shape.with("gateway.kafka.protocol", "PLAINTEXT");
    let Some(mut cluster) = Cluster::start(test, &shape) else { return };
    let Some(terminal) = Terminal::open(test, &files, cluster.grpc(1)) else { return };
    let file = file_of(PAGE, "mirror.toml").replace("kafka:9092", &kafka.login_bootstrap());
    let (directory, file) = (terminal.shell.directory(), file.replace("_SSL", "_PLAINTEXT"));
    fs::write(directory.join("mirror.toml"), file).expect("writable");
    fs::write(directory.join("mirror.password"), MIRROR_PASSWORD).expect("writable");
    let side = |address| Side { program: terminal.shell.program(), client: &client, address };
    let (there, here) = (side(kafka.bootstrap()), side(cluster.gateway_bootstrap()));
    let follow = |tag| terminal.run(&script(PAGE, tag));
    let assert_same = |isolation| {
        for topic in ["orders", "payments"] {
            assert_eq!(here.records(topic, isolation), there.records(topic, isolation));
        }
    };
    there.write(0..50);
    assert_eq!(there.read_as_group(30), 0..30);

    let planned = follow("plan");
    assert!(planned.contains("payments") && !planned.contains("will be refused"), "{planned}");
    let mut copier =
        terminal.command_of(script(PAGE, "run").strip_prefix("thalweg ").expect("a command"));
    let _copier = thalweg_testkit::Watched::start(copier.current_dir(directory));
    wait_until("there is no lag", || {
        ["orders", "payments"].iter().all(|topic| status(&terminal, topic)["lag"] == 0)
    });
    let checked = follow("check");
    assert!(checked.contains("orders: equal; 50 ") && checked.contains("payments: equal; 6 "));
    assert_same("read-uncommitted");
    assert_same("read-committed");
    assert_eq!(
        terminal.ok("consume payments --isolation read-uncommitted"),
        "first\naborted\nlast\n"
    );
    assert_eq!(terminal.ok("consume payments --isolation read-committed"), "first\nlast\n");
    let configs = |topic| terminal.json(&format!("topic describe {topic}"))[0]["configs"].take();
    assert_eq!(configs("orders")["cleanup.policy"], "compact");
    assert_eq!(configs("payments")["retention.ms"], "2592000000");
    terminal.wait_in_sync("orders", 1, 3);

    assert_eq!(there.read_as_group(10), 30..40);
    follow("sync");
    assert_eq!(here.read_as_group(5), 40..45);

    there.write(50..60);
    follow("promote");
    here.write(60..70);
    assert_eq!(here.read_as_group(20), 45..65);
    wait_until("Kafka has the new records", || {
        there.records("orders", "read-committed").len() == 70
    });

    here.write(70..80);
    follow("return");
    assert_same("read-committed");
    assert_eq!(there.records("payments", "read-committed").len(), 8);
    assert_eq!(there.read_as_group(10), 65..75);

    follow("sync");
    follow("promote");
    there.write(80..82);
    wait_until("the late records are named", || {
        status(&terminal, "orders")["late_partitions"] == 1
    });
    let mut rescue =
        terminal.command_of(script(PAGE, "rescue").strip_prefix("thalweg ").expect("a command"));
    let question = finish(rescue.current_dir(directory), b"").expect_failure();
    assert!(question.contains("may be repeats") && question.contains("billing"), "{question}");
    follow("repeats");
    assert_eq!(here.records("orders", "read-committed"), there.records("orders", "read-committed"));

    here.write(82..85);
    wait_until("the way back goes on", || there.records("orders", "read-committed").len() == 85);
    cluster.kill(Party::Gateway(1));
    follow("without");
    there.write(85..90);
    cluster.restart(Party::Gateway(1));
    wait_until("the records that stay here are named", || {
        terminal.output("mirror status").contains("recopy FILE payments")
    });
    follow("recopy");
    wait_until("the topics follow", || status(&terminal, "orders")["state"] == "mirroring");

    follow("sync");
    follow("promote");
    assert_same("read-committed");
    follow("finish");
    assert_eq!(status(&terminal, "orders")["state"], "promoted");
    here.write(90..100);
    assert_eq!(here.read_as_group(25), 75..100);
}

/// The applications, on either cluster.
struct Side<'a> {
    program: &'a Path,
    client: &'a Client,
    address: String,
}

impl Operator for Side<'_> {
    fn command_of(&self, line: &str) -> Command {
        let mut command = Command::new(self.program);
        command.args(line.split_whitespace()).args(["--kafka", &self.address]);
        command
    }
}

impl Side<'_> {
    /// A compressed batch of orders whose values are their offsets, and three transactions of payments.
    fn write(&self, orders: Range<i64>) {
        let records: String = orders.map(|number| format!("key-{number}:{number}\n")).collect();
        let mut produce = self.command_of("produce orders -p 0 -K : -H from=shop -z zstd");
        finish(&mut produce, records.as_bytes()).expect_success();
        let steps = "send payments 0 first\ncommit\nsend payments 0 aborted\npoll\nabort\n\
                     send payments 0 last\ncommit\n";
        let mut payer = self.client.command(&self.address, "transact", &["payer", "idle"]);
        finish(&mut payer, steps.as_bytes()).expect_success();
    }

    fn records(&self, topic: &str, isolation: &str) -> Vec<String> {
        let records = self.ok(&format!("consume {topic} --isolation {isolation} {WHOLE}"));
        records.lines().map(str::to_owned).collect()
    }

    /// The next orders that the group `billing` gets.
    fn read_as_group(&self, count: usize) -> Range<i64> {
        let read = self.ok(&format!("consume orders --group billing --count {count}"));
        let numbers: Vec<i64> = read.lines().map(|line| line.parse().expect("a number")).collect();
        let range = numbers[0]..numbers[count - 1] + 1;
        assert_eq!(numbers, Vec::from_iter(range.clone()));
        range
    }
}

/// Apache Kafka with empty topics. The user `mirror` has only the rights there that `docs/reference/mirror.md` names.
fn source(test: &str, release: KafkaRelease, client: &Client) -> Option<ApacheKafka> {
    let tools = KafkaTools::find(test)?;
    let settings = [
        ("authorizer.class.name", release.authorizer()),
        ("super.users", "User:ANONYMOUS"),
        ("sasl.enabled.mechanisms", "SCRAM-SHA-512"),
        (
            "listener.name.sasl_plaintext.scram-sha-512.sasl.jaas.config",
            "org.apache.kafka.common.security.scram.ScramLoginModule required;",
        ),
        ("log.retention.hours", "720"),
    ];
    let kafka = ApacheKafka::start_release(test, release, &settings)?;
    let address = kafka.bootstrap();
    // Thalweg refuses the last three configs.
    let orders = "orders 2 cleanup.policy=compact internal.segment.bytes=100000 \
                  max.decompressed.message.bytes=9000000 unclean.leader.election.enable=true";
    let orders = if matches!(release, KafkaRelease::Newest) {
        orders
    } else {
        "orders 2 cleanup.policy=compact"
    };
    let on_cluster = match release {
        KafkaRelease::V2_8 => "Describe DescribeConfigs ClusterAction",
        _ => "Describe DescribeConfigs Alter",
    };
    for topic in [orders, "payments 1", "idle 1"] {
        client.run(&address, "create", &topic.split(' ').collect::<Vec<_>>()).expect_success();
    }
    client.run(&address, "add-user", &["mirror", MIRROR_PASSWORD]).expect_success();
    for (user, operations, resources) in [
        ("mirror", "Read DescribeConfigs Write Alter Delete", "--topic *"),
        ("mirror", "Describe DescribeConfigs Read", "--group *"),
        ("mirror", on_cluster, "--cluster"),
        ("ANONYMOUS", "All", "--topic * --group * --transactional-id *"),
    ] {
        let mut command = tools.command("AclCommand");
        command.args(["--bootstrap-server", &address, "--add", "--allow-principal"]);
        command.arg(format!("User:{user}")).args(resources.split(' '));
        command.args(operations.split(' ').flat_map(|operation| ["--operation", operation]));
        finish(&mut command, b"").expect_success();
    }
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
    let mut streams = Java::start(command, terminal.shell.directory());
    streams.wait_until("the words are counted", || {
        terminal.output("consume counts --isolation read-committed").contains("a 2")
    });
    streams.wait_until("the repartition topic is purged", || {
        terminal.partition("words-counts-repartition", 0)["start_offset"].as_i64() > Some(0)
    });
    assert_nothing_was_refused(&secure);
}

#[test]
#[ignore = "needs scripts/dev/install-kafka; part of make soak"]
fn kafka_connect_runs_a_source_exactly_once_with_the_listed_rights() {
    let test = "coming_from_kafka::connect";
    let Some(mut command) = KafkaTools::connect_worker(test) else { return };
    let Some((secure, terminal)) = server_for("connect", test) else { return };
    terminal.run("thalweg acl allow ANONYMOUS produce,create --topic heartbeats");
    let kafka = secure.server.kafka().to_string();
    let port = thalweg_testkit::reserve_port();
    let rest = port.local_addr().unwrap();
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
    let mut worker = Java::start(command, terminal.shell.directory());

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
