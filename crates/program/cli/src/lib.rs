//! The command line. `standalone`, `controller`, `broker`, `coordinator`, `gateway` and `edge` run a node.
//!
//! | module | job |
//! |---|---|
//! | `arguments` | what can be typed, and its help |
//! | `client` | the commands that call a cluster |
//! | `doctor` | checks of a cluster or of this machine |
//! | `log` | the files of a data directory, without a server |
//! | `pipes` | output that nobody reads any more |
//! | `security` | certificates |
//!
//! | topic | modules |
//! |---|---|
//! | logins and profiles | `arguments::connection` |
//! | `produce` and `consume` | `client::link`; over gRPC `client::link::bridge`; encodings `client::produce::text` |
//! | `export` and `apply` | `client::manifest` |
//! | decommissioning | `client::cluster::decommission` |
//! | the checks of this machine | `doctor::local::rules` |

// `println!` panics in a closed pipe. `pipes::Stdout` does not.
#![deny(clippy::print_stdout)]

use std::process::ExitCode;

use thalweg_settings::Service;

use crate::arguments::{Cli, Command, write_completions};

// First, so that its macro holds in the modules below.
#[macro_use]
mod pipes;

mod arguments;
mod client;
mod doctor;
mod log;
mod security;

/// Runs the command in the arguments of this process. Exit codes: 0 done, 1 failed, 2 wrong usage or configuration.
pub fn run() -> ExitCode {
    let cli = match Cli::read() {
        Ok(cli) => cli,
        Err(reason) => {
            eprintln!("thalweg: {reason}");
            return ExitCode::from(2);
        }
    };
    match cli.command {
        Command::Standalone(node) => {
            thalweg_node::run(Service::Standalone, node.layers(), node.common.print_config)
        }
        Command::Controller(node) => {
            thalweg_node::run(Service::Controller, node.layers(), node.common.print_config)
        }
        Command::Broker(node) => {
            thalweg_node::run(Service::Broker, node.layers(), node.common.print_config)
        }
        Command::Coordinator(node) => {
            thalweg_node::run(Service::Coordinator, node.layers(), node.common.print_config)
        }
        Command::Gateway(node) => {
            thalweg_node::run(Service::Gateway, node.layers(), node.common.print_config)
        }
        Command::Edge(node) => {
            thalweg_node::run(Service::Edge, node.layers(), node.common.print_config)
        }
        Command::Completions { shell } => client::run(async { Ok(write_completions(shell)?) }),
        Command::Health(arguments) => client::health::run(&arguments),
        Command::Doctor(arguments) => client::run(doctor::run(&cli.bootstrap, arguments)),
        Command::Security(command) => client::run(security::run(command)),
        Command::Log(command) => log::run(command),
        Command::Topic(command) => client::run(client::topic::run(&cli.bootstrap, command)),
        Command::Cluster(command) => client::run(client::cluster::run(&cli.bootstrap, command)),
        Command::Bucket(command) => client::run(client::backup::bucket(&cli.bootstrap, command)),
        Command::Backup(command) => client::run(client::backup::run(&cli.bootstrap, command)),
        Command::Erase(arguments) => client::run(client::erase::run(&cli.bootstrap, arguments)),
        Command::Group(command) => client::run(client::group::run(&cli.bootstrap, command)),
        Command::Queue(command) => client::run(client::queue::run(&cli.bootstrap, command)),
        Command::Dlq(command) => client::run(client::dlq::run(&cli.bootstrap, command)),
        Command::Schema(command) => client::run(client::schema::run(&cli.bootstrap, command)),
        Command::Txn(command) => client::run(client::txn::run(&cli.bootstrap, command)),
        Command::Config(command) => client::run(client::config::run(&cli.bootstrap, command)),
        Command::User(command) => client::run(client::user::run(&cli.bootstrap, command)),
        Command::Acl(command) => client::run(client::acl::run(&cli.bootstrap, command)),
        Command::Role(command) => client::run(client::role::run(&cli.bootstrap, command)),
        Command::Quota(command) => client::run(client::quota::run(&cli.bootstrap, command)),
        Command::Export(arguments) => {
            client::run(client::manifest::export(&cli.bootstrap, arguments))
        }
        Command::Apply(arguments) => {
            client::run(client::manifest::apply(&cli.bootstrap, arguments))
        }
        Command::Audit(command) => client::run(client::audit::run(&cli.bootstrap, command)),
        Command::Whoami(output) => client::run(client::user::whoami(&cli.bootstrap, output.format)),
        Command::Produce(arguments) => {
            client::run(client::produce::run(&cli.bootstrap, *arguments))
        }
        Command::Consume(arguments) => {
            client::run(client::while_read(client::consume::run(&cli.bootstrap, *arguments)))
        }
    }
}
