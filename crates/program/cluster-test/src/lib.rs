//! `thalweg cluster test`: checks a running cluster as its clients use it, through gRPC and the Kafka protocol.
//!
//! ```text
//!   edges ─► survey ─► kafka ─► permissions ─► topics ─► checks ─► leftovers ─► load ─► cleanup
//!   └────────── these change nothing ───────┘          └────── heartbeat ───────────┘
//! ```
//!
//! | module | job |
//! |---|---|
//! | `run` | the order above |
//! | `report`, `log` | the results, and the events on the way to them |
//! | `step` | the time limit and the retries of one call, and the service that a failure names |
//! | `gateway` | the gRPC connection |
//! | `names` | the names that belong to a run |
//! | `edges` | asks those that the user has named whether they are ready |
//! | `survey` | finds the nodes and the feature versions, and that every partition takes writes |
//! | `quorum` | finds the controllers that are down |
//! | `kafka` | chooses the Kafka address, and tries all that are advertised |
//! | `permissions` | names those that the user lacks |
//! | `topics` | creates the run's topics |
//! | `records` | writes and reads by either protocol |
//! | `checks` | each broker, a group, transactions, a queue and a schema |
//! | `load` | keeps writing and reading, also with request ids, in a group and in an added partition, and then judges all records |
//! | `heartbeat`, `leftovers` | tell a killed run from a live one, and remove what it left |
//! | `cleanup` | removes what a run has created |
//!
//! A run is one task. It waits for the cluster nearly all the time, so its parts share their state without locks.

mod checks;
mod cleanup;
mod edges;
mod gateway;
mod heartbeat;
mod kafka;
mod leftovers;
mod load;
mod log;
mod names;
mod permissions;
mod quorum;
mod records;
mod report;
mod run;
mod step;
mod survey;
mod topics;

pub use gateway::Gateway;
pub use load::Load;
pub use report::{Check, Event, LoadReport, Progress, Report, Status, Violations};
pub use run::{Test, run};
