//! Callers without a node's certificate, at every internal method.

use std::fs;
use std::process::Command;

use bytes::Bytes;
use thalweg_rpc::nodes::permissions;
use thalweg_rpc::{Error, frames, slices};
use thalweg_testkit::{skip, wait_until};
use thalweg_tls::labelled_root;

use super::*;

const DAY: i64 = 86_400;

/// A TLS client that trusts any server, so that only the server decides. It prints whether it was accepted.
const HANDSHAKE: &str = "
import socket, ssl, sys
context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
context.set_alpn_protocols(['thalweg-node/1'])
for path in sys.argv[2:]:
    context.load_cert_chain(path)
try:
    print(context.wrap_socket(socket.create_connection(('127.0.0.1', int(sys.argv[1])))).recv(1))
except ssl.SSLError as error:
    print(error.reason)
";

const LISTENING: [Party; 3] = [Party::Controller(1), Party::Broker(1), Party::Coordinator(1)];

#[test]
fn no_internal_method_is_reached_without_a_valid_certificate_of_this_cluster() {
    let test = "security::nodes::strangers";
    let (Some(ours), Some(theirs)) = (Secrets::new(test), Secrets::new(test)) else { return };
    let shape = ours.requiring(Shape::new(1, 1, 0).coordinators(1));
    let Some(cluster) = Cluster::start(test, &shape) else { return };

    let rejected = "rejected the client certificate";
    let strangers = [
        (Dialer::default(), ""),
        (of_another_cluster(&ours, &theirs), rejected),
        (signed_by_the_clients_root(&ours), rejected),
        (expired(&ours), "rejected the client certificate (CertificateExpired)"),
    ];
    for (dialer, reason) in strangers {
        let failed = |party| cluster.metric(party, "thalweg_node_handshakes_failed_total");
        let before: f64 = LISTENING.map(failed).iter().sum();
        runtime().block_on(assert_reaches_nothing(&dialer, &cluster, reason));
        let calls = permissions::rows().count() as f64;
        wait_until("every call has failed in its handshake", || {
            LISTENING.map(failed).iter().sum::<f64>() >= before + calls
        });
    }
    assert!(cluster.whole_log(Party::Controller(1)).contains("TLS handshake failed"));
    assert_other_tls_clients_are_refused(&ours, &cluster, test);
}

/// It trusts our nodes, so only they can refuse.
fn of_another_cluster(ours: &Secrets, theirs: &Secrets) -> Dialer {
    let read = |of: &Secrets| fs::read_to_string(of.file("nodes.pem")).expect("from init");
    fs::write(theirs.file("both.pem"), read(ours) + &read(theirs)).expect("our folder");
    let files = NodeFiles { roots: theirs.file("both.pem").into(), ..theirs.node_files("broker") };
    dialer(Node::load(Role::Broker, files).expect("usable files"))
}

/// With the certificate that servers show to clients.
fn signed_by_the_clients_root(ours: &Secrets) -> Dialer {
    let read = |name| fs::read_to_string(ours.file(name)).expect("from init");
    let roots = read("nodes.pem") + &labelled_root(Role::Broker, &read("ca.pem"));
    fs::write(ours.file("more.pem"), roots).expect("our folder");
    let (roots, key) = (ours.file("more.pem").into(), ours.file("server.key").into());
    let files = NodeFiles { roots, key, ..ours.node_files("server") };
    dialer(Node::load(Role::Broker, files).expect("usable files"))
}

/// Its clock is three days behind, so it has not noticed.
fn expired(ours: &Secrets) -> Dialer {
    ours.issue(Role::Broker, "old", -5 * DAY..-DAY);
    let clock = || Timestamp::now() - SignedDuration::from_secs(3 * DAY);
    dialer(
        Node::load_with_clock(Role::Broker, ours.node_files("old"), clock).expect("usable files"),
    )
}

async fn assert_reaches_nothing(dialer: &Dialer, cluster: &Cluster, reason: &str) {
    for (path, _) in permissions::rows() {
        let party = match path.split('.').nth(2) {
            Some("broker" | "replication") => Party::Broker(1),
            Some("coordinator") => Party::Coordinator(1),
            _ => Party::Controller(1),
        };
        let path: &str = path.leak();
        let called = slices::call::<Bytes>(channel(dialer, cluster, party), path, &()).await;
        let error = Error::from(called.expect_err(path));
        assert!(error.message.contains(reason), "{path}: {error}");
    }
    let opened =
        frames::connect(dialer, &cluster.internal(Party::Broker(1)).to_string(), Role::Broker)
            .await;
    assert!(!matches!(opened, Ok(Some(_))), "frames are accepted");
}

fn assert_other_tls_clients_are_refused(ours: &Secrets, cluster: &Cluster, test: &str) {
    if Command::new("python3").arg("-V").output().is_err() {
        return skip(test, "python3 is not installed");
    }
    ours.issue(Role::Gateway, "own", -DAY..DAY);
    let cases = [
        (None, "CERTIFICATE_REQUIRED"),
        (Some("client-alice"), "ALERT"),
        (Some("own"), r"b'\x06'"),
    ];
    // The listeners share this code, and each has refused the strangers above.
    let port = cluster.internal(Party::Controller(1)).port().to_string();
    for (name, outcome) in cases {
        let mut command = Command::new("python3");
        command.args(["-c", HANDSHAKE, &port]).args(name.map(|it| ours.file(&format!("{it}.pem"))));
        let said = finish(&mut command, b"").expect_success();
        assert!(said.contains(outcome), "{name:?}: {said}");
    }
}
