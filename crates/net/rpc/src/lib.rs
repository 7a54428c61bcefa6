//! gRPC servers and channels: tuning, tower stack, typed errors.
//!
//! Every service of the cluster is served and called through this crate, so that windows, frame sizes, keep-alive, limits and the
//! meaning of an error are chosen once. What it gives:
//!
//! * [`Server`] and [`ServerHandle`]: a tuned server on TCP or in memory, around the [`stack`] of layers every call passes;
//! * [`channel`], [`channel_tls`] and [`channel_in_memory`]: the same tuning from the calling side;
//! * [`Dialer`] and [`nodes`]: how nodes reach each other, plain or with mutual TLS, and which role may call what;
//! * [`names`]: their addresses, also while the name server is slow;
//! * [`LeaderChannel`]: a channel to several nodes of which one decides;
//! * [`slices`]: answers whose payload is not copied on its way;
//! * [`frames`]: a stream of messages in both directions without HTTP/2, on a server's port;
//! * [`unsent`]: a budget for responses that clients have not taken yet, and how much each call may send now;
//! * [`unary!`]: methods as rows of a table;
//! * [`Requests`]: the messages of a stream that waits for memory;
//! * [`Error`]: what went wrong by Kafka's code, whether it may have been applied, and where to go instead; both ways to and from a
//!   [`tonic::Status`];
//! * [`CallContext`]: who calls, through which listener;
//! * [`Deadline`]: when the caller stops waiting, for services that wait themselves.
//!
//! It knows no service, no storage and no consensus.
//!
//! Authentication is in `stack::identify`, and the table of roles and methods is in `nodes::permissions`.

mod accept;
mod channel;
mod clients;
mod context;
mod deadline;
mod dialer;
mod error;
pub mod frames;
mod leader;
mod limits;
mod link;
mod memory;
pub mod names;
pub mod nodes;
mod proxied;
mod rate;
mod routes;
mod server;
pub mod simulation;
pub mod slices;
mod socket;
pub mod stack;
mod traffic;
mod unary;
pub mod unsent;
mod watched;

pub use channel::{InvalidEndpoint, channel, channel_in_memory, channel_tls};
pub use clients::{Clients, turn_page};
pub use context::{
    CLIENT_ID_HEADER, CallContext, ClientId, REGISTRY_CODE_HEADER, REQUEST_ID_HEADERS, context_of,
};
pub use deadline::{Deadline, deadline_of};
pub use dialer::Dialer;
pub use error::{Error, LeaderHint, RECORD_MESSAGES_MAX, RecordError, Setback};
pub use leader::{InvalidEndpoints, LeaderChannel, LeaderOptions, Leaderless};
pub use limits::{
    HEADER_LIST_BYTES_MAX, MESSAGE_BYTES_MAX, REQUEST_BYTES_MAX, STREAMS_PER_CONNECTION_MAX,
    request_memory_bytes,
};
pub use memory::MemoryConnector;
pub use routes::{GrpcService, Routes};
pub use server::{Server, ServerHandle, ServerOptions};
pub use stack::admission::StreamLimit;
pub use stack::intake::Requests;
pub use stack::observe::{CallObserver, NoObserver, UNKNOWN_METHOD};
pub use thalweg_tls::{NodeIdentity, Role};
pub use traffic::{Purpose, RackTraffic, Traffic};
