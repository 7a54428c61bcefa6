//! Reads trust stores and key stores in JKS, PKCS#12 (RFC 7292) or PEM, and gives their parts as unencrypted PEM.
//!
//! ```text
//!  JKS         = FEEDFEED, version 4 = 2, count 4, entries, hash 20
//!  entry       = kind 4, alias, time 8, then for kind 1: key, count 4, certificates; for kind 2: one trusted certificate
//!  certificate = type, bytes                   an alias or a type has a length of 2 bytes before it, and the others one of 4
//! ```

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Buf as _;
use ring::digest::SHA1_OUTPUT_LEN;

use super::der::{all, fields, identified, inside};
use super::encryption::{check_mac, decrypted, jks_hash};

const JKS_HEADER: &[u8] = b"\xfe\xed\xfe\xed\0\0\0\x02";
/// JKS hashes these words between the password and the store.
const JKS_SALT: &[u8] = b"Mighty Aphrodite";

const PLAIN_CONTENT: &str = "1.2.840.113549.1.7.1";
const ENCRYPTED_CONTENT: &str = "1.2.840.113549.1.7.6";
const KEY_BAG: &str = "1.2.840.113549.1.12.10.1.1";
const ENCRYPTED_KEY_BAG: &str = "1.2.840.113549.1.12.10.1.2";
const CERTIFICATE_BAG: &str = "1.2.840.113549.1.12.10.1.3";
const LOCAL_KEY_ID: &str = "1.2.840.113549.1.9.21";
const TRUSTED_BY_JAVA: &str = "2.16.840.1.113894.746875.1.1";

const CERTIFICATE: &str = "CERTIFICATE";
const KEY: &str = "PRIVATE KEY";
const ENCRYPTED_KEY: &str = "ENCRYPTED PRIVATE KEY";

/// Each completes a sentence that begins with the store's name.
#[derive(Debug, thiserror::Error)]
pub(super) enum Error {
    #[error("is damaged, or is not JKS, PKCS#12 or PEM")]
    Malformed,
    #[error("cannot be opened: its password is wrong or missing, or it is damaged")]
    Password,
    #[error("has a key that cannot be opened: ssl.key.password is wrong or missing")]
    KeyPassword,
    #[error("uses the unsupported algorithm {0}: convert it to unencrypted PEM")]
    Algorithm(String),
    #[error("has a key in OpenSSL's old encryption: convert it with `openssl pkcs8 -topk8`")]
    OldEncryption,
    #[error("has no certificate for this purpose")]
    NoCertificate,
    #[error("has {0} private keys, and must have exactly one")]
    KeyCount(usize),
}

#[derive(Default)]
struct Store {
    /// As in Java, this includes each key's own certificate, but not its issuers.
    trusted: Vec<Vec<u8>>,
    /// The key's own certificate, and then its issuers.
    chain: Vec<Vec<u8>>,
    /// Each with its label in PEM.
    keys: Vec<(String, Vec<u8>)>,
}

pub(super) fn trusted(store: &[u8], password: Option<&str>) -> Result<String, Error> {
    let Store { trusted, chain, .. } = Store::open(store, password)?;
    // Only Java marks certificates as trusted.
    certificates(if trusted.is_empty() { &chain } else { &trusted })
}

pub(super) fn chain(store: &[u8], password: Option<&str>) -> Result<String, Error> {
    certificates(&Store::open(store, password)?.chain)
}

pub(super) fn key(
    store: &[u8],
    password: Option<&str>,
    key_password: Option<&str>,
) -> Result<String, Error> {
    let keys = Store::open(store, password)?.keys;
    let [(label, key)] = &keys[..] else { return Err(Error::KeyCount(keys.len())) };
    if label != ENCRYPTED_KEY {
        return Ok(pem(label, key));
    }
    let [algorithm, bytes] = fields(inside(key)?)?;
    match decrypted(algorithm, bytes, key_password.or(password).unwrap_or_default()) {
        Err(Error::Password) => Err(Error::KeyPassword),
        key => Ok(pem(KEY, &key?)),
    }
}

fn certificates(all: &[Vec<u8>]) -> Result<String, Error> {
    if all.is_empty() {
        return Err(Error::NoCertificate);
    }
    Ok(all.iter().map(|it| pem(CERTIFICATE, it)).collect())
}

fn pem(label: &str, bytes: &[u8]) -> String {
    format!("-----BEGIN {label}-----\n{}\n-----END {label}-----\n", STANDARD.encode(bytes))
}

