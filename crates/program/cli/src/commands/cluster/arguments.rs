//! `thalweg cluster`: what can be asked and commanded of the nodes and of where replicas are.

use std::path::PathBuf;
use std::str::FromStr;

use clap::{Args, Subcommand};
use thalweg_proto::admin::v1::restore_cluster_request::Choice;
use thalweg_types::{ClusterId, TopicName};

use super::test::arguments::Test;
use crate::arguments::Output;
use crate::arguments::values::{Rate, Since, Span};

#[derive(Debug, Subcommand)]
pub(crate) enum Cluster {
    /// Summarize the health of nodes and partitions.
    #[command(after_help = "Examples:
  thalweg cluster status
  thalweg cluster status --output json")]
    Status {
        #[command(flatten)]
        output: Output,
    },
    /// Wait until the whole cluster serves, and say what is missing meanwhile.
    #[command(after_help = "Examples:
  thalweg cluster wait
  thalweg cluster wait --timeout 10m

The cluster is ready when a controller is active, the coordinators and all
brokers that hold replicas answer, and every partition can be written. A
partition cannot be written while the disk of its leader is full.")]
    Wait {
        /// How long to wait. Units: ms, s, m, h, d.
        #[arg(long, value_name = "TIME", default_value = "2m")]
        timeout: Span,
    },
    /// Test all services of the cluster through gRPC and the Kafka protocol.
    Test(Test),
    /// List nodes with their leader and replica counts, endpoints, and shares of the load.
    #[command(after_help = "Example:
  thalweg cluster nodes")]
    Nodes {
        #[command(flatten)]
        output: Output,
    },
    /// List the open Kafka and gRPC connections of all nodes, the busiest first.
    #[command(after_help = "Examples:
  thalweg cluster clients
  thalweg cluster clients --contains alice --output json

SENDS and RECEIVES show the client's traffic during the last few seconds.")]
    Clients {
        /// Only connections with this text in their user, client id, software or address.
        #[arg(long, value_name = "TEXT", default_value = "", hide_default_value = true)]
        contains: String,
        /// Maximum number of connections to list.
        #[arg(long, value_name = "COUNT", default_value_t = 1000, value_parser = clap::value_parser!(u32).range(1..=10_000))]
        limit: u32,
        #[command(flatten)]
        output: Output,
    },
    /// List each live broker's log directory with its used and free space, and its stray replicas.
    #[command(after_help = "Example:
  thalweg cluster log-dirs")]
    LogDirs {
        #[command(flatten)]
        output: Output,
    },
    /// List the controllers in the metadata quorum and their lag.
    #[command(after_help = "Example:
  thalweg cluster quorum")]
    Quorum {
        #[command(flatten)]
        output: Output,
    },
    /// Add a running controller to the metadata quorum.
    #[command(after_help = "Example:
  thalweg cluster add-voter 4 controller-4:9190

Start the controller first, with a new id and an empty data directory. List it
and the current voters in its --voters. The command returns when the new
controller has caught up and become a voter.")]
    AddVoter {
        #[arg(value_name = "ID", value_parser = clap::value_parser!(u64).range(1..))]
        controller_id: u64,
        /// Where the other controllers reach its internal listener.
        #[arg(value_name = "HOST:PORT")]
        address: String,
        #[command(flatten)]
        output: Output,
    },
    /// Remove a controller from the metadata quorum permanently.
    #[command(after_help = "Example:
  thalweg cluster remove-voter 3

The id can never be used again.")]
    RemoveVoter {
        #[arg(value_name = "ID", value_parser = clap::value_parser!(u64).range(1..))]
        controller_id: u64,
        #[command(flatten)]
        output: Output,
    },
    /// Show or execute the recovery after controllers were restored from older copies.
    Recover(Recover),
    /// Show or execute the restore of another cluster's backup into this new one.
    Restore(Restore),
    /// Show or execute a plan that balances replicas and leaders across brokers.
    Rebalance(Rebalance),
    /// Reassign partitions to other brokers.
    Reassign(Reassign),
    /// List reassignments in progress, each with its reason, progress and time left.
    #[command(after_help = "Example:
  thalweg cluster reassignments")]
    Reassignments {
        #[command(flatten)]
        output: Output,
    },
    /// Elect preferred leaders, or run an unclean leader election for offline partitions.
    Elect(Elect),
    /// Remove brokers permanently: move their replicas, then stop and unregister them.
    Decommission(Decommission),
    /// Move all replicas onto the named brokers, before a supervisor removes the other brokers.
    Fit(Fit),
    /// Replace a broker's lost disk with an empty one, and rebuild its replicas.
    #[command(after_help = "Example:
  thalweg cluster replace-broker 2

Use this only if the disk is permanently lost. The command admits one empty
data directory at the Kafka address of that broker, and waits until a broker
starts there. The new broker gets a new id. Then the old id is decommissioned.")]
    ReplaceBroker {
        #[arg(value_name = "ID", value_parser = clap::value_parser!(i32).range(1..))]
        node_id: i32,
        /// How long to wait. Units: ms, s, m, h, d.
        #[arg(long, value_name = "TIME", default_value = "6h")]
        timeout: Span,
        #[command(flatten)]
        output: Output,
    },
    /// Show or set the cluster's feature versions.
    #[command(after_help = "Examples:
  thalweg cluster features
  thalweg cluster features --latest
  thalweg cluster features group.version=1
  thalweg cluster features group.version=0 --downgrade

LEVEL is the feature version, and 0 disables a feature. A feature version is
raised only if every node supports it. After that, a node whose release does
not support it can no longer join the cluster.")]
    Features {
        /// Feature versions to set, applied atomically.
        #[arg(value_name = "NAME=LEVEL", group = "change")]
        levels: Vec<FeatureLevel>,
        /// Raise every feature to its highest version, to finish an upgrade.
        #[arg(long, group = "change", conflicts_with = "downgrade")]
        latest: bool,
        /// Lower the feature versions.
        #[arg(long, requires = "levels")]
        downgrade: bool,
        /// Validate the changes without applying them.
        #[arg(long, requires = "change")]
        dry_run: bool,
        #[command(flatten)]
        output: Output,
    },
    /// Shut down a broker cleanly, after moving leadership to other brokers.
    #[command(after_help = "Examples:
  thalweg cluster shutdown-broker 3
  thalweg cluster shutdown-broker 3 --timeout 10m

Returns when the broker has shut down. Its process exits, so a supervisor may
restart it.")]
    ShutdownBroker {
        #[arg(value_name = "ID", value_parser = clap::value_parser!(i32).range(1..))]
        node_id: i32,
        /// How long to wait. Units: ms, s, m, h.
        #[arg(long, value_name = "TIME", default_value = "2m")]
        timeout: Span,
        #[command(flatten)]
        output: Output,
    },
    /// Unregister a broker that will not return.
    #[command(after_help = "Examples:
  thalweg cluster unregister-broker 3
  thalweg cluster unregister-broker 3 --disk-gone

To remove a broker, use `thalweg cluster decommission`, which also moves its
replicas and stops it. This command takes only the last of those steps.
Replicas still assigned to the broker stay assigned and count as missing.

If the broker's disk may still hold records, the cluster lists it as departed,
and `thalweg erase` names it. Once that disk is wiped, run the command again
with --disk-gone.")]
    UnregisterBroker {
        #[arg(value_name = "ID", value_parser = clap::value_parser!(i32).range(1..))]
        node_id: i32,
        /// Confirm that the broker's disk is destroyed or wiped.
        #[arg(long)]
        disk_gone: bool,
        #[command(flatten)]
        output: Output,
    },
}

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  thalweg cluster elect
  thalweg cluster elect orders:0 orders:1
  thalweg cluster elect --unclean orders:0
  thalweg cluster elect --unclean --accept-data-loss orders:0
  thalweg cluster elect --unclean --all

