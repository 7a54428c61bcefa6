//! A PEM file with its path, and what can be wrong with one.

use std::io;
use std::path::{Path, PathBuf};

use jiff::Timestamp;
use rustls::RootCertStore;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use thalweg_text::pem;

use crate::certificate::Summary;
use crate::{IssueError, MAKE_VERSION_3, Role};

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
    #[error(transparent)]
    Pem(pem::Error),
    #[error("expected the path of a file, but got its content")]
    ContentAsPath,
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
        if path.to_string_lossy().contains(pem::BEGIN) {
            return Err(FileError { path: "(hidden)".into(), problem: FileProblem::ContentAsPath });
        }
        match pem::read(path) {
            Ok(text) => Ok(Self { path: path.to_owned(), text }),
            Err(error) => {
                Err(FileError { path: path.to_owned(), problem: FileProblem::Pem(error) })
            }
        }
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
        pem::certificates(&self.text).map_err(|error| self.error(FileProblem::Pem(error)))
    }

    pub(crate) fn key(&self) -> Result<PrivateKeyDer<'static>, FileError> {
        pem::key(&self.text).map_err(|error| self.error(FileProblem::Pem(error)))
    }

    pub(crate) fn error(&self, problem: FileProblem) -> FileError {
        FileError { path: self.path.clone(), problem }
    }
}
