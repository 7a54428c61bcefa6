//! Dead letters give nobody a right that they lack: neither by where they go, nor by what a forged one says.

use serde_json::json;
use thalweg_kafka::messages::incremental_alter_configs::{AlterConfigsResource, AlterableConfig};
use thalweg_kafka::messages::{IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse};
use thalweg_testkit::secure::{ADMIN, ADMIN_PASSWORD, SecureServer};
use thalweg_testkit::{Finished, finish};
use thalweg_types::ErrorCode;

const EVE: &str = "eve";
const PASSWORD: &str = "the-password-of-eve";
const TOPIC: &str = "errors.deadletterqueue.topic.name";
const COPIES: &str = "errors.deadletterqueue.copy.record.enable";

/// Kafka's number for a group as the owner of configs.
const GROUP: i8 = 32;

struct Stage(SecureServer);

impl Stage {
    fn run(&self, user: &str, line: &str, input: &str) -> Finished {
        let password = if user == ADMIN { ADMIN_PASSWORD } else { PASSWORD };
        let words: Vec<_> = line.split(' ').collect();
        finish(&mut self.0.command(user, password, &words), input.as_bytes())
    }

    fn admin(&self, line: &str) -> String {
        self.run(ADMIN, line, "").expect_success()
    }

    fn eve_sets(&self, config: &str) -> Finished {
        self.run(EVE, &format!("config set group workers {config}"), "")
    }

    fn eve_forges(&self, topic: &str, value: &str) {
        let origin = [("group", "workers"), ("topic", topic), ("partition", "0"), ("offset", "0")];
        let headers = origin
            .map(|(name, value)| json!({ "key": format!("__dlq.errors.{name}"), "value": value }));
        let letter = json!({ "value": value, "headers": headers }).to_string();
        self.run(EVE, "produce dlq.jobs --input json", &letter).expect_success();
    }
}

#[tokio::test]
async fn dead_letters_are_no_detour_to_another_topic() {
    let Some(stage) = SecureServer::start("security::letters").map(Stage) else { return };
    stage.0.set_password(EVE, PASSWORD).await;
    stage.admin("acl allow eve alter-configs --group workers");
    for topic in ["jobs", "payments", "dlq.jobs", "dlq.eve"] {
        stage.admin(&format!("topic create {topic} --partitions 1"));
    }

    let refusal = stage.eve_sets(&format!("{TOPIC}=dlq.jobs")).expect_failure();
    assert!(refusal.contains("Write") && refusal.contains("dlq.jobs"), "{refusal}");
    stage.admin("acl allow eve write --topic dlq. --prefix");
    stage.eve_sets(&format!("{TOPIC}=dlq.jobs")).expect_success();
    let refusal = stage.eve_sets(&format!("{COPIES}=TRUE")).expect_failure();
    assert!(refusal.contains("AlterConfigs") && refusal.contains("cluster"), "{refusal}");
    stage
        .admin(&format!("config set group workers {COPIES}=true share.auto.offset.reset=earliest"));
    stage.eve_sets(&format!("{TOPIC}=dlq.jobs {COPIES}=true")).expect_success();

    let config = with!(AlterableConfig { name: TOPIC.into(), value: Some("dlq.eve".into()) });
    let (resource_name, configs) = ("workers".into(), vec![config]);
    let resources =
        vec![with!(AlterConfigsResource { resource_type: GROUP, resource_name, configs })];
    let request = with!(IncrementalAlterConfigsRequest { resources });
    let answer: IncrementalAlterConfigsResponse =
        stage.0.log_in(EVE, PASSWORD).await.call(1, request).await.expect("an answer");
    assert_eq!(answer.responses[0].error_code, ErrorCode::ClusterAuthorizationFailed.code());

    stage.run(ADMIN, "produce jobs", "job").expect_success();
    stage.admin("consume jobs --queue workers --count 1");
    stage.eve_forges("payments", "pay eve");
    for flags in ["", " --trust-copies"] {
        let refusal = stage.run(ADMIN, &format!("dlq redrive workers{flags}"), "").expect_failure();
        assert!(refusal.contains("payments-0, which the group does not read"), "{refusal}");
    }
    assert_eq!(stage.admin("dlq redrive workers --skip-missing"), "wrote 0 records\n");
    stage.eve_forges("jobs", "another job");
    let refusal = stage.run(ADMIN, "dlq redrive workers", "").expect_failure();
    assert!(refusal.contains("--trust-copies"), "{refusal}");
    assert_eq!([stage.admin("consume jobs"), stage.admin("consume payments")], ["job\n", ""]);
    assert_eq!(stage.admin("dlq redrive workers --trust-copies"), "wrote 1 record to jobs\n");
}

#[tokio::test]
async fn a_worker_that_may_not_create_its_dead_letters_is_refused_and_told_the_command() {
    let Some(stage) = SecureServer::start("security::first worker").map(Stage) else { return };
    stage.0.set_password(EVE, PASSWORD).await;
    stage.admin("topic create jobs --partitions 1");
    stage.run(ADMIN, "produce jobs", "job").expect_success();
    stage.admin("acl allow eve read --topic jobs --group workers");
    let (work, create) =
        ("consume jobs --queue workers --count 1", "queue create workers --topic jobs");
    let expect_refusal = |lacking: &str| {
        let refusal = stage.run(EVE, work, "").expect_failure();
        assert!(refusal.contains(&format!("`thalweg {create}`")), "{refusal}");
        assert!(refusal.contains(&format!("lacks {lacking}")), "{refusal}");
        let left = [stage.admin("export --only topics,groups"), stage.admin("group list")].concat();
        assert!(!left.contains("workers"), "{left}");
    };
    expect_refusal("AlterConfigs");
    stage.admin("acl allow eve alter-configs --group workers");
    expect_refusal("Write");
    stage.admin("acl allow eve write --topic dlq.workers");
    expect_refusal("AlterConfigs");
    stage.admin("acl allow eve alter-configs --cluster");
    expect_refusal("Create");

    stage.admin(create);
    assert_eq!(stage.run(EVE, work, "").expect_success(), "job\n");
}
