//! A secured server with two users who have the same role. One of them is denied everything whose name begins with `secret`.

use std::process::Command;

use serde_json::Value;
use tempfile::TempDir;
use thalweg_proto::mirror::v1::mirror_client::MirrorClient;
use thalweg_proto::mirror::v1::{CreateMirrorsRequest, NewMirror, Source};
use thalweg_proto::producer::v1 as producer;
use thalweg_proto::producer::v1::producer_client::ProducerClient;
use thalweg_testkit::secure::basic;
use thalweg_testkit::{Server, finish};
use tokio::runtime::Runtime;
use tonic::transport::Channel;
use tonic::{Request, Status};

use crate::shell::{Shell, assert_says};

pub(super) const SEEING: &str = "seeing";
pub(super) const BLIND: &str = "blind";
pub(super) const ADMIN: &str = "admin";
/// Of all three users.
const PASSWORD: &str = "a test password";

pub(super) struct Stage {
    pub(super) server: Server,
    shell: Shell,
    folder: TempDir,
}

pub(super) fn by<T>(user: &str, message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert("authorization", basic(user, PASSWORD).parse().expect("ASCII"));
    request
}

impl Stage {
    /// A source for a mirror. It has only the admin.
    pub(super) fn with_kafka_login() -> Option<Self> {
        Self::with_settings(&[
            ("gateway.kafka.protocol", "SASL_PLAINTEXT"),
            ("broker.kafka.protocol", "SASL_PLAINTEXT"),
        ])
    }

    fn with_settings(settings: &[(&str, &str)]) -> Option<Self> {
        let folder = TempDir::new().expect("a folder");
        let (server, shell, _) = Shell::with_admin(folder.path(), settings)?;
        Some(Self { server, shell, folder })
    }

    /// It has the users, and no topic.
    pub(super) fn empty() -> Option<Self> {
        let stage = Self::with_settings(&[])?;
        let password = stage.path("password");
        for line in [
            &format!("user add {SEEING} --new-password-file {password}"),
            &format!("user add {BLIND} --new-password-file {password}"),
            &format!("role add staff {SEEING} {BLIND}"),
            &format!(
                "acl deny {BLIND} all --topic secret --group secret --transactional-id secret --prefix"
            ),
        ] {
            stage.admin(line);
        }
        Some(stage)
    }

