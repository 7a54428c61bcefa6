//! The console in a real browser. The steps are in `clients/browser`; these tests start the servers for them.
//!
//! With `UPDATE_DOCS=1`, the pictures that the browser takes replace those in `docs/console`.

use std::path::Path;
use std::process::Command;

use thalweg_testkit::network::Party;
use thalweg_testkit::secure::{ADMIN, ADMIN_PASSWORD, Files, SecureServer};
use thalweg_testkit::{Cluster, Server, Shape, browser, finish};

fn run(mut script: Command, program: &Command, arguments: &[String]) {
    let scratch = tempfile::tempdir().expect("a temporary directory");
    let pictures = match std::env::var_os("UPDATE_DOCS") {
        Some(_) => Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/console"),
        None => scratch.path().to_owned(),
    };
    script.arg("--program").arg(program.get_program()).arg("--pictures").arg(pictures);
    print!("{}", finish(script.args(arguments), &[]).expect_success());
}

#[test]
fn a_person_goes_through_every_page_of_a_cluster() {
    let test = "console::tour";
    let Some(script) = browser("tour.py", test) else { return };
    let shape = Shape::new(1, 3, 1)
        .coordinators(1)
        .direct()
        .with("broker.offsets_topic_partitions", "1")
        .with("broker.transactions_topic_partitions", "1");
    let Some(cluster) = Cluster::start(test, &shape) else { return };
    let arguments = [
        format!("--console=http://{}", cluster.http(Party::Gateway(1))),
        format!("--grpc={}", cluster.grpc(1)),
        format!("--kafka={}", cluster.bootstrap()),
        format!("--broker-pid={}", cluster.process_id(Party::Broker(3))),
    ];
    run(script, &cluster.command(&[]), &arguments);
}

#[test]
fn bad_input_stays_text_within_bounds() {
    let test = "console::bad_input";
    let Some(script) = browser("bad_input.py", test) else { return };
    let Some(server) = Server::start_with(test, &[("broker.offsets_topic_partitions", "1")]) else {
        return;
    };
    let arguments = [
        format!("--console=http://{}", server.http()),
        format!("--grpc={}", server.grpc()),
        format!("--kafka={}", server.kafka()),
    ];
    run(script, &server.command(&[]), &arguments);
}

#[test]
fn a_page_acts_as_the_user_who_has_logged_in() {
    let test = "console::logins";
    let (Some(script), Some(files)) = (browser("logins.py", test), Files::new(test)) else {
        return;
    };
    let password = files.write("admin.password", ADMIN_PASSWORD);
    let https = [("operations.protocol", "SASL_SSL")];
    let Some(secure) = SecureServer::start_with(test, files, &https) else { return };
    let arguments = [
        format!("--console=https://{}", secure.server.http()),
        format!("--grpc=https://{}", secure.server.grpc()),
        format!("--ca={}", secure.files.path("ca.pem")),
        format!("--admin={ADMIN}"),
        format!("--password-file={password}"),
    ];
    run(script, &secure.server.command(&[]), &arguments);
}
