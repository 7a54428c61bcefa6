//! `thalweg quota`.

use std::net::IpAddr;

use clap::{Args, Subcommand};
use thalweg_metadata_core::access::QuotaKind;
use thalweg_notation::units::quota_rate;

use crate::arguments::Output;

/// In place of a name: every one that has no quota of its own.
pub(crate) const DEFAULT: &str = "*";

#[derive(Debug, Subcommand)]
pub(crate) enum Quota {
    /// Set quotas of a user, a client id or an IP address.
    #[command(after_help = "Examples:
  thalweg quota set --for-user alice producer_byte_rate=10MB
  thalweg quota set --for-client-id '*' consumer_byte_rate=50MB
  thalweg quota set --for-ip 10.0.0.7 connection_creation_rate=20

Rates are per second and per node. The other quotas are request_percentage and
controller_mutation_rate.")]
    #[command(override_usage = "thalweg quota set [OPTIONS] <--for-...> <QUOTA=RATE>...")]
    Set {
        #[command(flatten)]
        entity: Entity,
        #[arg(required = true, value_name = "QUOTA=RATE", value_parser = rate)]
        rates: Vec<(QuotaKind, f64)>,
        #[command(flatten)]
        output: Output,
    },
    /// Delete quotas.
    #[command(after_help = "Examples:
  thalweg quota delete --for-user alice producer_byte_rate
  thalweg quota delete --for-client-id '*'")]
    #[command(override_usage = "thalweg quota delete [OPTIONS] <--for-...> [QUOTA]...")]
    Delete {
        #[command(flatten)]
        entity: Entity,
        /// Quotas to delete [default: all].
        #[arg(value_name = "QUOTA")]
        kinds: Vec<QuotaKind>,
        #[command(flatten)]
        output: Output,
    },
    /// List all quotas.
    #[command(after_help = "Example:
  thalweg quota list")]
    List(Output),
}

/// Whom a quota limits.
#[derive(Debug, Args)]
#[group(required = true)]
pub(crate) struct Entity {
    /// A user, or '*' for each user that has no quota of its own.
    #[arg(long, value_name = "NAME")]
    pub(crate) for_user: Option<String>,
    /// A Kafka client id, or '*'. With --for-user, only that user's clients.
    #[arg(long, value_name = "ID")]
    pub(crate) for_client_id: Option<String>,
    /// An IP address, or '*'.
    #[arg(long, value_name = "ADDRESS", value_parser = address)]
    #[arg(conflicts_with_all = ["for_user", "for_client_id"])]
    pub(crate) for_ip: Option<String>,
}

/// Spelled as the cluster lists it.
fn address(text: &str) -> Result<String, String> {
    match text.parse::<IpAddr>() {
        Ok(address) => Ok(address.to_canonical().to_string()),
        Err(_) if text == DEFAULT => Ok(DEFAULT.to_owned()),
        Err(_) => Err("expected an IP address or '*'".to_owned()),
    }
}

fn rate(text: &str) -> Result<(QuotaKind, f64), String> {
    let (name, value) = text.split_once('=').ok_or("expected QUOTA=RATE")?;
    let kind = name.parse::<QuotaKind>().map_err(|refusal| refusal.to_string())?;
    Ok((kind, quota_rate(name, value)?))
}
