//! The REST API, with Python's own client. The steps are in `clients/http`.

use thalweg_testkit::secure::{ADMIN, ADMIN_PASSWORD, Files, SecureServer};
use thalweg_testkit::{Operator as _, Server, cluster, finish};

use crate::http_api::steps;

#[test]
fn every_route_answers_good_and_bad_input_and_a_restart_keeps_it_all() {
    let test = "schemas::rest";
    let Some(mut server) = Server::start(test) else { return };
    let Some(mut steps) = steps("registry.py", test, &server) else { return };
    finish(&mut steps, b"").expect_success();
    let all = |server: &Server| {
        cluster::get(server.http(), "/registry/schemas?deleted=true").expect("it answers")
    };
    let before = all(&server);
    assert!(before.contains(r#""id":7001"#), "{before}");
    server.ok("topic compact __schemas");
    server.kill();
    server.restart();
    assert_eq!(all(&server).lines().last(), before.lines().last());
}

#[test]
fn it_has_the_logins_and_rules_of_topics() {
    let test = "schemas::rights";
    let Some(files) = Files::new(test) else { return };
    let Some(secure) =
        SecureServer::start_with(test, files, &[("operations.protocol", "SASL_SSL")])
    else {
        return;
    };
    let Some(mut steps) = steps("registry_rights.py", test, &secure.server) else { return };
    steps
        .env("ADMIN", format!("{ADMIN}:{ADMIN_PASSWORD}"))
        .env("HTTP_CA", secure.files.path("ca.pem"));
    finish(&mut steps, b"").expect_success();
}

#[test]
fn it_can_be_switched_off_or_be_all_that_is_on() {
    for (settings, is_on) in [(["true", "false"], false), (["false", "true"], true)] {
        let settings: Vec<_> =
            ["gateway.console", "gateway.registry"].into_iter().zip(settings).collect();
        let Some(server) = Server::start_with("schemas::off", &settings) else { return };
        let answer = cluster::get(server.http(), "/registry/schemas/types").unwrap();
        assert_eq!(answer.contains("PROTOBUF"), is_on, "{answer}");
        assert!(
            !server.ok("schema list").contains("AVRO")
                && !server.ok("topic list --internal").contains("__schemas")
        );
    }
}
