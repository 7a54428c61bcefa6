//! The HTTP API, with Python's own client, curl and Chromium. The steps are in `clients/http`; these tests start the servers for them.

use std::path::Path;
use std::process::Command;
use std::time::SystemTime;

use serde_json::json;
use thalweg_testkit::documents::{Shell, script};
use thalweg_testkit::network::Party;
use thalweg_testkit::secure::{ADMIN, ADMIN_PASSWORD, Files, Issuer, SecureServer};
use thalweg_testkit::{Client, Cluster, Library, Server, Shape, browser, cluster, finish};

const FEW_PARTITIONS: [(&str, &str); 2] =
    [("broker.offsets_topic_partitions", "1"), ("broker.transactions_topic_partitions", "1")];

/// `None`, with a recorded skip of `test`, without Python.
pub(crate) fn steps(script: &str, test: &str, server: &Server) -> Option<Command> {
    Client::find(Library::Librdkafka, test)?;
    let mut python = Client::python();
    python.arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("clients/http").join(script));
    python.env("HTTP_API", server.http().to_string());
    Some(python)
}

#[test]
fn records_are_written_read_and_followed() {
    let test = "http_api::records";
    let settings = [("gateway.http.origins", "https://Shop.example:443/"), FEW_PARTITIONS[0]];
    let Some(server) = Server::start_with(test, &settings) else { return };
    let Some(mut steps) = steps("records.py", test, &server) else { return };
    finish(&mut steps, b"").expect_success();
}

#[test]
fn crowds_stay_within_bounds() {
    crowds("http_api::crowds", 40, 200);
}

#[test]
#[ignore = "opens 10,000 streams; `make soak` runs it"]
fn ten_thousand_idle_streams_stay_within_bounds() {
    crowds("http_api::ten_thousand", 1024, 10_000);
}

fn crowds(test: &str, places: u32, streams: u32) {
    let places = places.to_string();
    let Some(server) = Server::start_with(test, &[("gateway.http.requests_max", &places)]) else {
        return;
    };
    let Some(mut steps) = steps("crowds.py", test, &server) else { return };
    steps.env("SERVER_PID", server.process_id().to_string());
    steps.env("PLACES", places).env("STREAMS", streams.to_string());
    print!("{}", finish(&mut steps, b"").expect_success());
}

#[test]
fn it_has_the_logins_rules_and_audit_log_of_grpc() {
    // With PLAINTEXT only the gRPC listener asks for a login, and HTTP must not be the way around it.
    for protocol in ["SASL_SSL", "PLAINTEXT"] {
        let test = "http_api::logins";
        let Some(files) = Files::new(test) else { return };
        let keys = files.write("keys.json", &Issuer(1).keys());
        let own = [("operations.protocol", protocol), ("sasl.token.keys", &keys)];
        let settings = [&Issuer::SETTINGS[..], &own, &[("sasl.token.clock_skew_ms", "0")]].concat();
        let Some(secure) = SecureServer::start_with(test, files, &settings) else { return };
        let Some(mut steps) = steps("logins.py", test, &secure.server) else { return };
        let end = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs() + 8;
        steps.env("SHORT_TOKEN", Issuer(1).token("carol", &json!({ "exp": end })));
        steps.env("ADMIN", format!("{ADMIN}:{ADMIN_PASSWORD}"));
        steps.envs((protocol == "SASL_SSL").then(|| ("HTTP_CA", secure.files.path("ca.pem"))));
        finish(&mut steps, b"").expect_success();
    }
}

#[test]
fn it_is_off_where_the_console_is_unless_it_is_switched_on() {
    for (more, is_on) in [(None, false), (Some(("gateway.http.enabled", "true")), true)] {
        let settings: Vec<_> = [("gateway.console", "false")].into_iter().chain(more).collect();
        let Some(server) = Server::start_with("http_api::off", &settings) else { return };
        let answer = cluster::get(server.http(), "/v1/topics/absent/records").unwrap();
        assert_eq!(answer.contains("UNKNOWN_TOPIC_OR_PARTITION"), is_on, "{answer}");
    }
}

#[test]
fn the_readme_and_the_guide_work_with_curl_alone() {
    let test = "http_api::curl";
    let (Some(server), Some(shell)) = (Server::start(test), Shell::open(test)) else { return };
    let run = |page, tag| {
        let commands = script(page, tag).replace("127.0.0.1:8080", "$HTTP");
        shell.run(&commands, &[("HTTP", server.http().to_string().as_ref())])
    };
    assert!(run("README.md", "curl").contains(r#""value":"hello""#));
    let over_http2 = "curl -sS --http2-prior-knowledge $HTTP/v1/topics/greetings/records";
    let printed = shell.run(over_http2, &[("HTTP", server.http().to_string().as_ref())]);
    assert!(printed.contains(r#""value":"hello""#), "{printed}");
    let printed = run("docs/guides/http.md", "curl");
    assert!(!printed.contains("\"outcome\""), "{printed}");
    assert_eq!(printed.matches(r#""offset":4}]"#).count(), 2, "{printed}");
    assert!(printed.contains(r#""next":"0:5""#), "{printed}");
    assert!(printed.contains("\ndata: {") && printed.contains("\"partitionCount\":3"), "{printed}");
}

#[test]
fn a_page_follows_a_topic_through_restarts_of_its_gateway() {
    let test = "http_api::browser";
    let Some(mut script) = browser("follow.py", test) else { return };
    let Some(cluster) = Cluster::start(test, &Shape::new(1, 1, 1).direct()) else { return };
    let gateway = cluster.bare_command(Party::Gateway(1));
    script.arg(cluster.http(Party::Gateway(1)).to_string());
    finish(script.arg(gateway.get_program()).args(gateway.get_args()), b"").expect_success();
}

#[test]
fn a_page_follows_a_topic_with_a_login_as_the_guide_says() {
    let test = "http_api::browser_login";
    let (Some(mut page), Some(files)) = (browser("follow_logged_in.py", test), Files::new(test))
    else {
        return;
    };
    let site = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let (keys, origin) = (files.write("keys.json", &Issuer(1).keys()), site.local_addr().unwrap());
    let origins = format!("http://{origin}");
    let own = [
        ("operations.protocol", "SASL_SSL"),
        ("sasl.token.keys", &keys),
        ("gateway.http.origins", &origins),
    ];
    let settings = [&Issuer::SETTINGS[..], &own].concat();
    let Some(secure) = SecureServer::start_with(test, files, &settings) else { return };
    for line in ["topic create visits", "acl allow carol read --topic visits"] {
        let words: Vec<_> = line.split(' ').collect();
        finish(&mut secure.command(ADMIN, ADMIN_PASSWORD, &words), b"").expect_success();
    }
    page.args([origin.port().to_string(), secure.server.http().to_string()]);
    page.args([ADMIN, ADMIN_PASSWORD, &Issuer(1).token("carol", &json!({}))]);
    drop(site);
    finish(page.arg(script("docs/guides/http.md", "login")), b"").expect_success();
}
