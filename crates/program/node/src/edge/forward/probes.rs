//! Asks the gateways whether they are ready.
//!
//! An open port proves nothing: the kernel accepts connections for a frozen process too, and that process soon has the fewest of them.

use std::collections::HashMap;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::future::join_all;
use parking_lot::Mutex;
use thalweg_auth::proxy;
use thalweg_settings::HostPort;
use thalweg_telemetry::ops::{CLUSTER_HEADER, PROBE};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::timeout;

use super::{Names, dial};

/// A gateway that takes longer counts as frozen. That is harmless if it is only slow, because it is still used when no other is ready.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(2);

/// More than any answer.
const ANSWER_BYTES_MAX: u64 = 64 * 1024;

/// What a gateway has last said. The best comes first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Verdict {
    Ready,
    /// It has not been asked yet, or its HTTP listener is not known or takes no questions.
    Unknown,
    NotReady,
    Silent,
}

/// The answers of all gateways, which all listeners of the edge share.
#[derive(Debug, Default)]
pub(in crate::edge) struct Probes {
    /// The gateways' HTTP listeners.
    hosts: Vec<HostPort>,
    /// Each connection begins with a PROXY header.
    names_client: bool,
    verdicts: Mutex<HashMap<SocketAddr, Verdict>>,
    /// Why the whole cluster does not serve, as a ready gateway has said in the last round.
    cluster_trouble: Mutex<Option<String>>,
}

impl Probes {
    pub(in crate::edge) fn new(hosts: Vec<HostPort>, names_client: bool) -> Self {
        Self { hosts, names_client, ..Self::default() }
    }

    /// Asks every gateway once. A slow one does not delay the others' verdicts.
    pub(in crate::edge) async fn ask_all(&self, names: &Names) {
        let found = names.addresses(&self.hosts).await;
        let mut found: Vec<_> = found.into_iter().map(|(_, address)| address).collect();
        found.sort_unstable();
        found.dedup();
        self.verdicts.lock().retain(|address, _| found.contains(address));
        let asking = found.iter().map(async |address| {
            let (verdict, trouble) = match timeout(ANSWER_TIME_MAX, self.ask(*address)).await {
                Ok(Ok(answer)) => (verdict_in(&answer), cluster_trouble_in(&answer)),
                Ok(Err(it)) if it.kind() != io::ErrorKind::TimedOut => (Verdict::Unknown, None),
                Ok(Err(_)) | Err(_) => (Verdict::Silent, None),
            };
            self.verdicts.lock().insert(*address, verdict);
            trouble.filter(|_| verdict == Verdict::Ready)
        });
        let troubles = join_all(asking).await;
        *self.cluster_trouble.lock() = troubles.into_iter().flatten().next();
    }

    /// Whether the whole cluster serves, as far as the gateways know. It has no bearing on which of them get clients.
    pub(in crate::edge) fn check_cluster(&self) -> Result<(), String> {
        self.cluster_trouble.lock().clone().map_or(Ok(()), Err)
    }

    /// Of the gateway whose HTTP listener is at `address`.
    pub(super) fn verdict(&self, address: SocketAddr) -> Verdict {
        self.verdicts.lock().get(&address).copied().unwrap_or(Verdict::Unknown)
    }

    async fn ask(&self, address: SocketAddr) -> io::Result<Vec<u8>> {
        let mut stream = dial(address).await?;
        let mut request = Vec::new();
        if self.names_client {
            request.extend(proxy::header(stream.local_addr()?, address));
        }
        request.extend(format!("{PROBE}HTTP/1.0\r\nHost: {address}\r\n\r\n").bytes());
        stream.write_all(&request).await?;
        let mut answer = Vec::new();
        stream.take(ANSWER_BYTES_MAX).read_to_end(&mut answer).await?;
        Ok(answer)
    }
}

fn verdict_in(answer: &[u8]) -> Verdict {
    match answer.strip_prefix(b"HTTP/1.").and_then(|rest| rest.get(2..5)) {
        Some(b"200") => Verdict::Ready,
        Some(b"503") => Verdict::NotReady,
        _ => Verdict::Unknown,
    }
}

fn cluster_trouble_in(answer: &[u8]) -> Option<String> {
    let answer = String::from_utf8_lossy(answer);
    let mut head = answer.lines().take_while(|line| !line.is_empty());
    head.find_map(|line| Some(line.strip_prefix(CLUSTER_HEADER)?.strip_prefix(": ")?.to_owned()))
}
