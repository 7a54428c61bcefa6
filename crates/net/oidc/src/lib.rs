//! A client of an OpenID Connect provider. It gets tokens for people, and `auth` decides what those are worth.
//!
//! | module | job |
//! |---|---|
//! | `provider` | the calls of the code flow for the console, and of the device flow (RFC 8628) for the command line |
//! | `answers` | the discovery document and the token endpoint's answers, without I/O |
//! | `verifier` | the one secret of a login, and what is derived from it (RFC 7636) |
//! | `claims` | what a token says, to check an ID token and to explain a refusal |
//! | `https` | requests, which also serve to read the provider's keys |
//!
//! No error or `Debug` text has a token, a code or a secret (S8).

mod answers;
mod claims;
mod error;
mod https;
mod provider;
#[cfg(test)]
mod tests;
mod verifier;

pub use answers::{DeviceLogin, Grant, Renewal, TokenKind};
pub use claims::Claims;
pub use error::Error;
pub use https::Https;
pub use provider::{Discovered, Provider, Registration};
pub use verifier::Verifier;
