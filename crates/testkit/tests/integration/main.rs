//! The server, clusters and other people's clients as real processes.

mod clients;
mod cluster;
mod compaction;
mod cost;
mod disks;
mod hostile;
mod installation;
mod likeness;
mod offsets_topic;
mod releases;
mod security;
mod streams;
mod transactions;
