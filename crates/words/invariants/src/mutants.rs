//! Planted bugs: rules that a test can switch off, one at a time, to learn whether the tests would notice.
//!
//! [`mutant!`](crate::mutant) is part of the rule's own condition, so planting a bug removes exactly that rule:
//!
//! ```
//! use thalweg_invariants::{Mutant, mutant};
//! let (durable_end, epoch_start_offset) = (5, 7);
//! let may_join = durable_end >= epoch_start_offset || mutant!(Mutant::M1);
//! assert!(!may_join);
//! ```
//!
//! Without the feature `mutants`, which only dev-dependencies and the simulator switch on, the macro is the constant `false` and costs nothing.
//! With it, a [`Plant`] in force on this thread decides: cores run in their caller's thread, so tests do not see each other's bugs.
//! A test that starts the unoptimised program plants a bug in all its threads with the variable `THALWEG_PLANTED_BUG`.

macro_rules! catalogue {
    ($($name:ident $meaning:literal,)+) => {
        /// A bug that can be planted. The names are those of docs/internals/rules.md.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Mutant {
            $(#[doc = $meaning] $name,)+
        }

        impl Mutant {
            /// Every bug that code in this repository lets a test plant.
            pub const ALL: &[Self] = &[$(Self::$name),+];

            /// Whether the bug is in a coordinator. Such bugs are planted, and must be found, in the tests of
            /// `coordinator-runtime` and its cores, and in simulated clusters that have coordinators.
            pub fn is_of_coordinators(self) -> bool {
                matches!(self, Self::M14 | Self::M15 | Self::M21 | Self::M27)
                    || (Self::M121..=Self::M124).contains(&self)
            }

            /// Whether it is a bug of share groups, which have a simulation of their own.
            pub fn is_of_queues(self) -> bool {
                (Self::M50..=Self::M69).contains(&self)
            }

            /// Whether it is a bug of tiered storage and backups, which have a model and a simulated operator of their own.
            pub fn is_of_tiered_storage(self) -> bool {
                (Self::M70..=Self::M87).contains(&self)
            }

            /// Whether it is a bug of mirrors, which have a simulated operator of their own.
            pub fn is_of_mirrors(self) -> bool {
                (Self::M88..=Self::M100).contains(&self)
                    || (Self::M116..=Self::M120).contains(&self)
            }

            /// Whether it is a bug of the balancer or its planner, whose seeded clusters find it.
            pub fn is_of_balancing(self) -> bool {
                matches!(self, Self::M101 | Self::M102) || (Self::M109..=Self::M115).contains(&self)
            }

            /// Whether it is a bug that needs so exact an order of events that only the model checker finds it.
            pub fn is_of_the_model(self) -> bool {
                matches!(self, Self::M107 | Self::M108 | Self::M139)
            }

            /// Whether it is a bug of the gateway, which its simulation finds, or the checker with real processes.
            pub fn is_of_gateways(self) -> bool {
                (Self::M134..=Self::M138).contains(&self) || self == Self::M140 || self == Self::M141
            }

            /// Whether it is a bug of a broker's or a controller's files, which only simulations with the real ones find.
            pub fn is_of_storage(self) -> bool {
                matches!(self, Self::M36 | Self::M44 | Self::M105)
            }

            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$name => stringify!($name),)+
                }
            }

            /// Describes the faulty behaviour while the bug is planted.
            pub fn meaning(self) -> &'static str {
                match self {
                    $(Self::$name => $meaning,)+
                }
            }
        }
    };
}

