//! What a secured node shows to another account of its machine, and to a client without a login.

#![expect(clippy::unwrap_used, reason = "the helpers of tests fail as tests do")]

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::process::Command;

use thalweg_testkit::cluster::get;
use thalweg_testkit::documents::Shell;
use thalweg_testkit::network::Party;
use thalweg_testkit::secure::{ADMIN, ADMIN_PASSWORD, Files, SecureServer, basic};
use thalweg_testkit::{Cluster, Server, Shape, finish, wait_until};

const TOPIC: &str = "merger-with-acme";
const RECORD: &[u8] = b"alice earns 4711\n";

fn chmod(arguments: &[&str], path: &Path) {
    finish(Command::new("chmod").args(arguments).arg(path), b"").expect_success();
}

/// The files below `folder` that another account can read. Only root can try that as such an account, so others go by the modes.
fn open_files(folder: &Path) -> Vec<String> {
    chmod(&["755"], folder);
    let find = if fs::metadata(folder).unwrap().uid() == 0 {
        "setpriv --reuid=65534 --regid=65534 --clear-groups find . -type f -readable"
    } else {
        "find . -type d ! -perm -001 -prune -o -type f -perm -004 -print"
    };
    let found = finish(Command::new("sh").args(["-c", find]).current_dir(folder), b"");
    let found = String::from_utf8(found.stdout).unwrap();
    let mut files: Vec<_> = found.lines().map(|it| it.replacen("./", "", 1)).collect();
    files.sort();
    files
}

fn run(mut command: Command) -> String {
    finish(&mut command, RECORD).expect_success()
}

#[test]
fn a_server_that_was_open_hides_its_records_and_names_and_says_when_acls_are_off() {
    let test = "security::leaks::standalone";
    let (Some(files), Some(mut server)) = (Files::new(test), Server::start(test)) else { return };
    run(server.command(&["produce", TOPIC, "--create-topic"]));
    assert!(get(server.http(), "/metrics").unwrap().contains(TOPIC));
    assert!(!run(server.command(&["doctor"])).contains("ACLs"));
    assert!(server.terminate().success());
    let data = server.data_directory();
    assert_eq!(open_files(&data), [""; 0]);
    let mode = |folder| fs::metadata(data.join(folder)).unwrap().mode() & 0o777;
    assert_eq!(["logs", "metadata"].map(mode), [0o700; 2]);

    // As an earlier release, and an operator's `mkdir`, have left them.
    fs::create_dir_all(data.join("bucket")).unwrap();
    fs::write(data.join("bucket/object"), RECORD).unwrap();
    chmod(&["-R", "go+rX"], &data);
    assert!(open_files(&data).iter().any(|file| file.contains(TOPIC)));
    for (key, value) in files.settings() {
        server.change_setting(key, Some(&value));
    }
    server.restart();
    assert_eq!(open_files(&data), [""; 0]);
    assert_eq!(mode("logs"), 0o750);

    let secure = SecureServer { server, files };
    let admin =
        |line: &str| secure.command(ADMIN, ADMIN_PASSWORD, &Vec::from_iter(line.split(' ')));
    let is_named = || {
        run(admin(&format!("produce {TOPIC}")));
        let metrics = get(secure.server.http(), "/metrics").unwrap();
        assert!(metrics.contains("\nthalweg_broker_records_in_total "), "{metrics}");
        metrics.contains(TOPIC)
    };
    wait_until("the log says it", || secure.server.whole_log().contains("ACLs are not enforced"));
    assert!(run(admin("doctor")).contains("ACLs are not enforced"));
    assert!(!is_named());
    run(admin("acl mode on"));
    assert!(run(admin("doctor")).contains("ACLs are enforced"));
    assert!(!is_named());
    run(admin("acl allow ANONYMOUS describe --cluster"));
    assert!(is_named());
}