    pub(super) fn start() -> Option<Self> {
        let stage = Self::empty()?;
        let records = stage.write("records", "ann=private\nbob=2");
        let schema = stage.write("schema", r#""string""#);
        for line in [
            "topic create open -p 1 -c cleanup.policy=compact -c remote.storage.enable=true",
            "topic create secret -p 1 -c cleanup.policy=compact",
            "topic create grown -p 1",
            "topic create secret-old -p 1",
            "topic delete secret-old",
            &format!("produce open -K = --file {records}"),
            &format!("produce secret -K = --file {records}"),
            "group reset billing --to latest --topic open --topic secret",
            "group reset secret-readers --to earliest --topic open",
            "config set group secret-readers thalweg.read.added.partitions=true",
            "queue create workers --topic open --topic secret",
            &format!("schema add secret-value {schema} --type avro"),
            "schema level secret-value --set full",
        ] {
            stage.admin(line);
        }
        stage.begin_transaction("secret-tx", &[]);
        Some(stage)
    }

    /// Gives the role these permissions meanwhile.
    pub(super) fn with<T>(&self, grants: &[&str], work: impl FnOnce() -> T) {
        grants.iter().for_each(|grant| self.change("allow", grant));
        work();
        grants.iter().for_each(|grant| self.change("remove", grant));
    }

    pub(super) fn without(&self, grant: &str, work: impl FnOnce()) {
        self.change("remove", grant);
        work();
        self.change("allow", grant);
    }

    /// The command succeeds for both users, and tells only the blind one of this gap.
    #[track_caller]
    pub(super) fn tells(&self, line: &str, gap: &str) {
        self.whole(line);
        assert_says(&self.run(BLIND, line, 0), gap);
    }

    #[track_caller]
    pub(super) fn refuses(&self, line: &str, gap: &str) {
        let said = self.run(BLIND, line, 1);
        assert_says(&said, "nothing was");
        assert_says(&said, gap);
    }

    /// The command succeeds for the user who sees everything, and speaks of no gap.
    #[track_caller]
    pub(super) fn whole(&self, line: &str) -> String {
        let said = self.run(SEEING, line, 0);
        assert!(!said.contains("permissions") && !said.contains("may not"), "{line}: {said}");
        said
    }

    /// Both outputs. Those of the blind user must have no hidden name.
    #[track_caller]
    pub(super) fn run(&self, user: &str, line: &str, code: i32) -> String {
        let said = self.any_name(user, line, code);
        assert!(user != BLIND || !said.contains("secret"), "{line}: {said}");
        said
    }

    /// For a command in which the blind user names a hidden topic.
    #[track_caller]
    pub(super) fn any_name(&self, user: &str, line: &str, code: i32) -> String {
        self.shell.fails(&self.line(user, line), code)
    }

    /// Standard output.
    pub(super) fn output(&self, user: &str, line: &str) -> String {
        self.shell.ok(&self.line(user, line))
    }

    /// Its findings. Its exit code depends on this machine's free disk space.
    pub(super) fn doctor(&self, user: &str) -> String {
        String::from_utf8(finish(&mut self.command(user, "doctor"), b"").stdout).expect("text")
    }

    pub(super) fn command(&self, user: &str, line: &str) -> Command {
        self.shell.command(&self.line(user, line))
    }

    /// A mirror topic that no copier fills.
    pub(super) fn create_mirror(&self, name: &str) {
        self.call(async |channel| {
            let topics = vec![NewMirror {
                name: name.to_owned(),
                partition_count: 1,
                source: Some(Source { cluster_id: "another".to_owned(), ..Default::default() }),
                ..Default::default()
            }];
            let request = by(ADMIN, CreateMirrorsRequest { topics });
            MirrorClient::new(channel).create_mirrors(request).await
        });
    }

    pub(super) fn admin(&self, line: &str) -> String {
        self.output(ADMIN, line)
    }

    pub(super) fn admin_json(&self, line: &str) -> Value {
        self.shell.json(&self.line(ADMIN, line))
    }

    /// Returns the path.
    pub(super) fn write(&self, name: &str, text: &str) -> String {
        std::fs::write(self.path(name), text).expect("the folder is ours");
        self.path(name)
    }

    pub(super) fn call<T>(&self, calls: impl AsyncFnOnce(Channel) -> Result<T, Status>) -> T {
        let channel = || thalweg_rpc::channel(&self.shell.0.to_string()).expect("an address");
        let runtime = Runtime::new().expect("a runtime");
        runtime.block_on(async { calls(channel()).await }).expect("an answer")
    }

    /// Leaves it open, with a record in each topic.
    pub(super) fn begin_transaction(&self, id: &str, topics: &[&str]) {
        self.call(async |channel| {
            let mut client = ProducerClient::new(channel);
            let request = producer::InitProducerRequest {
                transactional_id: id.to_owned(),
                transaction_timeout_ms: 600_000,
                ..Default::default()
            };
            let given = client.init_producer(by(ADMIN, request)).await?.into_inner();
            for topic in topics {
                let (key, value) = (Some("eve".into()), Some("pending".into()));
                let records = vec![producer::Record { key, value, ..Default::default() }];
                let request = producer::ProduceRequest {
                    topic: (*topic).to_owned(),
                    partition: Some(0),
                    producer: Some(producer::ProducerSequence {
                        producer_id: given.producer_id,
                        producer_epoch: given.producer_epoch,
                        base_sequence: 0,
                        transactional_id: id.to_owned(),
                    }),
                    payload: Some(producer::produce_request::Payload::Records(producer::Records {
                        records,
                    })),
                    ..Default::default()
                };
                client.produce(by(ADMIN, request)).await?;
            }
            Ok(())
        });
    }

    /// Logs in to the console, and returns the file of the cookies.
    pub(super) fn log_in(&self, user: &str) -> String {
        let cookies = self.path(&format!("cookies-of-{user}"));
        let form = self.page(&cookies, "/login");
        self.submit(&cookies, &form, "/login", &[("user", user), ("password", PASSWORD)]);
        cookies
    }

    /// Posts the fields with the token of the page `form` and what its preview hands on, and returns the answer, whatever its status.
    pub(super) fn submit(
        &self,
        cookies: &str,
        form: &str,
        path: &str,
        fields: &[(&str, &str)],
    ) -> String {
        let hidden = ["token", "pass", "basis", "offsets"].into_iter().filter_map(|name| {
            let (_, rest) = form.split_once(&format!(r#"name="{name}" value=""#))?;
            Some((name, rest.split('"').next()?))
        });
        let mut curl = self.curl(cookies, path);
        for (name, value) in fields.iter().copied().chain(hidden) {
            curl.args(["--data-urlencode", &format!("{name}={value}")]);
        }
        finish(curl.args(["--header", "sec-fetch-site: same-origin"]), b"").expect_success()
    }

    pub(super) fn page(&self, cookies: &str, path: &str) -> String {
        finish(self.curl(cookies, path).arg("--fail"), b"").expect_success()
    }

    fn curl(&self, cookies: &str, path: &str) -> Command {
        let mut curl = Command::new("curl");
        curl.args(["--silent", "--show-error", "--noproxy", "*"]);
        curl.args(["--cookie", cookies, "--cookie-jar", cookies]);
        curl.arg(format!("http://{}{path}", self.server.http()));
        curl
    }

    fn change(&self, verb: &str, grant: &str) {
        self.admin(&format!("acl {verb} Role:staff {grant}"));
    }

    fn line(&self, user: &str, line: &str) -> String {
        format!("{line} --user {user} --password-file {}", self.path("password"))
    }

    pub(super) fn path(&self, name: &str) -> String {
        self.folder.path().join(name).display().to_string()
    }
}
