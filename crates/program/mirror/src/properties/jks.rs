//! Java's own key store, JKS.
//!
//! ```text
//!  JKS         = FEEDFEED, version 4 = 2, count 4, entries, hash 20
//!  entry       = kind 4, alias, time 8, then for kind 1: key, count 4, certificates; for kind 2: one trusted certificate
//!  certificate = type, bytes                   an alias or a type has a length of 2 bytes before it, and the others one of 4
//! ```

use bytes::Buf as _;
use pkcs5::der::{AnyRef, Decode as _};
use ring::digest::{self, SHA1_FOR_LEGACY_USE_ONLY, SHA1_OUTPUT_LEN};

use super::stores::{Error, Key, Store};

pub(super) const HEADER: &[u8] = b"\xfe\xed\xfe\xed\0\0\0\x02";

/// JKS hashes these words between the password and the store.
const SALT: &[u8] = b"Mighty Aphrodite";

/// As in Java, the store's integrity is checked only if there is a password.
pub(super) fn open(bytes: &[u8], password: Option<&str>) -> Result<Store, Error> {
    let (body, check) = bytes.split_last_chunk::<SHA1_OUTPUT_LEN>().ok_or(Error::Malformed)?;
    if password.is_some_and(|it| hash(it, &[SALT, body].concat()) != check) {
        return Err(Error::Password);
    }
    body.strip_prefix(HEADER).and_then(entries).ok_or(Error::Malformed)
}

/// After the algorithm's name come a salt, the key masked by a chain of hashes of that salt, and a hash of the key.
pub(super) fn decrypted(key: &[u8], password: &str) -> Result<Vec<u8>, Error> {
    let fields = Vec::<AnyRef<'_>>::from_der(key).map_err(|_| Error::Malformed)?;
    let [_algorithm, bytes] = fields[..] else { return Err(Error::Malformed) };
    let (salt, rest) =
        bytes.value().split_first_chunk::<SHA1_OUTPUT_LEN>().ok_or(Error::Malformed)?;
    let (masked, check) = rest.split_last_chunk::<SHA1_OUTPUT_LEN>().ok_or(Error::Malformed)?;
    let masks = std::iter::successors(Some(hash(password, salt)), |it| Some(hash(password, it)));
    let key: Vec<u8> = masked.iter().zip(masks.flatten()).map(|(byte, mask)| byte ^ mask).collect();
    if hash(password, &key) == check { Ok(key) } else { Err(Error::KeyPassword) }
}

fn entries(mut rest: &[u8]) -> Option<Store> {
    let field = |rest: &mut &[u8], length_bytes| {
        let length = usize::try_from(rest.try_get_uint(length_bytes).ok()?).ok()?;
        rest.split_off(..length).map(Vec::from)
    };
    let certificate = |rest: &mut &[u8]| field(rest, 2).and_then(|_type| field(rest, 4));
    let mut store = Store::default();
    for _ in 0..rest.try_get_u32().ok()? {
        let kind = rest.try_get_u32().ok()?;
        let (_alias, _time) = (field(&mut rest, 2)?, rest.try_get_u64().ok()?);
        match kind {
            1 => {
                store.keys.push(Key::Jks(field(&mut rest, 4)?));
                let count = rest.try_get_u32().ok()?;
                store.chain = (0..count).map(|_| certificate(&mut rest)).collect::<Option<_>>()?;
                store.trusted.extend(store.chain.first().cloned());
            }
            2 => store.trusted.push(certificate(&mut rest)?),
            _ => return None,
        }
    }
    Some(store)
}

/// The one hash that JKS is built of.
fn hash(password: &str, bytes: &[u8]) -> Vec<u8> {
    let password: Vec<u8> = password.encode_utf16().flat_map(u16::to_be_bytes).collect();
    digest::digest(&SHA1_FOR_LEGACY_USE_ONLY, &[&password, bytes].concat()).as_ref().to_vec()
}
