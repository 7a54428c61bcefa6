//! The arguments of `thalweg export`.

use clap::Args;

use crate::arguments::Kafka;
use crate::commands::apply::arguments::Sections;

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  thalweg export > cluster.toml
  thalweg export --only rules,quotas --kafka kafka:9092 > access.toml

The file holds no users, passwords, schemas, records or offsets.")]
pub(crate) struct Export {
    #[command(flatten)]
    pub(crate) sections: Sections,
    #[command(flatten)]
    pub(crate) kafka: Kafka,
}
