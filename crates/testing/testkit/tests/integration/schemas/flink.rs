//! Flink's format for Avro, which holds Confluent's Java client.

use std::process::Command;

use serde_json::{Value, json};
use thalweg_testkit::documents::repository;
use thalweg_testkit::{Server, finish, skip};

use super::{add, run};

#[test]
#[ignore = "needs Flink's jars; `make soak` runs it"]
fn flink_reads_a_schema_with_references_and_writes_with_its_id_or_a_new_one() {
    let (test, jars) = ("schemas::flink", repository().join("target/clients/flink"));
    if !jars.join(".installed").exists() {
        return skip(test, "no Flink: run scripts/dev/install-test-clients --old");
    }
    let Some(server) = Server::start(test) else { return };
    let decimal = json!({"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2});
    let money =
        json!({"type": "record", "name": "Money", "fields": [{"name": "sum", "type": decimal}]});
    let order = |fields: &[Value]| json!({"type": "record", "name": "Order", "fields": fields});
    let total = |of: &Value| json!({"name": "total", "type": of});
    add(&server, "money", &money.to_string());
    let referring = order(&[total(&json!("Money"))]).to_string();
    run(&server, "schema add orders-value - --type avro --reference Money=money", referring)
        .expect_success();
    run(&server, "produce orders --create-topic --encode", r#"{"total": {"sum": 12.50}}"#)
        .expect_success();
    // The id 2, and two bytes with the number 1250.
    let ours = "AAAAAAIEBOI=";

    let flink = |schema: Value| {
        let mut java = Command::new("java");
        java.arg("-cp").arg(jars.join("*"));
        java.arg(repository().join("crates/testing/testkit/clients/schemas/flink/Flink.java"));
        java.args([&format!("http://{}/registry", server.http()), "orders-value", ours]);
        finish(&mut java, schema.to_string().as_bytes()).expect_success()
    };
    assert_eq!(flink(order(&[total(&money)])), ours);
    let note = json!({"name": "note", "type": "string", "default": "none"});
    let line = json!({"value_base64": flink(order(&[total(&money), note]))}).to_string();
    run(&server, "produce orders --input json", line).expect_success();
    let read = run(&server, "consume orders --decode", "").expect_success();
    let wanted = [r#"{"total":{"sum":12.50}}"#, r#"{"total":{"sum":12.50},"note":"none"}"#];
    assert_eq!(read.lines().collect::<Vec<_>>(), wanted);
}
