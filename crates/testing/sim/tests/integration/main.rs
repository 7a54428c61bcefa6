//! Runs of the simulated cluster.

mod compaction;
mod coordinators;
mod groups;
mod seeds;
mod transactions;
