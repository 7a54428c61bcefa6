//! Whole services on simulated hosts, network and disks, from one seed.
//!
//! The services are the real ones, with their gRPC, their Kafka listener, their consensus and their tasks; what is simulated is what they stand on: turmoil's hosts,
//! clock and TCP, and `env`'s disks, which lose what was not flushed. Everything runs on one thread. What would bring in another order
//! is replaced on that thread: randomness and threads ([`thalweg_env::simulation`]), connections ([`thalweg_rpc::simulation`]).
//!
//! [`run_cluster`] has three controllers, three brokers and two coordinators. Its clients produce and fetch over gRPC and the Kafka protocol
//! (`traffic`) and take part in groups (`groups`). Brokers compact one of their topics (`table`) and the offsets topic, and repair
//! flipped bits (`rot`), or one of them is restored from a copy (`restore`). The topics may have remote logs in a bucket that fails (`outages`).
//! [`run_quorum`] has the controllers alone, with a node and a client that creates topics.
//!
//! The same seed is the same run, in a process of its own: libraries draw chance from the operating system, and count through a process's
//! life, so the program below has its own `getrandom` and runs one seed. [`Report::trace`] has every outcome, every fault and how far every
//! host had got when; a test holds two runs against each other. Real time is still seen by the HTTP/2 library, which forgets reset streams by it.
//!
//! Not here: the gateways' listeners.

mod brokers;
mod checks;
mod client;
mod clock;
mod cluster;
mod controllers;
mod coordinators;
mod disk;
mod groups;
mod kafka;
mod lasting;
mod nemesis;
mod network;
mod outages;
mod pace;
mod panics;
mod replicas;
mod report;
mod restore;
mod rot;
mod run;
mod stalls;
mod table;
mod topics;
mod trace;
mod traffic;

pub use cluster::{Variant, run_cluster};
pub use lasting::LastingFault;
pub use report::Report;
pub use run::run_quorum;
