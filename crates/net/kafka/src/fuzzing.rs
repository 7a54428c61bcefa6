//! Frames as the listener reads them, and samples of every message, open to the fuzzer.

pub use thalweg_kafka_codec::fuzzing::{SampleMessage, request_frame, samples};

pub use crate::listener::fuzzing::frame;
