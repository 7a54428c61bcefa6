//! What both ends of a multiplexed connection to a coordinator agree on.

/// The gRPC method whose calls the connection carries.
pub const METHOD: &str = "/thalweg.internal.coordinator.v1.Coordinator/Call";

/// Calls without an answer. The coordinator reads no further ones.
pub const CALLS_MAX: usize = 1024;

/// A larger call would hold up the others.
pub const CALL_BYTES_MAX: usize = 16 * 1024;

/// Also for answers.
pub const CALLS_PER_FRAME_MAX: usize = 32;

/// A full frame of the largest calls, with room for their numbers.
pub const FRAME_BYTES_MAX: usize = CALLS_PER_FRAME_MAX * (CALL_BYTES_MAX + 32);
