//! Mechanisms that reveal the password: PLAIN (RFC 4616) and HTTP's `Basic` (RFC 7617).
//!
//! The cluster keeps only SCRAM credentials, so a check derives the credential again. That takes milliseconds.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ring::hmac;
use subtle::ConstantTimeEq as _;
use thalweg_types::{Identity, ScramCredential, ScramMechanism};
use zeroize::Zeroizing;

use crate::mechanism::text;
use crate::scram::{credential_from_salted_password, salted_password};
use crate::users::Account;
use crate::{Accounts, Failure};

/// A name and a password, as a client sent them.
pub struct Claim {
    name: String,
    password: Zeroizing<String>,
}

/// A claim with the credentials that the user has now.
pub struct Check {
    claim: Claim,
    accounts: [Account; 2],
    fingerprint: Fingerprint,
}

/// A keyed hash of a claim and the credentials. Checks with the same fingerprint have the same result.
pub type Fingerprint = [u8; 32];

impl Claim {
    /// From `[AUTHZID] NUL NAME NUL PASSWORD`.
    pub fn from_plain(message: &[u8]) -> Result<Self, Failure> {
        let mut parts = text(message)?.splitn(3, '\0');
        let (Some(authzid), Some(name), Some(password)) =
            (parts.next(), parts.next(), parts.next())
        else {
            return Err(Failure::Malformed("PLAIN takes three fields, separated by NUL"));
        };
        if !authzid.is_empty() && authzid != name {
            return Err(Failure::OtherUser);
        }
        Self::new(name, password)
    }

    /// From `NAME:PASSWORD` in base64.
    pub fn from_basic(encoded: &str) -> Result<Self, Failure> {
        let malformed = || Failure::Malformed("Basic takes NAME:PASSWORD in base64");
        let bytes = Zeroizing::new(STANDARD.decode(encoded).map_err(|_| malformed())?);
        let (name, password) = text(&bytes)?.split_once(':').ok_or_else(malformed)?;
        Self::new(name, password)
    }

    pub fn new(name: &str, password: &str) -> Result<Self, Failure> {
        if name.is_empty() || password.is_empty() {
            return Err(Failure::Malformed("the user name or the password is empty"));
        }
        // HMAC pads its key with zeros, so a password would also match with any number of them after it.
        if name.contains('\0') || password.contains('\0') {
            return Err(Failure::Malformed("the user name or the password contains NUL"));
        }
        Ok(Self { name: name.to_owned(), password: Zeroizing::new(password.to_owned()) })
    }

    pub fn name(&self) -> &str {
        &self.name
    }
}

impl Check {
    /// Quick: nothing is derived yet.
    pub fn new(claim: Claim, all: &Accounts) -> Self {
        let accounts = ScramMechanism::ALL.map(|mechanism| all.find(&claim.name, mechanism));
        let mut hash = hmac::Context::with_key(&all.key);
        hash.update(claim.name.as_bytes());
        hash.update(b"\0");
        hash.update(claim.password.as_bytes());
        hash.update(b"\0");
        for account in &accounts {
            hash.update(&account.credential.stored_key);
        }
        let fingerprint = hash.sign().as_ref().try_into().expect("SHA-256 has 32 bytes");
        Self { claim, accounts, fingerprint }
    }

    pub fn fingerprint(&self) -> Fingerprint {
        self.fingerprint
    }

    /// Slow. A failure takes the same steps whether the user exists or not.
    pub fn run(&self) -> Result<Identity, Failure> {
        let Claim { name, password } = &self.claim;
        let matches = |Account { mechanism, credential, exists }: &&Account| {
            let ScramCredential { salt, iterations, stored_key, .. } = &**credential;
            let salted = salted_password(*mechanism, password, salt, *iterations);
            let derived = credential_from_salted_password(*mechanism, &salted, salt, *iterations);
            bool::from(derived.stored_key.ct_eq(stored_key)) && *exists
        };
        let account = self.accounts.iter().find(matches);
        account.map(|it| it.identity(name)).ok_or_else(|| Failure::of_credentials(name, password))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::scram::credential_from_password;
    use crate::users::listed::Listed;

    fn set(users: &Listed, password: &str) {
        let user = |mechanism| ("al", mechanism, credential_from_password(mechanism, password, 1));
        *users.0.lock().unwrap() = ScramMechanism::ALL.map(user).into();
    }

    #[test]
    fn a_password_must_match_exactly_and_a_pasted_one_is_pointed_out() {
        let users = Arc::new(Listed::default());
        set(&users, "a:b");
        let accounts = Accounts::new(users);
        let run = |claim: Result<Claim, Failure>| match Check::new(claim?, &accounts).run() {
            Ok(identity) => Ok(identity.principal.to_string()),
            Err(failure) => Err::<_, Failure>(failure),
        };
        assert_eq!(run(Claim::from_basic("YWw6YTpi")).unwrap(), "User:al");
        for (message, outcome) in [
            ("\0al\0a:b", "User:al"),
            ("al\0al\0a:b", "User:al"),
            ("admin\0al\0a:b", "the user's own name"),
            ("\0al\0a:B", "wrong user name or password"),
            ("\0bo\0a:b", "wrong user name or password"),
            ("\0al\0a:b\r\n", "the password ends with a line break"),
            ("\0al\0\"a:b\"", "the password is enclosed in quotes"),
            ("\0al\0\u{feff}a:b", "the password begins with a byte-order mark"),
            ("\0al\0a:b\0", "contains NUL"),
            ("\0al\0", "is empty"),
            ("al\0a:b", "separated by NUL"),
        ] {
            let got = run(Claim::from_plain(message.as_bytes())).unwrap_or_else(|e| e.to_string());
            assert!(got.ends_with(outcome), "{message:?}: {got}");
        }
    }

    #[test]
    fn the_fingerprint_changes_with_the_claim_and_with_the_credential() {
        let users = Arc::new(Listed::default());
        set(&users, "x");
        let accounts = Accounts::new(users.clone());
        let check = |password| Check::new(Claim::new("al", password).unwrap(), &accounts);
        let (before, identity) = (check("x").fingerprint(), check("x").run().unwrap());
        assert_eq!(before, check("x").fingerprint());
        assert_ne!(before, check("y").fingerprint());
        assert!(accounts.is_current(&identity));
        set(&users, "y");
        assert_ne!(before, check("x").fingerprint());
        assert!(!accounts.is_current(&identity));
    }
}
