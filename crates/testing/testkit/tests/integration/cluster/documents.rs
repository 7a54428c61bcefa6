//! What the documents say of a cluster is so: the examples of docs/reference/grpc.md run, and docs/reference/metrics.md, the alerts and
//! the dashboard name the metrics there are.

use std::collections::BTreeSet;
use std::net::TcpStream;
use std::process::Command;
use std::time::{Duration, Instant};

use serde_json::{Deserializer, Value, json};
use thalweg_testkit::documents::{blocks, read};
use thalweg_testkit::network::Party;
use thalweg_testkit::{Client, Cluster, Grpcurl, Library, Shape, assert_in_time, finish, sample};

use super::edge::Edge;

/// The address in the documents.
const WRITTEN_ADDRESS: &str = "127.0.0.1:50051";

/// Longer than gateways take from one look at the groups to the next.
const FIGURES_PATIENCE: Duration = Duration::from_secs(120);

/// The errors that an example tagged `may-refuse` may get. Each says that this cluster lacks something which the example names.
const REFUSALS: &[&str] = &[
    "BROKER_ID_NOT_REGISTERED",
    "BROKER_NOT_AVAILABLE",
    "ELECTION_NOT_NEEDED",
    "INVALID_REPLICA_ASSIGNMENT",
    "INVALID_REQUEST",
    "INVALID_TXN_STATE",
    "INVALID_UPDATE_VERSION",
    "POLICY_VIOLATION",
    "RESOURCE_NOT_FOUND",
    "UNKNOWN_MEMBER_ID",
    "UNKNOWN_TOPIC_ID",
    "VOTER_NOT_FOUND",
];

fn shape() -> Shape {
    Shape::new(1, 1, 1).coordinators(1).with("broker.offsets_topic_partitions", "2")
}

/// Names as `package.Service/Method`.
fn public_methods() -> BTreeSet<String> {
    let mut methods = BTreeSet::new();
    for service in ["admin", "consumer", "mirror", "producer", "queue", "registry", "security"] {
        let source = read(&format!("proto/thalweg/{service}/v1/{service}.proto"));
        let mut name = String::new();
        for line in source.lines().map(str::trim) {
            if let Some(rest) = line.strip_prefix("service ") {
                name = rest.trim_end_matches(" {").to_owned();
            }
            if let Some((method, _)) = line.strip_prefix("rpc ").and_then(|r| r.split_once('(')) {
                methods.insert(format!("thalweg.{service}.v1.{name}/{method}"));
            }
        }
    }
    methods
}

#[test]
fn every_call_has_an_example_that_runs() {
    let _alone = crate::cluster::alone();
    let test = "examples of the gRPC document";
    let document = read("docs/reference/grpc.md");
    let titles = document.lines().filter_map(|line| line.strip_prefix("### `")?.strip_suffix('`'));
    let described: BTreeSet<String> = titles.map(str::to_owned).collect();
    assert_eq!(
        described,
        public_methods(),
        "sections of docs/reference/grpc.md against the protobuf files"
    );

    let Some(cluster) = Cluster::start(test, &shape()) else { return };
    let address = cluster.grpc(1);
    if Grpcurl::find(address, test).is_none() {
        return;
    }
    for block in blocks(&document).iter().filter(|block| block.language() == "sh") {
        let example = block.text.replace(WRITTEN_ADDRESS, &address.to_string());
        assert_ne!(example, block.text, "line {}: no address to replace", block.line);
        let finished = finish(
            Command::new("bash").args(["-euo", "pipefail", "-c", &example]).env(
                "PATH",
                format!(
                    "{}/../../../target/clients:{}",
                    env!("CARGO_MANIFEST_DIR"),
                    std::env::var("PATH").unwrap_or_default()
                ),
            ),
            b"",
        );
        let answer = String::from_utf8_lossy(&finished.stdout).into_owned();
        let code = finished.stderr.lines().find_map(|line| line.strip_prefix("  Code: "));
        let in_answer = error_details(&answer, "\"error\": ");
        let is_right = if block.has("may-refuse") {
            let in_status = error_details(&finished.stderr, "  1)");
            let is_refused =
                matches!(code, Some("FailedPrecondition" | "NotFound" | "Unavailable"))
                    && !in_status.is_empty();
            (finished.status.success() || is_refused)
                && in_answer.iter().chain(&in_status).all(is_refusal)
        } else if block.has("stays-open") {
            code == Some("DeadlineExceeded") && !answer.is_empty() && in_answer.is_empty()
        } else {
            finished.status.success() && in_answer.is_empty()
        };
        assert!(
            is_right,
            "docs/reference/grpc.md, line {}:\n{example}\n{answer}\n{}",
            block.line, finished.stderr
        );
    }
}

