//! The ways in which keytool and OpenSSL protect keys and stores with a password.

use std::num::NonZeroU32;

use cbc::cipher::block_padding::Pkcs7;
use cbc::cipher::{BlockCipherDecrypt, BlockModeDecrypt as _, InnerIvInit as _, KeyInit};
use ring::digest::{self, SHA1_FOR_LEGACY_USE_ONLY as SHA1, SHA1_OUTPUT_LEN};
use ring::{hmac, pbkdf2};

use super::der::{all, fields, identified};
use super::stores::Error;

/// A damaged count must not keep us busy for hours. keytool uses at most 100,000.
const ITERATIONS_MAX: u32 = 5_000_000;

const JKS_KEY: &str = "1.3.6.1.4.1.42.2.17.1.1";
const PBES2: &str = "1.2.840.113549.1.5.13";
const PBKDF2: &str = "1.2.840.113549.1.5.12";
const SHA1_AND_3DES: &str = "1.2.840.113549.1.12.1.3";
const SHA1_AND_RC2_40: &str = "1.2.840.113549.1.12.1.6";

/// What PKCS#12 derives from a password.
#[derive(Clone, Copy)]
enum Purpose {
    Key = 1,
    Iv = 2,
    Mac = 3,
}

/// Decrypts one ASN.1 value. `algorithm` is the content of an AlgorithmIdentifier.
pub(super) fn decrypted(algorithm: &[u8], bytes: &[u8], password: &str) -> Result<Vec<u8>, Error> {
    let (id, parameters) = identified(algorithm)?;
    let derive = |purpose, length| {
        let [salt, count] = fields(parameters)?;
        iterations(count).map(|count| derived(&SHA1, purpose, password, salt, count, length))
    };
    let plain = match id.as_str() {
        JKS_KEY => jks_key(bytes, password),
        PBES2 => pbes2(parameters, bytes, password),
        SHA1_AND_3DES => {
            cbc::<des::TdesEde3>(&derive(Purpose::Key, 24)?, &derive(Purpose::Iv, 8)?, bytes)
        }
        SHA1_AND_RC2_40 => {
            cbc::<rc2::Rc2>(&derive(Purpose::Key, 5)?, &derive(Purpose::Iv, 8)?, bytes)
        }
        _ => Err(Error::Algorithm(id)),
    }?;
    // One wrong password in 256 gives a valid padding.
    if all(&plain).is_ok_and(|values| values.len() == 1) { Ok(plain) } else { Err(Error::Password) }
}

/// Checks a PKCS#12 store against the content of its MacData.
pub(super) fn check_mac(mac: &[u8], bytes: &[u8], password: &str) -> Result<(), Error> {
    let [digest, salt, count] = fields(mac)?;
    let [algorithm, tag] = fields(digest)?;
    let algorithm = match identified(algorithm)?.0.as_str() {
        "1.3.14.3.2.26" => hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY,
        "2.16.840.1.101.3.4.2.1" => hmac::HMAC_SHA256,
        "2.16.840.1.101.3.4.2.2" => hmac::HMAC_SHA384,
        "2.16.840.1.101.3.4.2.3" => hmac::HMAC_SHA512,
        other => return Err(Error::Algorithm(other.into())),
    };
    let hash = algorithm.digest_algorithm();
    let key = derived(hash, Purpose::Mac, password, salt, iterations(count)?, hash.output_len());
    hmac::verify(&hmac::Key::new(algorithm, &key), bytes, tag).map_err(|_| Error::Password)
}

/// The one hash that JKS is built of.
pub(super) fn jks_hash(password: &str, bytes: &[u8]) -> Vec<u8> {
    digest::digest(&SHA1, &[&utf16(password), bytes].concat()).as_ref().to_vec()
}

/// The bytes are a salt, the key masked by a chain of hashes of that salt, and a hash of the key.
fn jks_key(bytes: &[u8], password: &str) -> Result<Vec<u8>, Error> {
    let (salt, rest) = bytes.split_first_chunk::<SHA1_OUTPUT_LEN>().ok_or(Error::Malformed)?;
    let (masked, check) = rest.split_last_chunk::<SHA1_OUTPUT_LEN>().ok_or(Error::Malformed)?;
    let masks =
        std::iter::successors(Some(jks_hash(password, salt)), |it| Some(jks_hash(password, it)));
    let key: Vec<u8> = masked.iter().zip(masks.flatten()).map(|(byte, mask)| byte ^ mask).collect();
    if jks_hash(password, &key) == check { Ok(key) } else { Err(Error::Password) }
}