catalogue! {
    M1 "A follower joins the in-sync replicas before it reached the start of the leader's epoch.",
    M2 "The high watermark waits for the committed in-sync replicas only, not for proposed ones.",
    M3 "Progress reported under an older leader epoch counts.",
    M4 "Broker epochs are not compared.",
    M5 "A proposal whose outcome is unknown is taken back.",
    M6 "A follower cuts its log to its high watermark before it follows.",
    M7 "A follower cuts to the leader's end of an epoch without regard to its own.",
    M8 "What is appended counts as durable before it is flushed.",
    M9 "A flush that failed is tried again, and its success believed.",
    M10 "The high watermark moves with fewer in-sync replicas than the minimum.",
    M11 "Eligible replicas survive a change of the minimum.",
    M12 "A replica stays eligible after an unclean restart.",
    M13 "A repeated batch is acknowledged before the original is committed.",
    M14 "A coordinator serves before it knows that it has read all there is, and that nobody else can write.",
    M15 "An EndTxn with the epoch of the previous transaction ends the next one.",
    M16 "A marker of protocol 2 ends a transaction of its own epoch.",
    M18 "Recovery cuts at the first damage, even below what was flushed.",
    M19 "A producer snapshot is taken as it is, without the log after it.",
    M21 "The generation or member epoch of a call is not compared.",
    M22 "The last stable offset passes open transactions.",
    M23 "An election does not raise the leader epoch.",
    M24 "The removal of the clean-shutdown marker is not flushed.",
    M25 "An empty disk keeps the identity of the one it replaces.",
    M26 "A follower cuts below its high watermark when its leader says so.",
    M27 "The coordinator adds a partition to a transaction in memory only.",
    M28 "The high watermark counts as the true one before it reached the start of the leader's epoch.",
    M29 "A topic that a snapshot does not mention is deleted.",
    M30 "A replica with damaged data stays eligible and leads.",
    M31 "A node whose stream to the controller has ended is fenced, though it is heard of again.",
    M32 "A broker is sure of its lease for a session, though what holds the session may have ended.",
    M33 "A registration that a process sends again, or that comes late, ends its session.",
    M36 "A flush is reported without the disk having been asked for it.",
    M37 "A guard survives the marker of its transaction.",
    M38 "A marker counts when it is appended, before it is committed.",
    M39 "A start forgets the open transactions.",
    M40 "A round that erases tombstones does not raise erased_to.",
    M41 "A compacted log is truncated like any other.",
    M42 "A round maps records above the last stable offset.",
    M43 "A round removes the last batches of a producer without leaving their headers.",
    M44 "A swap removes its sources before its decision is durable.",
    M45 "An unfinished copy continues from a leader that has erased less.",
    M46 "A leader goes on pushing to a follower after it has cleaned what the follower lacks.",
    M47 "A disk that has missed a session of its broker stays eligible.",
    M48 "Controllers that went back in time admit a node that has seen later metadata.",
    M49 "A recovery goes on with the leader epochs of the restored controllers.",
    M50 "An acknowledgement is answered before its commit.",
    M51 "A store with another load id is accepted.",
    M52 "A load accepts an older leader epoch.",
    M53 "A late store overwrites a newer one.",
    M54 "The head of a share-partition is written before its blocks.",
    M55 "The first position of a share-partition is not stored.",
    M56 "A loaded share-partition does not notice a reset.",
    M57 "The expiry of an old lock releases a new delivery.",
    M58 "An acknowledgement counts although another member has acquired the record.",
    M59 "The end of a session is not counted as a delivery.",
    M60 "A delayed record does not block its key.",
    M61 "With order by key, an acquisition is sent before its commit.",
    M62 "A new leader releases stored acquisitions at once.",
    M63 "A renewal in an ordered group is not stored.",
    M64 "A broken connection releases records that are ordered by key.",
    M65 "A load forgets due times.",
    M66 "A record finishes before its dead letter is committed.",
    M67 "A new leader does not resume pending dead letters.",
    M68 "An aborted record is acquired under read_committed.",
    M69 "The frontier stays beyond a truncated log.",
    M70 "The leader of an old epoch changes a remote log.",
    M71 "An upload passes the last stable offset.",
    M72 "A replica drops records without having read the manifest.",
    M73 "Garbage collection deletes names that the leader may still commit.",
    M74 "Garbage collection ignores a hold.",
    M75 "A replica leads although its log is not the remote log's history.",
    M76 "A log that restarts at a remote log's end keeps its open transactions.",
    M77 "A replica reads its own log below the remote log's cleaned end.",
    M78 "A backup reads the groups' offsets after the high watermarks.",
    M79 "Releasing a cluster's own hold deletes the other copy's backups without asking.",
    M80 "A second restore is accepted, and passes over the topics that the first one brought.",
    M81 "A restored cluster holds its source's folder, but not the older ones that it reads too.",
    M82 "A replica drops records without having looked for their objects.",
    M83 "A broker writes to a bucket without proof that it is the cluster's.",
    M84 "A restore chooses between the backups of two copies of a cluster without asking.",
    M85 "A lost manifest or page is not rebuilt from the objects that it listed.",
    M86 "Adopting a source deletes in its folder.",
    M87 "A backup is listed as complete although it leads to a broken object.",
    M88 "A mirrored batch keeps its producer id unmarked.",
    M89 "A mirrored offset keeps the leader epoch of the other cluster.",
    M90 "A round commits offsets before the records of all its topics have arrived.",
    M91 "A mirror topic's log start moves past records that the source still has.",
    M92 "A mirror topic's log start follows the source's only when records arrive.",
    M93 "The copier goes on after a change of the source's leader without comparing the logs.",
    M94 "A mirror topic goes on although the marker of its open transaction is gone.",
    M95 "A compacted mirror topic goes on although the source may have erased tombstones that it lacks.",
    M96 "A planned promotion does not wait for the source's ends to stand still.",
    M97 "The way back repeats markers after a lost answer without reading the log's end.",
    M98 "Two copiers write back to one topic.",
    M99 "Clients may append to a draining topic.",
    M100 "A copier that has just started moves a group's offsets back.",
    M101 "The planner forgets the bytes that moves in progress will bring.",
    M102 "The planner gives replicas to a degraded broker, because its load is low.",
    M103 "A node goes by its own clock.",
    M104 "The active controller takes its own clock for the cluster's time.",
    M105 "A controller takes a stored state that is ahead of its log for a lost log.",
    M106 "A new leader forgets the request ids of its log.",
    M107 "A lower replication factor drops a good replica and keeps one that is down.",
    M108 "A cancelled reassignment drops a new replica that the minimum depends on.",
    M109 "A broker with a dead disk counts as up, so it is never replaced.",
    M110 "A broker that was unregistered while it ran does not register again.",
    M111 "A move is cancelled as soon as its target is degraded.",
    M112 "Brokers on one file system each count all of its free space as their own.",
    M113 "No move counts as stuck, so others wait for one that never ends.",
    M114 "A partition whose move is stuck is not repaired.",
    M115 "A cancelled move is tried again at once.",
    M116 "Offsets go back although a promoted topic of the file has no way back.",
    M117 "The copier deletes records at the source that a group would need there after a return.",
    M118 "A rescue brings over what may be repeats without asking.",
    M119 "A source that erases tombstones is taken to keep them for ever.",
    M120 "A source that keeps tombstones for ever is taken to erase them at once.",
    M121 "An active task is given to a member while another one still has it.",
    M122 "A commit of an earlier epoch counts although its member got the partition or task later.",
    M123 "A repeated report counts as giving up what the member may still be taking up.",
    M124 "Two members of one process may hold the same task.",
    M134 "A write succeeds although some of its batches have failed.",
    M135 "A gateway takes gRPC's retry of a write that no leader would recognise.",
    M136 "A gateway grants the memory for a message although its budget is full.",
    M137 "A call that waits for memory is not woken when some is freed.",
    M138 "A reader goes on at its offset although an unclean election has replaced the records before it.",
    M139 "A leader in doubt goes on although one in-sync follower has not confirmed it.",
    M140 "A subscriber's commit passes a record that is not finished.",
    M141 "Get answers from the key index without the records behind it.",
}

