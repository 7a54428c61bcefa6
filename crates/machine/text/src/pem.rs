//! Certificates and keys in PEM (RFC 7468). No error repeats the content, which may be a key.

use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rustls_pki_types::pem::{self, PemObject};
use rustls_pki_types::{CertificateDer, PrivateKeyDer};

use crate::{Malformed, ReadError};

/// Ten times the size of a system's CA bundle.
pub const FILE_BYTES_MAX: u64 = 4 * 1024 * 1024;

/// The start of every section.
pub const BEGIN: &str = "-----BEGIN ";

/// They fill a line of 64 characters.
const LINE_BYTES: usize = 48;

const CONVERT: &str = "convert DER, PKCS #12 and JKS files with openssl or keytool";

/// Why a file or a text has no usable certificate or key.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot read the file: {0}")]
    Unreadable(ReadError),
    #[error("{0}; save PEM as UTF-8, and {CONVERT}")]
    NotText(Malformed),
    #[error("the file is empty")]
    Empty,
    #[error("it is not PEM: it has no BEGIN line; {CONVERT}")]
    NotPem,
    #[error("a PEM section has no END line; it may be cut off")]
    Unfinished,
    #[error("a PEM section is not valid base64")]
    NotBase64,
    #[error("it has no certificate")]
    NoCertificate,
    #[error("it has no private key")]
    NoKey,
    #[error("the private key is encrypted; decrypt it with `openssl pkey`")]
    EncryptedKey,
}

/// The text of a PEM file.
pub fn read(path: &Path) -> Result<String, Error> {
    crate::read(path, FILE_BYTES_MAX).map_err(|error| match error {
        ReadError::Malformed(malformed) => Error::NotText(malformed),
        error => Error::Unreadable(error),
    })
}

/// At least one, in the order of the text.
pub fn certificates(text: &str) -> Result<Vec<CertificateDer<'static>>, Error> {
    let certificates = sections(text)?;
    if certificates.is_empty() { Err(Error::NoCertificate) } else { Ok(certificates) }
}

/// The first private key, which must not be encrypted.
pub fn key(text: &str) -> Result<PrivateKeyDer<'static>, Error> {
    let missing = if has_encrypted_key(text) { Error::EncryptedKey } else { Error::NoKey };
    let key = keys(text)?.into_iter().next().ok_or(missing)?;
    // OpenSSL also takes a key whose label names another format.
    Ok(PrivateKeyDer::try_from(key.secret_der().to_vec()).unwrap_or(key))
}

/// The private keys that are not encrypted.
pub fn keys(text: &str) -> Result<Vec<PrivateKeyDer<'static>>, Error> {
    sections(text)
}

/// Whether there is an encrypted key of PKCS #8.
pub fn has_encrypted_key(text: &str) -> bool {
    text.contains("-----BEGIN ENCRYPTED PRIVATE KEY-----")
}

/// One section.
pub fn encode(label: &str, der: &[u8]) -> String {
    let lines: String = der.chunks(LINE_BYTES).map(|line| STANDARD.encode(line) + "\n").collect();
    format!("{BEGIN}{label}-----\n{lines}-----END {label}-----\n")
}

/// The parser silently skips a section whose BEGIN is not at the start of a line, as in files that were indented or joined, and in Java's
/// properties. So it gets one section at a time, with the markers on lines of their own.
fn sections<T: PemObject>(text: &str) -> Result<Vec<T>, Error> {
    if !text.contains(BEGIN) {
        return Err(if text.trim().is_empty() { Error::Empty } else { Error::NotPem });
    }
    let parse = |section: &str| {
        let lines = section.replacen("-----", "-----\n", 1).replace("-----END ", "\n-----END ");
        // JSON escapes its line ends, and web pages indent with no-break spaces.
        let lines = lines.replace("\\r", "").replace("\\n", "").replace('\u{a0}', "");
        let parsed = T::pem_slice_iter(format!("{BEGIN}{lines}").as_bytes()).next()?;
        Some(parsed.map_err(|error| match error {
            pem::Error::Base64Decode(_) if section.contains("Proc-Type:") => Error::EncryptedKey,
            pem::Error::Base64Decode(_) => Error::NotBase64,
            _ => Error::Unfinished,
        }))
    };
    text.split(BEGIN).skip(1).filter_map(parse).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bundle_keeps_every_certificate_however_it_is_laid_out() {
        let expected = [vec![1; 100], vec![2; 50]].map(CertificateDer::from);
        let [one, two] = expected.each_ref().map(|der| encode("CERTIFICATE", der));
        let both = format!("{one}{two}");
        for text in [
            format!("# Zürich\n{one}{}{two}", encode("EC PARAMETERS", &[3])),
            format!("{}{two}", one.trim_end()),
            format!("{one}\u{feff}{two}"),
            format!("{one}--{two}"),
            both.replace('\n', "\r"),
            both.replace('\n', "\t\r\n\r\n  \u{a0}"),
            both.replace('\n', " "),
            both.replace('\n', ""),
            format!("{:?}", both.replace('\n', "\r\n")),
        ] {
            assert_eq!(certificates(&text).unwrap(), expected, "{text}");
        }
    }

    #[test]
    fn a_section_that_is_cut_off_is_refused_wherever_it_stands() {
        let whole = encode("CERTIFICATE", &[1; 100]);
        for cut in BEGIN.len()..whole.len() - 1 {
            let part = &whole[..cut];
            for text in [format!("{whole}{part}"), format!("{part}\n{whole}")] {
                assert!(matches!(certificates(&text), Err(Error::Unfinished)), "{text}");
            }
        }
    }

    #[test]
    fn both_kinds_of_encrypted_key_are_named() {
        let old = encode("RSA PRIVATE KEY", &[1]).replacen('\n', "\nProc-Type: 4,ENCRYPTED\n\n", 1);
        for text in [old, encode("ENCRYPTED PRIVATE KEY", &[1])] {
            assert!(matches!(key(&text), Err(Error::EncryptedKey)), "{text}");
        }
    }
}
