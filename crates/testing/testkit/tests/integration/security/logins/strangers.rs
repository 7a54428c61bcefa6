//! What a client gets before it has logged in (S1), and what the HTTP listener shows to whom.

use std::fs;
use std::process::Command;
use std::time::{Duration, Instant};

use thalweg_kafka::ApiKey;
use thalweg_testkit::documents::{read, repository};
use thalweg_testkit::secure::{ADMIN, ADMIN_PASSWORD, basic};
use thalweg_testkit::{finish, http2};
use thalweg_tls::Application;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tonic::client::Grpc;
use tonic_prost::ProstCodec;

use super::*;

/// The path of every method in the public protobuf files.
fn methods() -> Vec<String> {
    let packages = fs::read_dir(repository().join("proto/thalweg")).expect("a folder");
    let folders = packages.flatten().filter_map(|it| fs::read_dir(it.path().join("v1")).ok());
    let mut methods = Vec::new();
    for file in folders.flatten().flatten() {
        let text = fs::read_to_string(file.path()).expect("text");
        let (mut package, mut service) = ("", "");
        for line in text.lines() {
            match line.trim().split([' ', '(', ';']).collect::<Vec<_>>()[..] {
                ["package", name, ..] => package = name,
                ["service", name, ..] => service = name,
                ["rpc", name, ..] => methods.push(format!("/{package}.{service}/{name}")),
                _ => {}
            }
        }
    }
    methods
}

async fn call(channel: &Channel, path: &str) -> Result<(), Code> {
    let mut grpc = Grpc::new(channel.clone());
    grpc.ready().await.expect("it connects");
    let (path, codec) = (path.parse().expect("a path"), ProstCodec::<(), ()>::default());
    grpc.unary(Request::new(()), path, codec).await.map(|_| ()).map_err(|status| status.code())
}

/// All that comes until the server closes the connection.
async fn rest(mut stream: impl AsyncRead + Unpin) -> Vec<u8> {
    let mut bytes = Vec::new();
    let read = tokio::time::timeout(Duration::from_mins(1), stream.read_to_end(&mut bytes));
    drop(read.await.expect("the server closes it"));
    bytes
}

#[tokio::test]
async fn a_stranger_gets_no_call_but_those_for_logging_in_and_health() {
    let Some(secure) = shared("security::logins::stranger") else { return };
    let open = [ApiKey::ApiVersions, ApiKey::SaslHandshake, ApiKey::SaslAuthenticate];
    for key in ApiKey::ALL.iter().filter(|key| !open.contains(key)) {
        let mut socket = TcpStream::connect(secure.server.listener("plain")).await.unwrap();
        let header = [0, 10, *key as i16, key.versions().max, 0, 0, -1].map(i16::to_be_bytes);
        socket.write_all(header.as_flattened()).await.unwrap();
        assert!(rest(socket).await.is_empty(), "{key:?}");
    }
    // These requests have no bodies, so the reason matters.
    let log = secure.server.whole_log();
    assert!(log.contains("has not authenticated") && !log.contains("request, version"), "{log}");

    let (channel, mut methods) = (secure.files.channel(secure.server.grpc()), methods());
    assert!(methods.len() > 40, "{methods:?}");
    methods.push("/grpc.reflection.v1.ServerReflection/ServerReflectionInfo".to_owned());
    methods.push("/grpc.health.v1.Health/../thalweg.admin.v1.Admin/ListTopics".to_owned());
    assert_eq!(call(&channel, "/grpc.health.v1.Health/Check").await, Ok(()));
    assert_eq!(call(&channel, &methods.pop().unwrap()).await, Err(Code::Unimplemented));
    for path in methods {
        assert_eq!(call(&channel, &path).await, Err(Code::Unauthenticated), "{path}");
    }
}