impl Store {
    /// As in Java, a store's integrity is checked only if there is a password.
    fn open(bytes: &[u8], password: Option<&str>) -> Result<Self, Error> {
        if bytes.starts_with(JKS_HEADER) {
            let (body, hash) =
                bytes.split_last_chunk::<SHA1_OUTPUT_LEN>().ok_or(Error::Malformed)?;
            if password.is_some_and(|it| jks_hash(it, &[JKS_SALT, body].concat()) != hash) {
                return Err(Error::Password);
            }
            return body.strip_prefix(JKS_HEADER).and_then(Self::of_jks).ok_or(Error::Malformed);
        }
        // Without its zeros, PEM in UTF-16 is ASCII.
        let text = String::from_utf8_lossy(bytes).replace('\0', "");
        if text.contains("-----BEGIN ") {
            Self::of_pem(&text)
        } else {
            Self::of_pkcs12(bytes, password)
        }
    }

    fn of_pem(text: &str) -> Result<Self, Error> {
        let mut store = Self::default();
        for block in text.split("-----BEGIN ").skip(1) {
            let (label, rest) = block.split_once("-----").ok_or(Error::Malformed)?;
            let (body, _) = rest.split_once("-----END").ok_or(Error::Malformed)?;
            if body.contains("Proc-Type") {
                return Err(Error::OldEncryption);
            }
            let bytes = STANDARD.decode(body.split_whitespace().collect::<String>());
            let bytes = bytes.map_err(|_| Error::Malformed)?;
            if label == CERTIFICATE {
                store.chain.push(bytes);
            } else if label.ends_with(KEY) {
                store.keys.push((label.into(), bytes));
            }
        }
        Ok(store)
    }

    fn of_jks(mut rest: &[u8]) -> Option<Self> {
        let field = |rest: &mut &[u8], length_bytes| {
            let length = usize::try_from(rest.try_get_uint(length_bytes).ok()?).ok()?;
            rest.split_off(..length).map(Vec::from)
        };
        let certificate = |rest: &mut &[u8]| field(rest, 2).and_then(|_type| field(rest, 4));
        let mut store = Self::default();
        for _ in 0..rest.try_get_u32().ok()? {
            let kind = rest.try_get_u32().ok()?;
            let (_alias, _time) = (field(&mut rest, 2)?, rest.try_get_u64().ok()?);
            match kind {
                1 => {
                    store.keys.push((ENCRYPTED_KEY.into(), field(&mut rest, 4)?));
                    let count = rest.try_get_u32().ok()?;
                    store.chain =
                        (0..count).map(|_| certificate(&mut rest)).collect::<Option<_>>()?;
                    store.trusted.extend(store.chain.first().cloned());
                }
                2 => store.trusted.push(certificate(&mut rest)?),
                _ => return None,
            }
        }
        Some(store)
    }

    fn of_pkcs12(bytes: &[u8], password: Option<&str>) -> Result<Self, Error> {
        let [[3], content, mac] = fields(inside(bytes)?)? else { return Err(Error::Malformed) };
        let parts = inside(identified(content)?.1)?;
        if let Some(password) = password.filter(|_| !mac.is_empty()) {
            check_mac(mac, parts, password)?;
        }
        let mut store = Self::default();
        for part in all(inside(parts)?)? {
            let (kind, content) = identified(part)?;
            let bags = match kind.as_str() {
                PLAIN_CONTENT => inside(content)?.to_vec(),
                ENCRYPTED_CONTENT => {
                    let [_version, encrypted] = fields(inside(content)?)?;
                    let [_kind, algorithm, bytes] = fields(encrypted)?;
                    decrypted(algorithm, bytes, password.unwrap_or_default())?
                }
                _ => return Err(Error::Algorithm(kind)),
            };
            all(inside(&bags)?)?.into_iter().try_for_each(|bag| store.add_bag(bag))?;
        }
        Ok(store)
    }

    fn add_bag(&mut self, bag: &[u8]) -> Result<(), Error> {
        let [_kind, value, attributes] = fields(bag)?;
        let attributes = all(attributes)?;
        let has = |wanted: &str| {
            attributes.iter().any(|it| identified(it).is_ok_and(|(id, _)| id == wanted))
        };
        match identified(bag)?.0.as_str() {
            KEY_BAG => self.keys.push((KEY.into(), value.to_vec())),
            ENCRYPTED_KEY_BAG => self.keys.push((ENCRYPTED_KEY.into(), value.to_vec())),
            CERTIFICATE_BAG => {
                let certificate = inside(identified(inside(value)?)?.1)?.to_vec();
                if has(LOCAL_KEY_ID) {
                    self.chain.insert(0, certificate.clone());
                    self.trusted.push(certificate);
                } else if has(TRUSTED_BY_JAVA) {
                    self.trusted.push(certificate);
                } else {
                    self.chain.push(certificate);
                }
            }
            // Secret keys and revocation lists play no part in a handshake.
            _ => {}
        }
        Ok(())
    }
}
