//! TLS as users meet it: docs/guides/security.md, real clients, mistakes, renewal, and a cluster with two listeners.

mod administration;
mod audit;
mod certificates;
mod commands;
mod leaks;
mod letters;
mod logins;
mod nodes;
mod quotas;
mod rights;

use std::collections::BTreeSet;
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use std::{fs, thread};

use serde_json::Value;
use tempfile::TempDir;
use thalweg_testkit::cluster::get;
use thalweg_testkit::documents::{Shell, read, repository, script};
use thalweg_testkit::members::{Member, wait_until_read};
use thalweg_testkit::network::Party;
use thalweg_testkit::{
    Client, Cluster, Finished, Grpcurl, Library, RecordLine, Server, Shape, finish, kcat, sample,
    wait_until,
};

/// What `thalweg security init` made, with the client `alice`.
struct Secrets {
    parent: TempDir,
    program: PathBuf,
}

impl Secrets {
    fn new(test: &str) -> Option<Self> {
        let program = Shell::open(test)?.program().to_owned();
        let secrets = Self { parent: TempDir::new().expect("a folder"), program };
        secrets.init().expect_success();
        Some(secrets)
    }

    fn init(&self) -> Finished {
        let mut command = Command::new(&self.program);
        command.args(["security", "init", &self.file(""), "--host=127.0.0.1", "--client=alice"]);
        finish(&mut command, b"")
    }

    fn file(&self, name: &str) -> String {
        self.parent.path().join("secrets").join(name).display().to_string()
    }

    /// Client certificates are required.
    fn settings(&self) -> Vec<(&'static str, String)> {
        vec![
            ("tls.certificate_file", self.file("server.pem")),
            ("tls.key_file", self.file("server.key")),
            ("tls.client_ca_file", self.file("ca.pem")),
            ("tls.client_certificate", "required".to_owned()),
            ("tls.reload_interval_ms", "100".to_owned()),
            ("gateway.grpc.protocol", "SSL".to_owned()),
            ("broker.offsets_topic_partitions", "1".to_owned()),
            ("coordinator.groups.initial_rebalance_delay_ms", "0".to_owned()),
        ]
    }

    fn standalone(&self, test: &str, more: &[(&str, &str)]) -> Option<Server> {
        let settings = self.settings();
        let mut settings: Vec<_> = settings.iter().map(|(key, value)| (*key, &**value)).collect();
        settings.push(("broker.kafka.protocol", "SSL"));
        Server::start_with(test, &[&settings, more].concat())
    }

    fn thalweg(&self, grpc: SocketAddr, arguments: &str) -> Command {
        let mut command = Command::new(&self.program);
        command
            .args(arguments.split(' '))
            .env("THALWEG_BOOTSTRAP", format!("https://{grpc}"))
            .env("THALWEG_CA", self.file("ca.pem"))
            .env("THALWEG_CERT", self.file("client-alice.pem"));
        command
    }

    fn kcat(&self, kafka: SocketAddr, test: &str) -> Option<Command> {
        let mut command = kcat(kafka, test)?;
        let alice = self.file("client-alice.pem");
        command.args(["-X", "security.protocol=SSL"]);
        command.args(["-X", &format!("ssl.ca.location={}", self.file("ca.pem"))]);
        command.args(["-X", &format!("ssl.certificate.location={alice}")]);
        command.args(["-X", &format!("ssl.key.location={alice}")]);
        Some(command)
    }

    /// Writes records to a partition that is empty, and reads them again. One is far larger than any buffer.
    fn round_trip(&self, client: Client, kafka: SocketAddr, topic: &str, partition: usize) {
        let run = |verb, arguments: &[&str], input: &str| {
            let mut command = client.command(kafka, verb, arguments);
            command.env("CLIENT_CA", self.file("ca.pem"));
            command.env("CLIENT_CERTIFICATE", self.file("client-alice.pem"));
            finish(&mut command, input.as_bytes()).expect_success()
        };
        let mut records = sample(20);
        records[7].value = Some(thalweg_testkit::incompressible(7, 700_000));
        let (lines, partition) = (records.iter().map(RecordLine::to_line), partition.to_string());
        run("produce", &[topic, &partition, "none"], &lines.collect::<String>());
        let read = run("consume", &[topic, &partition, "0", "20"], "");
        let read: Vec<_> = read.lines().map(|line| RecordLine::parse(line).1).collect();
        assert!(read == records, "{:?} read other records", client.library());
    }
}

fn succeed(mut command: Command, input: &str) -> String {
    finish(&mut command, input.as_bytes()).expect_success()
}

fn metric(server: &Server, name: &str) -> String {
    let metrics = get(server.http(), "/metrics").expect("metrics");
    let value = metrics.lines().find_map(|line| line.strip_prefix(name));
    value.expect("the metric").trim().to_owned()
}

