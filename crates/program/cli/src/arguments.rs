//! The list of commands, and the arguments that several of them share.

use clap::error::{ContextKind, ErrorKind};
use clap::parser::ValueSource;
use clap::{
    ArgMatches, Args, CommandFactory as _, FromArgMatches as _, Parser, Subcommand, ValueEnum,
};
use clap_complete::Shell;

pub(crate) mod connection;
mod help;
pub(crate) mod values;

use connection::Prompt;
use values::Bootstrap;

use crate::commands::{
    acl, apply, audit, backup, bucket, cluster, config, consume, dev, dlq, doctor, erase, export,
    group, health, log, mirror, produce, profile, queue, quota, role, sample, schema, security,
    services, topic, txn, user,
};

/// Thalweg: a durable commit log that speaks Kafka's protocol and gRPC.
#[derive(Debug, Parser)]
#[command(name = "thalweg", version = thalweg_telemetry::VERSION, propagate_version = true, arg_required_else_help = true)]
#[command(max_term_width = help::COLUMNS_MAX)]
#[command(after_help = "Examples:
  thalweg standalone --data-dir /var/lib/thalweg
  thalweg topic create orders --partitions 3
  thalweg produce orders --file orders.txt
  thalweg consume orders --from earliest --count 10")]
pub(crate) struct Cli {
    #[command(subcommand)]
    pub(crate) command: Command,

    /// gRPC address that client commands connect to. Put https:// before it for TLS. Given a
    /// comma-separated list, the command uses the first address that accepts a connection.
    #[arg(
        long,
        short = 'b',
        global = true,
        env = "THALWEG_BOOTSTRAP",
        value_name = "HOST:PORT",
        default_value = "localhost:50051",
        help_heading = "Connection"
    )]
    pub(crate) bootstrap: Bootstrap,

    #[command(flatten)]
    connection: connection::Connection,

    /// Only for `login` and `logout`.
    #[arg(skip)]
    pub(crate) account: Option<connection::stored_login::Account>,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Run the whole system in this process: controller, broker, coordinator and gateway.
    Standalone(Box<services::Standalone>),
    /// Run a throwaway server for tests, which injects faults on request.
    Dev(Box<dev::arguments::Dev>),
    /// Run a controller, a member of the quorum that manages cluster metadata.
    Controller(Box<services::Controller>),
    /// Run a broker, which stores partitions and serves Kafka clients.
    Broker(Box<services::Broker>),
    /// Run a coordinator, which manages consumer groups and transactions.
    Coordinator(Box<services::Coordinator>),
    /// Run a gateway, which routes gRPC and Kafka requests to the cluster.
    Gateway(Box<services::Gateway>),
    /// Run a TCP proxy that puts several gateways behind one address.
    Edge(Box<services::Edge>),
    /// Create, delete, list, describe, compact and scrub topics.
    #[command(subcommand)]
    Topic(topic::arguments::Topic),
    /// Write records to a topic, one for each line of standard input or a file.
    Produce(Box<produce::arguments::Produce>),
    /// Read records from a topic.
    Consume(Box<consume::arguments::Consume>),
    /// Fill the cluster and its console with live sample data, until stopped.
    Sample(sample::arguments::Sample),
    /// Inspect and delete consumer groups, and reset their offsets.
    #[command(subcommand)]
    Group(group::arguments::Group),
    /// Create, list and describe queues, which are share groups with retries and dead letters.
    #[command(subcommand)]
    Queue(queue::arguments::Queue),
    /// List, redrive or discard the dead letters of a queue.
    #[command(subcommand)]
    Dlq(dlq::arguments::Dlq),
    /// Add, check, show, delete and import schemas.
    #[command(subcommand)]
    Schema(schema::arguments::Schema),
    /// Inspect and abort transactions.
    #[command(subcommand)]
    Txn(txn::arguments::Txn),
    /// Show and change the configs of topics, groups and brokers.
    #[command(subcommand)]
    Config(config::arguments::Config),
    /// Check the nodes, remove or replace brokers, move replicas, and recover.
    #[command(subcommand)]
    Cluster(cluster::arguments::Cluster),
    /// Test the bucket, release deletion holds, and remove the folders of other clusters.
    #[command(subcommand)]
    Bucket(bucket::arguments::Bucket),
    /// List, take and verify backups in the bucket.
    #[command(subcommand)]
    Backup(backup::arguments::Backup),
    /// Copy topics from Kafka or another Thalweg with their offsets, promote them, and move back.
    #[command(subcommand)]
    Mirror(mirror::arguments::Mirror),
    /// Erase deleted data from the disks and the bucket now, and report where any remains.
    Erase(erase::arguments::Erase),
    /// Add, delete and list users, and change their passwords.
    #[command(subcommand)]
    User(user::arguments::User),
    /// Manage ACLs, and explain what they allow.
    #[command(subcommand)]
    Acl(acl::arguments::Acl),
    /// Give roles to users and groups.
    #[command(subcommand)]
    Role(role::arguments::Role),
    /// Manage the quotas of users, client ids and IP addresses.
    #[command(subcommand)]
    Quota(quota::arguments::Quota),
    /// Export topics, configs, roles, ACLs, quotas and compatibility levels as a file to keep in
    /// git.
    Export(export::arguments::Export),
    /// Make the cluster match a file in the format of `export`.
    Apply(apply::arguments::Apply),
    /// Show and verify the audit log.
    #[command(subcommand)]
    Audit(audit::arguments::Audit),
    /// Show your principal and your roles.
    #[command(after_help = "Example:
  thalweg whoami --user alice")]
    Whoami(Output),
    /// Log in at the identity provider of a profile, with a browser on any device.
    #[command(after_help = "Example:
  thalweg login --profile prod

