//! Kafka's calls for ACLs, users and quotas, by hand on every kind of node and with Apache Kafka's own tools.

use std::process::Command;

use thalweg_auth::scram::salted_password;
use thalweg_kafka::messages::alter_configs::{AlterConfigsResource, AlterableConfig};
use thalweg_kafka::messages::alter_user_scram_credentials::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use thalweg_kafka::messages::create_acls::AclCreation;
use thalweg_kafka::messages::delete_acls::DeleteAclsFilter;
use thalweg_kafka::messages::{
    AlterConfigsRequest, AlterConfigsResponse, AlterUserScramCredentialsRequest,
    AlterUserScramCredentialsResponse, CreateAclsRequest, CreateAclsResponse, DeleteAclsRequest,
    DeleteAclsResponse, DescribeAclsRequest, DescribeAclsResponse,
    DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse,
};
use thalweg_testkit::documents::Shell;
use thalweg_testkit::network::Party;
use thalweg_testkit::secure::{ADMIN, ADMIN_PASSWORD, Files, SecureServer};
use thalweg_testkit::wire::Connection;
use thalweg_testkit::{Client, Cluster, KafkaTools, Library, Operator as _, Server, Shape, finish};
use thalweg_types::ErrorCode::{
    self, ClusterAuthorizationFailed, DuplicateResource, InvalidConfig, InvalidRequest,
    PolicyViolation, ResourceNotFound, SecurityDisabled, UnacceptableCredential,
    UnsupportedSaslMechanism,
};
use thalweg_types::ScramMechanism;

const ANY: i8 = 1;
const DONE: ErrorCode = ErrorCode::None;

fn may_read(topic: &str) -> AclCreation {
    AclCreation {
        resource_type: 2,
        resource_name: topic.into(),
        resource_pattern_type: 3,
        principal: "User:alice".into(),
        host: "0:0:0:0:0:0:0:1".into(),
        operation: 3,
        permission_type: 3,
    }
}

fn upsertion(user: &str, password: &str) -> ScramCredentialUpsertion {
    ScramCredentialUpsertion {
        name: user.into(),
        mechanism: ScramMechanism::Sha256.code(),
        iterations: 4096,
        salt: "salt".into(),
        salted_password: salted_password(ScramMechanism::Sha256, password, b"salt", 4096)
            .to_vec()
            .into(),
    }
}

fn deletion(user: &str, mechanism: i8) -> ScramCredentialDeletion {
    ScramCredentialDeletion { name: user.into(), mechanism }
}

async fn create(node: &mut Connection, creations: Vec<AclCreation>) -> Vec<i16> {
    let response: CreateAclsResponse =
        node.call(3, CreateAclsRequest { creations }).await.expect("the node answers");
    response.results.iter().map(|result| result.error_code).collect()
}

/// In order of user.
async fn alter_users(
    node: &mut Connection,
    deletions: Vec<ScramCredentialDeletion>,
    upsertions: Vec<ScramCredentialUpsertion>,
) -> Vec<i16> {
    let request = AlterUserScramCredentialsRequest { deletions, upsertions };
    let response: AlterUserScramCredentialsResponse =
        node.call(0, request).await.expect("the node answers");
    response.results.iter().map(|result| result.error_code).collect()
}

async fn users(node: &mut Connection) -> Vec<String> {
    let request = DescribeUserScramCredentialsRequest::default();
    let response: DescribeUserScramCredentialsResponse =
        node.call(0, request).await.expect("the node answers");
    response.results.iter().map(|result| result.user.to_string()).collect()
}

#[tokio::test]
async fn every_kind_of_node_changes_rules_and_users_and_sees_its_change_at_once() {
    let shape = Shape::new(1, 1, 1).coordinators(1);
    let Some(cluster) = Cluster::start("security-administration", &shape) else { return };
    let mut broker = Connection::open(cluster.kafka(1), "test").await.expect("the node listens");
    assert_eq!(create(&mut broker, vec![may_read("t")]).await, [SecurityDisabled.code()]);
    cluster.ok("acl mode rehearse");

    for party in [Party::Gateway(1), Party::Broker(1), Party::Coordinator(1)] {
        let node = &mut Connection::open(cluster.kafka_itself(party), "test")
            .await
            .expect("the node listens");
        // Afterwards the node also knows the mode.
        let upsertions = vec![
            upsertion("a", "secret"),
            ScramCredentialUpsertion { iterations: 4095, ..upsertion("b", "secret") },
            ScramCredentialUpsertion { salt: Default::default(), ..upsertion("c", "secret") },
            upsertion("d", "secret"),
        ];
        let deletions = vec![deletion("d", 2), deletion("e", 1), deletion("f", 9)];
        let refusals = [
            UnacceptableCredential,
            UnacceptableCredential,
            DuplicateResource,
            ResourceNotFound,
            UnsupportedSaslMechanism,
        ];
        let codes = alter_users(node, deletions, upsertions).await;
        assert_eq!((codes[0], &codes[1..]), (0, &refusals.map(ErrorCode::code)[..]));
        assert_eq!(users(node).await, ["a"]);
        assert_eq!(alter_users(node, vec![deletion("a", 1)], Vec::new()).await, [0]);
        assert!(users(node).await.is_empty());
        rules_come_and_go(node).await;
    }
}

