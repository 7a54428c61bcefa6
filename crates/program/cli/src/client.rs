//! The connection to a cluster, and the mapping from a command's outcome to an exit code.

use std::collections::BTreeMap;
use std::process::ExitCode;
use std::time::Duration;

use thalweg_proto::admin::v1 as admin;
use thalweg_rpc::Clients;
use thalweg_tls::{Application, ClientFiles, Connector};
use thalweg_types::ErrorCode;
use tokio::runtime;

use crate::arguments::values::Bootstrap;
use crate::pipes;

mod credentials;
mod failure;
pub(crate) mod link;
mod permissions;
pub(crate) mod resume;
pub(crate) mod wrong_port;

pub(crate) use credentials::Channel;
pub(crate) use failure::Failure;

/// How long a new topic may be without leaders before a command gives up on it.
pub(crate) const LEADER_WAIT: Duration = Duration::from_secs(10);
const LEADER_POLL: Duration = Duration::from_millis(50);

/// Runs a command to its end and turns the outcome into an exit code.
pub(crate) fn run(command: impl Future<Output = Result<(), Failure>>) -> ExitCode {
    let outcome =
        runtime::Builder::new_multi_thread().enable_all().build().map_err(Failure::from).and_then(
            |runtime| {
                let outcome = runtime.block_on(command);
                // A reader may sit in a read of standard input that never returns.
                runtime.shutdown_background();
                outcome
            },
        );
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(Failure::Told) => ExitCode::FAILURE,
        Err(failure) => report(&wrong_port::explain(failure)),
    }
}

/// Writes the failure to standard error, and returns the exit code for it.
pub(crate) fn report(failure: &Failure) -> ExitCode {
    // A message may contain a name that another client has chosen.
    eprintln!(
        "thalweg: {}",
        thalweg_notation::hidden::escaped(&failure.to_string(), &['\n', '\t'])
    );
    ExitCode::from(failure.exit_code())
}

/// Runs a command that only prints, possibly without end. It writes to `io::stdout()`, and is done when the reader closes the pipe.
pub(crate) async fn while_read(
    command: impl Future<Output = Result<(), Failure>>,
) -> Result<(), Failure> {
    match command.await {
        Err(Failure::Io(error)) if pipes::is_closed(&error) => Ok(()),
        outcome => outcome,
    }
}

/// Names the coordinators whose `things` are missing from a list, and fails if there are any.
pub(crate) fn all_coordinators_listed(
    things: &str,
    unreached: &[admin::UnreachedCoordinator],
) -> Result<(), Failure> {
    for missing in unreached {
        let error = missing.error.clone().map(thalweg_rpc::Error::from_detail);
        let error = error.map(|error| error.to_string()).unwrap_or_default();
        eprintln!("thalweg: cannot list the {things} of coordinator {}: {error}", missing.node_id);
    }
    match unreached.len() {
        0 => Ok(()),
        count => Err(Failure::Incomplete(format!("{count} coordinators did not respond"))),
    }
}

/// The system as a client sees it.
#[derive(Debug, Clone, derive_more::Deref)]
pub(crate) struct Server {
    pub(crate) uri: String,
    #[deref]
    clients: Clients<Channel>,
    is_anonymous: bool,
}

impl Server {
    /// Opens no connection yet; the first call does.
    pub(crate) fn at(bootstrap: &Bootstrap) -> Result<Self, Failure> {
        let Bootstrap { uri, files, login } = bootstrap;
        let channel = match uri.strip_prefix("http://") {
            Some(_) if *files == ClientFiles::default() => thalweg_rpc::channel(uri),
            // Certificates show that the user wants TLS, so nothing is sent in cleartext.
            Some(address) => {
                return Err(Failure::Usage(format!(
                    "--ca and --cert need TLS; use --bootstrap https://{address}"
                )));
            }
            None => {
                let tls = Connector::load(files, Application::Grpc);
                thalweg_rpc::channel_tls(
                    uri,
                    tls.map_err(|error| Failure::Usage(error.to_string()))?,
                )
            }
        };
        let channel = channel.map_err(|error| Failure::Usage(error.to_string()))?;
        let clients = Clients(Channel::new(channel, login.as_ref())?);
        Ok(Self {
            uri: uri.clone(),
            clients,
            is_anonymous: login.is_none() && files.certificate_and_key.is_none(),
        })
    }

