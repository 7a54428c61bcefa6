//! The rules of `deploy/observability/alerts.yaml` in Prometheus's own engine, on made-up series and on those of real servers.
//!
//! The made-up ones are in `alerts/`. These tests read them line by line, so each `series` and each `alertname` begins a line of its own.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Command;

use serde_json::json;
use thalweg_testkit::documents::{read, repository};
use thalweg_testkit::network::Party;
use thalweg_testkit::secure::{Files, Issuer};
use thalweg_testkit::{
    Cluster, Grpcurl, Operator, Server, Shape, finish, promtool, wait_repeatable,
};

const RULES: &str = "deploy/observability/alerts.yaml";
const CASES: [&str; 2] = [
    "crates/testing/testkit/tests/integration/alerts/minutes.yaml",
    "crates/testing/testkit/tests/integration/alerts/weeks.yaml",
];

/// What Prometheus adds to every sample.
const TARGET_LABELS: [&str; 2] = ["job", "instance"];

/// Labels whose values the server chooses from a fixed set.
const FIXED_LABELS: [&str; 2] = ["state", "le"];

/// The text of `/metrics`, by job.
type Scrapes = BTreeMap<&'static str, String>;

/// A metric's name with its labels.
#[derive(Debug)]
struct Series<'a> {
    name: &'a str,
    labels: BTreeMap<&'a str, &'a str>,
}

impl<'a> Series<'a> {
    fn parse(text: &'a str) -> Self {
        let (name, labels) = text.split_once('{').unwrap_or((text, ""));
        let labels = labels.trim_end_matches('}').split(',').filter_map(|it| it.split_once('='));
        let labels = labels.map(|(name, value)| (name.trim(), value.trim_matches('"')));
        Self { name, labels: labels.collect() }
    }

    fn own_labels(&self) -> Vec<&'a str> {
        self.labels.keys().copied().filter(|name| !TARGET_LABELS.contains(name)).collect()
    }
}

/// Each sample's series and value.
fn samples(metrics: &str) -> impl Iterator<Item = (&str, &str)> {
    metrics.lines().filter(|line| !line.starts_with('#')).filter_map(|line| line.rsplit_once(' '))
}

/// The rest of each line that begins with `prefix` after its indentation.
fn after<'a>(text: &'a str, prefix: &'a str) -> impl Iterator<Item = &'a str> {
    text.lines().filter_map(move |line| line.trim_start().strip_prefix(prefix))
}

fn all_cases() -> String {
    CASES.map(read).concat()
}

fn test_rules(mut promtool: Command, files: &[PathBuf]) {
    let tested = finish(promtool.args(["test", "rules"]).args(files), b"");
    let said = String::from_utf8_lossy(&tested.stdout);
    assert!(tested.status.success(), "{said}{}", tested.stderr);
}

#[test]
fn each_alert_fires_when_its_cases_say_so() {
    let Some(promtool) = promtool("alerts::cases") else { return };
    test_rules(promtool, &CASES.map(|file| repository().join(file)));
}

#[test]
fn each_alert_has_a_case_that_fires_it_and_one_that_does_not() {
    let (rules, cases) = (read(RULES), all_cases());
    let alerts: BTreeSet<_> = after(&rules, "- alert: ").collect();
    assert!(!alerts.is_empty());
    let firing: BTreeSet<_> = after(&cases, "- alertname: ").collect();
    let silent = after(&cases, "- { alertname: ").filter(|rest| rest.ends_with("exp_alerts: [] }"));
    let silent: BTreeSet<_> = silent.filter_map(|rest| rest.split(',').next()).collect();
    assert_eq!(firing, alerts, "cases that fire");
    assert_eq!(silent, alerts, "cases that do not fire");
}

#[test]
fn a_standalone_server_exports_what_the_cases_feed_and_fires_nothing() {
    let test = "alerts::standalone";
    let (Some(promtool), Some(files)) = (promtool(test), Files::new(test)) else { return };
    let settings = settings(&files);
    let settings: Vec<_> = settings.iter().map(|(key, value)| (*key, value.as_str())).collect();
    let Some(server) = Server::start_with(test, &settings) else { return };
    let scrape = || [("standalone", metrics_of(server.http(), &files))].into();
    let Some(grpcurl) = Grpcurl::find(server.grpc(), test) else { return };
    let scrapes = scrape_in_use(&server, &grpcurl, scrape);
    assert_cases_are_real(&scrapes);
    assert_nothing_fires(promtool, &scrapes);
}

#[test]
fn a_cluster_exports_what_the_cases_feed_and_fires_nothing() {
    let test = "alerts::cluster";
    let (Some(promtool), Some(files)) = (promtool(test), Files::new(test)) else { return };
    let shape = Shape::new(1, 1, 1)
        .coordinators(1)
        .with("security.internal", "require")
        .with("security.nodes_file", &files.path("nodes.pem"));
    let shape = settings(&files).iter().fold(shape, |shape, (key, value)| shape.with(key, value));
    let Some(cluster) = Cluster::start(test, &shape) else { return };
    let jobs = [
        ("controller", Party::Controller(1)),
        ("broker", Party::Broker(1)),
        ("coordinator", Party::Coordinator(1)),
        ("gateway", Party::Gateway(1)),
    ];
    let scrape = || jobs.map(|(job, party)| (job, metrics_of(cluster.http(party), &files))).into();
    let Some(grpcurl) = Grpcurl::find(cluster.grpc(1), test) else { return };
    let scrapes = scrape_in_use(&cluster, &grpcurl, scrape);
    assert_cases_are_real(&scrapes);
    assert_nothing_fires(promtool, &scrapes);
}

