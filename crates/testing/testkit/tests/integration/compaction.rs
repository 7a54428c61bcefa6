//! Compacted topics on real servers: what readers get, and what survives crashes and absent replicas.

mod calls;
mod crashes;
mod holes;
mod readers;
mod replicas;
mod tools;
