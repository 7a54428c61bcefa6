//! The client's side of SCRAM (RFC 5802). Like Kafka, it uses the password's UTF-8 without normalising it.

use std::num::NonZeroU32;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use parking_lot::Mutex;
use ring::rand::{SecureRandom as _, SystemRandom};
use ring::{digest, hmac, pbkdf2};
use thalweg_types::{SCRAM_ITERATIONS, ScramMechanism};
use zeroize::Zeroizing;

use super::sasl::refusal;
use crate::Error;
use crate::settings::Secret;

const NONCE_BYTES: usize = 24;

pub(super) struct Scram {
    mechanism: ScramMechanism,
    /// With `=` and `,` escaped.
    user: String,
    password: Secret,
    /// The salted password is cached, because salting is slow on purpose and all nodes of a cluster use the same salt.
    salted: Mutex<Option<Salted>>,
}

struct Salted {
    salt: Vec<u8>,
    iterations: NonZeroU32,
    password: Zeroizing<Vec<u8>>,
}

/// The client's first message.
pub(super) struct First {
    nonce: String,
    bare: String,
}

/// The client's final message, and what the server's must prove.
pub(super) struct Final {
    message: String,
    transcript: String,
    server_key: hmac::Key,
}

impl Scram {
    pub(super) fn new(mechanism: ScramMechanism, user: &str, password: Secret) -> Self {
        let user = user.replace('=', "=3D").replace(',', "=2C");
        Self { mechanism, user, password, salted: Mutex::new(None) }
    }

    pub(super) fn begin(&self) -> Result<First, Error> {
        let mut nonce = [0; NONCE_BYTES];
        SystemRandom::new().fill(&mut nonce).map_err(|_| refusal("no random numbers for SCRAM"))?;
        Ok(self.begin_with(STANDARD.encode(nonce)))
    }

    pub(super) fn prove(&self, first: &First, challenge: &[u8]) -> Result<Final, Error> {
        let malformed = || refusal("the server's SCRAM challenge is malformed");
        let challenge = str::from_utf8(challenge).map_err(|_| malformed())?;
        let mut fields = challenge.split(',');
        let mut field =
            |name| fields.next().and_then(|it| it.strip_prefix(name)).ok_or_else(malformed);
        let (nonce, salt, iterations) = (field("r=")?, field("s=")?, field("i=")?);
        let salt = STANDARD.decode(salt).map_err(|_| malformed())?;
        let iterations: NonZeroU32 = iterations.parse().map_err(|_| malformed())?;
        if nonce.len() <= first.nonce.len() || !nonce.starts_with(&first.nonce) {
            return Err(refusal("the server's SCRAM nonce does not extend the client's"));
        }
        // Fewer iterations would make the proof cheap to crack, and more would let a server occupy the client's thread.
        if !SCRAM_ITERATIONS.contains(&iterations.get()) {
            let (min, max) = SCRAM_ITERATIONS.into_inner();
            let reason = format!("the server asks for {iterations} iterations, not {min} to {max}");
            return Err(refusal(reason));
        }

        let salted = self.salted_key(salt, iterations);
        let algorithm = salted.algorithm();
        let key = |bytes: &[u8]| hmac::Key::new(algorithm, bytes);
        let without_proof = format!("c=biws,r={nonce}");
        let transcript = format!("{},{challenge},{without_proof}", first.bare);
        let client_key = hmac::sign(&salted, b"Client Key");
        let stored_key = digest::digest(algorithm.digest_algorithm(), client_key.as_ref());
        let signature = hmac::sign(&key(stored_key.as_ref()), transcript.as_bytes());
        let proof = client_key.as_ref().iter().zip(signature.as_ref()).map(|(a, b)| a ^ b);
        Ok(Final {
            message: format!("{without_proof},p={}", STANDARD.encode(proof.collect::<Vec<_>>())),
            transcript,
            server_key: key(hmac::sign(&salted, b"Server Key").as_ref()),
        })
    }

