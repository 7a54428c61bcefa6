//! Authentication on any listener: the exchanges, their limits, and the record of attempts.
//!
//! | type | job |
//! |---|---|
//! | [`Authenticator`] | one for each process: its users, mechanisms and token keys; reports every [`Attempt`] |
//! | [`Policy`] | one for each listener: whether clients must authenticate, and which proxies are believed |
//! | [`Stranger`] | a connection that has not authenticated yet, limited in number and time (S1) |
//! | [`Roster`] | the open connections, with their names and rates |
//! | [`Room`] | the memory that connections may take |
//! | [`Exchange`] | the steps of one SASL authentication |
//! | [`HttpSession`] | the `authorization` headers of one gRPC or HTTP connection |
//! | [`Ticket`] | proves an identity again without the password, for the console |
//! | [`Tokens`] | the issuer's keys, read again when they may have changed |
//!
//! The rules are in `auth`. This crate adds time and threads, and knows neither Kafka's framing nor HTTP's.

mod attempts;
mod authenticator;
mod exchange;
mod http;
mod log_limit;
mod passwords;
mod policy;
mod room;
mod roster;
#[cfg(test)]
mod tests;
mod ticket;
mod tokens;

pub use attempts::{Attempt, Figures, Observer};
pub use authenticator::{Authenticator, Options};
pub use exchange::{Exchange, Login, MESSAGE_BYTES_MAX, Step};
pub use http::HttpSession;
pub use log_limit::LogLimit;
pub use policy::{Policy, Stranger, TooManyStrangers};
pub use room::{Descriptors, Memory, Room, Taken};
pub use roster::{Connected, Names, Roster, RosterEntry};
pub use thalweg_auth::{Failure, Mechanism, Users};
pub use ticket::Ticket;
pub use tokens::Tokens;
