//! Reads trust stores and key stores in JKS, PKCS#12 (RFC 7292) or PEM, and gives their parts as unencrypted PEM.

use thalweg_text::{Malformed, UTF_8, pem};

use super::{jks, pkcs12};

/// Each completes a sentence that begins with the store's name.
#[derive(Debug, thiserror::Error)]
pub(super) enum Error {
    #[error("is damaged, or is not JKS, PKCS#12 or PEM")]
    Malformed,
    #[error("cannot be opened: its password is wrong or missing, or it is damaged")]
    Password,
    #[error("has a key that cannot be opened: ssl.key.password is wrong or missing")]
    KeyPassword,
    #[error("has an unsupported encryption or content: convert it to unencrypted PEM")]
    Unsupported,
    #[error("is not JKS, PKCS#12 or PEM in UTF-8: {0}")]
    NotText(Malformed),
    #[error("has a key in OpenSSL's old encryption: convert it with `openssl pkcs8 -topk8`")]
    OldEncryption,
    #[error("has no certificate for this purpose")]
    NoCertificate,
    #[error("has {0} private keys, and must have exactly one")]
    KeyCount(usize),
}

#[derive(Default)]
pub(super) struct Store {
    /// As in Java, this includes each key's own certificate, but not its issuers.
    pub(super) trusted: Vec<Vec<u8>>,
    /// The key's own certificate, and then its issuers.
    pub(super) chain: Vec<Vec<u8>>,
    pub(super) keys: Vec<Key>,
}

/// A private key in DER, by its protection.
pub(super) enum Key {
    Plain(Vec<u8>),
    Jks(Vec<u8>),
    Pkcs8(Vec<u8>),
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
    let password = key_password.or(password).unwrap_or_default();
    let key = match &keys[..] {
        [Key::Plain(key)] => key.clone(),
        [Key::Jks(key)] => jks::decrypted(key, password)?,
        [Key::Pkcs8(key)] => pkcs12::decrypted(key, password)?,
        _ => return Err(Error::KeyCount(keys.len())),
    };
    // The client tells a key's format by its content.
    Ok(pem::encode("PRIVATE KEY", &key))
}

fn certificates(all: &[Vec<u8>]) -> Result<String, Error> {
    if all.is_empty() {
        return Err(Error::NoCertificate);
    }
    Ok(all.iter().map(|it| pem::encode("CERTIFICATE", it)).collect())
}

impl Store {
    fn open(bytes: &[u8], password: Option<&str>) -> Result<Self, Error> {
        match bytes {
            _ if bytes.starts_with(jks::HEADER) => jks::open(bytes, password),
            // A sequence of more than 127 bytes in ASN.1. No text in UTF-8 begins like that.
            [0x30, 0x80..=0x84, ..] => pkcs12::open(bytes, password.unwrap_or_default()),
            _ => Self::of_pem(&thalweg_text::decode(bytes, UTF_8).map_err(Error::NotText)?),
        }
    }

    fn of_pem(text: &str) -> Result<Self, Error> {
        let mut store = Self::default();
        match pem::certificates(text) {
            Ok(chain) => store.chain.extend(chain.iter().map(|it| it.to_vec())),
            Err(pem::Error::NoCertificate) => {}
            Err(pem::Error::EncryptedKey) => return Err(Error::OldEncryption),
            Err(_) => return Err(Error::Malformed),
        }
        // The parser skips a section with the label of an encrypted key.
        let kind = if pem::has_encrypted_key(text) { Key::Pkcs8 } else { Key::Plain };
        let keys = pem::keys(&text.replace("ENCRYPTED PRIVATE KEY", "PRIVATE KEY"));
        let keys = keys.map_err(|_| Error::Malformed)?;
        store.keys.extend(keys.iter().map(|key| kind(key.secret_der().to_vec())));
        Ok(store)
    }
}