#[tokio::test]
async fn an_old_password_works_nowhere_once_kafka_s_call_has_changed_or_deleted_it() {
    let Some(secure) = SecureServer::start("security::administration::old") else { return };
    let mut admin = secure.log_in(ADMIN, ADMIN_PASSWORD).await;
    for user in ["changed", "deleted"] {
        let mut add = secure.command(ADMIN, ADMIN_PASSWORD, &["user", "add", user]);
        finish(&mut add, b"old").expect_success();
    }
    let deletions = vec![deletion("deleted", ScramMechanism::Sha512.code())];
    assert_eq!(alter_users(&mut admin, deletions, vec![upsertion("changed", "new")]).await, [0, 0]);
    for (user, password, works) in
        [("changed", "old", false), ("deleted", "old", false), ("changed", "new", true)]
    {
        let mut connection = secure.files.connect(secure.server.kafka()).await;
        assert_eq!(connection.log_in(user, password).await.is_ok(), works, "{user} {password}");
    }
    assert_eq!(users(&mut admin).await, [ADMIN, "changed"]);
}

async fn rules_come_and_go(node: &mut Connection) {
    let creations = vec![
        AclCreation { operation: ANY, ..may_read("t") },
        AclCreation { resource_pattern_type: 4, ..may_read("t") },
        AclCreation { principal: "alice".into(), ..may_read("t") },
        may_read("other"),
    ];
    let expected = [InvalidRequest, DONE, InvalidRequest, DONE];
    assert_eq!(create(node, creations).await, expected.map(ErrorCode::code));

    let applying_to_topic = DescribeAclsRequest {
        resource_type_filter: ANY,
        resource_name_filter: Some("topic".into()),
        pattern_type_filter: 2,
        principal_filter: None,
        host_filter: None,
        operation: ANY,
        permission_type: ANY,
    };
    let found: DescribeAclsResponse =
        node.call(3, applying_to_topic).await.expect("the node answers");
    let [resource] = &found.resources[..] else { panic!("{found:?}") };
    assert_eq!((&*resource.resource_name, &*resource.acls[0].host), ("t", "0:0:0:0:0:0:0:1"));

    let all = DeleteAclsFilter {
        resource_type_filter: ANY,
        resource_name_filter: None,
        pattern_type_filter: ANY,
        principal_filter: None,
        host_filter: None,
        operation: ANY,
        permission_type: ANY,
    };
    let by_host_name = DeleteAclsFilter { host_filter: Some("db.example".into()), ..all.clone() };
    let filters = vec![DeleteAclsFilter { operation: 0, ..all.clone() }, by_host_name, all];
    let deleted: DeleteAclsResponse =
        node.call(3, DeleteAclsRequest { filters }).await.expect("the node answers");
    let results = deleted.filter_results.iter().map(|it| (it.error_code, it.matching_acls.len()));
    assert_eq!(results.collect::<Vec<_>>(), [(InvalidRequest.code(), 0), (0, 0), (0, 2)]);
}

#[tokio::test]
async fn every_right_on_the_cluster_makes_no_admin_and_the_first_user_is_never_reset() {
    let Some(mut secure) = SecureServer::start("security-admins") else { return };
    secure.set_password("bob", "bob's").await;
    let run = |user, password, line: &str| {
        finish(&mut secure.command(user, password, &line.split(' ').collect::<Vec<_>>()), b"")
    };
    run(ADMIN, ADMIN_PASSWORD, "acl allow bob all --cluster").expect_success();
    for line in ["acl mode off", "role add admin bob"] {
        let refused = run("bob", "bob's", line).expect_failure();
        assert!(refused.contains("only a member of the role admin"), "{refused}");
    }
    let bob = &mut secure.log_in("bob", "bob's").await;
    let codes =
        alter_users(bob, Vec::new(), vec![upsertion(ADMIN, "mine"), upsertion("carol", "hers")])
            .await;
    assert_eq!(codes, [ClusterAuthorizationFailed, DONE].map(ErrorCode::code));
    let configs =
        vec![AlterableConfig { name: "thalweg.authorization".into(), value: Some("off".into()) }];
    let resources =
        vec![AlterConfigsResource { resource_type: 4, resource_name: "".into(), configs }];
    let request = AlterConfigsRequest { resources, validate_only: false };
    let response: AlterConfigsResponse = bob.call(2, request).await.expect("the node answers");
    assert_eq!(response.responses[0].error_code, InvalidConfig.code());

    let admin = &mut secure.log_in(ADMIN, ADMIN_PASSWORD).await;
    // Its other credential would go too.
    assert_eq!(
        alter_users(admin, vec![deletion(ADMIN, 2)], Vec::new()).await,
        [PolicyViolation.code()]
    );
    secure.set_password(ADMIN, "changed").await;
    secure.server.kill();
    secure.server.restart();
    assert_eq!(users(&mut secure.log_in(ADMIN, "changed").await).await, [ADMIN, "bob", "carol"]);
    assert!(!secure.server.whole_log().contains(ADMIN_PASSWORD));
}

