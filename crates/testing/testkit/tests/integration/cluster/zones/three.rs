//! A broker, a gateway, an edge and clients in each of three zones, with the settings files of the guide.
//!
//! Each of the guide's hosts is a loopback address of its own. The controller and the coordinator carry no records, and are in no zone.

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{Ipv4Addr, SocketAddr};
use std::process::{Command, Stdio};

use tempfile::NamedTempFile;
use thalweg_testkit::cluster::get;
use thalweg_testkit::documents::script;
use thalweg_testkit::network::Party;
use thalweg_testkit::{
    Client, Cluster, Library, Shape, Watched, clients_directory, finish, ss, wait_repeatable,
};

use super::sum;

const GUIDE: &str = "docs/guides/zones.md";
pub(super) const RACKS: [&str; 3] = ["zone-a", "zone-b", "zone-c"];
const TOPIC: &str = "orders";
const PARTITIONS: &str = "3";

pub(super) struct Zones {
    clients: [Watched; 3],
    edges: [Watched; 3],
    gateways: [Option<Watched>; 3],
    cluster: Cluster,
}

impl Zones {
    /// `None`, with a recorded skip, if a program is missing.
    pub(super) fn start(test: &str) -> Option<Self> {
        Client::find(Library::PythonGrpc, test)?;
        ss(test)?;
        let mut shape = Shape::new(1, 3, 0).coordinators(1).direct();
        shape = shape.with("broker.offsets_topic_partitions", "1");
        let setting = script(GUIDE, "broker");
        let (key, _) = setting.split_once(" = ").expect("a setting");
        for (zone, rack) in RACKS.iter().enumerate() {
            shape = shape.with_own(broker(zone), key, rack);
        }
        let cluster = Cluster::start(test, &shape)?;
        let gateways = [0, 1, 2].map(|zone| Some(start_gateway(&cluster, zone)));
        let edges = [0, 1, 2].map(|zone| start_edge(&cluster, zone));
        let mut create = program(&cluster);
        create.args(["--bootstrap", &format!("{}:50051", host("edge", 0))]);
        create.args(["topic", "create", TOPIC, "--partitions", PARTITIONS]);
        finish(&mut create, b"").expect_success();
        Some(Self { clients: [0, 1, 2].map(start_clients), edges, gateways, cluster })
    }

    /// Gives a job of `zone_clients.py` to the clients of all zones. Returns the bytes that they have written or read.
    pub(super) fn run(&mut self, job: &str) -> f64 {
        for clients in &mut self.clients {
            writeln!(clients.child.stdin.as_mut().expect("it is piped"), "{job}").expect("it runs");
        }
        let bytes = |clients: &mut Watched| {
            let bytes = lines(clients).next().and_then(|line| line.parse::<f64>().ok());
            bytes.unwrap_or_else(|| panic!("{job} has failed:\n{}", clients.log()))
        };
        self.clients.iter_mut().map(bytes).sum()
    }

    pub(super) fn kill_servers(&mut self, zone: usize) {
        self.gateways[zone] = None;
        self.cluster.kill(broker(zone));
    }

    pub(super) fn restart_servers(&mut self, zone: usize) {
        self.cluster.restart(broker(zone));
        self.gateways[zone] = Some(start_gateway(&self.cluster, zone));
    }

    pub(super) fn wait_in_sync(&self) {
        let is_whole = |zone| {
            metrics_of("gateway", zone)
                .contains("\nthalweg_cluster_partitions_under_replicated 0\n")
        };
        wait_repeatable("the gateways see all replicas in sync", || (0..3).all(is_whole));
    }

    /// The metrics of all brokers and gateways.
    pub(super) fn metrics(&self) -> String {
        let of_zone = |zone| [self.cluster.metrics(broker(zone)), metrics_of("gateway", zone)];
        (0..3).flat_map(of_zone).collect()
    }

    pub(super) fn fallback_connections(&self, zone: usize) -> f64 {
        sum(&metrics_of("edge", zone), "thalweg_edge_connections_fallback", &[])
    }

