//! The arguments of `thalweg dev`, and the defaults in which it differs from `thalweg standalone`.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use clap::Args;
use thalweg_settings::Layers;

use crate::commands::services::Standalone;

const DEFAULTS: [(&str, &str); 11] = [
    // A flush is slow on a laptop, and no test outlives a power failure.
    ("broker.durability", "replicated"),
    // Many servers run side by side, also on a disk that is nearly full.
    ("standalone.ballast", "false"),
    ("broker.disk_reserve_bytes", "0"),
    ("broker.journal.file_bytes", "8388608"),
    ("broker.offsets_topic_partitions", "1"),
    ("broker.transactions_topic_partitions", "1"),
    // A member of a group waits for these before it gets its partitions.
    ("coordinator.groups.initial_rebalance_delay_ms", "0"),
    ("coordinator.groups.consumer_heartbeat_interval_ms", "100"),
    ("coordinator.groups.consumer_heartbeat_interval_min_ms", "100"),
    // To a server in a container, the test is another machine, which the registry would refuse. Listeners still default to loopback.
    ("security.open", "accept"),
    ("operations.log_filter", "warn,openraft=error"),
];

const FREE_PORT: &str = "127.0.0.1:0";

#[derive(Debug, Args)]
#[command(mut_arg("data_dir", |arg| arg.help("Keep the data in this directory [default: a temporary one, removed at the end]")))]
#[command(after_help = "Examples:
  thalweg dev -- pytest
  thalweg dev --apply topics.toml --free-ports --until-stdin-closes

This is `thalweg standalone` with defaults for tests; --print-config marks them.
It does not flush records, so do not keep data in it that you need.

COMMAND finds the server in THALWEG_KAFKA, THALWEG_GRPC, THALWEG_HTTP and
THALWEG_REGISTRY. POST to $THALWEG_HTTP/dev/faults to order a fault.
See docs/guides/testing.md.")]
pub(crate) struct Dev {
    /// Listen on free ports of 127.0.0.1, and print them as one line of JSON when ready.
    #[arg(long)]
    pub(crate) free_ports: bool,
    /// Before it is ready, create the topics, configs and ACLs of a file in the format of `export`.
    /// May be repeated; the files count as one. Each topic gets one replica.
    #[arg(long, value_name = "FILE")]
    pub(crate) apply: Vec<PathBuf>,
    /// Stop at the end of standard input, so that the server ends even if its test is killed.
    #[arg(long, conflicts_with = "command")]
    pub(crate) until_stdin_closes: bool,
    /// Wait until this file exists and ends with the line "# end", and use it as the configuration
    /// file. A test can then advertise a container's port, which is known only after its start.
    #[arg(long, value_name = "FILE", conflicts_with = "config")]
    pub(crate) wait_for_config: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) standalone: Standalone,
    /// Run this command against a server on free ports, then stop, and exit with its exit code.
    #[arg(last = true, value_name = "COMMAND")]
    pub(crate) command: Vec<OsString>,
}

impl Dev {
    pub(super) fn layers(&self, temporary_dir: &Path) -> Layers {
        let standalone = &self.standalone;
        let file = self.wait_for_config.as_ref().or(standalone.common.config.as_ref());
        let mut layers = standalone
            .layers()
            .file(file.cloned())
            .dev_default("standalone.data_dir", temporary_dir.display());
        for (key, value) in DEFAULTS {
            layers = layers.dev_default(key, value);
        }
        for (key, given) in [
            ("broker.kafka.address", standalone.kafka_address),
            ("gateway.grpc.address", standalone.grpc_address),
            ("operations.address", standalone.common.http_address),
        ] {
            if self.free_ports && given.is_none() {
                layers = layers.flag(key, "--free-ports", Some(FREE_PORT));
            } else if !self.command.is_empty() {
                layers = layers.dev_default(key, FREE_PORT);
            }
        }
        layers
    }
}
