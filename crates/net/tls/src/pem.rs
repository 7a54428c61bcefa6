//! PEM files as people save them, and what can be wrong with one.
//!
//! PEM is ASCII, so every other byte and every zero is dropped. That reads UTF-8, UTF-16 and code pages alike, with or without a
//! byte-order mark. Line ends, blanks and text between the sections do not matter.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use jiff::Timestamp;
use rustls::RootCertStore;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;

use crate::certificate::Summary;
use crate::{IssueError, MAKE_VERSION_3, Role};

/// A system's bundle of all public CAs has about 250 KiB.
const FILE_BYTES_MAX: u64 = 4 * 1024 * 1024;

const BEGIN: &str = "-----BEGIN ";
const DASHES: &str = "-----";
const LINE_CHARS: usize = 64;

/// The text of one file. It may hold a key, so it has no `Debug`.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Pem {
    path: PathBuf,
    text: String,
}

/// A file that cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("{}: {problem}", path.display())]
pub struct FileError {
    pub path: PathBuf,
    pub problem: FileProblem,
}

/// Why a file cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum FileProblem {
    #[error("cannot read the file: {0}")]
    Unreadable(io::Error),
    #[error("expected the path of a file, but got its content")]
    ContentAsPath,
    #[error("the file is larger than {FILE_BYTES_MAX} bytes")]
    TooLarge,
    #[error("the file is empty")]
    Empty,
    #[error(
        "the file is not PEM: it has no BEGIN line; convert DER, PKCS #12 and JKS files with openssl \
         or keytool"
    )]
    NotPem,
    #[error("a PEM section has no END line; the file may be cut off")]
    Unfinished,
    #[error("a PEM section is not valid base64")]
    NotBase64,
    #[error("the file has no certificate")]
    NoCertificate,
    #[error("the file has no private key")]
    NoKey,
    #[error("the private key is encrypted; decrypt it with `openssl pkey`")]
    EncryptedKey,
    #[error(
        "the private key is damaged or of an unsupported kind; use RSA of 2048 to 4096 bits, ECDSA \
         P-256 or P-384, or Ed25519"
    )]
    UnsupportedKey,
    #[error("a certificate is damaged or is not X.509 version 3; {MAKE_VERSION_3}")]
    BadCertificate,
    #[error("the private key does not match the first certificate in {}", .0.display())]
    KeyMismatch(PathBuf),
    #[error("the certificate expired at {0}")]
    Expired(Timestamp),
    #[error("the certificate is not valid before {0}; check this machine's clock")]
    NotYetValid(Timestamp),
    #[error("the intermediate certificate {subject} is valid only from {from} to {to}")]
    Intermediate { subject: String, from: Timestamp, to: Timestamp },
    #[error("a key that signs certificates must be PKCS #8; convert it with `openssl pkey`")]
    KeyNotPkcs8,
    #[error("cannot write the file: {0}")]
    Unwritable(io::Error),
    #[error(
        "certificate {0} has no line before it that names its role: `role: controller`, `role: broker`, \
         `role: coordinator` or `role: gateway`"
    )]
    RootWithoutRole(usize),
    #[error("the certificate is not a CA certificate, so it cannot sign others")]
    NotARoot,
    #[error("the certificate is for a {found}, but this node is a {wanted}")]
    OtherRole { wanted: Role, found: Role },
    #[error("the CAs in {} do not accept this certificate: {reason}", roots.display())]
    NotAccepted { roots: PathBuf, reason: String },
    #[error("the certificate has other names than the one in use, so it would be another node")]
    OtherNode,
    #[error(transparent)]
    Issue(IssueError),
}

