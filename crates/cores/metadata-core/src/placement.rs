//! The planner: which brokers should hold which replicas. Everything here is a pure function.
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
pub(crate) use usage::{FULL_PERCENT, Room};
