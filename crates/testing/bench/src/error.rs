//! What can go wrong between a file, a socket and a server.

use std::io;
use std::process::ExitStatus;

use thalweg_record::BatchError;
use thalweg_types::ErrorCode;

#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("broker returned {}", name(*.0))]
    Broker(i16),
    #[error("protocol error: {0}")]
    Malformed(&'static str),
    #[error(transparent)]
    Batch(#[from] BatchError),
    #[error("cannot encode a request: {0}")]
    Encode(#[from] thalweg_kafka::EncodeError),
    #[error("cannot decode a response: {0}")]
    Decode(#[from] thalweg_kafka::DecodeError),
    #[error("{0} failed: {1}")]
    Failed(String, String),
    #[error("it needs Apache Kafka's own clients; pass --kafka-jars")]
    NoJars,
    #[error("{0} measurements failed; see above")]
    Incomplete(usize),
    #[error("set THALWEG_BIN to the path of `thalweg`")]
    NoProgram,
    #[error("there is nothing to send")]
    NothingToSend,
    #[error("{0} was not ready after {1} seconds; see {2}")]
    NotReady(&'static str, u64, String),
    #[error("cannot start {0}: {1}")]
    NotStarted(String, io::Error),
    #[error("a server ended ({0}); see {1}")]
    Ended(ExitStatus, String),
    #[error("partition {partition} of {topic} has {count} in-sync replicas, expected {expected}")]
    NotInSync { topic: String, partition: i32, count: usize, expected: usize },
    #[error("topic {topic} has leaders on {count} brokers, expected {expected}")]
    NotSpread { topic: String, count: usize, expected: usize },
    #[error("--only {text:?} matches no load; the loads are:\n  {}", names.join("\n  "))]
    NoSuchLoad { text: String, names: Vec<String> },
    #[error("{0}: {1}")]
    During(String, Box<Error>),
    #[error(transparent)]
    Chart(#[from] crate::chart::ChartError),
}

impl Error {
    /// Fails unless a broker's error code means success.
    pub(crate) fn check(code: i16) -> Result<(), Self> {
        if code == 0 { Ok(()) } else { Err(Self::Broker(code)) }
    }

    /// Names the step that failed.
    pub(crate) fn during(self, step: &impl ToString) -> Self {
        Self::During(step.to_string(), Box::new(self))
    }
}

fn name(code: i16) -> String {
    ErrorCode::from_code(code)
        .map_or_else(|| format!("error {code}"), |code| code.name().to_owned())
}
