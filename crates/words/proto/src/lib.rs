//! The protobuf messages and services of `proto/`, as code.
//!
//! Modules mirror packages: `thalweg.producer.v1` is [`producer::v1`], `thalweg.internal.controller.v1` is
//! [`internal::controller::v1`], and so on for every file under `proto/thalweg`. `bytes` fields are [`bytes::Bytes`]: a payload
//! taken out of a message is a slice of the frame it came in.
//!
//! Each service has a client and a server, such as [`producer::v1::producer_client`] and [`producer::v1::producer_server`]. They
//! are thin layers over [`stubs`].
//!
//! What this crate does not do: validate. A message that decodes may still hold a negative partition or an unknown enum value;
//! the service that receives it checks.

pub mod compaction;
mod lag;
mod replicas;
pub mod stubs;

/// Everything generated, nested by package.
#[allow(
    unreachable_pub,
    clippy::all,
    clippy::or_fun_call,
    clippy::large_futures,
    rustdoc::all,
    reason = "generated code answers to its generator"
)]
mod generated {
    include!(concat!(env!("OUT_DIR"), "/thalweg.modules.rs"));
}

pub use generated::thalweg::*;

/// Descriptors of every file under `proto/thalweg` and of what they import, encoded as one
/// `FileDescriptorSet`. Server reflection answers from it.
pub const FILE_DESCRIPTOR_SET: &[u8] =
    include_bytes!(concat!(env!("OUT_DIR"), "/thalweg.descriptors.bin"));

impl std::fmt::Debug for security::v1::SetPasswordRequest {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("SetPasswordRequest")
            .field("name", &self.name)
            .finish_non_exhaustive()
    }
}

impl std::fmt::Debug for internal::metadata::v1::Secret {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Secret").finish_non_exhaustive()
    }
}