/// TLS and tokens for Kafka clients and the scraper, which bring metrics of their own. The commands of the test need no login.
fn settings(files: &Files) -> Vec<(&'static str, String)> {
    let mut settings = files.settings();
    settings.retain(|(key, _)| !["gateway.grpc.protocol", "security.first_user"].contains(key));
    settings.push(("operations.protocol", "SASL_SSL".to_owned()));
    settings.push(("gateway.group_lag_interval_ms", "200".to_owned()));
    settings.push(("bucket.url", files.path("bucket")));
    settings.push(("sasl.token.keys", files.write("keys.json", &Issuer(1).keys())));
    settings.extend(Issuer::SETTINGS.map(|(key, value)| (key, value.to_owned())));
    settings
}

/// A secured server names its topics and groups only after a login.
fn metrics_of(address: SocketAddr, files: &Files) -> String {
    let token = Issuer(1).token("prometheus", &json!({}));
    let mut curl = Command::new("curl");
    curl.args(["-fsS", "--noproxy", "*", "--cacert", &files.path("ca.pem")]);
    curl.args(["--oauth2-bearer", &token, &format!("https://{address}/metrics")]);
    finish(&mut curl, b"").expect_success()
}

/// Scrapes once the series of a group, a compacted topic, a backup and a mirror topic are there.
fn scrape_in_use(
    operator: &impl Operator,
    grpcurl: &Grpcurl,
    scrape: impl Fn() -> Scrapes,
) -> Scrapes {
    operator.ok("topic create orders --config cleanup.policy=compact");
    finish(&mut operator.command_of("produce orders --key-separator ="), b"a=b\n").expect_success();
    operator.ok("topic create tiered --config remote.storage.enable=true");
    operator.ok("group reset billing --topic orders --to earliest");
    let copy = json!({ "name": "copy", "partitionCount": 1, "source": { "clusterId": "other" } });
    grpcurl.call("thalweg.mirror.v1.Mirror/CreateMirrors", &json!({ "topics": [copy] }));
    let mut scrapes = Scrapes::new();
    wait_repeatable("the series of the group and the topic are exported", || {
        scrapes = scrape();
        [
            "\nthalweg_gateway_group_lag_seconds{",
            "\nthalweg_backup_recovery_point_age_seconds ",
            "\nthalweg_broker_compaction_state{",
            "\nthalweg_mirror_halted_partitions{",
        ]
        .iter()
        .all(|name| scrapes.values().any(|metrics| metrics.contains(name)))
    });
    scrapes
}

/// A case's series for one of these jobs has the name and the labels of one that the job exports.
fn assert_cases_are_real(scrapes: &Scrapes) {
    let cases = all_cases();
    let fed = after(&cases, "- { series: '").filter_map(|rest| rest.split('\'').next());
    let mut checked_count = 0;
    for fed in fed.map(Series::parse).filter(|fed| fed.name != "up") {
        let job = fed.labels["job"];
        let known = ["standalone", "controller", "broker", "coordinator", "gateway", "foreign"];
        assert!(known.contains(&job), "no test has a server for {fed:?}");
        let Some(metrics) = scrapes.get(job) else { continue };
        let real: Vec<_> = samples(metrics).map(|(series, _)| Series::parse(series)).collect();
        let is_alike =
            |real: &Series<'_>| real.name == fed.name && real.own_labels() == fed.own_labels();
        assert!(real.iter().any(is_alike), "{fed:?} is not exported:\n{metrics}");
        for (label, value) in fed.labels.iter().filter(|(label, _)| FIXED_LABELS.contains(label)) {
            let has_value = |real: &Series<'_>| real.labels.get(label) == Some(value);
            assert!(real.iter().any(has_value), "{fed:?}: no series has {label}={value}");
        }
        checked_count += 1;
    }
    assert!(checked_count > 0);
}

/// Repeats the scrapes for longer than any alert waits.
fn assert_nothing_fires(promtool: Command, scrapes: &Scrapes) {
    let (rules, path) = (read(RULES), repository().join(RULES));
    let mut case = format!(
        "rule_files: [{path:?}]\nevaluation_interval: 5m\ntests:\n  - interval: 5m\n    \
         promql_expr_test: [{{ expr: ALERTS, eval_time: 2h, exp_samples: [] }}]\n    input_series:\n"
    );
    for (job, metrics) in scrapes {
        for (series, value) in samples(metrics).chain([("up", "1")]) {
            let Series { name, mut labels } = Series::parse(series);
            if !rules.contains(name) {
                continue;
            }
            labels.extend(TARGET_LABELS.map(|label| (label, *job)));
            let labels: Vec<_> =
                labels.iter().map(|(name, value)| format!("{name}={value:?}")).collect();
            let labels = labels.join(",");
            writeln!(case, "      - {{ series: '{name}{{{labels}}}', values: '{value}+0x24' }}")
                .expect("a string takes everything");
        }
    }
    let file = tempfile::NamedTempFile::new().expect("a temporary file");
    std::fs::write(file.path(), case).expect("the file is ours");
    test_rules(promtool, &[file.path().to_owned()]);
}
