//! The console in a real browser. The steps are in `clients/browser`; these tests start the servers for them.
//!
//! The ignored test `gallery` leaves pictures of the pages in `target/tmp/console`. With `UPDATE_DOCS=1`, it and the test of a scaling replace those of the manual.

mod cost;
mod logout;
mod sign_on;

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use serde_json::json;
use thalweg_testkit::network::Party;
use thalweg_testkit::secure::{ADMIN, ADMIN_PASSWORD, Files, Issuer, SecureServer};
use thalweg_testkit::{Cluster, Operator, Server, Shape, browser, finish, finish_within, too_slow};

/// A visit has hundreds of steps, and each wait for a page has its own deadline. Their sum depends on what else the machine runs.
const VISIT_TIME_MAX: Duration = Duration::from_secs(1200);

const FEW_PARTITIONS: [(&str, &str); 2] =
    [("broker.offsets_topic_partitions", "1"), ("broker.transactions_topic_partitions", "1")];

fn run(mut script: Command, program: &Command, arguments: &[String]) {
    script.arg("--program").arg(program.get_program());
    let visit = finish_within(script.args(arguments), &[], VISIT_TIME_MAX);
    // Only the browser's start and the loading of a page are declared. A wait for content may be a wait for a lost record.
    let is_late = |line: &&str| {
        ["BrowserType.launch", "Page.goto", "Page.reload"]
            .iter()
            .any(|step| line.contains(&format!("TimeoutError: {step}")))
    };
    if let Some(late) = visit.stderr.lines().find(is_late) {
        too_slow(format_args!("{late}\n{}", visit.stderr));
    }
    print!("{}", visit.expect_success());
}

#[test]
fn a_person_goes_through_every_page_of_a_cluster() {
    let test = "console::tour";
    let Some(mut script) = browser("tour.py", test) else { return };
    let Some(cluster) = Cluster::start(test, &three_brokers()) else { return };
    let broker_count = cluster.brokers().len() + usize::from(cluster.target_of_moves().is_some());
    script.arg(format!("--broker-count={broker_count}"));
    run(script, &cluster.command(&[]), &cluster_arguments(&cluster));
}

#[test]
#[ignore = "checks every page in four looks; `make soak` runs it"]
fn gallery_of_a_shop_with_a_dead_broker() {
    let test = "console::gallery";
    let Some(mut script) = browser("gallery.py", test) else { return };
    let bucket = tempfile::tempdir().expect("a temporary directory");
    let shape = three_brokers().with("bucket.url", &bucket.path().display().to_string());
    let Some(mut cluster) = Cluster::start(test, &shape) else { return };
    script.arg("--pictures").arg(pictures()).arg("--manual").arg(manual_pictures());
    run(script, &cluster.command(&[]), &cluster_arguments(&cluster));
    // The script has killed it.
    cluster.wait_end(Party::Broker(3));
}

#[test]
fn the_first_line_tells_of_a_new_broker_and_of_a_dead_one() {
    let test = "console::scaling";
    let Some(script) = browser("scaling.py", test) else { return };
    // The audit log appears after a minute, and the two remaining brokers must be enough for it too.
    let shape = three_brokers().returning_leaders().with("broker.default_replication_factor", "2");
    let Some(mut cluster) = Cluster::prepare(test, &shape) else { return };
    let (old, new) = (Party::Broker(1), Party::Broker(3));
    let first: Vec<_> = cluster.parties().into_iter().filter(|it| *it != new).collect();
    cluster.start_together(&first);
    cluster.ok(
        "topic create orders --partitions 6 --replication-factor 2 --config min.insync.replicas=2",
    );
    let records = [&[b'x'; 10_000][..], b"\n"].concat().repeat(40);
    for partition in 0..6 {
        let mut produce = cluster.command_of(&format!("produce orders --partition {partition}"));
        finish(&mut produce, &records).expect_success();
    }
    // So the moves outlast the test.
    cluster.ok("config set cluster leader.replication.throttled.rate=1000");
    cluster.restart(new);
    let arguments = [
        format!("--console=http://{}", cluster.http(Party::Gateway(1))),
        format!("--grpc={}", cluster.grpc(1)),
        format!("--new-broker={}", cluster.id_of_broker(3)),
        format!("--old-broker={}", cluster.id_of_broker(1)),
        format!("--old-broker-pid={}", cluster.process_id(old)),
        format!("--picture={}", manual_pictures().join("scaling.png").display()),
    ];
    run(script, &cluster.command(&[]), &arguments);
    // The script has killed it.
    cluster.wait_end(old);
}