If no partitions are given, elects the preferred leader wherever it is in sync
but is not the current leader.

With --unclean, the reachable replica with the longest log becomes the leader
of a partition that has none. Records that exist only on other replicas are
PERMANENTLY LOST, even if those replicas return. If they might return, wait for
them instead. Without --accept-data-loss, the command only shows the state of
each replica and which one would be elected.")]
pub(crate) struct Elect {
    #[arg(value_name = "TOPIC:PARTITION", group = "which")]
    pub(crate) partitions: Vec<Partition>,
    /// Allow an out-of-sync replica to become leader if no other is available.
    #[arg(long, requires = "which")]
    pub(crate) unclean: bool,
    /// Run the unclean leader election for every partition that has no leader.
    #[arg(long, group = "which", requires = "unclean")]
    pub(crate) all: bool,
    /// Run the unclean leader election, losing any records that the new leaders lack.
    #[arg(long, requires = "unclean")]
    pub(crate) accept_data_loss: bool,
    #[command(flatten)]
    pub(crate) output: Output,
}

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  thalweg cluster recover
  thalweg cluster recover --execute
  thalweg cluster recover --without 3 --execute

If a broker has newer metadata than the controllers, it does not serve clients,
and the other brokers wait too. This command recovers topics, replicas,
configs, users and ACLs from the broker with the newest metadata. Each
partition continues from the replica with the most complete log. No log is
deleted.

