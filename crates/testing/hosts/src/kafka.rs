//! The Kafka protocol on the simulated network: the real listener, and the parts of a client that producers, readers and group members share.

mod bootstrap;
mod connection;
pub(crate) mod listener;

use thalweg_types::ErrorCode;

pub(crate) use bootstrap::Bootstrap;
pub(crate) use connection::Connection;

/// Turns the error code of a response into a result.
pub(crate) fn check(code: i16) -> Result<(), ErrorCode> {
    match ErrorCode::from_code(code).expect("the server sends known error codes") {
        ErrorCode::None => Ok(()),
        code => Err(code),
    }
}
