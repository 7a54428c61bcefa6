//! The quorum through its interface.

mod cluster;
mod quorum;