Without --execute, the command only shows the plan. It is safe to interrupt and
run again.")]
pub(crate) struct Recover {
    /// Execute the plan.
    #[arg(long)]
    pub(crate) execute: bool,
    /// Do not wait for this broker, because its disk is lost; may be repeated.
    #[arg(long, value_name = "ID", value_parser = clap::value_parser!(i32).range(1..))]
    pub(crate) without: Vec<i32>,
    /// Move aside the logs of brokers that ran on the restored metadata.
    #[arg(long, requires = "execute")]
    pub(crate) accept_data_loss: bool,
    #[command(flatten)]
    pub(crate) output: Output,
}

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  thalweg cluster reassign orders:0=1,2,3 orders:1=2,3,1 --wait
  thalweg cluster reassign --empty-broker 3 --dry-run
  thalweg cluster reassign --even-out --wait
  thalweg cluster reassign --file moves.json
  thalweg cluster reassign --cancel orders:0

The first broker listed for a partition is its preferred leader. --file takes
the JSON format of Kafka's kafka-reassign-partitions:
  {\"partitions\": [{\"topic\": \"orders\", \"partition\": 0, \"replicas\": [1, 2, 3]}]}
Old replicas keep serving until all new replicas are in sync. If any of the
listed moves is faulty or would overfill a disk, none of them starts.")]
pub(crate) struct Reassign {
    /// Partitions and their target brokers.
    #[arg(value_name = "TOPIC:PARTITION=ID,ID", group = "choice")]
    pub(crate) targets: Vec<Target>,
    /// Move all replicas off this broker; may be repeated.
    #[arg(long = "empty-broker", value_name = "ID", group = "choice", value_parser = clap::value_parser!(i32).range(1..))]
    pub(crate) leaving: Vec<i32>,
    /// Spread replicas evenly across brokers, for example after adding brokers.
    #[arg(long, group = "choice")]
    pub(crate) even_out: bool,
    /// Maximum number of moves for --even-out.
    #[arg(long, value_name = "COUNT", requires = "even_out", value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub(crate) moves: Option<u32>,
    /// JSON file with the reassignments.
    #[arg(long, value_name = "FILE", group = "choice")]
    pub(crate) file: Option<PathBuf>,
    /// Cancel the reassignment of this partition; may be repeated.
    #[arg(long = "cancel", value_name = "TOPIC:PARTITION", group = "choice")]
    pub(crate) cancelled: Vec<Partition>,
    /// Check and show the moves without starting them.
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Wait for the moves to finish.
    #[arg(long, conflicts_with = "dry_run")]
    pub(crate) wait: bool,
    /// How long to wait. Units: ms, s, m, h, d.
    #[arg(long, value_name = "TIME", default_value = "1h", requires = "wait")]
    pub(crate) timeout: Span,
    #[command(flatten)]
    pub(crate) output: Output,
}

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  thalweg cluster rebalance
  thalweg cluster rebalance --throttle 50MB
  thalweg cluster rebalance --execute --throttle 50MB
  thalweg cluster rebalance --cancel

Without --execute, the command only shows the controller's plan: the moves and
their reasons, each broker's shares before and after, and what cannot move.

With --execute, the controller carries out the moves and elects the preferred
leaders, while the command shows the progress. The moves go on if the command
is interrupted. The throttle ends with the rebalance.")]
pub(crate) struct Rebalance {
    /// Execute the plan.
    #[arg(long)]
    pub(crate) execute: bool,
    /// End the rebalance, and cancel all reassignments in progress, whoever started them.
    #[arg(long, conflicts_with_all = ["execute", "throttle", "moves"])]
    pub(crate) cancel: bool,
    /// Maximum bytes per second that each broker sends to new replicas. Units: kB,
    /// MB, GB, KiB, MiB, GiB.
    #[arg(long, value_name = "BYTES")]
    pub(crate) throttle: Option<Rate>,
    /// Maximum number of partitions in the plan.
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub(crate) moves: Option<u32>,
    /// Maximum number of concurrent moves [default: the controller decides].
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub(crate) at_once: Option<u32>,
    /// How long to wait. Units: ms, s, m, h, d.
    #[arg(long, value_name = "TIME", default_value = "6h", requires = "execute")]
    pub(crate) timeout: Span,
    #[command(flatten)]
    pub(crate) output: Output,
}

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  thalweg cluster decommission 4 --wait
  thalweg cluster decommission 4 5 --wait --keep-running

Nothing changes unless the other brokers can take every replica. The controller
cordons the brokers (cordoned.log.dirs=*) and moves their replicas. It goes on
if the command is interrupted. To cancel, lift the cordon with `thalweg config
unset broker ID cordoned.log.dirs`, then run `thalweg cluster rebalance
--cancel`, which cancels all moves and pauses automatic balancing for an hour.

If a supervisor restarts stopped brokers, use --keep-running, remove the
brokers from the supervisor, then run `thalweg cluster unregister-broker`.")]
pub(crate) struct Decommission {
    #[arg(value_name = "ID", required = true, value_parser = clap::value_parser!(i32).range(1..))]
    pub(crate) node_ids: Vec<i32>,
    /// Wait until the brokers are empty, then stop and unregister them. By default, only start the
    /// moves.
    #[arg(long)]
    pub(crate) wait: bool,
    /// Leave the brokers running once they are empty.
    #[arg(long, requires = "wait")]
    pub(crate) keep_running: bool,
    /// How long to wait. Units: ms, s, m, h, d.
    #[arg(long, value_name = "TIME", default_value = "6h", requires = "wait")]
    pub(crate) timeout: Span,
    #[command(flatten)]
    pub(crate) output: Output,
}

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  thalweg cluster fit --keep broker-0 broker-1 broker-2
  thalweg cluster fit --keep broker-0 broker-1 broker-2 --finish

Run the first form before the other brokers are removed. It changes nothing
unless the named brokers can take every replica, and it leaves the emptied
brokers running.

Run the second form afterwards. It waits until the named brokers run and the
others have stopped. It then unregisters the others and uncordons the named
ones. If a broker is empty or nearly so, it rebalances the cluster.")]
pub(crate) struct Fit {
    /// The hosts that the remaining brokers advertise to Kafka clients, or HOST:PORT.
    #[arg(long, value_name = "HOST", required = true, num_args = 1.., value_delimiter = ',')]
    pub(crate) keep: Vec<String>,
    /// Finish the change, after the brokers have been removed or added.
    #[arg(long)]
    pub(crate) finish: bool,
    /// How long to wait. Units: ms, s, m, h, d.
    #[arg(long, value_name = "TIME", default_value = "6h")]
    pub(crate) timeout: Span,
    #[command(flatten)]
    pub(crate) output: Output,
}

/// A partition: `TOPIC:PARTITION`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Partition {
    pub(crate) topic: TopicName,
    pub(crate) index: i32,
}