fn pictures() -> PathBuf {
    Path::new(env!("CARGO_TARGET_TMPDIR")).join("console")
}

fn manual_pictures() -> PathBuf {
    match std::env::var_os("UPDATE_DOCS") {
        Some(_) => Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../docs/guides/console"),
        None => pictures().join("manual"),
    }
}

fn three_brokers() -> Shape {
    Shape::new(1, 3, 1)
        .short_sessions()
        .coordinators(1)
        .direct()
        .with("broker.offsets_topic_partitions", "1")
        .with("broker.transactions_topic_partitions", "1")
}

fn cluster_arguments(cluster: &Cluster) -> [String; 4] {
    [
        format!("--console=http://{}", cluster.http(Party::Gateway(1))),
        format!("--grpc={}", cluster.grpc(1)),
        format!("--kafka={}", cluster.bootstrap()),
        format!("--broker-pid={}", cluster.process_id(Party::Broker(3))),
    ]
}

#[test]
fn orders_are_found_jobs_sent_back_and_trends_read() {
    on_one_server("console::data", "data.py");
}

#[test]
fn schemas_are_added_and_compared_and_their_records_read_and_written() {
    on_one_server("console::schemas", "schemas.py");
}

#[test]
#[ignore = "opens every page and sends every form; part of make soak"]
fn every_form_does_what_its_preview_has_shown_once() {
    let test = "console::forms";
    let Some(mut script) = browser("forms.py", test) else { return };
    let Some(server) = Server::start_with(test, &FEW_PARTITIONS) else { return };
    script.arg(format!("--kafka={}", server.kafka()));
    run(script, &server.command(&[]), &server_arguments(&server));
}

fn server_arguments(server: &Server) -> [String; 2] {
    [format!("--console=http://{}", server.http()), format!("--grpc={}", server.grpc())]
}

fn on_one_server(test: &str, script: &str) {
    let Some(script) = browser(script, test) else { return };
    let Some(server) = Server::start_with(test, &FEW_PARTITIONS) else { return };
    run(script, &server.command(&[]), &server_arguments(&server));
}

#[test]
fn bad_input_stays_text_within_bounds() {
    bad_input("console::bad_input", 300);
}

#[test]
#[ignore = "makes 5,000 partitions; `make soak` runs it"]
fn a_topic_of_5000_partitions_stays_within_bounds() {
    bad_input("console::wide_topic", 5000);
}

fn bad_input(test: &str, partition_count: u32) {
    let Some(script) = browser("bad_input.py", test) else { return };
    let Some(server) = Server::start_with(test, &FEW_PARTITIONS) else { return };
    let arguments = [
        format!("--console=http://{}", server.http()),
        format!("--grpc={}", server.grpc()),
        format!("--kafka={}", server.kafka()),
        format!("--partitions={partition_count}"),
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
    let keys = files.write("keys.json", &Issuer(1).keys());
    let own = [("operations.protocol", "SASL_SSL"), ("sasl.token.keys", &keys)];
    let settings = [&own[..], &Issuer::SETTINGS].concat();
    let Some(secure) = SecureServer::start_with(test, files, &settings) else { return };
    // Enough groups to need more than one cookie.
    let groups: Vec<_> = (0..200).map(|number| format!("department-{number:020}")).collect();
    let token = |issuer: Issuer| issuer.token("carol", &json!({ "groups": groups }));
    let others = [
        format!("--token={}", token(Issuer(1))),
        format!("--foreign-token={}", token(Issuer(2))),
        format!("--certificate={}", secure.files.path("client-alice.pem")),
    ];
    let arguments = [&admin_arguments(&secure, &password)[..], &others].concat();
    run(script, &secure.server.command(&[]), &arguments);
}

#[test]
fn the_daily_changes_are_made_by_button_and_by_their_commands() {
    let test = "console::changes";
    let (Some(script), Some(files)) = (browser("changes.py", test), Files::new(test)) else {
        return;
    };
    let password = files.write("admin.password", ADMIN_PASSWORD);
    let settings = [&FEW_PARTITIONS[..], &[("operations.protocol", "SASL_SSL")]].concat();
    let Some(secure) = SecureServer::start_with(test, files, &settings) else { return };
    run(script, &secure.server.command(&[]), &admin_arguments(&secure, &password));
}

fn admin_arguments(secure: &SecureServer, password_file: &str) -> [String; 5] {
    [
        format!("--console=https://{}", secure.server.http()),
        format!("--grpc=https://{}", secure.server.grpc()),
        format!("--ca={}", secure.files.path("ca.pem")),
        format!("--admin={ADMIN}"),
        format!("--password-file={password_file}"),
    ]
}
