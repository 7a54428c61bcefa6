//! `thalweg security init` and `renew`, and what a process says of open listeners and wrong files.

use std::fs;
use std::process::Command;

use thalweg_testkit::Server;
use thalweg_testkit::cluster::get;

use super::*;

impl Secrets {
    fn run(&self, arguments: &str, variables: &[(&str, &str)]) -> Finished {
        let mut command = Command::new(&self.program);
        command.args(arguments.split(' ')).envs(variables.iter().copied());
        finish(command.current_dir(self.parent.path()), b"")
    }
}

#[test]
fn renewed_certificates_keep_their_hosts_and_their_root() {
    let test = "security::nodes::renew";
    let Some(secrets) = Secrets::new(test) else { return };
    let read = |name| fs::read(secrets.file(name)).unwrap();
    let before = ["ca.pem", "nodes.pem", "server.pem", "client-alice.pem"].map(read);
    let renewed = secrets.run("security renew secrets --client alice", &[]);
    assert!(renewed.stderr.contains("the certificate for 127.0.0.1 expires on"), "{renewed:?}");
    let after = ["ca.pem", "nodes.pem", "server.pem", "client-alice.pem"].map(read);
    assert_eq!([0, 1, 2, 3].map(|at| before[at] == after[at]), [true, true, false, false]);
    let Some(server) = secrets.standalone(test, &[]) else { return };
    finish(&mut secrets.thalweg(server.grpc(), "topic list"), b"").expect_success();
}

#[test]
fn the_steps_to_new_roots_are_refused_out_of_order() {
    let Some(secrets) = Secrets::new("security::nodes::roots") else { return };
    let step = |name: &str| secrets.run(&format!("security renew secrets --roots {name}"), &[]);
    let listed = || fs::read_to_string(secrets.file("nodes.pem")).unwrap().matches("role:").count();
    assert!(step("switch").expect_failure().contains("run `--roots add`"));
    let old = fs::read(secrets.file("nodes.pem")).unwrap();
    let first_root = String::from_utf8_lossy(&old)
        .split_inclusive("END CERTIFICATE-----")
        .next()
        .unwrap()
        .to_owned();
    for (partial, cause) in [("", "the file is empty"), (&first_root, "would cut those nodes off")]
    {
        fs::remove_file(secrets.file("nodes.pem")).unwrap();
        fs::write(secrets.file("nodes.pem"), partial).unwrap();
        assert!(step("add").expect_failure().contains(cause));
    }
    let in_utf16: Vec<_> = old.iter().flat_map(|byte| [*byte, 0]).collect();
    fs::remove_file(secrets.file("nodes.pem")).unwrap();
    fs::write(secrets.file("nodes.pem"), [&[0xff, 0xfe], &in_utf16[..]].concat()).unwrap();
    step("add").expect_success();
    assert_eq!(listed(), 8);
    for early in ["add", "drop"] {
        assert!(step(early).expect_failure().contains("the next step is `--roots switch`"));
    }
    fs::rename(secrets.file("nodes.pem"), secrets.file("both.pem")).unwrap();
    fs::write(secrets.file("nodes.pem"), old).unwrap();
    assert!(step("switch").expect_failure().contains("none of them has signed it"));
    fs::rename(secrets.file("both.pem"), secrets.file("nodes.pem")).unwrap();
    step("switch").expect_success();
    step("drop").expect_success();
    assert_eq!(listed(), 4);
}