/// With the settings of the chart, of Compose and of `deploy/machines`, where the HTTP listeners of some nodes are plain.
#[test]
fn the_nodes_of_a_cluster_name_a_topic_only_after_a_login() {
    let test = "security::leaks::cluster";
    let Some(files) = Files::new(test) else { return };
    let mut shape = Shape::new(1, 2, 1)
        .with("security.internal", "require")
        .with("security.nodes_file", &files.path("nodes.pem"))
        .with_own(Party::Broker(2), "operations.protocol", "SASL_SSL");
    for (key, value) in files.settings() {
        shape = shape.with(key, &value);
    }
    let Some(cluster) = Cluster::start(test, &shape) else { return };
    let admin = |line: String| {
        let mut command = cluster.command(&Vec::from_iter(line.split(' ')));
        command.env("THALWEG_BOOTSTRAP", format!("https://{}", cluster.grpc(1)));
        command.env("THALWEG_CA", files.path("ca.pem")).env("THALWEG_USER", ADMIN);
        command.env("THALWEG_PASSWORD_FILE", files.write("password", ADMIN_PASSWORD));
        run(command)
    };
    admin(format!("topic create {TOPIC} --partitions 2 --replication-factor 1"));
    for partition in 0..2 {
        admin(format!("produce {TOPIC} --partition {partition}"));
    }

    assert!(cluster.metric(Party::Broker(1), "thalweg_broker_records_in_total") > 0.0);
    for party in cluster.parties() {
        let shown = cluster.metrics(party) + &cluster.readiness(party).1;
        assert!(!shown.contains(TOPIC), "{party}: {shown}");
    }
    for party in [Party::Controller(1), Party::Broker(1)] {
        assert_eq!(open_files(&cluster.data_directory(party)), [""; 0], "{party}");
    }
    let mut curl = Command::new("curl");
    curl.args(["-sS", "--noproxy", "*", "--cacert", &files.path("ca.pem"), "-H"]);
    curl.arg(format!("authorization:{}", basic(ADMIN, ADMIN_PASSWORD)));
    curl.arg(format!("https://{}/metrics", cluster.http(Party::Broker(2))));
    assert!(finish(&mut curl, b"").expect_success().contains(TOPIC));
}

#[test]
fn a_copy_of_a_key_is_private_unless_its_owner_has_opened_it() {
    let Some(shell) = Shell::open("security::leaks::keys") else { return };
    // Every account can reach this place.
    let place = tempfile::tempdir_in("/tmp").unwrap();
    let secrets = place.path().join("secrets");
    let thalweg = |line: &str| {
        let mut command = Command::new(shell.program());
        command.args(line.split(' ')).current_dir(place.path());
        finish(&mut command, b"")
    };
    let open_in_copy = || {
        let copy = tempfile::tempdir().unwrap();
        for file in fs::read_dir(&secrets).unwrap().flatten() {
            fs::copy(file.path(), copy.path().join(file.file_name())).unwrap();
        }
        open_files(copy.path())
    };
    let init = thalweg("security init secrets --host localhost --first-user admin --client alice");
    fs::write(place.path().join("node.toml"), init.expect_success()).unwrap();
    assert_eq!(open_in_copy(), ["ca.pem", "nodes.pem", "server.pem"]);

    let mounted = ["broker.pem", "server.key"];
    mounted.iter().for_each(|name| chmod(&["444"], &secrets.join(name)));
    for step in ["", " --roots add", " --roots switch"] {
        thalweg(&format!("security renew secrets{step}")).expect_success();
        assert_eq!(
            open_in_copy(),
            ["broker.pem", "ca.pem", "nodes.pem", "server.key", "server.pem"]
        );
    }

    let warnings = || {
        let mut doctor = Command::new(shell.program());
        doctor.args(["doctor", "--service", "standalone", "--config", "node.toml"]);
        doctor.env("THALWEG__STANDALONE__DATA_DIR", "data");
        for listener in ["BROKER__KAFKA", "GATEWAY__GRPC", "OPERATIONS"] {
            doctor.env(format!("THALWEG__{listener}__ADDRESS"), "127.0.0.1:0");
        }
        let found = finish(doctor.current_dir(place.path()), b"").stdout;
        String::from_utf8(found).unwrap().matches("every account of this machine").count()
    };
    chmod(&["755"], place.path());
    assert_eq!(warnings(), 0);
    chmod(&["755"], &secrets);
    assert_eq!(warnings(), 1);
}
