//! Logins at every kind of node and through the edge, with every process logging all that it can.

use std::io::{BufRead as _, BufReader};
use std::net::SocketAddr;
use std::process::{Command, Stdio};

use thalweg_auth::proxy;
use thalweg_testkit::network::Party;
use thalweg_testkit::secure::{ADMIN, ADMIN_PASSWORD, basic};
use thalweg_testkit::{Cluster, Shape, Watched, finish, wait_until};
use thalweg_tls::Application;
use tokio::io::AsyncWriteExt as _;
use tokio::net::{TcpSocket, TcpStream};

use super::*;

/// An edge that names its clients. It ends when dropped.
struct Edge {
    _process: Watched,
    kafka: SocketAddr,
    grpc: SocketAddr,
    http: SocketAddr,
}

impl Edge {
    fn before(cluster: &Cluster, files: &Files) -> Self {
        let at = |listener| cluster.listener_itself(Party::Gateway(1), listener).to_string();
        let mut command = Command::new(cluster.command(&[]).get_program());
        command.args(["edge", "--kafka-gateways", &at("kafka"), "--grpc-gateways", &at("grpc")]);
        command.args(["kafka", "grpc", "http"].map(|it| format!("--{it}-address=127.0.0.1:0")));
        command.env("THALWEG__EDGE__HTTP__ADDRESS", "127.0.0.1:0");
        command.env("THALWEG__EDGE__HTTP__GATEWAYS", at("http"));
        command.env("THALWEG__EDGE__PROXY_HEADER", "true");
        command.env("THALWEG__OPERATIONS__LOG_FILTER", "trace");
        let mut process = Watched::start_logged(
            "the edge",
            command.stdout(Stdio::piped()),
            files.path("edge.log").as_ref(),
        );
        let lines = BufReader::new(process.child.stdout.as_mut().expect("piped"))
            .lines()
            .map_while(Result::ok);
        let mut addresses = lines.filter_map(|line| line.rsplit(' ').next()?.parse().ok());
        let [kafka, grpc, http] =
            std::array::from_fn(|_| addresses.next().expect("it says where it listens"));
        Self { _process: process, kafka, grpc, http }
    }
}

/// From another address of this machine than the edge's.
async fn connect_from(source: &str, to: SocketAddr) -> TcpStream {
    let socket = TcpSocket::new_v4().expect("a socket");
    socket.bind(format!("{source}:0").parse().expect("an address")).expect("loopback");
    socket.connect(to).await.expect("it listens")
}

/// The gateway sees the address of the edge's client, and believes no other proxy.
async fn assert_proxies(cluster: &Cluster, files: &Files, edge: &Edge) {
    let socket = connect_from("127.0.0.7", edge.kafka).await;
    let stream = files.connector(Application::Kafka).connect("127.0.0.1", socket).await;
    Connection::over(stream.expect("TLS"), "test").log_in(ADMIN, "wrong").await.expect_err("wrong");
    let mut socket = connect_from("127.0.0.7", edge.grpc).await;
    socket.write_all(b"this is not TLS").await.expect("it is open");
    for event in ["login failed", "TLS handshake failed"] {
        let is_named = |line: &str| line.contains(event) && line.contains("peer=127.0.0.7:");
        wait_until(event, || cluster.whole_log(Party::Gateway(1)).lines().any(is_named));
    }

    let claimed = "10.1.2.3:4".parse().expect("an address");
    for (listener, application) in [("kafka", Application::Kafka), ("grpc", Application::Grpc)] {
        for (source, is_listed) in [("127.0.0.1", true), ("127.0.0.8", false)] {
            let gateway = cluster.listener_itself(Party::Gateway(1), listener);
            let mut socket = connect_from(source, gateway).await;
            socket.write_all(&proxy::header(claimed, gateway)).await.expect("it is open");
            let stream = files.connector(application).connect("127.0.0.1", socket).await;
            assert_eq!(stream.is_ok(), is_listed, "{listener} from {source}");
        }
    }
}

