//! Replication: the tasks and streams between the partitions on this broker and their other replicas.
//!
//! The rules are in `replication-core`; each [`Partition`](crate::partition::Partition) drives one replica under its own lock. This module
//! calls partitions, and partitions do not import it. They queue work in the [`PartitionHub`](crate::partition::PartitionHub) and reach a
//! follower's stream through [`Downstream`](crate::partition::Downstream).
//!
//! | read | for |
//! |---|---|
//! | `serving` | the leader's side of the streams between brokers |
//! | `upstream` | the follower's side |
//! | `wire` | their messages |
//! | `proposals` | sending in-sync replica changes and unfit replicas to the controller |
//! | `cuts` | truncating a follower's log to match its leader's |
//! | `log_starts` | flushing a follower's log start offset before it is reported |
//! | `repairs` | replacing damaged batches by those of another replica |
//! | `timer` | waking partitions at their deadlines |
//! | `laggards` | logging and counting replicas that stay out of sync |

mod cuts;
mod laggards;
pub(crate) mod log_starts;
mod proposals;
mod repairs;
mod serving;
mod timer;
mod upstream;
mod wire;

pub(crate) use cuts::make_cuts;
pub(crate) use laggards::watch_laggards;
pub(crate) use proposals::{propose, report_unfit};
pub(crate) use repairs::Repairs;
pub use serving::ReplicationService;
pub(crate) use timer::watch_deadlines;
pub(crate) use upstream::{Following, follow_leaders};