    /// The zone of each process id.
    pub(super) fn processes(&self) -> BTreeMap<u32, usize> {
        let of_zone = |zone: usize| {
            let own = self.gateways[zone].iter().chain([&self.edges[zone], &self.clients[zone]]);
            let ids = own.map(|it| it.child.id()).chain([self.cluster.process_id(broker(zone))]);
            ids.map(move |id| (id, zone))
        };
        (0..3).flat_map(of_zone).collect()
    }
}

fn broker(zone: usize) -> Party {
    Party::Broker(zone + 1)
}

/// Other tests use the same ports, on addresses with other process ids or lower last bytes.
fn host(role: &str, zone: usize) -> Ipv4Addr {
    let [.., high, low] = std::process::id().to_be_bytes();
    let last = if role == "edge" { [241, 242, 243] } else { [251, 252, 253] };
    Ipv4Addr::new(127, high, low, last[zone])
}

fn http(role: &str, zone: usize) -> SocketAddr {
    (host(role, zone), 8080).into()
}

fn metrics_of(role: &str, zone: usize) -> String {
    get(http(role, zone), "/metrics").expect("it answers")
}

/// The guide's file for the first zone, changed for any zone.
fn settings(role: &str, zone: usize) -> String {
    let mut text = script(GUIDE, role).replace("0.0.0.0", &host(role, zone).to_string());
    for (index, letter) in ["a", "b", "c"].iter().enumerate() {
        let (edge, gateway) = (host("edge", index), host("gateway", (zone + index) % 3));
        text = text
            .replace(&format!("edge-{letter}"), &edge.to_string())
            .replace(&format!("gateway-{letter}:9101"), &format!("{gateway}:{}", 9101 + zone))
            .replace(&format!("gateway-{letter}"), &gateway.to_string());
    }
    text.replace(RACKS[0], RACKS[zone])
}

fn program(cluster: &Cluster) -> Command {
    Command::new(cluster.bare_command(Party::Controller(1)).get_program())
}

fn start_gateway(cluster: &Cluster, zone: usize) -> Watched {
    let mut command = program(cluster);
    let controller = cluster.internal(Party::Controller(1)).to_string();
    command.args(["gateway", "--kafka-address=127.0.0.1:0", "--controllers", &controller]);
    command.env("THALWEG__BROKER__OFFSETS_TOPIC_PARTITIONS", "1");
    start_server(&mut command, &settings("gateway", zone))
}

fn start_edge(cluster: &Cluster, zone: usize) -> Watched {
    let mut command = program(cluster);
    command.args(["edge", "--http-address", &http("edge", zone).to_string()]);
    command.env("THALWEG__EDGE__FALLBACK_DRAIN_MS", "300");
    start_server(&mut command, &settings("edge", zone))
}

fn start_server(command: &mut Command, settings: &str) -> Watched {
    let file = NamedTempFile::with_suffix(".toml").expect("a temporary file");
    std::fs::write(&file, settings).expect("it is writable");
    let mut server =
        Watched::start(command.arg("--config").arg(file.path()).stdout(Stdio::piped()));
    let is_ready = lines(&mut server).any(|line| line == "ready");
    assert!(is_ready, "{}", server.log());
    server
}

fn start_clients(zone: usize) -> Watched {
    let (mut python, edge) = (Client::python(), host("edge", zone));
    python.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/clients/python/zone_clients.py"));
    python.args([&format!("{edge}:9092"), &format!("{edge}:50051"), TOPIC, PARTITIONS]);
    python.env("PYTHONPATH", clients_directory().join("python-grpc"));
    Watched::start(python.stdin(Stdio::piped()).stdout(Stdio::piped()))
}

/// For a process that prints nothing after the line that is awaited.
fn lines(process: &mut Watched) -> impl Iterator<Item = String> {
    let output = process.child.stdout.as_mut().expect("it is piped");
    BufReader::new(output).lines().map_while(Result::ok)
}