/// The same for the console and the metrics.
async fn assert_http_proxy(cluster: &mut Cluster, files: &Files) {
    cluster.kill(Party::Gateway(1));
    cluster.set(Party::Gateway(1), "operations.protocol", "SASL_SSL");
    cluster.restart(Party::Gateway(1));
    let edge = Edge::before(cluster, files);
    let socket = connect_from("127.0.0.9", edge.http).await;
    let stream = files.connector(Application::Http).connect("127.0.0.1", socket).await;
    let login = basic(ADMIN, "wrong");
    let request = format!("GET /metrics HTTP/1.1\r\nhost: a\r\nauthorization: {login}\r\n\r\n");
    let mut stream = stream.expect("TLS");
    stream.write_all(request.as_bytes()).await.expect("it is open");
    stream.flush().await.expect("it is open");
    let is_named = |line: &str| line.contains("login failed") && line.contains("peer=127.0.0.9:");
    wait_until("a login over HTTP fails", || {
        cluster.whole_log(Party::Gateway(1)).lines().any(is_named)
    });

    // From another machine, only an edge's question is answered without TLS, and without reasons.
    let gateway = cluster.listener_itself(Party::Gateway(1), "http");
    let ask = async |path: &str| {
        let mut socket = connect_from("127.0.0.1", gateway).await;
        let mut request = proxy::header("10.1.2.3:4".parse().expect("an address"), gateway);
        request.extend(format!("GET {path} HTTP/1.0\r\nauthorization: {login}\r\n\r\n").bytes());
        socket.write_all(&request).await.expect("it is open");
        let mut answer = Vec::new();
        tokio::io::AsyncReadExt::read_to_end(&mut socket, &mut answer).await.ok();
        String::from_utf8_lossy(&answer).into_owned()
    };
    let answer = ask("/readyz?local").await;
    assert!(answer.starts_with("HTTP/1.0 200") && answer.ends_with("\r\n\r\nready\n"), "{answer}");
    assert!(!ask("/metrics").await.starts_with("HTTP"));
}

#[tokio::test(flavor = "multi_thread")]
async fn every_node_takes_logins_and_no_process_repeats_a_secret() {
    let test = "security::logins::cluster";
    let Some(files) = Files::new(test) else { return };
    let mut shape = Shape::new(1, 1, 1).coordinators(1).with("gateway.proxy_from", "127.0.0.1");
    shape = shape.with("operations.log_filter", "trace,openraft=info,sled=info");
    shape = shape.with("sasl.token.keys", &files.write("keys.json", &ISSUER.keys()));
    for (key, value) in
        files.settings().iter().map(|(key, value)| (*key, &**value)).chain(Issuer::SETTINGS)
    {
        shape = shape.with(key, value);
    }
    let Some(mut cluster) = Cluster::start(test, &shape) else { return };
    let edge = Edge::before(&cluster, &files);
    let (token, admin) = (token("carol"), basic(ADMIN, ADMIN_PASSWORD));

    let nodes = [Party::Broker(1), Party::Coordinator(1)].map(|it| cluster.kafka_itself(it));
    for kafka in nodes.into_iter().chain([edge.kafka]) {
        let mut connection = files.connect(kafka).await;
        connection.log_in(ADMIN, ADMIN_PASSWORD).await.unwrap();
        assert!(is_served(&mut connection).await);
        assert!(!is_served(&mut files.connect(kafka).await).await);
        // The password in the field for the name.
        files.connect(kafka).await.log_in(ADMIN_PASSWORD, ADMIN).await.unwrap_err();
        let mut connection = files.connect(kafka).await;
        connection.choose_mechanism("OAUTHBEARER").await.unwrap();
        connection.authenticate(&format!("n,,\x01auth=Bearer {token}\x01\x01")).await.unwrap();
    }
    let channel = files.channel(edge.grpc);
    assert_eq!(who(&channel, &admin).await.unwrap().principal, "User:admin");
    assert_eq!(who(&channel, &format!("Bearer {token}")).await.unwrap().principal, "User:carol");
    who(&channel, ADMIN_PASSWORD).await.unwrap_err();
    assert_proxies(&cluster, &files, &edge).await;

    let mut outputs = vec![std::fs::read_to_string(files.path("edge.log")).unwrap()];
    let parties =
        [Party::Controller(1), Party::Broker(1), Party::Coordinator(1), Party::Gateway(1)];
    outputs.extend(parties.iter().flat_map(|it| [cluster.whole_log(*it), cluster.metrics(*it)]));
    let mut print = cluster.bare_command(Party::Gateway(1));
    print
        .arg("--print-config")
        .env("THALWEG__SECURITY__FIRST_USER", format!("admin:{ADMIN_PASSWORD}"));
    outputs.push(finish(&mut print, b"").expect_failure());
    for secret in [ADMIN_PASSWORD, &admin["Basic ".len()..], token.rsplit('.').next().unwrap()] {
        let leak = outputs.iter().flat_map(|text| text.lines()).find(|line| line.contains(secret));
        assert_eq!(leak, None);
    }
    assert_http_proxy(&mut cluster, &files).await;
}
