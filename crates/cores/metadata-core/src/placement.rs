//! The planner: which brokers should hold which replicas. Everything here is a pure function.
//!
//! A plan first makes the moves that are needed: off brokers that go, up to the replication factor, into racks that lack a replica, and off
//! disks that fill. Then it evens out the load. A move copies data and interrupts its partition, so a move for evenness must gain more than it
//! costs, and none starts by itself while the loads are roughly fair. `docs/internals/balancing.md` works through the numbers.
//!
//! Say that three brokers each have a replica of twelve equal partitions.
//!
//! | what happens | the plan |
//! |---|---|
//! | A fourth broker joins. | Its share is nine replicas. It is over 20 % off that, so each of the others gives it three. |
//! | One partition grows by half. | Nothing. The brokers that hold it are now 1 % above their share. |
//! | Broker 2 is lost. | Each of its nine replicas goes to the one broker that lacks it. They move even if that makes the loads less even. |
//! | Broker 3 is lost too. | Nothing, because no broker is left that lacks a replica. The plan has an obstacle, which says to start one. |
//!
//! A replica that must move goes to a broker in a rack that the partition lacks, then to one with room to spare, then to the one that is
//! least loaded. For evenness, a replica moves only if its broker, without it, still carries a twentieth of a share more than the target.
//! Loads are bytes and write rate above all, and then the counts of replicas, in all and of each topic.
//!
//! ```text
//!  image, usage, goal ─► repair ─► relieve disks ─► even out replicas ─► even out leaders ─► plan
//! ```
//!
//! | module | job |
//! |---|---|
//! | `usage` | what was measured, and how full a disk may get (BAL1) |
//! | `plan` | the goal, the result, and the order of the steps |
//! | `layout` | the cluster as far as the plan goes, and where a replica may go (BAL2) |
//! | `scales` | how uneven a layout is |
//! | `repair` | the moves that are needed |
//! | `evening` | the moves that are worth their price |
//! | `obstacle` | what no move can mend (BAL7) |
//! | `new_partitions` | the first replicas of a partition, which has no size or traffic yet |

mod evening;
mod layout;
mod new_partitions;
mod obstacle;
mod plan;
mod repair;
mod scales;
mod usage;

pub(crate) use new_partitions::Placement;
pub use obstacle::{Obstacle, ObstacleKind, StayReason, Staying};
pub use plan::{BrokerLoad, Evening, Goal, Move, Plan, Reason};
pub use usage::{Disk, PartitionUsage, Usage};
pub(crate) use usage::{DiskRoom, FULL_PERCENT};
