//! One module for each command. Its file `arguments.rs` has the flags and the help.

pub(crate) mod acl;
pub(crate) mod apply;
pub(crate) mod audit;
pub(crate) mod backup;
pub(crate) mod bucket;
pub(crate) mod cluster;
pub(crate) mod completions;
pub(crate) mod config;
pub(crate) mod consume;
pub(crate) mod dev;
pub(crate) mod dlq;
pub(crate) mod doctor;
pub(crate) mod erase;
pub(crate) mod export;
pub(crate) mod group;
pub(crate) mod health;
pub(crate) mod log;
pub(crate) mod login;
pub(crate) mod mirror;
pub(crate) mod produce;
pub(crate) mod profile;
pub(crate) mod queue;
pub(crate) mod quota;
pub(crate) mod role;
pub(crate) mod sample;
pub(crate) mod schema;
pub(crate) mod security;
pub(crate) mod services;
pub(crate) mod topic;
pub(crate) mod txn;
pub(crate) mod user;

use std::process::ExitCode;

use thalweg_settings::Service;

use crate::arguments::{Cli, Command};
use crate::client;

const HAS_ACCOUNT: &str = "`Cli::read` fails without one";

pub(crate) fn run(cli: Cli) -> ExitCode {
    match cli.command {
        Command::Standalone(node) => {
            thalweg_node::run(Service::Standalone, node.layers(), node.common.print_config)
        }
        Command::Dev(arguments) => dev::run(&arguments),
        Command::Controller(node) if node.force_quorum => {
            thalweg_node::force_quorum(node.layers(), node.accept_data_loss)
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
        Command::Completions { shell } => {
            client::run(async { Ok(completions::write_script(shell)?) })
        }
        Command::Profile(command) => client::run(async { profile::run(command) }),
        Command::Health(arguments) => health::run(&arguments),
        Command::Doctor(arguments) => client::run(doctor::run(&cli.bootstrap, arguments)),
        Command::Security(command) => client::run(security::run(command)),
        Command::Log(command) => log::run(command),
        Command::Topic(command) => client::run(topic::run(&cli.bootstrap, command)),
        Command::Cluster(command) => client::run(cluster::run(&cli.bootstrap, command)),
        Command::Bucket(command) => client::run(bucket::run(&cli.bootstrap, command)),
        Command::Backup(command) => client::run(backup::run(&cli.bootstrap, command)),
        Command::Mirror(command) => client::run(Box::pin(mirror::run(&cli.bootstrap, command))),
        Command::Erase(arguments) => client::run(erase::run(&cli.bootstrap, arguments)),
        Command::Group(command) => client::run(group::run(&cli.bootstrap, command)),
        Command::Queue(command) => client::run(queue::run(&cli.bootstrap, command)),
        Command::Dlq(command) => client::run(dlq::run(&cli.bootstrap, command)),
        Command::Schema(command) => client::run(schema::run(&cli.bootstrap, command)),
        Command::Txn(command) => client::run(txn::run(&cli.bootstrap, command)),
        Command::Config(command) => client::run(config::run(&cli.bootstrap, command)),
        Command::User(command) => client::run(user::run(&cli.bootstrap, command)),
        Command::Acl(command) => client::run(acl::run(&cli.bootstrap, command)),
        Command::Role(command) => client::run(role::run(&cli.bootstrap, command)),
        Command::Quota(command) => client::run(quota::run(&cli.bootstrap, command)),
        Command::Export(arguments) => client::run(export::run(&cli.bootstrap, arguments)),
        Command::Apply(arguments) => client::run(apply::run(&cli.bootstrap, arguments)),
        Command::Audit(command) => client::run(audit::run(&cli.bootstrap, command)),
        Command::Sample(arguments) => client::run(sample::run(&cli.bootstrap, arguments)),
        Command::Login => {
            client::run(login::log_in(&cli.bootstrap, &cli.account.expect(HAS_ACCOUNT)))
        }
        Command::Logout => client::run(login::log_out(&cli.account.expect(HAS_ACCOUNT))),
        Command::Whoami(output) => client::run(user::whoami(&cli.bootstrap, output.format)),
        Command::Produce(arguments) => client::run(produce::run(&cli.bootstrap, *arguments)),
        Command::Consume(arguments) => {
            client::run(client::while_read(consume::run(&cli.bootstrap, *arguments)))
        }
    }
}