#[test]
fn the_documented_commands_work_also_through_the_edge() {
    let test = "security::documents";
    let nowhere = SocketAddr::from(([127, 0, 0, 1], 1));
    let (Some(shell), Some(_), Some(_)) =
        (Shell::open(test), kcat(nowhere, test), Grpcurl::find(nowhere, test))
    else {
        return;
    };
    let edge = "
        export THALWEG__OPERATIONS__ADDRESS=127.0.0.1:18081
        THALWEG__EDGE__HTTP__ADDRESS=127.0.0.1:18080 THALWEG__EDGE__HTTP__GATEWAYS=127.0.0.1:8080 \
        thalweg edge --kafka-address 127.0.0.1:19092 --kafka-gateways 127.0.0.1:9092 \
            --grpc-address 127.0.0.1:15051 --grpc-gateways 127.0.0.1:50051 &
        until thalweg health; do sleep 0.2; done
        thalweg consume orders --bootstrap https://127.0.0.1:15051
        curl -s --noproxy '*' http://127.0.0.1:8080/metrics";
    let script = format!("PATH=$PATH:$CLIENTS\n{}{edge}", script("docs/guides/security.md", "tls"));
    let said = shell.run(&script, &[("CLIENTS", repository().join("target/clients").as_os_str())]);
    assert_eq!(said.lines().filter(|line| *line == "first").count(), 2, "{said}");
    assert!(said.contains("thalweg.admin.v1.Admin"), "{said}");

    let names = |text: &str, prefix: &str| -> BTreeSet<String> {
        let rests = text.lines().filter_map(|line| line.strip_prefix(prefix));
        rests.filter_map(|rest| rest.split([' ', '`']).next()).map(str::to_owned).collect()
    };
    assert_eq!(
        names(&said, "thalweg_tls_"),
        names(&read("docs/guides/security.md"), "| `thalweg_tls_")
    );
}

#[test]
fn init_keeps_keys_private_and_overwrites_nothing() {
    let Some(secrets) = Secrets::new("security::init") else { return };
    let mode = |name| fs::metadata(secrets.file(name)).unwrap().permissions().mode() & 0o777;
    assert_eq!(["", "ca.key", "client-alice.pem"].map(mode), [0o700, 0o400, 0o400]);

    fs::remove_file(secrets.file("ca.pem")).unwrap();
    assert!(secrets.init().expect_failure().contains("ca.key exists already"));
    assert!(!Path::new(&secrets.file("ca.pem")).exists());

    fs::remove_dir_all(secrets.file("")).unwrap();
    fs::create_dir(secrets.file("")).unwrap();
    fs::set_permissions(secrets.file(""), fs::Permissions::from_mode(0o755)).unwrap();
    assert!(secrets.init().expect_failure().contains("chmod 700"));
}

#[test]
fn every_library_writes_and_reads_with_a_client_certificate() {
    let test = "security::libraries";
    let Some(secrets) = Secrets::new(test) else { return };
    let Some(server) = secrets.standalone(test, &[]) else { return };
    succeed(secrets.thalweg(server.grpc(), "topic create orders --partitions 3"), "");
    thread::scope(|scope| {
        for (partition, library) in Library::ALL.into_iter().enumerate() {
            let Some(client) = Client::find(library, test) else { continue };
            let (secrets, kafka) = (&secrets, server.kafka());
            scope.spawn(move || secrets.round_trip(client, kafka, "orders", partition));
        }
    });
}

