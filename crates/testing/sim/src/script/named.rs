//! The scripts by name. Times are milliseconds; the cluster is up, with its topic, a few seconds after the beginning.

use thalweg_types::Durability;
use thalweg_types::TransactionProtocol::{V1, V2};

use super::{
    Script, Stage, compaction, disks, elections, grouped, lasting, networks, processes, restores,
    transactions,
};
use crate::network::SECOND;
use crate::plan::Groups;
use crate::transactions::{Setup, Work};

macro_rules! catalogue {
    ($($(#[doc = $meaning:literal])+ $name:ident => $steps:path,)+) => {
        /// A script that can be run by name.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Named {
            $($(#[doc = $meaning])+ $name,)+
        }

        impl Named {
            pub const ALL: &[Self] = &[$(Self::$name),+];

            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$name => stringify!($name),)+
                }
            }

            pub(crate) fn script(self) -> Script {
                let steps = match self {
                    $(Self::$name => $steps(),)+
                };
                let last = steps.last().map_or(0, |step| step.at);
                let (stage, transactions) = (self.stage(), self.transactions());
                Script { stage, transactions, steps, until: last + 8 * SECOND }
            }
        }
    };
}

catalogue! {
    /// F1: leader, follower and active controller are killed in turn.
    KillEach => processes::kill_each,
    /// F2: all processes at once.
    KillAll => processes::kill_all,
    /// F3: power loss of the leader, then of a follower.
    PowerLossOfOne => processes::power_loss_of_one,
    /// F3 for the marker: loss of power after a start that followed a clean stop.
    StoppedThenPowerLoss => processes::stopped_then_power_loss,
    /// F4: power loss of all machines at once, twice; nobody does anything, and nothing is lost.
    PowerLossOfAll => processes::power_loss_of_all,
    /// F5: a minority is cut off while the others write; one of those loses its power; the minority and it are all that is left.
    PartKill => processes::part_kill,
    /// F6: the last replica in sync loses its power, and an older one is there before it.
    LastReplicaStanding => processes::last_replica_standing,
    /// F7: as many as the minimum allows lose their power while the others are fenced; nothing is flushed.
    FencedThenLossy => processes::fenced_then_lossy,
    /// F8: all lose their power, and nothing is flushed: what is lost is lost by command, never silently.
    LossInMemory => processes::loss_in_memory,
    /// F9: the leader stands still for two sessions and goes on as if nothing had been.
    LeaderPaused => processes::leader_paused,
    /// F10: the leader is in the minority, and its clients with it.
    LeaderInMinority => networks::leader_in_minority,
    /// F11: links that work in one direction only.
    OneWay => networks::one_way,
    /// F12: bridges, rings, and links that flap.
    OddNetworks => networks::odd_networks,
    /// F13: loss, delay, overtaking and repeated calls, all at once.
    LossAndRepeats => networks::loss_and_repeats,
    /// F13: a broker starts over and over, and what it said when it registered comes twice, and late.
    LateRegistrations => networks::late_registrations,
    /// F14, KIP-279, KIP-320: a leader that heard nothing of it is elected again, and is told late how far a follower once was.
    TwoQuickElections => elections::two_quick_elections,
    /// F15, KIP-903: a follower loses data and begins anew while its leader still asks to add the life before.
    RebootedJoiner => elections::rebooted_joiner,
    /// F16: a replica is taken away and added again before its leader hears of either.
    RemovedAndAdded => elections::removed_and_added,
    /// F13, F17, KIP-497: the leader never hears that its proposal was committed, and the new member falls behind.
    JoinUnheard => elections::join_unheard,
    /// F17: the controller that committed a proposal is gone before it could say so.
    ControllerGone => elections::controller_gone,
    /// F18: a controller that has heard of nothing for long serves its metadata to brokers that start.
    StaleSnapshot => elections::stale_snapshot,
    /// F19: the minimum is lowered while fewer are in sync, and raised again.
    MinimumChanged => elections::minimum_changed,
    /// F20: moves with kills in them: all replaced, cancelled, grown, and shrunk to one replica.
    Moves => elections::moves,
    /// F21: a topic is deleted and made again while a replica of the first one is away.
    MadeAgain => elections::made_again,
    /// F23: flushes fail, on the leader and on a follower.
    FailedFlushes => disks::failed_flushes,
    /// F26: bits flip in what is flushed, of a follower and then of the leader.
    BitFlips => disks::bit_flips,
    /// F29: an empty disk where a replica was.
    EmptyDisk => disks::empty_disk,
    /// F30: the leader's disk stays full.
    LeaderDiskFull => lasting::full_disk,
    /// F30: the leader's disk hangs for good.
    LeaderDiskHangs => lasting::hung_disk,
    /// F30: the leader's disk stays far slower than the others.
    LeaderDiskSlow => lasting::slow_disk,
    /// F30: the leader's followers do not reach it any more, but the controllers do.
    LeaderCutFromFollowers => lasting::cut_from_followers,
    /// F30: all disks turn slow, which is no reason to move anything.
    AllDisksSlow => lasting::all_disks_slow,
    /// F31: wall clocks jump, and machines freeze.
    ClockJumps => disks::clock_jumps,
    /// F40: retention takes what readers and slow followers are at.
    Retention => disks::retention,
    /// F40: a follower restarts at a log start inside a batch, and the next leader has never heard of that log start.
    LogStartInBatch => disks::log_start_in_batch,
    /// F40, K4: a follower is away until tombstones that it lacks are erased.
    AwayPastHorizon => compaction::away_past_horizon,
    /// F40, K7: an unclean election chooses a log that ends below the clean end of the others.
    UncleanBelowCleanEnd => compaction::unclean_below_clean_end,
    /// F40, K7: an unclean election chooses an unfinished copy of a compacted log.
    UnfinishedCopyElected => compaction::unfinished_copy_elected,
    /// F40, K4: a first copy goes through two failovers, between leaders that have erased different tombstones.
    CopyThroughFailovers => compaction::copy_through_failovers,
    /// F45, smaller: a broker with all of two dozen partitions is gone.
    ManyPartitions => disks::many_partitions,
    /// F46: the only complete replica is gone for good, and the operator elects another one.
    UncleanByCommand => disks::unclean_by_command,
    /// F46: the same where the others had deleted all their records, and the new leader writes below their log start.
    UncleanBelowLogStart => disks::unclean_below_log_start,
    /// TLA+ of KIP-320: a leader whose high watermark is behind may not let anybody in who is behind the start of its epoch.
    NewLeaderBehind => disks::new_leader_behind,
    /// R13: a replica that was in memory only restarts while hardly anybody else is in sync.
    PageCacheRestart => disks::page_cache_restart,
    /// F27: a disk with everything as it was some time ago, in a leader. What the others know to be committed must stay.
    LyingLeader => disks::lying_leader,
    /// The same where an unclean election once marked the partition, and all that followed is of that epoch.
    LyingAfterUnclean => disks::lying_after_unclean,
    /// F47: the last broker in sync is restored from a copy, and starts first.
    RestoredBroker => restores::restored_broker,
    /// F48: all controllers are restored from copies, and recover from the brokers.
    RestoredControllers => restores::restored_controllers,
    /// F36, of groups: the coordinator is killed while members join, while one fetches its share, and while they commit.
    CoordinatorGone => grouped::coordinator_gone,
    /// F36, of groups: the coordinator stands still or is cut off, is replaced, and goes on as if nothing had been.
    ZombieCoordinator => grouped::zombie_coordinator,
    /// F38: members come, go and stand still, and commit late; the coordinator moves in the middle of rebalances.
    GroupChurn => grouped::group_churn,
    /// F34: batches are repeated at one leader and at the next, inside and outside transactions; sequences wrap.
    Retries => transactions::retries,
    /// F34: requests with ids are repeated at the next leader, and after all brokers have been killed.
    RepeatedRequests => processes::repeated_requests,
    /// F35, KAFKA-17754: a copy of a commit arrives in the middle of the next transaction.
    LateEnd => transactions::late_end,
    /// F35: copies of a transaction's markers arrive in the next one.
    LateMarker => transactions::late_marker,
    /// F35, KAFKA-14884: a batch, and the coordinator's yes to another one, arrive after the abort.
    LateWrite => transactions::late_write,
    /// F35: a marker and a verification are late at the group's coordinator.
    LateOffsets => transactions::late_offsets,
    /// F35, F36: a replaced coordinator's markers arrive in the next transaction of the same epoch.
    ReplacedAuthor => transactions::replaced_author,
    /// F4, X7: all brokers lose their power while a transaction is open.
    OpenAcrossRestart => transactions::open_across_restart,
    /// F37: a second process takes a transactional id, and the first one goes on.
    ZombieProducer => transactions::zombie_producer,
    /// F37: a transaction times out while its commit is on its way.
    TimeoutDuringCommit => transactions::timeout_during_commit,
    /// F37, KAFKA-20090: the coordinator is killed during the last transaction of a producer id.
    EpochsUsedUp => transactions::epochs_used_up,
    /// F39: offsets are fetched while their marker is held up, before and after their coordinator is killed.
    PendingOffsets => transactions::pending_offsets,
}

