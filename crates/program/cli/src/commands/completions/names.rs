//! Lists the names of one kind: from the cluster, the catalogue of configs, or the file of profiles.

use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use clap::{ArgMatches, FromArgMatches as _};
use thalweg_metadata_core::config::{self, Definition, Scope};
use tokio::runtime;

use super::slot::{Change, Kind, Owner, Slot};
use crate::arguments::Kafka;
use crate::arguments::connection::profile::Profiles;
use crate::arguments::connection::{Connection, Prompt, innermost};
use crate::arguments::values::Bootstrap;
use crate::client::link::direct;
use crate::client::{Failure, Server};
use crate::commands::group::arguments::Type;
use crate::commands::{group, topic};

/// The shell takes no keys while it waits.
const WAIT_MAX: Duration = Duration::from_millis(1500);

/// Empty if they cannot be had, whatever the reason.
pub(super) fn of(slot: &Slot) -> Vec<String> {
    let names = match slot.kind {
        Kind::Unlisted => None,
        Kind::Config(owner, change) => Some(configs(owner, change)),
        Kind::Profile => {
            Profiles::find().and_then(|it| it.all()).ok().map(|all| all.into_keys().collect())
        }
        Kind::Topic | Kind::Partition | Kind::DeletedTopic | Kind::Group | Kind::Queue => {
            in_time(slot)
        }
    };
    names.unwrap_or_default()
}

fn configs(owner: Owner, change: Change) -> Vec<String> {
    let catalogue = match owner {
        Owner::Topic => config::topic_configs(),
        Owner::Group => config::group_configs(),
        Owner::Broker | Owner::AllBrokers => config::broker_configs(),
    };
    let can_change = |it: &&Definition| {
        let is_in_scope = match it.scope {
            Scope::Dynamic => true,
            Scope::AllBrokers => owner != Owner::Broker,
            Scope::ReadOnly => false,
        };
        is_in_scope && (change != Change::Items || it.kind == config::Kind::List)
    };
    catalogue.iter().filter(can_change).map(|it| it.name.to_owned()).collect()
}

/// It asks on another thread, because looking up a host or reading a secret's file can block. The thread ends with the process.
fn in_time(slot: &Slot) -> Option<Vec<String>> {
    let (kind, matches) = (slot.kind, slot.matches.clone()?);
    let with_internal = slot.prefix.starts_with('_');
    let (sender, receiver) = mpsc::channel();
    let ask = move || {
        let runtime = runtime::Builder::new_current_thread().enable_all().build().ok()?;
        let names = runtime.block_on(Box::pin(in_cluster(kind, with_internal, &matches)));
        sender.send(names.ok()?).ok()
    };
    thread::Builder::new().spawn(ask).ok()?;
    receiver.recv_timeout(WAIT_MAX).ok()
}

async fn in_cluster(
    kind: Kind,
    with_internal: bool,
    matches: &ArgMatches,
) -> Result<Vec<String>, Failure> {
    let bootstrap = bootstrap(matches).map_err(Failure::Usage)?;
    let leaf = innermost(matches);
    if leaf.ids().any(|id| id == "kafka")
        && let Ok(Kafka { addresses: Some(addresses), mechanism }) = Kafka::from_arg_matches(leaf)
    {
        let client =
            direct::builder(&addresses, mechanism.as_deref(), &bootstrap)?.connect().await?;
        return Ok(match kind {
            Kind::Topic => {
                let topics = client.admin().list_topics().await?.into_iter();
                let wanted = topics.filter(|it| with_internal || !it.is_internal);
                wanted.map(|it| it.name.to_string()).collect()
            }
            Kind::Group => {
                client.admin().list_groups().await?.into_iter().map(|it| it.id).collect()
            }
            // No other argument of a command with --kafka takes a name.
            _ => Vec::new(),
        });
    }
    let server = Server::at(&bootstrap)?;
    Ok(match kind {
        Kind::Group | Kind::Queue => {
            let types: &[Type] = if kind == Kind::Queue { &[Type::Share] } else { &[] };
            let groups = group::listed(&server, &[], types).await?.groups;
            groups.into_iter().map(|it| it.group_id).collect()
        }
        Kind::DeletedTopic => {
            topic::trash::listed(&server).await?.0.into_iter().map(|it| it.name).collect()
        }
        _ => topic::listed(&server, with_internal).await?.0.into_iter().map(|it| it.name).collect(),
    })
}

fn bootstrap(matches: &ArgMatches) -> Result<Bootstrap, String> {
    let connection = Connection::from_arg_matches(matches).map_err(|error| error.to_string())?;
    let address = matches.get_one("bootstrap").ok_or("there is no address")?;
    connection.resolve(address, None, matches, Prompt::Never)
}