/// The JSON objects that follow `label` in grpcurl's output.
fn error_details(output: &str, label: &str) -> Vec<Value> {
    let first_value = |rest| Deserializer::from_str(rest).into_iter::<Value>().next();
    let values = output.split(label).skip(1).filter_map(first_value);
    values.map(|value| value.expect("it is JSON")).filter(Value::is_object).collect()
}

fn is_refusal(error: &Value) -> bool {
    error["outcome"] == "OUTCOME_NOT_APPLIED" && REFUSALS.iter().any(|name| error["name"] == *name)
}

/// Names under which samples of these metrics are found.
fn sample_names(metrics: &str) -> BTreeSet<String> {
    let names = metrics.lines().filter(|line| !line.starts_with('#'));
    names.filter_map(|line| line.split([' ', '{']).next()).map(str::to_owned).collect()
}

/// Names by which people call these metrics: a histogram is one, not three.
fn spoken_names(metrics: &str) -> BTreeSet<String> {
    let types = metrics.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split_once(' '));
    let named = types.map(|(name, kind)| match kind {
        "counter" => format!("{name}_total"),
        _ => name.to_owned(),
    });
    named.collect()
}

/// Everything in a text that looks like a metric of ours, or of a process.
fn mentioned(text: &str) -> BTreeSet<String> {
    let is_part = |character: char| character.is_ascii_alphanumeric() || character == '_';
    let words = text.split(|character| !is_part(character));
    let is_metric = |word: &&str| word.starts_with("thalweg_") || word.starts_with("process_");
    words.filter(is_metric).map(str::to_owned).collect()
}

/// Does a little of everything that is counted.
fn use_it(cluster: &Cluster, grpcurl: &Grpcurl, client: &Client) {
    let call = |method: &str, request| grpcurl.call(method, &request);
    let records = json!({ "records": [{ "value": "aGVsbG8=" }] });
    let written =
        json!({ "topic": "seen", "partition": 0, "records": records, "createTopic": true });
    call("thalweg.producer.v1.Producer/Produce", written);
    // Refused, which is counted by the reason.
    let elsewhere =
        json!({ "topic": "seen", "partition": 0, "records": records, "expectedOffset": 7 });
    grpcurl.try_call("thalweg.producer.v1.Producer/Produce", &elsewhere).expect_failure();
    let offset = json!({ "topic": "seen", "partition": 0, "offset": 0 });
    call("thalweg.consumer.v1.Consumer/Commit", json!({ "groupId": "g", "offsets": [offset] }));
    call("thalweg.admin.v1.Admin/CompactTopic", json!({ "topic": "__consumer_offsets" }));
    let copy = json!({ "name": "copy", "partitionCount": 1, "source": { "clusterId": "other" } });
    call("thalweg.mirror.v1.Mirror/CreateMirrors", json!({ "topics": [copy] }));
    let copy = &call("thalweg.mirror.v1.Mirror/DescribeMirrors", json!({}))["topics"][0];
    let progress = json!({ "lag": 1, "timeLeftMs": 1 });
    let report = json!({ "topicId": copy["topicId"], "epoch": 1, "progress": progress });
    call("thalweg.mirror.v1.Mirror/ReportProgress", json!({ "copierId": 1, "topics": [report] }));
    client.produce(cluster.gateway_kafka(1), "seen", 0, "none", &sample(5));
    thalweg_testkit::Operator::ok(cluster, "config set topic seen remote.storage.enable=true");
    thalweg_testkit::Operator::ok(cluster, "queue create workers --topic seen");
}

