//! Seeds, each in a process of its own: what must never happen does not, bugs that are planted are found, and the same seed is the same trace.

#![expect(clippy::print_stdout, reason = "the figures of a run are part of its result")]

mod brokers;
mod controllers;
mod running;