#[tokio::test]
async fn slow_and_half_open_logins_end_after_ten_seconds_and_known_clients_stay() {
    let Some(secure) = shared("security::logins::slow") else { return };
    let (server, began) = (&secure.server, Instant::now());
    let (channel, admin) = (secure.files.channel(server.grpc()), basic(ADMIN, ADMIN_PASSWORD));
    let mut known = secure.log_in(ADMIN, ADMIN_PASSWORD).await;
    let mut stream = silent_stream(&channel, &admin).await;

    let connect = async |address| TcpStream::connect(address).await.unwrap();
    let over_tls = async |address, application| {
        let connector = secure.files.connector(application);
        connector.connect("127.0.0.1", connect(address).await).await.unwrap()
    };
    let (silent, mut slow) =
        (connect(server.kafka()).await, connect(server.listener("plain")).await);
    let mut challenged = begin(&secure, "SCRAM-SHA-256").await;
    challenged.authenticate("n,,n=admin,r=C").await.unwrap();
    let (kafka, http) = (
        over_tls(server.kafka(), Application::Kafka).await,
        over_tls(server.http(), Application::Http).await,
    );
    let mut grpc = over_tls(server.grpc(), Application::Grpc).await;
    let preface = [&b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"[..], &http2::frame(4, 0, 0, &[])].concat();
    grpc.write_all(&preface).await.unwrap();
    let (ping, versions) =
        (http2::frame(6, 0, 0, &[0; 8]), b"\0\0\0\x0a\0\x12\0\0\0\0\0\x01\xff\xff");
    // These two send all the time, and so are never idle.
    let mut are_open = (true, true);
    while are_open != (false, false) {
        assert!(began.elapsed() < Duration::from_mins(1), "{are_open:?}");
        are_open = (slow.write_all(versions).await.is_ok(), grpc.write_all(&ping).await.is_ok());
        assert!(are_open == (true, true) || began.elapsed() >= Duration::from_secs(10));
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    tokio::join!(rest(silent), rest(kafka), rest(http));
    let late = challenged.authenticate("c=biws").await.unwrap_err();
    assert!(!late.to_string().contains("malformed"), "{late}");
    assert!(is_served(&mut known).await);
    let ended = tokio::time::timeout(Duration::from_millis(200), stream.message()).await;
    assert!(ended.is_err(), "{ended:?}");
}

#[tokio::test]
async fn metrics_and_reasons_need_the_right_to_describe_the_cluster() {
    let Some(secure) = shared("security::logins::metrics") else { return };
    let get = |scheme: &str, path: &str, header: &str| {
        let mut curl = Command::new("curl");
        curl.args(["-sS", "--noproxy", "*", "-w", "%{http_code}", "-H"]);
        curl.args([&format!("authorization:{header}"), "--cacert", &secure.files.path("ca.pem")]);
        finish(curl.arg(format!("{scheme}://{}{path}", secure.server.http())), b"").expect_success()
    };
    let (admin, other) = (basic(ADMIN, ADMIN_PASSWORD), format!("Bearer {}", token("nobody")));
    assert!(get("https", "/metrics", "").ends_with("401"));
    assert!(get("https", "/metrics", &basic(ADMIN, "wrong")).ends_with("401"));
    assert!(get("https", "/metrics", &other).ends_with("403"));
    assert_eq!(get("http", "/metrics", &admin), "use https\n403");
    for (scheme, header) in [("http", ""), ("https", ""), ("https", &other)] {
        assert_eq!(get(scheme, "/readyz", header), "ready\n200");
    }
    assert!(get("https", "/readyz", &admin).contains("metadata"));

    let names = |text: &str, prefix: &str| -> std::collections::BTreeSet<String> {
        let rests = text.lines().filter_map(|line| line.strip_prefix(prefix));
        rests.filter_map(|rest| rest.split([' ', '`', '{']).next()).map(str::to_owned).collect()
    };
    let exported = names(&get("https", "/metrics", &admin), "thalweg_login_");
    assert_eq!(
        (exported.len(), exported),
        (4, names(&read("docs/guides/security.md"), "| `thalweg_login_"))
    );
}
