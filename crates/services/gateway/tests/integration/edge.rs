//! The public gRPC services, from a real client to a real controller, broker and coordinator.

mod admin;
mod allocations;
mod cluster;
mod configs;
mod faults;
mod fetching;
mod finishing;
mod groups;
mod numbered;
mod producing;
pub(crate) mod reading;
mod repeating;
mod request_ids;
pub(crate) mod rig;
mod sharing;
pub(crate) mod subscribing;
mod subscribing_classic;
mod surface;
pub(crate) mod transactions;
mod twins;
mod working;