/// A partition and its replicas to be: `TOPIC:PARTITION=ID,ID`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Target {
    pub(crate) partition: Partition,
    pub(crate) replicas: Vec<i32>,
}

/// A feature and its level to be: `NAME=LEVEL`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct FeatureLevel {
    pub(crate) name: String,
    pub(crate) level: i32,
}

impl FromStr for FeatureLevel {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text.split_once('=').map(|(name, level)| (name, level.parse::<i16>())) {
            Some((name, Ok(level @ 0..))) if !name.is_empty() => {
                Ok(Self { name: name.to_owned(), level: level.into() })
            }
            _ => Err(format!("{text:?} is not NAME=LEVEL, such as group.version=1")),
        }
    }
}

impl FromStr for Partition {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (topic, index) = text
            .rsplit_once(':')
            .ok_or_else(|| format!("{text:?} is not TOPIC:PARTITION, such as orders:0"))?;
        let topic = TopicName::new(topic)
            .map_err(|rule| format!("{topic:?} is not a valid topic name: {rule}"))?;
        match index.parse() {
            Ok(index @ 0..) => Ok(Self { topic, index }),
            _ => Err(format!("{index:?} is not a partition number, such as 0")),
        }
    }
}

impl FromStr for Target {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (partition, replicas) = text.split_once('=').ok_or_else(|| {
            format!("{text:?} is not TOPIC:PARTITION=ID,ID, such as orders:0=1,2,3")
        })?;
        let id = |id: &str| match id.trim().parse() {
            Ok(id @ 1..) => Ok(id),
            _ => Err(format!("{id:?} is not a broker id, such as 1")),
        };
        let replicas = replicas.split(',').map(id).collect::<Result<_, String>>()?;
        Ok(Self { partition: partition.parse()?, replicas })
    }
}

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  thalweg cluster restore --from 5L6g3nShT-eMCtK--X86sw
  thalweg cluster restore --from 5L6g3nShT-eMCtK--X86sw --at 2h --execute