/// Whether the given bug is planted on this thread. Combine it with a rule's condition, using `||`
/// or `&&`, to switch the rule off. It is the constant `false` in the product.
#[macro_export]
macro_rules! mutant {
    ($mutant:expr) => {
        $crate::is_planted($mutant)
    };
}

/// A bug in force on this thread until this is dropped. Planting another one in the meantime replaces it.
#[cfg(feature = "mutants")]
#[derive(Debug)]
#[must_use = "the bug is taken out again when this is dropped"]
pub struct Plant {
    before: Option<Mutant>,
}

#[cfg(feature = "mutants")]
mod planted {
    use std::cell::Cell;
    use std::sync::LazyLock;

    use super::{Mutant, Plant};

    thread_local! {
        static PLANTED: Cell<Option<Mutant>> = const { Cell::new(None) };
    }

    static IN_PROCESS: LazyLock<Option<Mutant>> = LazyLock::new(|| {
        let name = std::env::var("THALWEG_PLANTED_BUG").ok()?;
        Mutant::ALL.iter().copied().find(|mutant| mutant.name() == name)
    });

    impl Plant {
        pub fn new(mutant: Mutant) -> Self {
            Self { before: PLANTED.replace(Some(mutant)) }
        }
    }

    impl Drop for Plant {
        fn drop(&mut self) {
            PLANTED.set(self.before);
        }
    }

    #[doc(hidden)]
    pub fn is_planted(mutant: Mutant) -> bool {
        PLANTED.get().or_else(|| *IN_PROCESS) == Some(mutant)
    }
}

#[cfg(feature = "mutants")]
pub use planted::is_planted;

#[cfg(not(feature = "mutants"))]
#[doc(hidden)]
pub const fn is_planted(_: Mutant) -> bool {
    false
}

#[cfg(all(test, feature = "mutants"))]
mod tests {
    use super::*;

    #[test]
    fn a_bug_is_in_force_on_its_own_thread_until_it_is_taken_out() {
        assert!(!mutant!(Mutant::M1));
        let plant = Plant::new(Mutant::M1);
        assert!(mutant!(Mutant::M1) && !mutant!(Mutant::M2));
        let elsewhere = std::thread::spawn(|| mutant!(Mutant::M1)).join().expect("it only looks");
        assert!(!elsewhere);
        drop(plant);
        assert!(!mutant!(Mutant::M1));
    }
}
