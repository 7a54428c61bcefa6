//! The arguments of `thalweg health`.

use std::net::SocketAddr;
use std::path::PathBuf;

use clap::Args;

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  thalweg health
  thalweg health --http-address 127.0.0.1:8281 --live")]
pub(crate) struct Health {
    /// Address of the process's HTTP listener.
    #[arg(
        long,
        env = "THALWEG__OPERATIONS__ADDRESS",
        value_name = "ADDRESS",
        default_value = "127.0.0.1:8080"
    )]
    pub(crate) http_address: SocketAddr,
    /// Check liveness instead of readiness.
    #[arg(long)]
    pub(crate) live: bool,
    /// Once the process has been ready, ignore problems that other nodes can cause, such as a lost
    /// quorum.
    #[arg(long, conflicts_with = "live")]
    pub(crate) local: bool,
    /// For a gateway or an edge, also require that every partition takes writes. --live and --local
    /// take precedence.
    #[arg(long, env = "THALWEG_HEALTH_CLUSTER")]
    pub(crate) cluster: bool,
    /// For a supervisor that repeats the check: keep asking for up to 30 seconds, and end as soon as
    /// the result differs from that of the last run. FILE exists between two runs if the first has
    /// passed.
    #[arg(long, value_name = "FILE")]
    pub(crate) watch: Option<PathBuf>,
    /// Seconds to wait for the response.
    #[arg(long, value_name = "SECONDS", default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=60))]
    pub(crate) timeout: u32,
}
