//! `thalweg doctor`: of a running cluster, or of this machine before a node starts.

use std::path::PathBuf;

use clap::{Args, ValueEnum};
use thalweg_settings as settings;

use super::OutputFormat;
use super::values::{Bootstrap, Span};

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  thalweg doctor --to localhost:50051
  thalweg doctor --config /etc/thalweg/broker.toml
  thalweg doctor --config node.toml --service gateway --json

With --config or --service it looks at this machine as the node that shall start
here would find it: disk, ports, limits, clock, the way to the controllers, and
whose data directory it is. Nothing is changed, but for a small file that is
written to measure the disk and deleted. Otherwise it asks a running cluster
through a gateway. Each finding says how bad it is, what it is, and what to do.
Exit code: 0 unless there is an error (with --strict: or a warning), then 1; 2
for wrong usage or settings that are no good.")]
pub(crate) struct Doctor {
    /// A gateway of the cluster to look at [default: --bootstrap].
    #[arg(long, value_name = "HOST:PORT", conflicts_with_all = ["config", "service"])]
    pub(crate) to: Option<Bootstrap>,
    /// Configuration file of the node that shall start here. The environment counts as it would for the node.
    #[arg(long, value_name = "FILE")]
    pub(crate) config: Option<PathBuf>,
    /// What shall start here [default: what the settings are complete for].
    #[arg(long, value_enum, value_name = "SERVICE")]
    pub(crate) service: Option<Service>,
    /// How long moves of a running cluster are watched to see whether they get on. Units: ms, s, m.
    #[arg(long, value_name = "TIME", default_value = "3s")]
    pub(crate) watch: Span,
    /// Warnings count as errors.
    #[arg(long)]
    pub(crate) strict: bool,
    /// Form of the answer.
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