#[test]
fn a_mistake_is_refused_with_what_to_do() {
    let test = "security::mistakes";
    let (Some(secrets), Some(other)) = (Secrets::new(test), Secrets::new(test)) else { return };
    let Some(server) = secrets.standalone(test, &[]) else { return };
    let Some(plain) = Server::start(test) else { return };
    let (grpc, key) = (server.grpc(), fs::read_to_string(secrets.file("server.key")).unwrap());
    let cases = [
        (vec![("CA", None)], "with --ca"),
        (vec![("CA", Some(other.file("ca.pem")))], "with --ca"),
        (vec![("CERT", None)], "requires a client certificate; name one with --cert"),
        (vec![("CERT", Some(other.file("client-alice.pem")))], "rejected the client certificate"),
        (vec![("KEY", Some(other.file("server.key")))], "does not match"),
        (vec![("KEY", Some(key.clone()))], "expected the path of a file"),
        (vec![("BOOTSTRAP", Some(format!("https://localhost:{}", grpc.port())))], "another host"),
        (vec![("BOOTSTRAP", Some(format!("https://{}", server.kafka())))], "names the gRPC port"),
        (vec![("BOOTSTRAP", Some(format!("https://{}", plain.grpc())))], "TLS"),
        (vec![("BOOTSTRAP", Some(grpc.to_string()))], "need TLS; use --bootstrap https://"),
        (
            vec![("BOOTSTRAP", Some(grpc.to_string())), ("CA", None), ("CERT", None)],
            "port uses TLS",
        ),
    ];
    let secret = key.lines().nth(2).unwrap();
    for (changes, advice) in cases {
        let mut command = secrets.thalweg(grpc, "topic list");
        for (name, value) in changes {
            match value {
                Some(value) => command.env(format!("THALWEG_{name}"), value),
                None => command.env_remove(format!("THALWEG_{name}")),
            };
        }
        let said = finish(&mut command, b"").expect_failure();
        assert!(said.contains(advice) && !said.contains(secret), "{advice}: {said}");
    }

    // ApiVersions in plain gets an alert and nothing else.
    let mut socket = TcpStream::connect(server.kafka()).unwrap();
    socket.write_all(b"\0\0\0\x0a\0\x12\0\0\0\0\0\x01\xff\xff").unwrap();
    let mut answer = Vec::new();
    socket.read_to_end(&mut answer).unwrap();
    assert_eq!((answer.first(), answer.len()), (Some(&0x15), 7));
    assert!(server.whole_log().contains("TLS handshake failed"));
}

#[test]
fn unfinished_handshakes_are_limited_and_delay_nobody() {
    let test = "security::handshakes";
    let Some(secrets) = Secrets::new(test) else { return };
    let limits = [("broker.kafka.connections_max", "64"), ("gateway.grpc.connections_max", "64")];
    let Some(server) = secrets.standalone(test, &limits) else { return };
    let half_open = |count| -> Vec<TcpStream> {
        let addresses = [server.kafka(), server.grpc()].repeat(count).into_iter();
        let sockets: Vec<_> = addresses.map(|to| TcpStream::connect(to).unwrap()).collect();
        sockets.iter().for_each(|mut socket| drop(socket.write_all(&[0x16, 3, 1])));
        sockets
    };
    let _few = half_open(2);
    succeed(secrets.thalweg(server.grpc(), "topic list"), "");
    if let Some(mut kcat) = secrets.kcat(server.kafka(), test) {
        finish(kcat.arg("-L"), b"").expect_success();
    }
    // One address may have four on each listener.
    let _many = half_open(5);
    wait_until("the excess is refused", || {
        metric(&server, "thalweg_tls_handshakes_refused_total").parse::<u32>().unwrap() >= 6
    });
}

#[test]
fn new_files_apply_together_and_open_connections_go_on() {
    let test = "security::reload";
    let (Some(old), Some(new)) = (Secrets::new(test), Secrets::new(test)) else { return };
    let Some(server) = old.standalone(test, &[("operations.log_filter", "debug")]) else { return };
    succeed(old.thalweg(server.grpc(), "produce orders --create-topic"), "before\n");
    let follower = old.thalweg(server.grpc(), "consume orders --follow --output json");
    let follower = [Member::subscribe(follower)];
    wait_until_read(&follower, 1, 1);
    let keys = [&old, &new].map(|of| fs::read_to_string(of.file("server.key")).unwrap());

    let replace = |name| fs::rename(new.file(name), old.file(name)).unwrap();
    replace("server.pem");
    wait_until("the odd pair is noticed", || metric(&server, "thalweg_tls_reload_failing") == "1");
    succeed(old.thalweg(server.grpc(), "produce orders"), "between\n");
    replace("server.key");
    wait_until("the new pair is used", || metric(&server, "thalweg_tls_reload_failing") == "0");
    finish(&mut old.thalweg(server.grpc(), "topic list"), b"").expect_failure();
    let mut produce = old.thalweg(server.grpc(), "produce orders");
    produce.env("THALWEG_CA", new.file("ca.pem"));
    succeed(produce, "after\n");
    // It trusts only the old root, so it cannot have connected again.
    wait_until_read(&follower, 1, 3);

    let log = server.whole_log();
    assert!(log.contains("does not match") && log.contains("TLS files reloaded"));
    assert!(keys.iter().all(|key| !log.contains(key.lines().nth(2).unwrap())));
}

/// The ports of the nodes that `kcat -L` is shown, and how many partitions have no leader among them.
fn shown(mut kcat: Command) -> (BTreeSet<u16>, usize) {
    kcat.args(["-L", "-J", "-t", "orders"]);
    let metadata: Value = serde_json::from_str(&succeed(kcat, "")).expect("JSON");
    let port = |node: &Value| node["name"].as_str()?.rsplit(':').next()?.parse().ok();
    let ports = metadata["brokers"].as_array().into_iter().flatten().filter_map(port).collect();
    let partitions = metadata["topics"][0]["partitions"].as_array().into_iter().flatten();
    (ports, partitions.filter(|partition| partition["leader"] == -1).count())
}

