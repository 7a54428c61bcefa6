//! A system with a TLS listener beside its plain one. Thalweg also gets an administrator, who switches authorisation.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;
use std::time::Duration;

use super::process::{START_SECONDS_MAX, free_addresses};
use super::{Running, Server, Site, System};
use crate::error::Error;
use crate::kafka::Tls;
use crate::{Place, Protocol};

const ADMINISTRATOR: &str = "bench";
/// The server listens on loopback only, for minutes.
const PASSWORD: &str = "only-for-measuring";

const PAUSE: Duration = Duration::from_millis(50);

/// Killed when dropped.
pub(crate) struct Secured {
    pub(crate) running: Running,
    pub(crate) tls_address: SocketAddr,
    pub(crate) tls: Tls,
    /// `None` for Apache Kafka.
    program: Option<PathBuf>,
    secrets: PathBuf,
}

impl Secured {
    /// On an empty directory, with new certificates. Authorisation is off.
    pub(crate) fn start(site: &Site, system: &System) -> Result<Self, Error> {
        site.renew_data()?;
        let secrets = make_secrets(site)?;
        let [kafka, second, http, tls_address] = free_addresses()?;
        let addresses = [kafka, second, http];
        let (settings, program) = match &system.server {
            Server::Thalweg { program, .. } => {
                (thalweg_settings(&secrets, tls_address), Some(program.clone()))
            }
            Server::Kafka { .. } => (kafka_settings(&secrets, addresses, tls_address), None),
        };
        let running = Running::start_on(site, system, addresses, &settings)?;
        let tls = Tls::trusting(&secrets.join("ca.pem").to_string_lossy())?;
        let secured = Self { running, tls_address, tls, program, secrets };
        if secured.has_authorization() {
            secured.prepare_rules()?;
        }
        Ok(secured)
    }

    pub(crate) fn has_authorization(&self) -> bool {
        self.program.is_some()
    }

    /// While it is on, a rule allows anonymous clients to use every topic.
    pub(crate) fn set_authorization(&self, is_on: bool) -> Result<(), Error> {
        self.administer(&["acl", "mode", if is_on { "on" } else { "off" }])
    }

    /// The topic's first partition, over one TLS connection.
    pub(crate) fn tls_place(&self, topic: &str) -> Place {
        let (address, tls) = (Some(self.tls_address), Some(self.tls.clone()));
        Place { address, tls, ..self.running.place(topic) }
    }

    fn prepare_rules(&self) -> Result<(), Error> {
        let rule = ["acl", "allow", "User:ANONYMOUS", "All", "--topic", "*"];
        while let Err(error) = self.administer(&rule) {
            if self.running.started.elapsed().as_secs() >= START_SECONDS_MAX {
                return Err(error);
            }
            thread::sleep(PAUSE);
        }
        self.set_authorization(false)
    }

    fn administer(&self, arguments: &[&str]) -> Result<(), Error> {
        let mut command =
            Command::new(self.program.as_ref().expect("only Thalweg is administered"));
        command.env("THALWEG_BOOTSTRAP", self.running.address(Protocol::Grpc).to_string());
        command.env("THALWEG_USER", ADMINISTRATOR);
        command.env("THALWEG_PASSWORD_FILE", self.secrets.join("bench.password"));
        run(command, arguments)
    }
}

/// Both systems get the same kind of certificate, from `thalweg security init`.
fn make_secrets(site: &Site) -> Result<PathBuf, Error> {
    let secrets = site.file("secrets");
    if secrets.exists() {
        fs::remove_dir_all(&secrets)?;
    }
    let init = ["security", "init", &secrets.to_string_lossy(), "--host", "127.0.0.1"];
    run(Command::new(&site.thalweg), &init)?;
    let read = |name| fs::read_to_string(secrets.join(name));
    fs::write(secrets.join("keystore.pem"), read("server.key")? + &read("server.pem")?)?;
    fs::write(secrets.join("bench.password"), PASSWORD)?;
    fs::write(secrets.join("bench.user"), format!("{ADMINISTRATOR}:{PASSWORD}"))?;
    Ok(secrets)
}

fn thalweg_settings(secrets: &Path, tls_address: SocketAddr) -> Vec<(&'static str, String)> {
    let file = |name| secrets.join(name).display().to_string();
    vec![
        ("broker.kafka.listeners", format!("tls=SSL://{tls_address}")),
        ("gateway.grpc.protocol", "SASL_PLAINTEXT".to_owned()),
        ("tls.certificate_file", file("server.pem")),
        ("tls.key_file", file("server.key")),
        ("security.first_user", format!("file:{}", file("bench.user"))),
    ]
}

fn kafka_settings(
    secrets: &Path,
    [broker, controller, _]: [SocketAddr; 3],
    tls_address: SocketAddr,
) -> Vec<(&'static str, String)> {
    let for_clients = format!("PLAINTEXT://{broker},SSL://{tls_address}");
    vec![
        ("listeners", format!("{for_clients},CONTROLLER://{controller}")),
        ("advertised.listeners", for_clients),
        (
            "listener.security.protocol.map",
            "PLAINTEXT:PLAINTEXT,SSL:SSL,CONTROLLER:PLAINTEXT".into(),
        ),
        ("ssl.keystore.type", "PEM".to_owned()),
        ("ssl.keystore.location", secrets.join("keystore.pem").display().to_string()),
    ]
}

fn run(mut command: Command, arguments: &[&str]) -> Result<(), Error> {
    let output = command.args(arguments).output()?;
    if output.status.success() {
        return Ok(());
    }
    Err(Error::Command(arguments.join(" "), String::from_utf8_lossy(&output.stderr).into_owned()))
}
