//! The gateway over live connections, in front of real nodes in the test's process.

#![expect(clippy::unwrap_used, reason = "a test may panic, its helpers too")]

mod edge;
mod nodes;
mod routed;
mod simulated;
mod tap;