#[test]
fn a_controller_does_not_start_with_a_first_user_that_it_cannot_keep() {
    let test = "security-first-user";
    let (Some(shell), Some(files)) = (Shell::open(test), Files::new(test)) else { return };
    for (address, content, cause) in [
        ("0.0.0.0:0", "admin:planted", "set security.internal to require"),
        ("127.0.0.1:0", "planted", "expected NAME:PASSWORD"),
        ("127.0.0.1:0", "ANONYMOUS:planted", "the name ANONYMOUS is reserved"),
    ] {
        let mut controller = Command::new(shell.program());
        controller.arg("controller").envs([
            ("THALWEG__CONTROLLER__NODE_ID", "1"),
            ("THALWEG__CONTROLLER__VOTERS", "1@127.0.0.1:9190"),
            ("THALWEG__CONTROLLER__DATA_DIR", &files.path("data")),
            ("THALWEG__CONTROLLER__INTERNAL__ADDRESS", address),
            ("THALWEG__OPERATIONS__ADDRESS", "127.0.0.1:0"),
            ("THALWEG__SECURITY__FIRST_USER", &format!("file:{}", files.write("first", content))),
        ]);
        let refused = finish(&mut controller, b"").expect_failure();
        assert!(refused.contains(cause) && !refused.contains("planted"), "{refused}");
    }
}

#[tokio::test]
#[ignore = "needs scripts/dev/install-kafka; part of make soak"]
async fn kafka_acls_and_kafka_configs_manage_rules_users_and_quotas() {
    let Some(tools) = KafkaTools::find("kafka-acls") else { return };
    let Some(secure) = SecureServer::start("kafka-acls") else { return };
    let properties = format!(
        "security.protocol=SASL_SSL\nsasl.mechanism=SCRAM-SHA-512\nssl.truststore.type=PEM\n\
         ssl.truststore.location={}\nsasl.jaas.config=org.apache.kafka.common.security.scram.\
         ScramLoginModule required username=\"{ADMIN}\" password=\"{ADMIN_PASSWORD}\";\n",
        secure.files.path("ca.pem")
    );
    let properties = secure.files.write("admin.properties", &properties);
    let run = |class, line: &str| {
        let mut command = tools.command(class);
        command.args(["--bootstrap-server", &secure.server.kafka().to_string()]);
        command.args(["--command-config", &properties]).args(line.split(' '));
        finish(&mut command, b"").expect_success()
    };
    let (acls, configs) = (|line| run("AclCommand", line), |line| run("ConfigCommand", line));

    acls(
        "--add --allow-principal Role:shop --producer --topic shop. --resource-pattern-type prefixed",
    );
    acls(
        "--remove --force --allow-principal Role:shop --operation Create --topic shop. --resource-pattern-type prefixed",
    );
    let listed = acls("--list --topic shop.orders --resource-pattern-type match");
    let shown = ["WRITE", "DESCRIBE", "CREATE"].map(|it| {
        listed.contains(&format!(
            "(principal=Role:shop, host=*, operation={it}, permissionType=ALLOW)"
        ))
    });
    assert_eq!(shown, [true, true, false], "{listed}");

    configs("--alter --user alice --add-config SCRAM-SHA-256=[iterations=8192,password=secret]");
    secure.log_in("alice", "secret").await;
    configs("--alter --user alice --add-config producer_byte_rate=1024,request_percentage=12.5");
    configs("--alter --user alice --delete-config producer_byte_rate");
    let described = configs("--describe --user alice");
    let shown = ["SCRAM-SHA-256=iterations=8192", "request_percentage=12.5", "producer_byte_rate"];
    assert_eq!(shown.map(|it| described.contains(it)), [true, true, false], "{described}");
}

/// Its request has a surplus byte (B14).
#[test]
fn librdkafka_adds_a_user() {
    let Some(client) = Client::find(Library::Librdkafka, "librdkafka's user") else { return };
    let Some(server) = Server::start("librdkafka's user") else { return };
    client.run(server.kafka(), "add-user", &["alice", "a long password"]).expect_success();
    assert!(server.ok("user list").contains("alice"));
}
