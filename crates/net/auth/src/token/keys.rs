//! An issuer's public keys, read from a JSON Web Key Set (RFC 7517).

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jsonwebtoken::jwk::{AlgorithmParameters, EllipticCurve, Jwk, PublicKeyUse};
use jsonwebtoken::{Algorithm, AlgorithmFamily, DecodingKey};
use serde_json::Value;

use super::TokenError;

/// A token without a key id is tried with each, so this bounds what one authentication costs.
const KEYS_MAX: usize = 64;

/// The keys that can check signatures. The default has none.
#[derive(Debug, Clone, Default)]
pub struct Keys(Vec<Key>);

#[derive(Debug, Clone)]
struct Key {
    id: Option<String>,
    algorithms: Vec<Algorithm>,
    public: DecodingKey,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum KeysError {
    #[error("not a JSON Web Key Set: expected a JSON object with a list `keys`")]
    NotASet,
    #[error("the set has no RSA, P-256, P-384 or Ed25519 key for signatures")]
    NoneUsable,
    #[error("the set has more than {KEYS_MAX} keys")]
    TooMany,
}

impl Keys {
    /// Keys of other kinds and uses are skipped, as issuers publish those too. So are shared secrets.
    pub fn parse(json: &str) -> Result<Self, KeysError> {
        let set: Value = serde_json::from_str(json).map_err(|_| KeysError::NotASet)?;
        let keys = set.get("keys").and_then(Value::as_array).ok_or(KeysError::NotASet)?;
        let keys: Vec<_> = keys.iter().filter_map(Key::parse).collect();
        match keys.len() {
            0 => Err(KeysError::NoneUsable),
            1..=KEYS_MAX => Ok(Self(keys)),
            _ => Err(KeysError::TooMany),
        }
    }

    pub fn count(&self) -> usize {
        self.0.len()
    }

    /// The keys that may have signed a token with this header.
    pub(super) fn candidates(
        &self,
        id: Option<&str>,
        algorithm: Algorithm,
    ) -> Result<Vec<&DecodingKey>, TokenError> {
        let is_named = |key: &&Key| id.zip(key.id.as_deref()).is_none_or(|(a, b)| a == b);
        let mut named = self.0.iter().filter(is_named).peekable();
        named.peek().ok_or(TokenError::UnknownKey)?;
        let fitting = named.filter(|key| key.algorithms.contains(&algorithm));
        let fitting: Vec<_> = fitting.map(|key| &key.public).collect();
        if fitting.is_empty() { Err(TokenError::Algorithm) } else { Ok(fitting) }
    }
}

impl Key {
    fn parse(json: &Value) -> Option<Self> {
        let jwk: Jwk = serde_json::from_value(unpadded(json)).ok()?;
        let possible: &[Algorithm] = match &jwk.algorithm {
            AlgorithmParameters::RSA(_) => AlgorithmFamily::Rsa.algorithms(),
            AlgorithmParameters::EllipticCurve(key) => match key.curve {
                EllipticCurve::P256 => &[Algorithm::ES256],
                EllipticCurve::P384 => &[Algorithm::ES384],
                _ => &[],
            },
            AlgorithmParameters::OctetKeyPair(key) if key.curve == EllipticCurve::Ed25519 => {
                &[Algorithm::EdDSA]
            }
            _ => &[],
        };
        let mut algorithms = possible.to_vec();
        if let Some(stated) = json.get("alg").and_then(Value::as_str) {
            let stated: Algorithm = stated.parse().ok()?;
            algorithms.retain(|algorithm| *algorithm == stated);
        }
        let signs = matches!(jwk.common.public_key_use, None | Some(PublicKeyUse::Signature));
        let public = DecodingKey::from_jwk(&jwk).ok()?;
        (signs && !algorithms.is_empty()).then_some(Self {
            id: jwk.common.key_id,
            algorithms,
            public,
        })
    }
}

/// Some issuers write a key's numbers in plain base64, or a modulus with the zero byte that Java puts before it.
fn unpadded(json: &Value) -> Value {
    let mut json = json.clone();
    for name in ["n", "e", "x", "y"] {
        let Some(Value::String(text)) = json.get_mut(name) else { continue };
        *text = text.trim_end_matches('=').replace('+', "-").replace('/', "_");
        if let ("n", Ok(bytes)) = (name, URL_SAFE_NO_PAD.decode(&*text)) {
            let zeros = bytes.iter().take_while(|byte| **byte == 0).count();
            *text = URL_SAFE_NO_PAD.encode(&bytes[zeros..]);
        }
    }
    json
}