This cluster must be new and use the same bucket as the source. Start consumers
only after the restore. If the command fails, repeat it. `thalweg backup list
--all-clusters` shows the ids.")]
pub(crate) struct Restore {
    /// The cluster that wrote the backup.
    #[arg(long, value_name = "CLUSTER-ID", allow_hyphen_values = true)]
    pub(crate) from: ClusterId,
    /// Restore the newest complete backup that was finished by this time: 2h for two hours ago, or
    /// 2026-01-31T12:00:00Z [default: now].
    #[arg(long, value_name = "TIME")]
    pub(crate) at: Option<Since>,
    /// Restore the backup with this number or id, even if it is incomplete.
    #[arg(long, value_name = "NUMBER", conflicts_with = "at", value_parser = backup_choice)]
    pub(crate) backup: Option<Choice>,
    /// Execute the plan.
    #[arg(long)]
    pub(crate) execute: bool,
    /// Restore without the records that the bucket has lost.
    #[arg(long)]
    pub(crate) accept_data_loss: bool,
    #[command(flatten)]
    pub(crate) output: Output,
}

fn backup_choice(text: &str) -> Result<Choice, &'static str> {
    let (number, rest) = text.split_once('-').unwrap_or((text, ""));
    let number = number.parse().or(Err("write a number, or an id such as 12-9f3c07aa"))?;
    Ok(if rest.is_empty() { Choice::Number(number) } else { Choice::Id(text.to_owned()) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partitions_and_their_brokers_are_read() {
        let partition = |topic, index| Partition { topic: TopicName::new(topic).unwrap(), index };
        assert_eq!("orders:0".parse(), Ok(partition("orders", 0)));
        let target = Target { partition: partition("a.b-c_d", 12), replicas: vec![3, 1] };
        assert_eq!("a.b-c_d:12=3,1".parse(), Ok(target));
    }

    #[test]
    fn what_cannot_be_meant_is_said() {
        for wrong in ["", "group.version", "=1", "group.version=", "group.version=-1", "x=40000"] {
            assert!(wrong.parse::<FeatureLevel>().is_err(), "{wrong}");
        }
        for wrong in
            ["", "orders", "orders:", "orders:-1", "orders:x", ":0", "a b:0", "orders:9999999999"]
        {
            assert!(wrong.parse::<Partition>().is_err(), "{wrong}");
        }
        for wrong in
            ["orders:0", "orders:0=", "orders:0=0", "orders:0=1,", "orders:0=1;2", "orders=1"]
        {
            assert!(wrong.parse::<Target>().is_err(), "{wrong}");
        }
    }
}
