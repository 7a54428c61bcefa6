//! The one secret of a login: the code verifier of PKCE (RFC 7636). The state and the nonce are hashes of it, so only it has to be kept.

use base64::prelude::{BASE64_URL_SAFE_NO_PAD as BASE64, Engine as _};
use ring::digest::{SHA256, digest};
use ring::rand::{SecureRandom as _, SystemRandom};
use thalweg_settings::Secret;

const RANDOM_BYTES: usize = 32;

#[derive(Debug, Clone)]
pub struct Verifier(Secret);

impl Verifier {
    pub fn random() -> Self {
        let mut bytes = [0; RANDOM_BYTES];
        SystemRandom::new().fill(&mut bytes).expect("the operating system has random numbers");
        Self::parse(&BASE64.encode(bytes)).expect("it has the right length")
    }

    /// The reverse of [`Self::expose`].
    pub fn parse(text: &str) -> Option<Self> {
        BASE64.decode(text).ok().filter(|bytes| bytes.len() == RANDOM_BYTES)?;
        Secret::new(text).ok().map(Self)
    }

    /// Base64 for URLs, as are the hashes.
    pub fn expose(&self) -> &str {
        self.0.expose()
    }

    pub fn state(&self) -> String {
        self.hash("state ")
    }

    pub(crate) fn nonce(&self) -> String {
        self.hash("nonce ")
    }

    pub(crate) fn challenge(&self) -> String {
        self.hash("")
    }

    fn hash(&self, label: &str) -> String {
        BASE64.encode(digest(&SHA256, [label, self.expose()].concat().as_bytes()))
    }
}
