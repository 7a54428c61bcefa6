//! `thalweg config`: whose configs, and what to do with them.

use clap::{Args, Subcommand, ValueEnum};
use thalweg_types::TopicName;

use crate::arguments::Output;
use crate::arguments::values::Config as Setting;

#[derive(Debug, Subcommand)]
pub(crate) enum Config {
    /// Show configs and the source of each value.
    #[command(after_help = "Examples:
  thalweg config describe topic orders
  thalweg config describe broker 1 --all
  thalweg config describe group billing --all
  thalweg config describe cluster --output json

Configs that are not set are shown only with --all. The order of precedence,
highest first, is: the topic, its broker, all brokers (`cluster`), the broker's
configuration file, the default. Group configs default to the values in the
coordinators' configuration file.")]
    Describe(Describe),
    /// Set configs; they take effect at once.
    #[command(after_help = "Examples:
  thalweg config set topic orders retention.ms=1d segment.bytes=256MiB
  thalweg config set broker 1 message.max.bytes=2MiB
  thalweg config set cluster log.retention.ms=7d --dry-run
  thalweg config set group billing consumer.session.timeout.ms=1m

Values of .ms configs accept a unit (ms, s, m, h, d, w), as do values of .bytes
configs (kB, MB, GB, TB, KiB, MiB, GiB, TiB). The changes in one command are
applied atomically. A change that would remove stored records, such as a shorter
retention, is refused with their number unless you add --accept-data-loss.")]
    Set(Change),
    /// Reset configs to their defaults.
    #[command(after_help = "Example:
  thalweg config unset topic orders retention.ms segment.bytes")]
    Unset(Change),
    /// Add items to list-valued configs.
    #[command(after_help = "Example:
  thalweg config append topic orders cleanup.policy=compact")]
    Append(Change),
    /// Remove items from list-valued configs.
    #[command(after_help = "Example:
  thalweg config subtract topic orders cleanup.policy=delete")]
    Subtract(Change),
}

#[derive(Debug, Args)]
pub(crate) struct Describe {
    /// Resource type.
    kind: Kind,
    /// Topic names, group names or broker ids [default for broker: all].
    #[arg(value_name = "NAME")]
    names: Vec<String>,
    /// Include configs that are not set, with their defaults.
    #[arg(long)]
    pub(crate) all: bool,
    #[command(flatten)]
    pub(crate) output: Output,
}

#[derive(Debug, Args)]
pub(crate) struct Change {
    /// Resource type.
    kind: Kind,
    /// Topic name, group name or broker id (omit for cluster), followed by the configs.
    #[arg(value_name = "NAME CONFIG[=VALUE]", required = true)]
    arguments: Vec<String>,
    /// Validate the changes without applying them.
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Allow a change that removes stored records.
    #[arg(long)]
    pub(crate) accept_data_loss: bool,
    #[command(flatten)]
    pub(crate) output: Output,
}

/// What can have configs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Kind {
    /// A topic.
    Topic,
    /// A consumer-protocol group; it need not exist yet.
    Group,
    /// One broker.
    Broker,
    /// Defaults for all brokers.
    Cluster,
}

/// One owner of configs.
#[derive(Debug, Clone, PartialEq, Eq, derive_more::Display)]
pub(crate) enum Resource {
    #[display("topic {_0}")]
    Topic(TopicName),
    #[display("group {_0}")]
    Group(String),
    #[display("broker {_0}")]
    Broker(i32),
    #[display("all brokers")]
    AllBrokers,
}

impl Describe {
    /// `None`: every broker.
    pub(crate) fn resources(&self) -> Result<Option<Vec<Resource>>, String> {
        match (self.kind, &self.names[..]) {
            (Kind::Broker, []) => Ok(None),
            (Kind::Topic, []) => {
                Err("missing topic name; for example: thalweg config describe topic orders"
                    .to_owned())
            }
            (Kind::Group, []) => {
                Err("missing group name; for example: thalweg config describe group billing"
                    .to_owned())
            }
            (Kind::Cluster, []) => Ok(Some(vec![Resource::AllBrokers])),
            (Kind::Cluster, [name, ..]) => {
                Err(format!("unexpected argument {name:?}: `cluster` takes no name"))
            }
            (kind, names) => {
                names.iter().map(|name| named(kind, name)).collect::<Result<_, _>>().map(Some)
            }
        }
    }
}

impl Change {
    /// Whose configs, and which, each with its value.
    pub(crate) fn settings(&self) -> Result<(Resource, Vec<Setting>), String> {
        let (resource, settings) = self.split()?;
        Ok((resource, settings.iter().map(|text| text.parse()).collect::<Result<_, _>>()?))
    }

    /// Whose configs, and which.
    pub(crate) fn names(&self) -> Result<(Resource, Vec<String>), String> {
        let (resource, names) = self.split()?;
        match names.iter().find(|name| name.contains('=')) {
            Some(name) => Err(format!("{name:?}: expected a config name without a value")),
            None => Ok((resource, names.to_vec())),
        }
    }

    fn split(&self) -> Result<(Resource, &[String]), String> {
        let (resource, configs) = match (self.kind, self.arguments.split_first()) {
            (Kind::Cluster, _) => (Resource::AllBrokers, &self.arguments[..]),
            (kind, Some((name, configs))) => (named(kind, name)?, configs),
            (_, None) => return Err("missing topic name, group name or broker id".to_owned()),
        };
        match configs {
            [] => Err(format!("no configs given for {resource}")),
            configs => Ok((resource, configs)),
        }
    }
}

fn named(kind: Kind, name: &str) -> Result<Resource, String> {
    match kind {
        Kind::Topic => TopicName::new(name)
            .map(Resource::Topic)
            .map_err(|rule| format!("{name:?} is not a valid topic name: {rule}")),
        Kind::Group if name.is_empty() => Err("group name must not be empty".to_owned()),
        Kind::Group => Ok(Resource::Group(name.to_owned())),
        Kind::Broker => match name.parse() {
            Ok(id @ 0..) => Ok(Resource::Broker(id)),
            _ => Err(format!("{name:?} is not a broker id, such as 1")),
        },
        Kind::Cluster => Ok(Resource::AllBrokers),
    }
}
