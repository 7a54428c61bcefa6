//! Stores in PKCS#12 (RFC 7292), and keys that are encrypted like theirs.

use p12_keystore::Pkcs12Archive;
use p12_keystore::error::Error as StoreError;
use pkcs5::ObjectIdentifier;
use pkcs5::der::{self, AnyRef, Encode as _, Tag, TagNumber};

use super::stores::{Error, Key, Store};

const PLAIN_CONTENT: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.7.1");
const ENCRYPTED_KEY_BAG: ObjectIdentifier =
    ObjectIdentifier::new_unwrap("1.2.840.113549.1.12.10.1.2");

pub(super) fn open(bytes: &[u8], password: &str) -> Result<Store, Error> {
    let archive = Pkcs12Archive::from_pkcs12(bytes, password)?;
    let mut store = Store::default();
    store.keys.extend(archive.keys.iter().map(|bag| Key::Plain(bag.key.as_der().to_vec())));
    for bag in archive.certs {
        let certificate = bag.cert.as_der().to_vec();
        if bag.local_key_id.is_some() {
            store.chain.insert(0, certificate.clone());
            store.trusted.push(certificate);
        } else if bag.trusted {
            store.trusted.push(certificate);
        } else {
            store.chain.push(certificate);
        }
    }
    Ok(store)
}

/// Opens an encrypted key of PKCS#8. Keys for Java often have PKCS#12's own cipher, which the libraries decrypt only within a store.
pub(super) fn decrypted(key: &[u8], password: &str) -> Result<Vec<u8>, Error> {
    let store = store_of(key).map_err(|_| Error::Malformed)?;
    match Pkcs12Archive::from_pkcs12(&store, password).map_err(Error::from) {
        Ok(archive) => {
            archive.keys.first().map(|bag| bag.key.as_der().to_vec()).ok_or(Error::Malformed)
        }
        Err(Error::Unsupported) => Err(Error::Unsupported),
        // One wrong password in 256 gives a valid padding, and then a malformed key.
        Err(_) => Err(Error::KeyPassword),
    }
}

/// A store of version 3 with this one key, and without a check of its integrity.
fn store_of(key: &[u8]) -> der::Result<Vec<u8>> {
    let tagged = |tag, bytes: &[u8]| AnyRef::new(tag, bytes)?.to_der();
    let typed = |kind: ObjectIdentifier, value: &[u8]| {
        let first = Tag::ContextSpecific { constructed: true, number: TagNumber(0) };
        tagged(Tag::Sequence, &[kind.to_der()?, tagged(first, value)?].concat())
    };
    let content = |item: &[u8]| {
        typed(PLAIN_CONTENT, &tagged(Tag::OctetString, &tagged(Tag::Sequence, item)?)?)
    };
    let bags = content(&typed(ENCRYPTED_KEY_BAG, key)?)?;
    tagged(Tag::Sequence, &[3_u8.to_der()?, content(&bags)?].concat())
}

impl From<StoreError> for Error {
    fn from(error: StoreError) -> Self {
        match error {
            StoreError::MacError(_) | StoreError::UnpadError | StoreError::Pkcs5Error(_) => {
                Self::Password
            }
            StoreError::UnsupportedContentType
            | StoreError::UnsupportedCertificateType
            | StoreError::UnsupportedEncryptionScheme
            | StoreError::UnsupportedMacAlgorithm
            | StoreError::InvalidParameters => Self::Unsupported,
            _ => Self::Malformed,
        }
    }
}