    fn begin_with(&self, nonce: String) -> First {
        First { bare: format!("n={},r={nonce}", self.user), nonce }
    }

    fn salted_key(&self, salt: Vec<u8>, iterations: NonZeroU32) -> hmac::Key {
        let algorithm = match self.mechanism {
            ScramMechanism::Sha256 => hmac::HMAC_SHA256,
            ScramMechanism::Sha512 => hmac::HMAC_SHA512,
        };
        let mut kept = self.salted.lock();
        kept.take_if(|kept| kept.salt != salt || kept.iterations != iterations);
        let salted = kept.get_or_insert_with(|| {
            let password =
                salted_password(self.mechanism, self.password.expose(), &salt, iterations);
            Salted { salt, iterations, password }
        });
        hmac::Key::new(algorithm, &salted.password)
    }
}

impl First {
    pub(super) fn message(&self) -> String {
        format!("n,,{}", self.bare)
    }
}

impl Final {
    pub(super) fn message(&self) -> String {
        self.message.clone()
    }

    /// Checks that the server knows the user's credential, too.
    pub(super) fn verify(&self, answer: &[u8]) -> Result<(), Error> {
        let answer = String::from_utf8_lossy(answer);
        let first = answer.split(',').next().unwrap_or_default();
        if let Some(reason) = first.strip_prefix("e=") {
            return Err(refusal(format_args!("the server refused the login: {reason:.200}")));
        }
        let signature = first.strip_prefix("v=").and_then(|text| STANDARD.decode(text).ok());
        hmac::verify(&self.server_key, self.transcript.as_bytes(), &signature.unwrap_or_default())
            .map_err(|_| refusal("the server's SCRAM signature is wrong: it may be an impostor"))
    }
}

pub(crate) fn salted_password(
    mechanism: ScramMechanism,
    password: &str,
    salt: &[u8],
    iterations: NonZeroU32,
) -> Zeroizing<Vec<u8>> {
    let derivation = match mechanism {
        ScramMechanism::Sha256 => pbkdf2::PBKDF2_HMAC_SHA256,
        ScramMechanism::Sha512 => pbkdf2::PBKDF2_HMAC_SHA512,
    };
    let mut salted = Zeroizing::new(vec![0; mechanism.key_bytes()]);
    pbkdf2::derive(derivation, iterations, salt, password.as_bytes(), &mut salted);
    salted
}

#[cfg(test)]
mod tests {
    use super::*;

    // The exchange of RFC 7677, section 3.
    const NONCE: &str = "rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
    const SALT: &str = "W22ZaJ0SNY7soEsUEjb6gQ==";

    fn prove(challenge: &str) -> Result<Final, Error> {
        let scram = Scram::new(ScramMechanism::Sha256, "user", Secret::new("pencil".into()));
        scram.prove(&scram.begin_with(NONCE[..20].into()), challenge.as_bytes())
    }

    #[test]
    fn the_exchange_of_the_standard_is_reproduced_and_a_wrong_signature_is_noticed() {
        let last = prove(&format!("r={NONCE},s={SALT},i=4096")).unwrap();
        let proof = "dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=";
        assert_eq!(last.message(), format!("c=biws,r={NONCE},p={proof}"));
        last.verify(b"v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=").unwrap();
        for wrong in ["v=7rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=", "v=", "", "e=other-error"] {
            assert!(last.verify(wrong.as_bytes()).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_challenge_that_is_weak_costly_or_foreign_gets_no_proof() {
        for challenge in [
            format!("r={NONCE},s={SALT},i=1"),
            format!("r={NONCE},s={SALT},i=4000000000"),
            format!("r=x{NONCE},s={SALT},i=4096"),
            format!("r={},s={SALT},i=4096", &NONCE[..20]),
            format!("m=x,r={NONCE},s={SALT},i=4096"),
        ] {
            assert!(prove(&challenge).is_err(), "{challenge}");
        }
    }
}