impl Named {
    fn transactions(self) -> Option<Setup> {
        let bank = |protocol| transactions::setup(&[(protocol, Work::Bank)]);
        Some(match self {
            Self::Retries => transactions::setup(&[(V2, Work::Queue), (V1, Work::Queue)]),
            Self::LateEnd
            | Self::LateMarker
            | Self::OpenAcrossRestart
            | Self::ZombieProducer
            | Self::TimeoutDuringCommit => bank(V2),
            Self::LateWrite | Self::ReplacedAuthor => bank(V1),
            Self::EpochsUsedUp => Setup { epochs_left: Some(5), ..bank(V2) },
            Self::LateOffsets | Self::PendingOffsets => transactions::setup(&[(V2, Work::Copy)]),
            _ => return None,
        })
    }

    fn stage(self) -> Stage {
        let usual = Stage::USUAL;
        let in_memory = Stage { durability: Durability::Replicated, ..usual };
        match self {
            Self::FencedThenLossy
            | Self::LossInMemory
            | Self::RebootedJoiner
            | Self::PageCacheRestart => in_memory,
            Self::LeaderDiskFull
            | Self::LeaderDiskHangs
            | Self::LeaderDiskSlow
            | Self::LeaderCutFromFollowers
            | Self::AllDisksSlow => Stage { reports_health: true, ..usual },
            Self::NewLeaderBehind => Stage { old_positions: true, ..usual },
            Self::RestoredBroker | Self::RestoredControllers => Stage { restores: true, ..usual },
            Self::Retention => Stage { is_small: true, ..usual },
            Self::AwayPastHorizon
            | Self::UncleanBelowCleanEnd
            | Self::UnfinishedCopyElected
            | Self::CopyThroughFailovers => Stage { is_compacted: true, ..usual },
            Self::ManyPartitions => Stage { topics: 24, ..usual },
            Self::UncleanByCommand | Self::UncleanBelowLogStart | Self::LyingAfterUnclean => {
                Stage { min_isr: 1, ..usual }
            }
            Self::CoordinatorGone | Self::ZombieCoordinator | Self::GroupChurn => {
                Stage { groups: Groups::Few, ..usual }
            }
            Self::Moves => Stage { brokers: 5, ..usual },
            Self::RemovedAndAdded | Self::OddNetworks => Stage { brokers: 4, ..usual },
            _ => usual,
        }
    }
}
