//! The controller service: the cluster's single source of truth.
//!
//! ```text
//!  gRPC call ─► server ─► active task ─► metadata core decides on the latest image
//!                            │                       │ records
//!                            │                       ▼
//!                            │            quorum: commit ─► machine: apply ─► image, history ─► watchers
//!                            └◄──────── answer, after both
//! ```
//!
//! One task makes all decisions, one at a time, on the image with all earlier decisions applied. The quorum makes them durable. They are
//! applied by the same code that every watching node runs. A call is answered only after its decision is committed and applied.
//!
//! | topic | modules |
//! |---|---|
//! | the task that decides | `task` |
//! | Raft over gRPC | `transport` |
//! | the metadata stream | `server::watch` |
//! | noticing that a node has died | `server::hold` |
//! | the cluster's time | `time` |
//! | moving replicas | `balancing`, `server::balance` |
//! | letting writes finish before partitions move | `drain` |
//! | controllers that lose their disks | `server::lost_disks`, `force` |
//! | unclean leader elections | `server::unclean` |

mod balancing;
mod brokers;
mod contact;
mod drain;
mod error;
mod fingerprints;
mod force;
mod history;
mod machine;
mod reach;
mod server;
mod service;
mod task;
mod time;
mod transport;
mod trash;
mod upgrade;

pub use balancing::{BalancerFigures, BalancerState, BalancerWatch};
pub use force::{ForceError, Forcing};
#[cfg(feature = "fuzzing")]
pub use server::fuzzing;
pub use service::{Controller, ControllerOptions, Handle, Standing, StandingWatch, StartError};
pub use thalweg_raft::{Identity as VoterIdentity, Voter, identity_at as voter_identity_at};
pub use upgrade::OlderNode;
