//! Authentication: SASL mechanisms, tokens and names from certificates.
//!
//! | module | job |
//! |---|---|
//! | [`scram`] | credentials made from passwords, and the server's side of SCRAM |
//! | [`password`] | PLAIN and HTTP's `Basic`, checked against the same credentials |
//! | [`oauthbearer`], [`token`] | the messages of OAUTHBEARER, and the checks of a signed token |
//! | [`subject`] | user names from the subjects of certificates |
//! | [`proxy`] | the header in which a proxy passes on a client's address |
//!
//! The crate does no I/O and reads no clock; `login` drives it. No error or `Debug` text repeats what a client sent (S8).

mod failure;
mod mechanism;
pub mod oauthbearer;
pub mod password;
pub mod proxy;
pub mod scram;
pub mod subject;
pub mod token;
mod users;

pub use failure::Failure;
pub use mechanism::Mechanism;
pub use users::{Accounts, Users};

/// Bytes from the operating system's generator.
fn random<const N: usize>() -> [u8; N] {
    use ring::rand::{SecureRandom as _, SystemRandom};
    let mut bytes = [0; N];
    SystemRandom::new().fill(&mut bytes).expect("the operating system has random numbers");
    bytes
}
