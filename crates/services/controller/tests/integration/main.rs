//! The controller through its interface.

mod quorum;
mod replicas;
mod service;
mod sessions;