    pub(crate) fn channel(&self) -> Channel {
        self.clients.0.clone()
    }

    /// The failure of a call, with the address that it went to.
    pub(crate) fn failed(&self, status: tonic::Status) -> Failure {
        match Failure::from_status(&self.uri, status) {
            Failure::Refused { what, mut error }
                if self.is_anonymous && error.code == ErrorCode::SaslAuthenticationFailed =>
            {
                error.message.push_str("; authenticate with --user, --token-file or --profile");
                Failure::Refused { what, error }
            }
            failure => failure,
        }
    }

    /// Whether a stream has ended only because its token has expired, and `thalweg login` has a newer one.
    pub(crate) fn has_renewed(&self, code: ErrorCode) -> bool {
        code == ErrorCode::SaslAuthenticationFailed && self.clients.0.is_renewed()
    }

    /// Whether another stream may go on where this one has ended.
    pub(crate) fn may_resume(&self, status: &tonic::Status) -> bool {
        resume::is_broken(status) || self.has_renewed(thalweg_rpc::Error::from(status.clone()).code)
    }

    /// Opens a command's first stream. A refusal that will pass is waited out, but a server that cannot be reached is reported at once.
    pub(crate) async fn first_stream<T, F: Future<Output = tonic::Result<T>>>(
        &self,
        open: impl Fn() -> F,
    ) -> Result<T, Failure> {
        let opened = match open().await {
            Err(status) if !status.details().is_empty() && self.may_resume(&status) => {
                resume::repeated(open).await
            }
            opened => opened,
        };
        opened.map_err(|status| self.failed(status))
    }

    pub(crate) fn answer<T>(
        &self,
        result: tonic::Result<tonic::Response<T>>,
    ) -> Result<T, Failure> {
        result.map(tonic::Response::into_inner).map_err(|status| self.failed(status))
    }

    /// The log directory of every live broker, with the size of each replica.
    pub(crate) async fn storage(&self) -> Result<Vec<admin::BrokerStorage>, Failure> {
        let request = admin::DescribeStorageRequest { node_ids: Vec::new(), sizes: true };
        Ok(self.answer(self.admin().describe_storage(request).await)?.brokers)
    }

    /// Bytes of the largest replica, by topic and partition.
    pub(crate) async fn partition_sizes(&self) -> Result<BTreeMap<(String, i32), u64>, Failure> {
        let mut sizes = BTreeMap::new();
        for size in self.storage().await?.into_iter().flat_map(|broker| broker.replicas) {
            let name = size.partition.unwrap_or_default();
            let largest = sizes.entry((name.topic, name.partition)).or_default();
            *largest = size.size_bytes.max(*largest);
        }
        Ok(sizes)
    }

    /// Partitions, replicas and configs of one topic.
    pub(crate) async fn describe_topic(
        &self,
        name: &str,
    ) -> Result<admin::TopicDescription, Failure> {
        let request =
            admin::DescribeTopicsRequest { names: vec![name.to_owned()], topic_ids: Vec::new() };
        let response = self.answer(self.admin().describe_topics(request).await)?;
        match response.topics.into_iter().next() {
            Some(admin::TopicDescription { error: Some(error), .. }) => {
                Err(Failure::refused(format!("topic {name}"), error))
            }
            Some(topic) => Ok(topic),
            None => Err(Failure::Protocol(format!("no result for topic {name}"))),
        }
    }

    /// Describes a topic once every partition has a leader: right after its creation it takes a moment.
    pub(crate) async fn describe_led_topic(
        &self,
        name: &str,
    ) -> Result<admin::TopicDescription, Failure> {
        let waiting_since = tokio::time::Instant::now();
        loop {
            let topic = self.describe_topic(name).await?;
            let led = topic.partitions.iter().all(|partition| partition.leader >= 0);
            if led || waiting_since.elapsed() > LEADER_WAIT {
                return Ok(topic);
            }
            tokio::time::sleep(LEADER_POLL).await;
        }
    }
}
