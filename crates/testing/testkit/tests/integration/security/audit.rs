//! The audit log of a cluster: every kind of node writes to it, and no client does.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use serde_json::Value;
use thalweg_kafka::messages::create_acls::AclCreation;
use thalweg_kafka::messages::delete_records::{DeleteRecordsPartition, DeleteRecordsTopic};
use thalweg_kafka::messages::{
    CreateAclsRequest, CreateAclsResponse, DeleteRecordsRequest, DeleteRecordsResponse,
};
use thalweg_proto::security::v1::ListAuditEventsRequest;
use thalweg_proto::security::v1::security_client::SecurityClient;
use thalweg_testkit::network::Party;
use thalweg_testkit::secure::{ADMIN, ADMIN_PASSWORD, Files, basic};
use thalweg_testkit::wire::Connection;
use thalweg_testkit::{Cluster, Finished, Server, Shape, finish, wait_until};
use thalweg_types::ErrorCode;
use tokio::runtime::Runtime;

const TEST: &str = "security::audit";

struct Audited {
    cluster: Cluster,
    files: Files,
    runtime: Runtime,
}

impl Audited {
    fn start(brokers: usize) -> Option<Self> {
        let files = Files::new(TEST)?;
        let shape = Shape::new(1, brokers, 1).coordinators(1);
        let shape =
            files.settings().iter().fold(shape, |shape, (key, value)| shape.with(key, value));
        files.write("password", ADMIN_PASSWORD);
        Some(Self {
            cluster: Cluster::start(TEST, &shape)?,
            files,
            runtime: Runtime::new().expect("a runtime"),
        })
    }

    fn run(&self, line: &str) -> Finished {
        let mut command = self.cluster.command(&line.split(' ').collect::<Vec<_>>());
        command.args(["--bootstrap", &format!("https://{}", self.cluster.grpc(1))]);
        command.args(["--ca", &self.files.path("ca.pem"), "--user", ADMIN]);
        finish(command.args(["--password-file", &self.files.path("password")]), b"forged\n")
    }

    fn events(&self, filter: &str) -> Vec<Value> {
        let said = self.run(&format!("audit list {filter} --output json")).expect_success();
        said.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect()
    }

    async fn log_in(&self, kafka: SocketAddr) -> Connection {
        let mut connection = self.files.connect(kafka).await;
        connection.log_in(ADMIN, ADMIN_PASSWORD).await.expect("the login succeeds");
        connection
    }
}

/// The kinds of the nodes that wrote these events.
fn writers(events: &[Value]) -> BTreeSet<&str> {
    events.iter().filter_map(|event| event["node"].as_str()?.split('-').next()).collect()
}

#[test]
fn every_node_records_its_clients_and_no_client_can_change_the_log() {
    let Some(mut audited) = Audited::start(1) else { return };
    every_node_records(&audited);
    not_even_an_admin_changes_the_log(&audited);
    pages_leave_nothing_out(&audited);
    events_wait_for_the_topic(&mut audited);

    let report = audited.run("audit verify --output json").expect_success();
    let report: Value = serde_json::from_str(&report).unwrap();
    let chains = report["chains"].as_array().unwrap();
    assert_eq!((writers(chains).len(), &report["fault_count"]), (3, &Value::from(0)), "{report}");
    assert!(chains.iter().all(|chain| chain["first_sequence"] == 0 && chain["lost_count"] == 0));
}

#[test]
fn the_log_says_who_removed_a_broker() {
    let Some(mut audited) = Audited::start(4) else { return };
    let id = audited.cluster.id_of_broker(4);

    audited.run("cluster rebalance --cancel").expect_success();
    audited.run("cluster decommission 99").expect_failure();
    audited.run(&format!("cluster decommission {id} --wait")).expect_success();
    assert!(audited.cluster.wait_end(Party::Broker(4)).success());
    audited.run(&format!("cluster unregister-broker {id} --disk-gone")).expect_success();

    let expected = [
        ("rebalance", "cancelled".to_owned()),
        ("decommission", format!("empty and remove broker {id}")),
        ("unregister-broker", format!("broker {id}; its disk is gone")),
    ];
    let mut events = Vec::new();
    wait_until("the last one is written", || {
        events = audited.events("admin --kind change");
        events.retain(|event| expected.iter().any(|(action, _)| event["action"] == *action));
        events.iter().any(|event| event["action"] == "unregister-broker")
    });
    let said = events.iter().map(|it| (it["action"].as_str(), it["detail"].as_str()));
    let expected = expected.iter().map(|(action, detail)| (Some(*action), Some(detail.as_str())));
    assert_eq!(said.collect::<BTreeSet<_>>(), expected.collect());
}

