//! SCRAM-SHA-256 and SCRAM-SHA-512 (RFC 5802, RFC 7677).
//!
//! As in Kafka, a password is used as its UTF-8 bytes, without SASLprep.

mod server;
#[cfg(test)]
mod tests;

use std::num::NonZeroU32;

use ring::{digest, hmac, pbkdf2};
use subtle::ConstantTimeEq as _;
use thalweg_types::{Identity, ScramCredential, ScramMechanism};
use zeroize::Zeroizing;

use crate::{Accounts, Failure};
pub use server::Challenged;

/// Kafka's default. Unknown users seem to have it too.
pub const ITERATIONS_DEFAULT: u32 = 4096;

/// The controller recognises the credentials that were made here by this salt length.
pub(crate) const SALT_BYTES: usize = 32;

/// With a new random salt. Takes about a millisecond for every 4096 iterations.
pub fn credential_from_password(
    mechanism: ScramMechanism,
    password: &str,
    iterations: u32,
) -> ScramCredential {
    let salt = crate::random::<SALT_BYTES>();
    let salted = salted_password(mechanism, password, &salt, iterations);
    credential_from_salted_password(mechanism, &salted, &salt, iterations)
}

/// From what AlterUserScramCredentials carries (KIP-554).
pub fn credential_from_salted_password(
    mechanism: ScramMechanism,
    salted: &[u8],
    salt: &[u8],
    iterations: u32,
) -> ScramCredential {
    ScramCredential {
        salt: salt.to_vec(),
        iterations,
        stored_key: hash(mechanism, &client_key(mechanism, salted)),
        server_key: mac(mechanism, salted, b"Server Key").to_vec(),
    }
}

/// The result is as good as the password for authenticating with SCRAM.
pub fn salted_password(
    mechanism: ScramMechanism,
    password: &str,
    salt: &[u8],
    iterations: u32,
) -> Zeroizing<Vec<u8>> {
    let algorithm = match mechanism {
        ScramMechanism::Sha256 => pbkdf2::PBKDF2_HMAC_SHA256,
        ScramMechanism::Sha512 => pbkdf2::PBKDF2_HMAC_SHA512,
    };
    let iterations = NonZeroU32::new(iterations).unwrap_or(NonZeroU32::MIN);
    let mut salted = Zeroizing::new(vec![0; mechanism.key_bytes()]);
    pbkdf2::derive(algorithm, iterations, salt, password.as_bytes(), &mut salted);
    salted
}

/// The secret that a SCRAM client proves it knows. A credential holds only its hash. As slow as [`salted_password`].
pub fn client_key_of_password(
    mechanism: ScramMechanism,
    password: &str,
    ScramCredential { salt, iterations, .. }: &ScramCredential,
) -> Zeroizing<Vec<u8>> {
    client_key(mechanism, &salted_password(mechanism, password, salt, *iterations))
}

/// The user's identity, if `key` belongs to its current password.
pub fn check_client_key(
    accounts: &Accounts,
    name: &str,
    mechanism: ScramMechanism,
    key: &[u8],
) -> Result<Identity, Failure> {
    let account = accounts.find(name, mechanism);
    let matches = bool::from(hash(mechanism, key).ct_eq(&account.credential.stored_key));
    (matches && account.exists).then(|| account.identity(name)).ok_or(Failure::Credentials)
}

fn client_key(mechanism: ScramMechanism, salted: &[u8]) -> Zeroizing<Vec<u8>> {
    mac(mechanism, salted, b"Client Key")
}

fn algorithm(mechanism: ScramMechanism) -> hmac::Algorithm {
    match mechanism {
        ScramMechanism::Sha256 => hmac::HMAC_SHA256,
        ScramMechanism::Sha512 => hmac::HMAC_SHA512,
    }
}

fn mac(mechanism: ScramMechanism, key: &[u8], message: &[u8]) -> Zeroizing<Vec<u8>> {
    let key = hmac::Key::new(algorithm(mechanism), key);
    Zeroizing::new(hmac::sign(&key, message).as_ref().to_vec())
}

fn hash(mechanism: ScramMechanism, message: &[u8]) -> Vec<u8> {
    digest::digest(algorithm(mechanism).digest_algorithm(), message).as_ref().to_vec()
}
