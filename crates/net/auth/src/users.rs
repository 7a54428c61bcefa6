//! The cluster's users, and decoys for those that do not exist.

use std::sync::Arc;

use ring::hmac;
use thalweg_types::{Identity, Proof, ScramCredential, ScramMechanism};

use crate::scram::{ITERATIONS_DEFAULT, SALT_BYTES};

/// Where credentials are kept. Each call sees the latest state and must not block.
pub trait Users: Send + Sync + 'static {
    fn credential(&self, name: &str, mechanism: ScramMechanism) -> Option<Arc<ScramCredential>>;

    /// The same on all nodes of the cluster. `None` in a cluster that takes no passwords.
    fn salt_secret(&self) -> Option<Vec<u8>>;
}

/// Looks users up so that a client cannot tell an unknown one from a wrong password.
#[derive(derive_more::Debug)]
#[debug("Accounts")]
pub struct Accounts {
    users: Arc<dyn Users>,
    /// Known only to this process.
    pub(crate) key: hmac::Key,
}

/// The credential that a client is checked against. For an unknown user the check takes the same steps, and never succeeds.
pub(crate) struct Account {
    pub(crate) mechanism: ScramMechanism,
    pub(crate) credential: Arc<ScramCredential>,
    pub(crate) exists: bool,
}

impl Accounts {
    pub fn new(users: Arc<dyn Users>) -> Self {
        Self { users, key: hmac::Key::new(hmac::HMAC_SHA256, &crate::random::<32>()) }
    }

    /// Only such a name may be logged. Any other could be a password typed into the wrong field.
    pub fn exists(&self, name: &str) -> bool {
        ScramMechanism::ALL.into_iter().any(|one| self.users.credential(name, one).is_some())
    }

    /// False if `identity` rests on a password that has since been changed or deleted (S4).
    pub fn is_current(&self, identity: &Identity) -> bool {
        let Proof::Password { mechanism, credential } = &identity.proof else { return true };
        let name = identity.principal.strip_prefix("User:");
        name.and_then(|name| self.users.credential(name, *mechanism)).as_ref() == Some(credential)
    }

    pub(crate) fn find(&self, name: &str, mechanism: ScramMechanism) -> Account {
        // Made in either case, so that both take the same time.
        let decoy = self.decoy(name, mechanism);
        match self.users.credential(name, mechanism) {
            Some(credential) => Account { mechanism, credential, exists: true },
            None => decoy,
        }
    }

    /// Its salt is the same at every attempt and on every node, as that of a real user is.
    pub(crate) fn decoy(&self, name: &str, mechanism: ScramMechanism) -> Account {
        let key = self.users.salt_secret().map(|secret| hmac::Key::new(hmac::HMAC_SHA256, &secret));
        let seed = [mechanism.name(), name].join("\0");
        let salt = hmac::sign(key.as_ref().unwrap_or(&self.key), seed.as_bytes());
        let credential = ScramCredential {
            salt: salt.as_ref()[..SALT_BYTES].to_vec(),
            iterations: ITERATIONS_DEFAULT,
            stored_key: vec![0; mechanism.key_bytes()],
            server_key: vec![0; mechanism.key_bytes()],
        };
        Account { mechanism, credential: Arc::new(credential), exists: false }
    }
}

impl Account {
    pub(crate) fn identity(&self, name: &str) -> Identity {
        let (mechanism, credential) = (self.mechanism, Arc::clone(&self.credential));
        Identity { proof: Proof::Password { mechanism, credential }, ..Identity::user(name) }
    }
}

/// Users in a list, for the tests of this crate.
#[cfg(test)]
pub(crate) mod listed {
    use std::sync::Mutex;

    use super::*;

    #[derive(Default)]
    pub(crate) struct Listed(
        pub(crate) Mutex<Vec<(&'static str, ScramMechanism, ScramCredential)>>,
    );

    impl Users for Listed {
        fn credential(&self, name: &str, of: ScramMechanism) -> Option<Arc<ScramCredential>> {
            let users = self.0.lock().unwrap();
            let found = users.iter().find(|user| (user.0, user.1) == (name, of));
            found.map(|(.., credential)| Arc::new(credential.clone()))
        }

        fn salt_secret(&self) -> Option<Vec<u8>> {
            Some(vec![7; 32])
        }
    }
}
