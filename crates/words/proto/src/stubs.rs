//! What the generated clients and servers have in common.
//!
//! tonic's machinery is generic over the messages of a call, so its own generator has it compiled once for each method. Here all unary
//! methods share one copy, which takes a request as bytes and a response as a trait object. Neither is copied for that. Streams stay
//! typed. A message's encoder and decoder are compiled once, in this crate (ADR 37).

mod client;
pub(crate) mod codec;
mod cost;
mod raw;
mod server;
pub mod slices;

use futures_util::future::BoxFuture;
use tonic::{Response, Status};

pub use client::{Client, Transport};
pub use codec::Decode;
pub use cost::{DECODED_BYTES_MAX, RequestMemory};
pub use raw::{Encoded, Undecoded};
pub(crate) use server::decode_and_call;
pub use server::{Answer, Call, Dispatch, Server, requests};

/// The response of a method, for which both its caller and its server wait.
pub type Reply<'a, M> = BoxFuture<'a, Result<Response<M>, Status>>;