fn every_node_records(audited: &Audited) {
    for party in [Party::Broker(1), Party::Coordinator(1), Party::Gateway(1)] {
        let kafka = audited.cluster.kafka_itself(party);
        // Allows Read on a topic.
        let rule = AclCreation {
            resource_type: 2,
            resource_name: format!("{party:?}").replace(['(', ')'], "").into(),
            resource_pattern_type: 3,
            principal: "User:ann".into(),
            host: "*".into(),
            operation: 3,
            permission_type: 3,
        };
        audited.runtime.block_on(async {
            audited.files.connect(kafka).await.log_in(ADMIN, "wrong").await.expect_err("a refusal");
            let request = CreateAclsRequest { creations: vec![rule] };
            let answer: CreateAclsResponse =
                audited.log_in(kafka).await.call(1, request).await.expect("an answer");
            assert_eq!(answer.results[0].error_code, 0);
        });
    }
    wait_until("every node's change is written", || {
        let mut changes = audited.events("admin --kind change");
        changes.retain(|event| event["action"] == "add-rule");
        writers(&changes).len() == 3
    });
    for kind in ["login", "login-failed"] {
        let events = audited.events(&format!("admin --since 1h --kind {kind}"));
        assert_eq!(writers(&events), ["broker", "coordinator", "gateway"].into(), "{kind}");
        assert!(events.iter().all(|event| event["kind"] == kind && event["host"] != ""));
    }
    assert!(audited.events("nobody").is_empty() && audited.events("--since 2999-01-01").is_empty());
}

fn not_even_an_admin_changes_the_log(audited: &Audited) {
    for line in
        ["produce __audit", "topic delete __audit", "topic add-partitions __audit --partitions 2"]
    {
        audited.run(line).expect_failure();
    }
    for party in [Party::Broker(1), Party::Gateway(1)] {
        let kafka = audited.cluster.kafka_itself(party);
        if let Some(mut kcat) = audited.files.kcat(kafka, TEST, ADMIN, ADMIN_PASSWORD) {
            let said = finish(kcat.args(["-P", "-t", "__audit"]), b"forged\n").expect_failure();
            assert!(said.contains("Invalid topic"), "{said}");
        }
        let partitions = vec![DeleteRecordsPartition { partition_index: 0, offset: -1 }];
        let topics = vec![DeleteRecordsTopic { name: "__audit".into(), partitions }];
        let answer: DeleteRecordsResponse = audited.runtime.block_on(async {
            let request = DeleteRecordsRequest { topics, timeout_ms: 30_000 };
            audited.log_in(kafka).await.call(2, request).await.expect("an answer")
        });
        assert_eq!(
            answer.topics[0].partitions[0].error_code,
            ErrorCode::InvalidTopicException.code()
        );
    }
    assert!(!audited.run("topic list").expect_success().contains("__audit"));
}

fn pages_leave_nothing_out(audited: &Audited) {
    let offsets = audited.runtime.block_on(async {
        let mut client = SecurityClient::new(audited.files.channel(audited.cluster.grpc(1)));
        let (mut offsets, mut page_token) = (Vec::new(), String::new());
        while offsets.is_empty() || !page_token.is_empty() {
            let request = ListAuditEventsRequest { page_size: 4, page_token, ..Default::default() };
            let mut request = tonic::Request::new(request);
            request
                .metadata_mut()
                .insert("authorization", basic(ADMIN, ADMIN_PASSWORD).parse().expect("a header"));
            let page = client.list_audit_events(request).await.expect("an answer").into_inner();
            assert!((1..=4).contains(&page.events.len()));
            offsets.extend(page.events.iter().map(|event| event.offset));
            page_token = page.next_page_token;
        }
        offsets
    });
    assert!(
        offsets.len() > 8 && offsets.iter().copied().eq(0..offsets.len() as i64),
        "{offsets:?}"
    );
}

fn events_wait_for_the_topic(audited: &mut Audited) {
    assert!(audited.cluster.terminate(Party::Broker(1)).success());
    audited.run("role add patient ann").expect_success();
    audited.cluster.restart(Party::Broker(1));
    wait_until("the change is written", || {
        String::from_utf8_lossy(&audited.run("audit list").stdout).contains("in role patient")
    });
}

#[test]
fn a_server_without_logins_or_rules_has_no_audit_topic() {
    let Some(mut server) = Server::start(TEST) else { return };
    let run = |server: &Server, line: &str| {
        finish(&mut server.command(&line.split(' ').collect::<Vec<_>>()), b"").expect_success()
    };
    for line in ["topic create orders", "topic delete orders", "audit verify", "whoami"] {
        run(&server, line);
    }
    // Stopping writes all events.
    assert!(server.terminate().success());
    server.restart();
    assert!(!run(&server, "topic list --internal").contains("__audit"));
}