/// RFC 8018.
fn pbes2(parameters: &[u8], bytes: &[u8], password: &str) -> Result<Vec<u8>, Error> {
    let [derivation, cipher] = fields(parameters)?;
    let ((id, derivation), (cipher, iv)) = (identified(derivation)?, identified(cipher)?);
    if id != PBKDF2 {
        return Err(Error::Algorithm(id));
    }
    // The key's length, of one byte, and the hash are both optional.
    let [salt, count, optional @ ..] = fields::<4>(derivation)?;
    let hash = optional.into_iter().find(|it| it.len() > 1).map(identified).transpose()?;
    let hash = match hash.as_ref().map(|(id, _)| id.as_str()) {
        None | Some("1.2.840.113549.2.7") => pbkdf2::PBKDF2_HMAC_SHA1,
        Some("1.2.840.113549.2.9") => pbkdf2::PBKDF2_HMAC_SHA256,
        Some("1.2.840.113549.2.10") => pbkdf2::PBKDF2_HMAC_SHA384,
        Some("1.2.840.113549.2.11") => pbkdf2::PBKDF2_HMAC_SHA512,
        Some(other) => return Err(Error::Algorithm(other.into())),
    };
    // A shorter key is a prefix of a longer one.
    let mut key = [0; 32];
    pbkdf2::derive(hash, iterations(count)?, salt, password.as_bytes(), &mut key);
    match cipher.as_str() {
        "2.16.840.1.101.3.4.1.2" => cbc::<aes::Aes128>(&key[..16], iv, bytes),
        "2.16.840.1.101.3.4.1.42" => cbc::<aes::Aes256>(&key, iv, bytes),
        "1.2.840.113549.3.7" => cbc::<des::TdesEde3>(&key[..24], iv, bytes),
        _ => Err(Error::Algorithm(cipher)),
    }
}

fn cbc<C: BlockCipherDecrypt + KeyInit>(
    key: &[u8],
    iv: &[u8],
    bytes: &[u8],
) -> Result<Vec<u8>, Error> {
    let mode = C::new_from_slice(key).and_then(|it| cbc::Decryptor::inner_iv_slice_init(it, iv));
    let mode = mode.map_err(|_| Error::Malformed)?;
    mode.decrypt_padded::<Pkcs7>(&mut bytes.to_vec()).map(Vec::from).map_err(|_| Error::Password)
}

/// RFC 7292, appendix B.2.
fn derived(
    hash: &'static digest::Algorithm,
    purpose: Purpose,
    password: &str,
    salt: &[u8],
    iterations: NonZeroU32,
    length: usize,
) -> Vec<u8> {
    let block_bytes = hash.block_len();
    let filled = |bytes: &[u8]| -> Vec<u8> {
        bytes.iter().copied().cycle().take(bytes.len().next_multiple_of(block_bytes)).collect()
    };
    let mut input =
        [&[purpose as u8][..], salt, &utf16(&format!("{password}\0"))].map(filled).concat();
    let mut output = Vec::new();
    while output.len() < length {
        let first = digest::digest(hash, &input);
        let piece = (1..iterations.get()).fold(first, |it, _| digest::digest(hash, it.as_ref()));
        output.extend_from_slice(piece.as_ref());
        // Each block after the purpose is a big-endian number, which grows by the piece plus 1.
        for block in input.chunks_mut(block_bytes).skip(1) {
            let mut carry = true;
            for (byte, added) in block.iter_mut().zip(filled(piece.as_ref())).rev() {
                (*byte, carry) = byte.carrying_add(added, carry);
            }
        }
    }
    output.truncate(length);
    output
}

/// A count that is left out is 1.
fn iterations(integer: &[u8]) -> Result<NonZeroU32, Error> {
    let count = integer.iter().try_fold(0, |count: u32, byte| {
        Some(count * 256 + u32::from(*byte)).filter(|count| *count <= ITERATIONS_MAX)
    });
    Ok(NonZeroU32::new(count.ok_or(Error::Malformed)?).unwrap_or(NonZeroU32::MIN))
}

fn utf16(text: &str) -> Vec<u8> {
    text.encode_utf16().flat_map(u16::to_be_bytes).collect()
}