#[test]
fn every_metric_is_described_and_what_is_described_exists() {
    let _alone = crate::cluster::alone();
    let test = "metrics of the reference";
    let Some(client) = Client::find(Library::Librdkafka, test) else { return };
    let bucket = tempfile::tempdir().unwrap();
    let shape = shape().with("bucket.url", &bucket.path().display().to_string());
    let Some(cluster) = Cluster::start(test, &shape) else { return };
    let Some(grpcurl) = Grpcurl::find(cluster.grpc(1), test) else { return };
    let closed = "127.0.0.1:1".parse().expect("an address");
    let edge = Edge::start(&cluster, &[[cluster.gateway_kafka(1), cluster.grpc(1), closed]]);
    // Nobody takes this one, so there is something to count.
    drop(TcpStream::connect(edge.http).expect("it is accepted"));
    use_it(&cluster, &grpcurl, &client);

    let parties =
        [Party::Controller(1), Party::Broker(1), Party::Coordinator(1), Party::Gateway(1)];
    let end = Instant::now() + FIGURES_PATIENCE;
    let told = loop {
        let mut told: String = parties.iter().map(|party| cluster.metrics(*party)).collect();
        told.push_str(
            &thalweg_testkit::cluster::get(edge.operations, "/metrics").expect("it answers"),
        );
        if told.contains("\nthalweg_gateway_group_lag_seconds{")
            && told.contains("\nthalweg_gateway_queue_waiting_jobs{")
            && told.contains("\nthalweg_broker_compaction_last_round_seconds{")
            && told.contains("\nthalweg_edge_connections_unreachable_total{")
            && told.contains("\nthalweg_backup_recovery_point_age_seconds ")
            && told.contains("\nthalweg_mirror_time_left_seconds{")
        {
            break told;
        }
        assert_in_time!(Instant::now() < end, "figures are missing that take time:\n{told}");
        std::thread::sleep(Duration::from_millis(500));
    };

    let page = read("docs/reference/metrics.md");
    let rows = page.lines().filter_map(|line| line.strip_prefix("| `")?.split_once("` |"));
    let described: BTreeSet<String> = rows.map(|(name, _)| name.to_owned()).collect();
    assert_eq!(described, spoken_names(&told), "docs/reference/metrics.md against /metrics");

    let mut known = sample_names(&told);
    // Only processes with TLS or logins have these. The tests of security and of the alerts look for them.
    known.extend(mentioned(&read("docs/guides/security.md")));
    for file in ["alerts.yaml", "grafana/dashboards/thalweg.json"] {
        let used = mentioned(&read(&format!("deploy/observability/{file}")));
        assert!(!used.is_empty());
        let unknown: Vec<_> = used.difference(&known).collect();
        assert!(unknown.is_empty(), "{file}: nobody tells {unknown:?}");
    }
}

#[test]
fn every_alert_is_explained() {
    let named = |text: &str, prefix: &str| -> BTreeSet<String> {
        let names = text.lines().filter_map(|line| line.trim().strip_prefix(prefix));
        names.filter(|name| name.starts_with("Thalweg")).map(str::to_owned).collect()
    };
    let rules = named(&read("deploy/observability/alerts.yaml"), "- alert: ");
    assert!(!rules.is_empty());
    assert_eq!(rules, named(&read("docs/reference/metrics.md"), "### "));
}
