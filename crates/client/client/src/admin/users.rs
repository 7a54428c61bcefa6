//! The SCRAM credentials of users (KIP-554). A password is salted here, and never sent.

use std::collections::BTreeMap;
use std::num::NonZeroU32;

use bytes::Bytes;
use ring::rand::{SecureRandom as _, SystemRandom};
use thalweg_kafka_codec::messages::alter_user_scram_credentials::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use thalweg_kafka_codec::messages::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse,
    DescribeUserScramCredentialsRequest,
};
use thalweg_types::{SCRAM_ITERATIONS, ScramMechanism};
use zeroize::Zeroizing;

use super::items::{Answers, check, invalid};
use super::rounds::{Effect, Target};
use super::{Admin, Results};
use crate::security::salted_password;
use crate::{Error, ErrorKind, Operation};

const SALT_BYTES: usize = 32;

/// A user's password for one mechanism, already salted.
#[derive(Clone, PartialEq, Eq, derive_more::Debug)]
#[debug("NewCredential {{ user: {user:?}, mechanism: {mechanism:?}, .. }}")]
pub struct NewCredential {
    user: String,
    mechanism: ScramMechanism,
    iterations: NonZeroU32,
    salt: [u8; SALT_BYTES],
    salted: Zeroizing<Vec<u8>>,
}

impl NewCredential {
    /// Salts a password with 4,096 iterations, the least that Kafka accepts. It fails if the user or the password is empty.
    pub fn new(user: &str, mechanism: ScramMechanism, password: &str) -> Result<Self, Error> {
        Self::with_iterations(user, mechanism, password, *SCRAM_ITERATIONS.start())
    }

    /// Like [`new`](Self::new), with 4,096 to 16,384 iterations.
    pub fn with_iterations(
        user: &str,
        mechanism: ScramMechanism,
        password: &str,
        iterations: u32,
    ) -> Result<Self, Error> {
        if user.is_empty() || password.is_empty() {
            return Err(invalid("the user and the password must not be empty"));
        }
        let allowed = NonZeroU32::new(iterations).filter(|it| SCRAM_ITERATIONS.contains(&it.get()));
        let iterations = allowed.ok_or_else(|| {
            let (min, max) = SCRAM_ITERATIONS.into_inner();
            invalid(&format!("SCRAM takes {min} to {max} iterations, not {iterations}"))
        })?;
        let mut salt = [0; SALT_BYTES];
        SystemRandom::new().fill(&mut salt).map_err(|_| {
            Error::new(Operation::Admin, ErrorKind::InvalidState, "no random numbers for a salt")
        })?;
        let salted = salted_password(mechanism, password, &salt, iterations);
        Ok(Self { user: user.to_owned(), mechanism, iterations, salt, salted })
    }

    fn on_the_wire(&self) -> ScramCredentialUpsertion {
        ScramCredentialUpsertion {
            name: self.user.as_str().into(),
            mechanism: self.mechanism.code(),
            iterations: self.iterations.get().cast_signed(),
            salt: Bytes::copy_from_slice(&self.salt),
            salted_password: Bytes::copy_from_slice(&self.salted),
        }
    }
}

impl Admin {
    /// All users with credentials, and the number of iterations for each of their mechanisms.
    pub async fn list_users(
        &self,
    ) -> Result<BTreeMap<String, BTreeMap<ScramMechanism, i32>>, Error> {
        let request = |_| DescribeUserScramCredentialsRequest { users: None };
        self.one(Effect::Read, Target::Controller, request, |response| {
            check(response.error_code, &response.error_message)?;
            let users = response.results.into_iter().map(|user| {
                check(user.error_code, &user.error_message)?;
                let credentials = user.credential_infos.iter();
                let known = credentials.filter_map(|it| {
                    Some((ScramMechanism::from_code(it.mechanism)?, it.iterations))
                });
                Ok((user.user.to_string(), known.collect()))
            });
            users.collect()
        })
        .await
    }

    /// Creates users or changes their passwords. One call takes one mechanism for each user, as Kafka does.
    pub async fn set_credentials(&self, credentials: &[NewCredential]) -> Results<String> {
        self.each(
            Effect::Write,
            credentials.iter().map(|it| (it.user.clone(), it.clone())).collect(),
            |_| Target::Controller,
            |credentials, _| AlterUserScramCredentialsRequest {
                upsertions: credentials.iter().map(|(_, it)| it.on_the_wire()).collect(),
                deletions: Vec::new(),
            },
            |response, _| altered(response),
        )
        .await
    }

    /// Deletes one credential of each user. A user without credentials no longer exists.
    pub async fn delete_credentials(&self, users: &[(&str, ScramMechanism)]) -> Results<String> {
        self.each(
            Effect::Write,
            users.iter().map(|(user, mechanism)| ((*user).to_owned(), *mechanism)).collect(),
            |_| Target::Controller,
            |users, _| {
                let deletions = users.iter().map(|(user, mechanism)| ScramCredentialDeletion {
                    name: user.as_str().into(),
                    mechanism: mechanism.code(),
                });
                AlterUserScramCredentialsRequest {
                    deletions: deletions.collect(),
                    upsertions: Vec::new(),
                }
            },
            |response, _| altered(response),
        )
        .await
    }
}

fn altered(response: AlterUserScramCredentialsResponse) -> Answers<String, ()> {
    let results = response.results.into_iter();
    Ok(results.map(|it| (it.user.to_string(), check(it.error_code, &it.error_message))).collect())
}
