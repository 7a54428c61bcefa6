//! The CA certificates of all roles, and the verification of a certificate chain against them.
//!
//! ```text
//! role: broker
//! -----BEGIN CERTIFICATE-----
//! ...
//! ```
//!
//! The role is written beside the certificate and not in it, so any existing CA can be given one. A role may have several CAs.

use jiff::Timestamp;
use ring::digest::{Context, SHA256};
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, Error, RootCertStore};
use x509_parser::oid_registry::OID_X509_EXT_SUBJECT_ALT_NAME;

use super::{NodeIdentity, OWN_NAME, Role};
use crate::certificate::Summary;
use crate::pem::{FileError, FileProblem, Pem};

const LABEL: &str = "role:";

#[derive(Debug)]
pub(super) struct Roots {
    roots: Vec<Root>,
    pub(super) algorithms: WebPkiSupportedAlgorithms,
}

#[derive(Debug)]
struct Root {
    role: Role,
    store: RootCertStore,
    not_after: Timestamp,
}

/// What a chain proves, and until when.
#[derive(Debug, Clone, Copy)]
pub(super) struct Trust {
    pub(super) identity: NodeIdentity,
    pub(super) end: Timestamp,
}

/// One entry of the CA bundle. `certificate` is in PEM.
pub fn labelled_root(role: Role, certificate: &str) -> String {
    format!("{LABEL} {role}\n{certificate}")
}

/// The role of each CA certificate in a file, expired or not.
///
/// # Errors
/// If a node could not read the file.
pub fn roles_in(path: &std::path::Path) -> Result<Vec<Role>, FileError> {
    Ok(Roots::read(&Pem::read(path)?)?.roots.iter().map(|root| root.role).collect())
}

impl Roots {
    pub(super) fn read(file: &Pem) -> Result<Self, FileError> {
        let read = |(index, (label, der)): (usize, (&str, CertificateDer<'static>))| {
            let role = role_in(label).ok_or(FileProblem::RootWithoutRole(index + 1))?;
            let not_after = Summary::of(&der).ok_or(FileProblem::BadCertificate)?.not_after;
            let mut store = RootCertStore::empty();
            store.add(der).map_err(|_| FileProblem::BadCertificate)?;
            Ok(Root { role, store, not_after })
        };
        let roots: Result<_, _> = file.labelled()?.into_iter().enumerate().map(read).collect();
        let algorithms = crate::provider().signature_verification_algorithms;
        Ok(Self { roots: roots.map_err(|problem| file.error(problem))?, algorithms })
    }

    /// Every node is a server to others, so its certificate must allow that in both directions. A client's certificate does not.
    pub(super) fn verify(
        &self,
        chain: &[CertificateDer<'_>],
        now: Timestamp,
    ) -> Result<Trust, Error> {
        let (first, intermediates) = chain.split_first().ok_or(Error::NoCertificatesPresented)?;
        let parsed = ParsedCertificate::try_from(first)?;
        let time = UnixTime::since_unix_epoch(now.as_duration().try_into().unwrap_or_default());
        let unknown = Error::from(CertificateError::UnknownIssuer);
        let (mut refusal, mut signers) = (unknown.clone(), Vec::new());
        for root in &self.roots {
            let (store, algorithms) = (&root.store, self.algorithms.all);
            match verify_server_cert_signed_by_trust_anchor(
                &parsed,
                store,
                intermediates,
                time,
                algorithms,
            ) {
                Ok(()) if now <= root.not_after => signers.push(root),
                Ok(()) => refusal = CertificateError::Expired.into(),
                Err(error) if refusal == unknown => refusal = error,
                Err(_) => {}
            }
        }
        let root = signers.iter().max_by_key(|root| root.not_after).ok_or(refusal)?;
        if signers.iter().any(|other| other.role != root.role) {
            return Err(CertificateError::ApplicationVerificationFailure.into());
        }
        let summary = Summary::of(first).ok_or(CertificateError::BadEncoding)?;
        let fingerprint = fingerprint(first, &summary).ok_or(CertificateError::BadEncoding)?;
        let identity = NodeIdentity { role: root.role, fingerprint };
        Ok(Trust { identity, end: summary.not_after.min(root.not_after) })
    }
}

/// An error of [`Roots::verify`], for an operator.
pub(super) fn reason(error: &Error) -> String {
    match error {
        Error::InvalidCertificate(
            CertificateError::UnknownIssuer | CertificateError::BadSignature,
        ) => "none of them has signed it".to_owned(),
        Error::InvalidCertificate(CertificateError::ApplicationVerificationFailure) => {
            "the CAs of several roles have signed it".to_owned()
        }
        other => other.to_string(),
    }
}

fn role_in(label: &str) -> Option<Role> {
    let label = label.to_ascii_lowercase();
    let name = label.trim_start_matches(['#', ' ', '\t']).strip_prefix(LABEL)?.trim();
    Role::ALL.into_iter().find(|role| role.name() == name)
}

/// All nodes of a role can sign any name with their CA, but none has another's key. An operator's CA vouches for names.
fn fingerprint(der: &[u8], summary: &Summary) -> Option<[u8; 32]> {
    let (_, certificate) = x509_parser::parse_x509_certificate(der).ok()?;
    let mut hash = Context::new(&SHA256);
    if summary.subject.strip_prefix("CN=") == Some(OWN_NAME) {
        hash.update(b"key");
        hash.update(certificate.public_key().raw);
    } else {
        let others = certificate.get_extension_unique(&OID_X509_EXT_SUBJECT_ALT_NAME).ok()?;
        hash.update(b"names");
        hash.update(certificate.subject().as_raw());
        hash.update(others.map_or(&[], |extension| extension.value));
    }
    hash.finish().as_ref().try_into().ok()
}