#[test]
fn clients_of_a_cluster_stay_on_the_listener_that_they_came_in_on() {
    let test = "security::cluster";
    let Some(secrets) = Secrets::new(test) else { return };
    let mut shape = Shape::new(1, 2, 1).coordinators(1);
    for (key, value) in secrets.settings() {
        shape = shape.with(key, &value);
    }
    for section in ["broker", "coordinator", "gateway"] {
        shape = shape.with(&format!("{section}.kafka.listeners"), "secure=SSL://127.0.0.1:0");
    }
    let both = "secure=SSL://127.0.0.1:0, lone=PLAINTEXT://127.0.0.1:0";
    let shape = shape.with_own(Party::Broker(1), "broker.kafka.listeners", both);
    let Some(cluster) = Cluster::start(test, &shape) else { return };
    let Some(plain) = kcat(cluster.kafka(1), test) else { return };
    let thalweg = |arguments| secrets.thalweg(cluster.grpc(1), arguments);
    let secure = |party| cluster.listener_itself(party, "secure");
    let over_tls = |party| secrets.kcat(secure(party), test).unwrap();
    succeed(thalweg("topic create orders --partitions 2 --replication-factor 2"), "");
    succeed(thalweg("produce orders --partition 0"), "a\n");
    succeed(thalweg("produce orders --partition 1"), "b\n");

    let direct = [Party::Broker(1), Party::Broker(2)];
    let secure_ports = BTreeSet::from(direct.map(|party| secure(party).port()));
    assert_eq!(shown(over_tls(Party::Broker(2))), (secure_ports.clone(), 0));
    assert_eq!(shown(over_tls(Party::Gateway(1))), ([secure(Party::Gateway(1)).port()].into(), 0));
    let (plain_ports, leaderless) = shown(plain);
    assert!(plain_ports.len() == 2 && plain_ports.is_disjoint(&secure_ports) && leaderless == 0);
    let lone = cluster.listener_itself(Party::Broker(1), "lone");
    assert_eq!(shown(kcat(lone, test).unwrap()), ([lone.port()].into(), 1));
    let findings = finish(&mut thalweg("doctor --watch 1ms"), b"").stdout;
    assert!(String::from_utf8_lossy(&findings).contains("listener lone cannot reach"));
    let describe =
        format!("config describe broker {} --all --output json", cluster.id_of_broker(1));
    let configs = succeed(secrets.thalweg(cluster.grpc(1), &describe), "");
    assert!(
        configs.contains(",SECURE://127.0.0.1:") && configs.contains(",SECURE:SSL"),
        "{configs}"
    );

    // A group needs the coordinator and both leaders.
    thread::scope(|scope| {
        for party in [Party::Broker(1), Party::Gateway(1)] {
            let mut member = over_tls(party);
            member.args(["-G", &party.to_string(), "-o", "beginning", "-c", "2", "orders"]);
            scope.spawn(move || assert_eq!(succeed(member, "").lines().count(), 2));
        }
    });
}

#[test]
fn publishing_the_cluster_leaves_prometheus_and_grafana_on_loopback() {
    let published = |file: &str| {
        let text = read(&format!("deploy/{file}.yaml"));
        let mappings = text.split('"').filter(|it| it.contains("_PORT:-") && it.starts_with("${"));
        // Compose expands variables as a shell does.
        let mut shell = Command::new("/bin/sh");
        shell.env_clear().env("THALWEG_BIND", "0.0.0.0");
        shell.args(["-c", &format!("echo {}", mappings.collect::<Vec<_>>().join(" "))]);
        (text.matches("ports:").count(), succeed(shell, ""))
    };
    assert!(published("compose").1.contains("0.0.0.0:9092:9092"));
    let on_loopback = "127.0.0.1:9090:9090 127.0.0.1:3000:3000\n".to_owned();
    assert_eq!(published("observability/compose"), (2, on_loopback));
    assert_eq!(published("observability/secure").0, 0);
}

#[test]
fn a_silent_client_cannot_hold_up_a_shutdown() {
    let test = "security::shutdown";
    let Some(secrets) = Secrets::new(test) else { return };
    let patience = [("operations.shutdown_timeout_ms", "8000")];
    let Some(mut server) = secrets.standalone(test, &patience) else { return };
    let _silent = [server.kafka(), server.grpc()].map(|to| TcpStream::connect(to).unwrap());
    thread::sleep(Duration::from_millis(100));
    assert!(server.terminate().success(), "{}", server.log());
}