The profile needs the keys issuer and client_id, and may have issuer_ca, scopes
and token_kind. Commands with that profile then renew the token by themselves.")]
    Login,
    /// Delete the tokens of `thalweg login`, and revoke them at the provider.
    #[command(after_help = "Example:
  thalweg logout --profile prod

If the provider does not revoke the refresh token, the command exits with 1.
It keeps that token aside for its next run, and no other command uses it.")]
    Logout,
    /// List the connection profiles, and choose the current one.
    #[command(subcommand)]
    Profile(profile::arguments::Profile),
    /// Check a running cluster for problems, or check this machine before starting a node.
    Doctor(doctor::arguments::Doctor),
    /// Check whether a local process is ready; exit with 0 if it is.
    Health(health::arguments::Health),
    /// Make and renew certificates.
    #[command(subcommand)]
    Security(security::arguments::Security),
    /// Inspect the files of a data directory, without a server.
    #[command(subcommand)]
    Log(log::arguments::Log),
    /// Write a completion script for a shell to standard output.
    #[command(after_help = "Example:
  thalweg completions bash > /etc/bash_completion.d/thalweg

In bash, zsh and fish, the script also completes the names of topics, groups,
configs and profiles. It asks the cluster that the command line names.")]
    Completions { shell: Shell },
}

#[derive(Debug, Clone, Copy, Default, Args)]
pub(crate) struct Output {
    /// Output format.
    #[arg(long = "output", value_enum, default_value_t = OutputFormat::Table, value_name = "FORMAT")]
    pub(crate) format: OutputFormat,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, ValueEnum)]
pub(crate) enum OutputFormat {
    #[default]
    Table,
    Json,
}

/// Another way to the records than a gateway's gRPC port.
#[derive(Debug, Args)]
pub(crate) struct Kafka {
    /// Use the Kafka protocol with these servers, instead of --bootstrap. It works with any Kafka
    /// cluster. TLS is used with --ca or --cert, or with SSL:// before the address.
    #[arg(id = "kafka", long, value_name = "HOST:PORT,...")]
    pub(crate) addresses: Option<String>,
    /// SASL mechanism for --user with --kafka: PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512 [default:
    /// SCRAM-SHA-512].
    #[arg(long = "sasl-mechanism", value_name = "NAME", requires = "kafka")]
    pub(crate) mechanism: Option<String>,
}

impl Cli {
    /// Parses the process's arguments; exits on a usage error. For a command that connects, it completes `bootstrap`.
    pub(crate) fn read() -> Result<Self, String> {
        let matches = match Self::command().try_get_matches() {
            Ok(matches) => matches,
            Err(error) if is_help(&error) => help::grouped().get_matches(),
            Err(error) => return Err(misplaced_command(&error).unwrap_or_else(|| error.exit())),
        };
        let mut cli = Self::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
        let to = match &cli.command {
            Command::Doctor(doctor) if !doctor.is_local() => doctor.to.as_ref(),
            Command::Profile(_) => return Ok(cli),
            Command::Login | Command::Logout => {
                let (bootstrap, account) = cli.connection.account(&cli.bootstrap, &matches)?;
                return Ok(Self { bootstrap, account: Some(account), ..cli });
            }
            // These must not fail on a client's settings, nor ask for a password.
            Command::Standalone(_)
            | Command::Dev(_)
            | Command::Controller(_)
            | Command::Broker(_)
            | Command::Coordinator(_)
            | Command::Gateway(_)
            | Command::Edge(_)
            | Command::Doctor(_)
            | Command::Health(_)
            | Command::Security(_)
            | Command::Log(_)
            | Command::Completions { .. } => {
                warn_of_connection_flags(&matches);
                return Ok(cli);
            }
            _ => None,
        };
        cli.bootstrap = cli.connection.resolve(&cli.bootstrap, to, &matches, Prompt::Allowed)?;
        Ok(cli)
    }
}

/// Variables do not count, because they are often exported for other commands.
fn warn_of_connection_flags(matches: &ArgMatches) {
    for flag in Cli::command().get_arguments().filter(|flag| flag.is_global_set()) {
        if matches.value_source(flag.get_id().as_str()) == Some(ValueSource::CommandLine)
            && let Some(name) = flag.get_long()
        {
            eprintln!(
                "thalweg: --{name} has no effect, because this command does not use a client's connection"
            );
        }
    }
}

fn is_help(error: &clap::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::DisplayHelp | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand
    )
}

/// Other tools have these below `topic`.
fn misplaced_command(error: &clap::Error) -> Option<String> {
    let name = error.get(ContextKind::InvalidSubcommand)?.to_string();
    ["produce", "consume"].contains(&name.as_str()).then(|| format!("use `thalweg {name} TOPIC`"))
}

#[cfg(test)]
mod tests;
