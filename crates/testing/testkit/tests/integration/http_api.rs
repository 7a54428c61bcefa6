//! The HTTP API, with Python's own client, curl and Chromium. The steps are in `clients/http`; these tests start the servers for them.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant, SystemTime};

use serde_json::{Value, json};
use thalweg_testkit::documents::{Shell, script};
use thalweg_testkit::network::Party;
use thalweg_testkit::secure::{ADMIN, ADMIN_PASSWORD, Files, Issuer, SecureServer};
use thalweg_testkit::{
    Client, Cluster, Grpcurl, Library, Running, Server, Shape, browser, cluster, finish, syslog_ng,
};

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
fn the_bodies_of_shippers_and_of_the_rest_proxy_are_stored_as_meant() {
    let test = "http_api::shippers";
    let Some(server) = Server::start(test) else { return };
    let Some(mut steps) = steps("shippers.py", test, &server) else { return };
    finish(&mut steps, b"").expect_success();
}

#[test]
fn syslog_ng_ships_a_log_as_the_guide_says() {
    let test = "http_api::syslog_ng";
    let (Some(mut shipper), Some(server)) = (syslog_ng(test), Server::start(test)) else { return };
    let folder = tempfile::tempdir().unwrap();
    let (address, log) = (server.http().to_string(), folder.path().join("shop.log"));
    let lines: Vec<_> = (0..1200).map(|number| format!(r#"{number}: "Zürich" \ [a]"#)).collect();
    fs::write(&log, lines.join("\n") + "\n").unwrap();
    let guide = script("docs/guides/http.md", "syslog-ng");
    let own = [("127.0.0.1:8080", address.as_str()), ("/var/log/shop.log", log.to_str().unwrap())];
    let settings = own.into_iter().fold(guide, |text, (old, new)| {
        assert!(text.contains(old), "the shipper must not leave its test: {text}");
        text.replace(old, new)
    });
    // Debian's main file has this line before it includes the guide's.
    fs::write(folder.path().join("cfgfile"), format!("@version: 3.38\n{settings}")).unwrap();
    for file in ["cfgfile", "persist-file", "pidfile", "control"] {
        shipper.arg(format!("--{file}")).arg(folder.path().join(file));
    }
    shipper.args(["--foreground", "--stderr", "--no-caps"]).env("no_proxy", "*");
    let _shipper = Running::start(&mut shipper);
    let deadline = Instant::now() + Duration::from_secs(60);
    let shipped = loop {
        let url = format!("{address}/v1/topics/logs/records?limit=2000");
        let page = finish(Command::new("curl").args(["-sS", &url]), b"").expect_success();
        let page: Value = serde_json::from_str(&page).unwrap();
        let records = page["records"].as_array().cloned().unwrap_or_default();
        if records.len() >= lines.len() || Instant::now() > deadline {
            break records;
        }
        std::thread::sleep(Duration::from_millis(300));
    };
    let messages = shipped.iter().map(|record| record["value"]["message"].as_str().unwrap());
    assert_eq!(messages.collect::<Vec<_>>(), lines);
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
fn the_guide_works_with_curl_alone() {
    let test = "http_api::curl";
    let (Some(server), Some(shell)) = (Server::start(test), Shell::open(test)) else { return };
    let run = |commands: &str| shell.run(commands, &[("HTTP", server.http().to_string().as_ref())]);
    run(r#"curl -sS "$HTTP/v1/topics/greetings/records?create_topic=true" -d hello"#);
    let printed = run("curl -sS --http2-prior-knowledge $HTTP/v1/topics/greetings/records");
    assert!(printed.contains(r#""value":"hello""#), "{printed}");
    let printed = run(&script("docs/guides/http.md", "curl").replace("127.0.0.1:8080", "$HTTP"));
    assert!(!printed.contains("\"outcome\""), "{printed}");
    assert_eq!(printed.matches(r#""offset":4}]"#).count(), 2, "{printed}");
    assert!(printed.contains(r#""next":"c2"#), "{printed}");
    assert!(printed.contains(r#"{"offsets":[{"partition":0,"offset":5,"#), "{printed}");
    let has_event = |key| printed.lines().any(|it| it.starts_with("data: {") && it.contains(key));
    assert!(has_event(r#""key":"alice""#) && !has_event(r#""key":"bob""#), "{printed}");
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

#[test]
fn it_and_the_grpc_call_read_take_each_others_cursors() {
    let test = "http_api::cursors";
    let Some(server) = Server::start_with(test, &FEW_PARTITIONS) else { return };
    let Some(grpcurl) = Grpcurl::find(server.grpc(), test) else { return };
    let curl = |topic: &str, query: &str, arguments: &[&str]| -> Value {
        let url = format!("http://{}/v1/topics/{topic}/records?{query}", server.http());
        let mut command = Command::new("curl");
        command.args(["-sS", "-H", "Content-Type: text/plain", &url]).args(arguments);
        serde_json::from_str(&finish(&mut command, b"").expect_success()).unwrap()
    };
    let read = |request: Value| -> Value {
        let printed = grpcurl.try_call("thalweg.consumer.v1.Consumer/Read", &request);
        let printed = printed.expect_success();
        serde_json::Deserializer::from_str(&printed).into_iter().last().unwrap().unwrap()
    };
    curl("other", "create_topic=true", &["-d", "a"]);
    curl("orders", "create_topic=true", &["-d", "a"]);
    let next = curl("orders", "", &[])["next"].clone();
    let cursor = read(json!({ "topic": "orders" }))["cursor"].as_str().unwrap().to_owned();
    curl("orders", "", &["-d", "b"]);

    let records = &read(json!({ "topic": "orders", "cursor": next }))["records"];
    assert_eq!(records[0]["value"], Grpcurl::encode_bytes(b"b"));
    assert_eq!(curl("orders", &format!("from={cursor}"), &[])["records"][0]["value"], "b");
    for (topic, cursor, reason) in
        [("other", &*cursor, "another topic"), ("orders", &cursor[..20], "damaged")]
    {
        let refusal = curl(topic, &format!("from={cursor}"), &[]);
        assert!(refusal["message"].as_str().unwrap().contains(reason), "{refusal}");
    }
}
