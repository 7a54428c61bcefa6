//! The rows of the table. Each is a load on a path.

use std::fmt;

use crate::compare::cases::PARTITIONS;
use crate::error::Error;

/// How the client reaches Thalweg. It always reaches Apache Kafka directly, with Kafka's protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Path {
    Grpc,
    GrpcTls,
    GrpcStream,
    /// These two only read.
    Read,
    FetchStream,
    KafkaProtocol,
    /// The only one that does not go through the edge.
    Brokers,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Load {
    One,
    Callers,
    /// Kafka's client is idempotent in every row.
    RequestIds,
    Bulk,
    Backlog,
    /// Look-ups or conditional writes, which Kafka lacks: a name, and arguments for the client.
    Keys(&'static str, &'static [&'static str]),
    /// Writes at a fixed rate, with live consumers.
    Live(&'static Live),
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Live {
    name: &'static str,
    /// For the client.
    arguments: &'static [&'static str],
    partitions: i32,
    paths: &'static [Path],
}

const PLAIN_PATHS: &[Path] = &[Path::Brokers, Path::KafkaProtocol, Path::Grpc];

const fn live(name: &'static str, arguments: &'static [&'static str]) -> Live {
    Live { name, arguments, partitions: PARTITIONS, paths: PLAIN_PATHS }
}

/// The wide topic comes last, because its idle partitions make each fetch of Kafka's followers dearer.
const LIVE: [Live; 8] = [
    live("200 a second", &["-rate=200"]),
    live("500 a second", &["-rate=500"]),
    live("8 consumers", &["-rate=100", "-consumers=8"]),
    live("100 producers", &["-rate=200", "-producers=100"]),
    live("10 MB/s in lz4", &["-rate=50", "-call-records=200", "-lz4"]),
    Live { paths: &[Path::GrpcTls], ..live("10 MB/s", &["-rate=50", "-call-records=200"]) },
    Live {
        paths: &[Path::Brokers, Path::KafkaProtocol],
        ..live("transactions", &["-rate=200", "-transactions=50ms"])
    },
    Live { partitions: 1_000, ..live("1,000 partitions", &["-rate=200"]) },
];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Row(pub(super) Path, pub(super) Load);

const DEFAULT: [Row; 16] = [
    Row(Path::Brokers, Load::One),
    Row(Path::Brokers, Load::Callers),
    Row(Path::Brokers, Load::Bulk),
    Row(Path::Brokers, Load::Backlog),
    Row(Path::Grpc, Load::One),
    Row(Path::Grpc, Load::Callers),
    Row(Path::Grpc, Load::RequestIds),
    Row(Path::GrpcTls, Load::Callers),
    Row(Path::GrpcStream, Load::Callers),
    Row(Path::Grpc, Load::Bulk),
    Row(Path::Grpc, Load::Backlog),
    Row(Path::GrpcTls, Load::Backlog),
    Row(Path::Read, Load::Backlog),
    Row(Path::FetchStream, Load::Backlog),
    Row(Path::KafkaProtocol, Load::Backlog),
    Row(Path::GrpcStream, Load::Backlog),
];

const KEYS: [Load; 4] = [
    Load::Keys("keys, one reader", &["-keys=get"]),
    Load::Keys("keys, 256 readers", &["-keys=get", "-callers=256"]),
    Load::Keys("keys, one writer", &["-keys=swap"]),
    Load::Keys("keys, 256 writers", &["-keys=swap", "-callers=256"]),
];

/// Texts choose among all loads on all paths.
pub(super) fn select(texts: &[String]) -> Result<Vec<Row>, Error> {
    if texts.is_empty() {
        return Ok(DEFAULT.to_vec());
    }
    // Subscribe comes last, because its group creates the offsets topic, which would burden later rows.
    let paths = [Path::Grpc, Path::GrpcTls, Path::KafkaProtocol, Path::Brokers, Path::GrpcStream];
    let loads = [Load::One, Load::Callers, Load::Bulk, Load::Backlog];
    let mut rows = loads.map(|load| paths.map(|path| Row(path, load))).concat();
    rows.insert(2 * paths.len(), Row(Path::Grpc, Load::RequestIds));
    let last = rows.len() - 1;
    rows.splice(last..last, [Path::Read, Path::FetchStream].map(|path| Row(path, Load::Backlog)));
    rows.splice(last..last, KEYS.map(|load| Row(Path::Grpc, load)));
    crate::compare::select(rows, texts)
}

/// The rows of `latency`. Those of one load follow each other.
pub(super) fn select_live(texts: &[String]) -> Result<Vec<Row>, Error> {
    let rows =
        |live: &'static Live| live.paths.iter().map(move |path| Row(*path, Load::Live(live)));
    crate::compare::select(LIVE.iter().flat_map(rows).collect(), texts)
}

impl Row {
    /// The same row for Apache Kafka, on which most paths are one.
    pub(super) fn on_kafka(self) -> Self {
        if self.0 == Path::GrpcTls { self } else { Self(Path::Brokers, self.1) }
    }
}

impl Load {
    /// For the client.
    pub(super) fn arguments(self) -> &'static [&'static str] {
        match self {
            Self::One => &["-callers=1", "-call-records=1"],
            Self::Callers => &["-callers=256", "-call-records=1"],
            Self::RequestIds => &["-callers=256", "-call-records=1", "-request-ids"],
            Self::Bulk => &["-callers=8", "-call-records=500"],
            Self::Backlog => &["-call-records=0"],
            Self::Keys(_, arguments) => arguments,
            Self::Live(live) => live.arguments,
        }
    }

    pub(super) fn partitions(self) -> i32 {
        if let Self::Live(live) = self { live.partitions } else { PARTITIONS }
    }

    pub(super) fn is_live(self) -> bool {
        matches!(self, Self::Live(_))
    }
}

impl fmt::Display for Row {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self(path, load) = *self;
        let path = match path {
            Path::Grpc => "gRPC",
            Path::GrpcTls => "gRPC with TLS",
            Path::GrpcStream if load == Load::Backlog => "Subscribe",
            Path::GrpcStream => "ProduceStream",
            Path::Read => "Read",
            Path::FetchStream => "FetchStream",
            Path::KafkaProtocol => "Kafka protocol",
            Path::Brokers => "brokers",
        };
        let load = match load {
            Load::One => "one caller",
            Load::Callers => "256 callers",
            Load::RequestIds => "request ids",
            Load::Bulk => "500 records a call",
            Load::Backlog => "backlog",
            Load::Keys(name, _) => name,
            Load::Live(live) => live.name,
        };
        write!(f, "{path}, {load}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_row_can_be_selected_alone() {
        for row in select(&[String::new()]).unwrap().into_iter().chain(DEFAULT) {
            assert_eq!(select(&[row.to_string()]).unwrap(), [row]);
        }
        for row in select_live(&[]).unwrap() {
            assert_eq!(select_live(&[row.to_string()]).unwrap(), [row]);
        }
    }
}