impl Pem {
    pub(crate) fn read(path: &Path) -> Result<Self, FileError> {
        if path.to_string_lossy().contains(BEGIN) {
            return Err(FileError { path: "(hidden)".into(), problem: FileProblem::ContentAsPath });
        }
        let failed = |problem| FileError { path: path.to_owned(), problem };
        let mut bytes = Vec::new();
        File::open(path)
            .and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes))
            .map_err(|error| failed(FileProblem::Unreadable(error)))?;
        if bytes.len() as u64 > FILE_BYTES_MAX {
            return Err(failed(FileProblem::TooLarge));
        }
        let ascii = bytes.into_iter().filter(|byte| byte.is_ascii() && *byte != 0);
        Ok(Self { path: path.to_owned(), text: ascii.map(char::from).collect() })
    }

    /// This file's certificates with the key in `key`, and a summary of the first certificate. The chain must be valid at `now`, and its
    /// earliest end counts. Self-issued CA certificates in it do not count, because peers use their own copies.
    pub(crate) fn with_key(
        &self,
        key: &Self,
        now: Timestamp,
    ) -> Result<(CertifiedKey, Summary), FileError> {
        let chain = self.certificates()?;
        let summary = chain.first().and_then(|first| Summary::of(first));
        let mut summary = summary.ok_or_else(|| self.error(FileProblem::BadCertificate))?;
        let signer = crate::provider().key_provider.load_private_key(key.key()?);
        let signer = signer.map_err(|_| key.error(FileProblem::UnsupportedKey))?;
        let pair = CertifiedKey::new(chain, signer);
        pair.keys_match().map_err(|error| match error {
            rustls::Error::InconsistentKeys(_) => {
                key.error(FileProblem::KeyMismatch(self.path.clone()))
            }
            _ => self.error(FileProblem::BadCertificate),
        })?;
        if now > summary.not_after {
            return Err(self.error(FileProblem::Expired(summary.not_after)));
        }
        if now < summary.not_before {
            return Err(self.error(FileProblem::NotYetValid(summary.not_before)));
        }
        let others = pair.cert.iter().skip(1).filter_map(|der| Summary::of(der));
        for Summary { subject, not_before: from, not_after: to, .. } in
            others.filter(|other| !other.is_self_issued)
        {
            if !(from..=to).contains(&now) {
                return Err(self.error(FileProblem::Intermediate { subject, from, to }));
            }
            summary.not_after = summary.not_after.min(to);
        }
        Ok((pair, summary))
    }

    /// This file's certificates as CA certificates; at least one. Large bundles contain a few that cannot be used, and those are left out.
    pub(crate) fn roots(&self) -> Result<RootCertStore, FileError> {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(self.certificates()?);
        if roots.is_empty() { Err(self.error(FileProblem::BadCertificate)) } else { Ok(roots) }
    }

    /// Each certificate, with the last line of text before it.
    pub(crate) fn labelled(&self) -> Result<Vec<(&str, CertificateDer<'static>)>, FileError> {
        let certificates = self.certificates()?;
        let before = self.text.split("-----BEGIN CERTIFICATE-----");
        let labels = before.map(|text| text.trim_end().rsplit(['\r', '\n']).next().unwrap_or(""));
        Ok(labels.zip(certificates).collect())
    }

    pub(crate) fn certificates(&self) -> Result<Vec<CertificateDer<'static>>, FileError> {
        let sections = self.sections()?.into_iter().filter(|(label, _)| *label == "CERTIFICATE");
        let chain = sections.map(|(_, body)| self.decode(body).map(CertificateDer::from));
        let chain = chain.collect::<Result<Vec<_>, _>>()?;
        if chain.is_empty() { Err(self.error(FileProblem::NoCertificate)) } else { Ok(chain) }
    }

    pub(crate) fn key(&self) -> Result<PrivateKeyDer<'static>, FileError> {
        let key = self.sections()?.into_iter().find(|(label, _)| label.ends_with("PRIVATE KEY"));
        let (label, body) = key.ok_or_else(|| self.error(FileProblem::NoKey))?;
        if label.starts_with("ENCRYPTED") || body.contains("Proc-Type:") {
            return Err(self.error(FileProblem::EncryptedKey));
        }
        PrivateKeyDer::try_from(self.decode(body)?)
            .map_err(|_| self.error(FileProblem::UnsupportedKey))
    }

    /// The label and the undecoded body of each section.
    fn sections(&self) -> Result<Vec<(&str, &str)>, FileError> {
        if self.text.trim().is_empty() {
            return Err(self.error(FileProblem::Empty));
        }
        if !self.text.contains(BEGIN) {
            return Err(self.error(FileProblem::NotPem));
        }
        let sections = self.text.split(BEGIN).skip(1).map(|section| {
            let (label, rest) = section.split_once(DASHES)?;
            Some((label, rest.split_once("-----END ")?.0))
        });
        sections.collect::<Option<_>>().ok_or_else(|| self.error(FileProblem::Unfinished))
    }

    fn decode(&self, body: &str) -> Result<Vec<u8>, FileError> {
        // Text that was copied from JSON has its line ends as escapes.
        let mut body = body.replace("\\r", "").replace("\\n", "");
        body.retain(|character| !character.is_ascii_whitespace());
        STANDARD.decode(body).map_err(|_| self.error(FileProblem::NotBase64))
    }

    pub(crate) fn error(&self, problem: FileProblem) -> FileError {
        FileError { path: self.path.clone(), problem }
    }
}

/// One PEM section.
pub(crate) fn encode(label: &str, der: &[u8]) -> String {
    let lines = der.chunks(LINE_CHARS / 4 * 3).map(|line| STANDARD.encode(line) + "\n");
    format!("{BEGIN}{label}{DASHES}\n{}-----END {label}{DASHES}\n", lines.collect::<String>())
}
