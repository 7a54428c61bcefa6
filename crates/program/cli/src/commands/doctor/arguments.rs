//! `thalweg doctor`: of a running cluster, or of this machine before a node starts.

use std::path::PathBuf;

use clap::{Args, ValueEnum};
use thalweg_settings as settings;

use crate::arguments::OutputFormat;
use crate::arguments::values::{Bootstrap, Span};

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  thalweg doctor --to localhost:50051
  thalweg doctor --config /etc/thalweg/broker.toml
  thalweg doctor --config node.toml --service gateway --json

By default, checks a running cluster through a gateway. With --config or
--service, checks whether a node can start on this machine: disk, ports,
limits, clock, access to the controllers, and which node the data directory
belongs to. It changes nothing, apart from writing a small temporary file to
time the disk. Findings show the severity, the problem and what to do.

Exit code: 1 if an error is found (or a warning, with --strict), 2 for a usage
error or invalid settings, otherwise 0.")]
pub(crate) struct Doctor {
    /// A gateway of the cluster to check [default: --bootstrap].
    #[arg(long, value_name = "HOST:PORT", conflicts_with_all = ["config", "service"])]
    pub(crate) to: Option<Bootstrap>,
    /// Configuration file of the node to check. Environment variables apply as they would for the
    /// node.
    #[arg(long, value_name = "FILE")]
    pub(crate) config: Option<PathBuf>,
    /// Service to check this machine for [default: inferred from the settings].
    #[arg(long, value_enum, value_name = "SERVICE")]
    pub(crate) service: Option<Service>,
    /// How long to watch reassignments for progress. Units: ms, s, m.
    #[arg(long, value_name = "TIME", default_value = "3s")]
    pub(crate) watch: Span,
    /// Treat warnings as errors.
    #[arg(long)]
    pub(crate) strict: bool,
    /// Output format.
    #[arg(long = "output", value_enum, default_value_t = OutputFormat::Table, value_name = "FORMAT")]
    pub(crate) format: OutputFormat,
    /// The same as --output json.
    #[arg(long, conflicts_with = "format")]
    pub(crate) json: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Service {
    Standalone,
    Controller,
    Broker,
    Coordinator,
    Gateway,
}

impl Doctor {
    /// Whether it checks this machine, and not a running cluster.
    pub(crate) fn is_local(&self) -> bool {
        self.config.is_some() || self.service.is_some()
    }
}

impl From<Service> for settings::Service {
    fn from(service: Service) -> Self {
        match service {
            Service::Standalone => Self::Standalone,
            Service::Controller => Self::Controller,
            Service::Broker => Self::Broker,
            Service::Coordinator => Self::Coordinator,
            Service::Gateway => Self::Gateway,
        }
    }
}
