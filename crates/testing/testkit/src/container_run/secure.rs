//! The cluster of `deploy/secure.yaml`, through its published ports: users get in, strangers do not, and the scripts can still handle it.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::process::Command;

use crate::client::kcat;
use crate::cluster::get;
use crate::containers::{Containers, docker};
use crate::process::{Finished, finish};

const TEST: &str = "secured containers";

/// # Panics
/// When a client is missing, a user is refused, or a stranger is served.
pub fn secure(containers: &Containers) {
    // A cluster that exists already has its ACLs off, unlike a new one.
    containers.up(&[]);
    let create = ["topic", "create", "orders", "--replication-factor", "3"];
    containers.thalweg(&create).expect_success();
    containers.up_with("THALWEG_SECURE", "1");
    let password = fs::read_to_string(containers.secret("admin.password")).expect("a password");
    write_as(containers, "admin", password.trim()).expect_success();
    assert_eq!(admin(containers, "consume orders", "").expect_success(), "by admin\n");

    admin(containers, "user add app", "its own password").expect_success();
    let refusal = write_as(containers, "app", "its own password").expect_failure();
    assert!(refusal.to_lowercase().contains("authorization failed"), "{refusal}");
    write_as(containers, "admin", "a guess").expect_failure();
    containers.thalweg(&["topic", "list"]).expect_failure();
    eprintln!("the admin writes and reads; a user without rights and strangers are refused");

    let in_service = ["run", "--rm", "-T", "cli", "consume", "orders"];
    for (script, arguments) in [("compose", &in_service[..]), ("thalweg", &in_service[4..])] {
        assert_eq!(containers.run_script(script, arguments).expect_success(), "by admin\n");
    }
    containers.run_script("compose", &["run", "--rm", "test"]).expect_success();
    containers.run_script("thalweg", &["cluster", "test"]).expect_success();
    eprintln!("the command line and the cross-service test log in, inside the network and outside");

    the_gateway_sees_the_client_and_not_the_edge(containers);
    other_containers_reach_no_node(containers);
    strangers_find_no_name(containers);
    let broker = containers.of("broker").remove(0);
    let mounted =
        docker(&["inspect", "--format", "{{range .Mounts}}{{.Destination}} {{end}}", &broker]);
    let is_foreign = |name| mounted.contains(name);
    assert!(
        !["controller.pem", "gateway.pem", "first-user"].into_iter().any(is_foreign),
        "{mounted}"
    );

    containers.run_script("scale-brokers", &["4"]).expect_success();
    containers.down();
    containers.up(&[]);
    assert_eq!(admin(containers, "consume orders", "").expect_success(), "by admin\nby app\n");
    eprintln!("scaled, taken down and brought up again, still secured");

    admin(containers, "acl mode off", "").expect_success();
    let again = containers.run_script("cluster", &["up"]);
    assert!(again.stderr.contains("NOT secured: ACLs are not enforced"), "{again:?}");
    assert!(!again.expect_success().contains("secured"));
}

/// Every account of this machine reaches the nodes' addresses, and a container of another user may be given their volume.
fn strangers_find_no_name(containers: &Containers) {
    for broker in containers.of("broker") {
        let format = "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}:8080";
        let address = docker(&["inspect", "--format", format, &broker]);
        let metrics =
            get(address.trim().parse().expect("an address"), "/metrics").expect("metrics");
        assert!(metrics.contains("thalweg_ready") && !metrics.contains("orders"), "{metrics}");
    }
    let volume = format!("{}_brokers:/data:ro", containers.project());
    for (user, is_let_in) in [("65532", true), ("1234:1234", false)] {
        let mut list = Command::new("docker");
        list.args(["run", "--rm", "--network=none", "--user", user, "--volume", &volume]);
        let listed =
            finish(list.args([containers.image(), "log", "verify", "/data/broker-1"]), b"");
        let said = String::from_utf8_lossy(&listed.stdout) + listed.stderr.as_str();
        assert_eq!(said.contains("Permission denied"), !is_let_in, "{user}: {said}");
    }
}

/// A rule for the edge's own address would allow this user if the gateway took the edge for the client.
fn the_gateway_sees_the_client_and_not_the_edge(containers: &Containers) {
    let edge = address(containers, "edge", "nodes", "IPAddress");
    // Published ports are reached from the network's own gateway address.
    let host = address(containers, "edge", "default", "Gateway");
    for (address, is_allowed) in [(edge, false), (host, true)] {
        let rule = format!("acl allow app produce --topic orders --host {address}");
        admin(containers, &rule, "").expect_success();
        let written = write_as(containers, "app", "its own password");
        assert_eq!(written.status.success(), is_allowed, "{address}: {written:?}");
    }
}

/// Whoever reached a node's port could read its metrics, or name any address in a PROXY header.
fn other_containers_reach_no_node(containers: &Containers) {
    for service in ["controller-1", "broker", "coordinator", "gateway"] {
        let node = format!("{}:8080", address(containers, service, "nodes", "IPAddress"));
        for (network, is_reached) in [("nodes", true), ("default", false)] {
            let network = format!("{}_{network}", containers.project());
            let mut ask = Command::new("docker");
            ask.args(["run", "--rm", "--network", &network, containers.image()]);
            let asked = finish(ask.args(["health", "--live", "--http-address", &node]), b"");
            // A gateway answers with TLS.
            let has_answered = asked.status.success() || asked.stderr.contains("is not HTTP");
            assert_eq!(has_answered, is_reached, "{service} from {network}: {asked:?}");
        }
    }
}

/// A field of the first container of a service, in one of the project's networks.
fn address(containers: &Containers, service: &str, network: &str, field: &str) -> String {
    let network = format!("{}_{network}", containers.project());
    let format = format!("{{{{(index .NetworkSettings.Networks \"{network}\").{field}}}}}");
    docker(&["inspect", "--format", &format, &containers.of(service).remove(0)]).trim().to_owned()
}

/// The command line in a container, as the user who owns the secrets.
fn admin(containers: &Containers, arguments: &str, input: &str) -> Finished {
    let owner = fs::metadata(containers.secret("")).expect("the secrets are made");
    let mut command = Command::new("docker");
    command
        .args(["run", "--rm", "--interactive", "--network", &containers.network()])
        .args(["--user", &format!("{}:{}", owner.uid(), owner.gid())])
        .args(["--volume", &format!("{}:/secrets:ro", containers.secret("").display())])
        .args([containers.image(), "--bootstrap=https://edge:50051", "--ca=/secrets/ca.pem"])
        .args(["--user=admin", "--password-file=/secrets/admin.password"]);
    finish(command.args(arguments.split(' ')), input.as_bytes())
}

fn write_as(containers: &Containers, user: &str, password: &str) -> Finished {
    let mut kcat = kcat(containers.kafka(), TEST).expect("kcat is installed");
    let settings = [
        "security.protocol=SASL_SSL",
        "sasl.mechanism=SCRAM-SHA-256",
        "message.timeout.ms=30000",
        &format!("sasl.username={user}"),
        &format!("sasl.password={password}"),
        &format!("ssl.ca.location={}", containers.secret("ca.pem").display()),
    ];
    kcat.args(["-P", "-t", "orders"]).args(settings.iter().flat_map(|one| ["-X", one]));
    finish(&mut kcat, format!("by {user}\n").as_bytes())
}
