//! A server as it runs on an open network: SASL_SSL for Kafka and gRPC, a first user, and so authorisation on.

mod issuer;
mod rules;

use std::net::SocketAddr;
use std::process::Command;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use tempfile::TempDir;
use thalweg_auth::scram::{ITERATIONS_DEFAULT, salted_password};
use thalweg_kafka::messages::alter_user_scram_credentials::ScramCredentialUpsertion;
use thalweg_kafka::messages::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse,
};
use thalweg_tls::{Application, ClientFiles, Connector};
use thalweg_types::ScramMechanism;
use tokio::net::TcpStream;
use tonic::transport::Channel;

pub use issuer::Issuer;
pub use rules::{Rules, Trial};

use crate::node::program;
use crate::wire::Connection;
use crate::{Server, finish, kcat, skip};

/// The first user, who has the role `admin`.
pub const ADMIN: &str = "admin";
pub const ADMIN_PASSWORD: &str = "planted-admin-password";

/// What `thalweg security init` made for 127.0.0.1 and the client `alice`, and the first user's file.
#[derive(Debug)]
pub struct Files(TempDir);

/// A standalone server with [`Files::settings`].
#[derive(Debug)]
pub struct SecureServer {
    pub server: Server,
    pub files: Files,
}

/// The value of an `authorization` header.
pub fn basic(user: &str, password: &str) -> String {
    format!("Basic {}", STANDARD.encode(format!("{user}:{password}")))
}

impl Files {
    /// `None`, with a recorded skip of `test`, when the program was not built.
    pub fn new(test: &str) -> Option<Self> {
        let Some(program) = program() else {
            skip(test, "no thalweg program: cargo build -p thalweg, or set THALWEG_BIN");
            return None;
        };
        let files = Self(TempDir::new().expect("a folder"));
        let mut init = Command::new(program);
        init.args(["security", "init", &files.path(""), "--host=127.0.0.1", "--client=alice"]);
        finish(&mut init, b"").expect_success();
        files.write("first", &format!("{ADMIN}:{ADMIN_PASSWORD}\n"));
        Some(files)
    }

    pub fn path(&self, name: &str) -> String {
        self.0.path().join("secrets").join(name).display().to_string()
    }

    /// Adds or replaces a file, and returns its path.
    pub fn write(&self, name: &str, text: &str) -> String {
        std::fs::write(self.path(name), text).expect("the folder is ours");
        self.path(name)
    }

    /// For any service. Client certificates are optional.
    pub fn settings(&self) -> Vec<(&'static str, String)> {
        let protocols = [
            "broker.kafka.protocol",
            "coordinator.kafka.protocol",
            "gateway.kafka.protocol",
            "gateway.grpc.protocol",
        ];
        let others = [
            ("tls.certificate_file", self.path("server.pem")),
            ("tls.key_file", self.path("server.key")),
            ("tls.client_ca_file", self.path("ca.pem")),
            ("security.first_user", format!("file:{}", self.path("first"))),
            ("broker.offsets_topic_partitions", "1".to_owned()),
            ("broker.transactions_topic_partitions", "1".to_owned()),
            ("coordinator.groups.initial_rebalance_delay_ms", "0".to_owned()),
        ];
        protocols.map(|key| (key, "SASL_SSL".to_owned())).into_iter().chain(others).collect()
    }

    /// Trusts the server, and shows no certificate.
    pub fn connector(&self, application: Application) -> Connector {
        let roots = Some(self.path("ca.pem").into());
        Connector::load(&ClientFiles { roots, certificate_and_key: None }, application)
            .expect("a root")
    }

    /// A Kafka connection over TLS that has not logged in.
    pub async fn connect(&self, kafka: SocketAddr) -> Connection {
        let socket = TcpStream::connect(kafka).await.expect("it listens");
        socket.set_nodelay(true).expect("a TCP socket");
        let stream = self.connector(Application::Kafka).connect("127.0.0.1", socket).await;
        Connection::over(stream.expect("a TLS handshake"), "test")
    }

    /// A gRPC channel over TLS. Each call needs an `authorization` header, such as [`basic`].
    pub fn channel(&self, grpc: SocketAddr) -> Channel {
        thalweg_rpc::channel_tls(&grpc.to_string(), self.connector(Application::Grpc))
            .expect("an address")
    }

    /// kcat over TLS, with SCRAM-SHA-256 unless a later `-X sasl.mechanism` says otherwise.
    pub fn kcat(
        &self,
        kafka: SocketAddr,
        test: &str,
        user: &str,
        password: &str,
    ) -> Option<Command> {
        let mut command = kcat(kafka, test)?;
        for setting in [
            "security.protocol=SASL_SSL",
            "sasl.mechanism=SCRAM-SHA-256",
            &format!("ssl.ca.location={}", self.path("ca.pem")),
            &format!("sasl.username={user}"),
            &format!("sasl.password={password}"),
        ] {
            command.args(["-X", setting]);
        }
        Some(command)
    }
}

impl SecureServer {
    /// `None`, with a recorded skip of `test`, when the program was not built.
    pub fn start(test: &str) -> Option<Self> {
        Self::start_with(test, Files::new(test)?, &[])
    }

    /// `more` overrides the settings of `files`.
    pub fn start_with(test: &str, files: Files, more: &[(&str, &str)]) -> Option<Self> {
        let own = files.settings();
        let own = own.iter().map(|(key, value)| (*key, value.as_str()));
        let settings: Vec<_> = own.chain(more.iter().copied()).collect();
        Some(Self { server: Server::start_with(test, &settings)?, files })
    }

    /// A Kafka connection that has logged in.
    ///
    /// # Panics
    /// When the login is refused.
    pub async fn log_in(&self, user: &str, password: &str) -> Connection {
        let mut connection = self.files.connect(self.server.kafka()).await;
        connection.log_in(user, password).await.expect("the login succeeds");
        connection
    }

    /// Adds a user or changes its password, for SCRAM-SHA-256 and so for PLAIN and `Basic`. It has no rights yet.
    pub async fn set_password(&self, user: &str, password: &str) {
        let (mechanism, salt) = (ScramMechanism::Sha256, format!("the salt of {user}"));
        let salted = salted_password(mechanism, password, salt.as_bytes(), ITERATIONS_DEFAULT);
        let upsertions = vec![ScramCredentialUpsertion {
            name: user.to_owned().into(),
            mechanism: mechanism.code(),
            iterations: ITERATIONS_DEFAULT.cast_signed(),
            salt: salt.into(),
            salted_password: salted.to_vec().into(),
        }];
        let request = AlterUserScramCredentialsRequest { upsertions, ..Default::default() };
        let answer: AlterUserScramCredentialsResponse =
            self.log_in(ADMIN, ADMIN_PASSWORD).await.call(0, request).await.expect("an answer");
        assert!(answer.results.iter().all(|result| result.error_code == 0), "{answer:?}");
    }

    /// A client command of the program, logged in as `user`.
    pub fn command(&self, user: &str, password: &str, arguments: &[&str]) -> Command {
        let mut command = self.server.command(arguments);
        command
            .env("THALWEG_BOOTSTRAP", format!("https://{}", self.server.grpc()))
            .env("THALWEG_CA", self.files.path("ca.pem"))
            .env("THALWEG_USER", user)
            .env(
                "THALWEG_PASSWORD_FILE",
                self.files.write(&format!("password-of-{user}"), password),
            );
        command
    }
}
