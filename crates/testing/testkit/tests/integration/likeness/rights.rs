//! Every Kafka call without rights, with one too few, with a deny and with enough, beside Apache Kafka's `StandardAuthorizer`.
//!
//! `rights/apache-kafka.txt` has Kafka's refusals. To record them again, run `scripts/dev/install-kafka`, and then
//! `LIKENESS_RECORD=1 scripts/dev/test thalweg-testkit -- likeness::rights`. `rights/ours.txt` has the lines that differ on purpose, and why.

#![expect(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod calls;
mod partly;

use std::collections::BTreeSet;

use bytes::Bytes;
use thalweg_kafka::{ApiKey, Response, Writer};
use thalweg_testkit::ApacheKafka;
use thalweg_testkit::secure::{ADMIN, ADMIN_PASSWORD, Files, Rules, SecureServer, Trial};
use thalweg_testkit::wire::Connection;
use thalweg_types::Uuid;

use super::talk::Talk;
use super::{compare, file};
use calls::Call;

const TEST: &str = "likeness-rights";
const PASSWORD: &str = "the-password-of-alice";

/// A talk of the user `alice`.
struct Scene {
    talk: Talk,
    alice: Connection,
    rules: Rules,
}

#[tokio::test]
async fn calls_are_refused_as_by_apache_kafka() {
    if std::env::var_os("LIKENESS_RECORD").is_some() {
        let kafka = apache_kafka();
        let mut scene = Scene::open(&kafka.bootstrap()).await;
        let topic_id = scene.furnish().await;
        let said = scene.play(topic_id).await;
        std::fs::write(file("rights/apache-kafka.txt"), said).expect("the file can be written");
        return;
    }
    let Some(files) = Files::new(TEST) else { return };
    let plain = [("broker.kafka.protocol", "SASL_PLAINTEXT")];
    let Some(secure) = SecureServer::start_with(TEST, files, &plain) else { return };
    let mut add = secure.command(ADMIN, ADMIN_PASSWORD, &["user", "add", "alice"]);
    thalweg_testkit::finish(&mut add, PASSWORD.as_bytes()).expect_success();
    let mut scene = Scene::open(&secure.server.kafka().to_string()).await;

    // S3: the topics, the group and the transactional id are not there yet.
    let before = scene.refusals_by_name().await;
    let topic_id = scene.furnish().await;
    assert_eq!(scene.refusals_by_name().await, before);

    compare(&scene.play(topic_id).await, "rights/apache-kafka.txt", "rights/ours.txt");
}

#[test]
fn every_served_call_is_tried() {
    use ApiKey::{
        ApiVersions, DescribeCluster, ListGroups, ListTransactions, SaslAuthenticate, SaslHandshake,
    };
    // These need no right. `partly` shows what they leave out.
    let open = [
        ApiVersions,
        SaslHandshake,
        SaslAuthenticate,
        DescribeCluster,
        ListGroups,
        ListTransactions,
    ];
    let tried = calls::all(Uuid::ZERO).into_iter().map(|call| call.request.api_key());
    assert_eq!(tried.chain(open).collect::<BTreeSet<_>>(), ApiKey::ALL.iter().copied().collect());
}

fn apache_kafka() -> ApacheKafka {
    let users = format!(
        "org.apache.kafka.common.security.plain.PlainLoginModule required username=\"{ADMIN}\" \
         password=\"{ADMIN_PASSWORD}\" user_{ADMIN}=\"{ADMIN_PASSWORD}\" user_alice=\"{PASSWORD}\";"
    );
    let settings = [
        ("listener.security.protocol.map", "PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT"),
        ("inter.broker.listener.name", "PLAINTEXT"),
        ("sasl.enabled.mechanisms", "PLAIN"),
        ("sasl.mechanism.inter.broker.protocol", "PLAIN"),
        ("listener.name.plaintext.plain.sasl.jaas.config", &users),
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("super.users", "User:admin;User:ANONYMOUS"),
    ];
    ApacheKafka::start(TEST, &settings).expect("Apache Kafka is installed")
}

impl Scene {
    async fn open(address: &str) -> Self {
        let log_in = async |user, password| {
            let mut connection = Connection::open(address, "likeness").await.unwrap();
            connection.log_in(user, password).await.unwrap();
            connection
        };
        let rules = Rules::new(log_in(ADMIN, ADMIN_PASSWORD).await, "alice");
        Self { talk: Talk::new(address.to_owned()), alice: log_in("alice", PASSWORD).await, rules }
    }

    async fn play(mut self, topic_id: Uuid) -> String {
        self.talk.name(&topic_id.to_string(), "topic");
        self.partly(topic_id).await;
        let calls = calls::all(topic_id);
        self.talk.scene("without rights");
        self.rules.set(&[], &[]).await;
        for call in &calls {
            self.try_call(call, "nothing", false).await;
        }
        self.talk.scene("with rights");
        // Calls that need the same rights share the changes of rules.
        for alike in calls.chunk_by(|one, other| one.needs == other.needs) {
            for trial in Trial::all(&alike[0].needs) {
                self.rules.set(&trial.allowed, &trial.denied).await;
                for call in alike {
                    self.try_call(call, &trial.name, trial.is_enough).await;
                }
            }
        }
        self.talk.into_text()
    }

    /// Writes down a refusal; of an allowed call, only that it was not refused.
    async fn try_call(&mut self, call: &Call, rights: &str, is_enough: bool) {
        let response = self.ask(call).await;
        let what = format!("{:?} v{}{}, {rights}", response.api_key(), call.version, call.variant);
        let shown = shown(response);
        let is_refused = [29, 30, 31, 53].iter().any(|code| {
            [',', ' '].iter().any(|end| shown.contains(&format!("error_code: {code}{end}")))
        });
        assert_eq!(is_refused, !is_enough, "{what}: {shown}");
        self.talk.write(format!("{what}: {}", if is_refused { &shown } else { "allowed" }));
    }

    async fn ask(&mut self, call: &Call) -> Response {
        let response = self.alice.ask(call.version, call.request.clone()).await;
        response.unwrap_or_else(|error| panic!("{:?}: {error}", call.request))
    }

    /// An id cannot be guessed, and only a topic that exists has one.
    async fn refusals_by_name(&mut self) -> Vec<(ApiKey, Bytes)> {
        let mut refusals = Vec::new();
        for call in calls::all(Uuid::ZERO).iter().filter(|call| call.variant != calls::BY_ID) {
            let mut writer = Writer::new();
            self.ask(call).await.encode(call.version, &mut writer).unwrap();
            refusals.push((call.request.api_key(), writer.finish().to_bytes()));
        }
        refusals
    }
}

/// Without what only describes the server, and without messages: ours has one wherever there is room.
fn shown(response: Response) -> String {
    let mut text = match response {
        Response::Metadata(response) => format!("{:?}", response.topics),
        response => {
            let text = format!("{response:?}");
            text.split_once(' ').unwrap().1.trim_end_matches(')').replace("\\\"", "'")
        }
    };
    while let Some(start) = text.find("error_message: ") {
        let rest = &text[start..];
        let length = match rest.strip_prefix("error_message: None") {
            Some(after) => rest.len() - after.len(),
            None => rest.find("\")").unwrap() + 2,
        };
        text.replace_range(start - ", ".len()..start + length, "");
    }
    text
}
