//! The gateway over live connections.

mod edge;
mod routed;
