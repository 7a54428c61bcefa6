//! Why a client command ended early, in words for the person who typed it.

use std::error::Error as _;
use std::io;
use std::time::Duration;

use thalweg_proto::common::v1::ErrorDetail;
use thalweg_rpc::Error;
use thalweg_tls::ConnectError;
use thalweg_types::ErrorCode;

/// Ends a command. The text is the whole message.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Failure {
    /// The server could not be reached.
    #[error("cannot reach {uri}: {reason}")]
    Unreachable { uri: String, reason: String },
    /// A call, or the part of it that `what` names, was refused.
    #[error("{}{error}", if what.is_empty() { String::new() } else { format!("{what}: ") })]
    Refused { what: String, error: Error },
    /// The Rust client failed at `what`, or at the whole command.
    #[error("{}{error}", if what.is_empty() { String::new() } else { format!("{what}: ") })]
    Client { what: String, error: Box<thalweg_client::Error> },
    /// Some parts of a call were refused. Each refusal has already been printed.
    #[error("{failed} of {asked} failed")]
    Partly { failed: usize, asked: usize },
    /// The one thing that was asked for has failed, and standard error has the reason already.
    #[error("")]
    Told,
    /// Records were sent again and again and never acknowledged.
    #[error(
        "{records} records were not acknowledged within {} s, and some of them may be stored; the last error: {last}",
        time_max.as_secs_f64()
    )]
    Undelivered { records: u64, time_max: Duration, last: String },
    /// A check found a problem, which has already been printed.
    #[error("{0}")]
    Found(String),
    /// `apply --exit-code` has printed a plan with steps.
    #[error("the cluster has drifted: the plan is not empty")]
    Drift,
    #[error("stopped by SIGHUP")]
    Hangup,
    /// The awaited event did not happen in time. It may still happen.
    #[error("{0}")]
    TimedOut(String),
    /// The server answered something that makes no sense.
    #[error("unexpected response: {0}")]
    Protocol(String),
    /// The command ended before its work was done.
    #[error("{0}")]
    Incomplete(String),
    /// Stored records that cannot be read.
    #[error("{0}")]
    Records(String),
    #[error("{path}: {source}")]
    File { path: String, source: io::Error },
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The arguments do not match the actual state.
    #[error("{0}")]
    Usage(String),
}

impl Failure {
    pub(crate) fn refused(what: impl Into<String>, detail: ErrorDetail) -> Self {
        Self::Refused { what: what.into(), error: Error::from_detail(detail) }
    }

    pub(crate) fn of_client(what: String, error: thalweg_client::Error) -> Self {
        match error.operation {
            thalweg_client::Operation::Configure => Self::Usage(error.message().to_owned()),
            _ => Self::Client { what, error: Box::new(error) },
        }
    }

    pub(crate) fn from_status(uri: &str, status: tonic::Status) -> Self {
        match connection_reason(&status) {
            Some(reason) => Self::Unreachable { uri: uri.to_owned(), reason },
            None => Self::Refused { what: String::new(), error: Error::from(status) },
        }
    }

    /// Whether the server refused with this code.
    pub(crate) fn is(&self, code: ErrorCode) -> bool {
        matches!(self, Self::Refused { error, .. } if error.code == code)
    }

    pub(crate) fn exit_code(&self) -> u8 {
        match self {
            Self::Usage(_) => 2,
            Self::Drift => 3,
            Self::Hangup => thalweg_node::signals::HANGUP_EXIT_CODE,
            _ => 1,
        }
    }
}

impl From<thalweg_client::Error> for Failure {
    fn from(error: thalweg_client::Error) -> Self {
        Self::of_client(String::new(), error)
    }
}

/// The innermost cause, if the call never got to a server or lost it.
fn connection_reason(status: &tonic::Status) -> Option<String> {
    let transport = status.source()?;
    transport.downcast_ref::<tonic::transport::Error>()?;
    let mut cause = transport;
    while let Some(inner) = cause.source() {
        cause = inner;
    }
    Some(match cause.downcast_ref().and_then(advice) {
        Some(advice) => format!("{cause}; {advice}"),
        None => cause.to_string(),
    })
}

fn advice(error: &ConnectError) -> Option<&'static str> {
    Some(match error {
        ConnectError::NotTls => "leave out https://, or set gateway.grpc.protocol to SSL",
        ConnectError::Closed | ConnectError::OtherApplication => {
            "check that --bootstrap names the gRPC port, 50051 by default, and that it uses TLS"
        }
        ConnectError::Untrusted => "give the server's CA certificate with --ca",
        ConnectError::OtherHost(_) => "use one of the certificate's names in --bootstrap",
        ConnectError::CertificateRequired => "name one with --cert and --key",
        ConnectError::CertificateRejected(_) => {
            "it must be signed by a CA in tls.client_ca_file, and the server's log names the \
             cause"
        }
        ConnectError::OtherRole { .. } | ConnectError::Other(_) => return None,
    })
}