#[test]
fn the_printed_settings_leave_no_listener_open_and_name_no_password() {
    let Some(secrets) = Secrets::new("security::nodes::settings") else { return };
    let made = secrets.run("security init more --host localhost --first-user admin", &[]);
    let read = |name| fs::read_to_string(secrets.parent.path().join("more").join(name)).unwrap();
    let password = read("admin.password");
    assert_eq!(read("first-user"), format!("admin:{password}"));
    assert!(!format!("{made:?}").contains(password.trim()));
    fs::write(secrets.parent.path().join("secure.toml"), made.expect_success()).unwrap();

    let broker = "broker --data-dir d --controllers localhost:1 --kafka-address 0.0.0.0:1 \
                  --internal-address 0.0.0.0:2 --print-config";
    let refuse = [("THALWEG__SECURITY__OPEN", "refuse")];
    secrets.run(&format!("{broker} --config secure.toml"), &refuse).expect_success();
    let refusal = secrets.run(broker, &refuse).expect_failure();
    assert!(
        refusal.contains("`kafka` at 0.0.0.0:1") && refusal.contains("`internal`"),
        "{refusal}"
    );
}

#[test]
fn an_open_listener_is_reported_until_it_is_accepted() {
    let test = "security::nodes::open";
    let Some(secrets) = Secrets::new(test) else { return };
    let listener = "outside=SSL://0.0.0.0:0@localhost:1";
    let (certificate, key) = (secrets.file("server.pem"), secrets.file("server.key"));
    for (open, count, severity) in [("warn", 1, "warning"), ("accept", 0, "note")] {
        let settings = [
            ("broker.kafka.listeners", listener),
            ("tls.certificate_file", &certificate),
            ("tls.key_file", &key),
            ("security.open", open),
        ];
        let Some(server) = Server::start_with(test, &settings) else { return };
        let warning = "anyone who reaches the listener `outside`";
        assert_eq!(server.whole_log().matches(warning).count(), count);
        let metrics = get(server.http(), "/metrics").unwrap();
        assert!(metrics.contains(&format!("\nthalweg_open_listeners {count}\n")), "{metrics}");

        let variables = [
            ("THALWEG__STANDALONE__DATA_DIR", "d"),
            ("THALWEG__BROKER__KAFKA__ADDRESS", "0.0.0.0:0"),
            ("THALWEG__GATEWAY__GRPC__ADDRESS", "127.0.0.1:0"),
            ("THALWEG__OPERATIONS__ADDRESS", "127.0.0.1:0"),
            ("THALWEG__SECURITY__OPEN", open),
        ];
        let found =
            String::from_utf8(secrets.run("doctor --service standalone", &variables).stdout)
                .unwrap();
        let row = found.lines().find(|line| line.contains("anyone who reaches"));
        assert!(row.is_some_and(|row| row.contains(severity)), "{found}");
    }
}

#[test]
fn doctor_asks_the_controllers_as_a_node_and_names_a_wrong_file() {
    let test = "security::nodes::doctor";
    let Some(secrets) = Secrets::new(test) else { return };
    let Some(cluster) = Cluster::start(test, &secrets.requiring(Shape::new(1, 0, 0))) else {
        return;
    };
    let controller = cluster.internal(Party::Controller(1)).to_string();
    let doctor = |certificate| {
        let variables = [
            ("THALWEG__CLUSTER__CONTROLLERS", controller.as_str()),
            ("THALWEG__GATEWAY__KAFKA__ADDRESS", "127.0.0.1:0"),
            ("THALWEG__GATEWAY__GRPC__ADDRESS", "127.0.0.1:0"),
            ("THALWEG__OPERATIONS__ADDRESS", "127.0.0.1:0"),
            ("THALWEG__SECURITY__INTERNAL", "require"),
            ("THALWEG__SECURITY__NODES_FILE", "secrets/nodes.pem"),
            ("THALWEG__SECURITY__CERTIFICATE_FILE", certificate),
        ];
        String::from_utf8(secrets.run("doctor --service gateway", &variables).stdout).unwrap()
    };
    let found = doctor("secrets/gateway.pem");
    assert!(found.contains("valid for 3649 more days") && !found.contains("ERROR"), "{found}");
    let found = doctor("secrets/broker.pem");
    assert!(found.contains("is for a broker, but this node is a gateway"), "{found}");
}
