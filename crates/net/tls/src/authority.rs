//! Makes a CA and signs certificates with it. All keys are ECDSA P-256, which every client supports and which signs fastest.

use std::ops::Range;
use std::path::Path;

use jiff::Timestamp;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, DnValue,
    ExtendedKeyUsagePurpose, IsCa, Issuer, KeyIdMethod, KeyPair, KeyUsagePurpose,
    PKCS_ECDSA_P256_SHA256,
};
use rustls::pki_types::CertificateDer;
use thalweg_text::pem;
use time::OffsetDateTime;
use x509_parser::asn1_rs::Tag;
use x509_parser::extensions::ParsedExtension;

use crate::pem::{FileError, FileProblem, Pem};

/// A root with its key.
pub struct Authority {
    issuer: Issuer<'static, KeyPair>,
    root: Issued,
    expires_at: Timestamp,
}

/// A certificate and its key, in PEM. It has no `Debug`, so that the key cannot reach a log.
pub struct Issued {
    pub certificate: String,
    pub key: String,
}

/// What a certificate may be used for. One kind cannot stand in for the other.
#[derive(Debug, Clone, Copy)]
pub enum Usage<'a> {
    /// A server with these host names and IP addresses.
    Server(&'a [String]),
    Client,
    /// A node among nodes, which both accepts and opens connections.
    Node,
}

/// A certificate could not be made.
#[derive(Debug, thiserror::Error)]
#[error("cannot make a certificate: {0}")]
pub struct IssueError(String);

impl Authority {
    /// A new CA with this common name.
    pub fn new(name: &str, validity: Range<Timestamp>) -> Result<Self, IssueError> {
        let expires_at = validity.end;
        let mut params = params(name, &[], validity)?;
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
        let root = Issued::new(params.self_signed(&key)?.der(), &key);
        Ok(Self { issuer: Issuer::new(params, key), root, expires_at })
    }

    /// Loads an existing CA. The two files may be the same.
    ///
    /// # Errors
    /// If a file cannot be used, or the certificate is not a root that is valid now.
    pub fn load(certificate: &Path, key: &Path) -> Result<Self, FileError> {
        Self::read(&Pem::read(certificate)?, &Pem::read(key)?, Timestamp::now())
    }

    pub(crate) fn read(certificate: &Pem, key: &Pem, now: Timestamp) -> Result<Self, FileError> {
        let (pair, summary) = certificate.with_key(key, now)?;
        if !summary.is_root {
            return Err(certificate.error(FileProblem::NotARoot));
        }
        let bad = || certificate.error(FileProblem::BadCertificate);
        let der = pair.cert.first().ok_or_else(bad)?;
        let params = issuer_params(der).ok_or_else(bad)?;
        let key = signing_key(key)?;
        let root = Issued::new(der, &key);
        Ok(Self { issuer: Issuer::new(params, key), root, expires_at: summary.not_after })
    }

    pub fn root(&self) -> &Issued {
        &self.root
    }

    pub fn expires_at(&self) -> Timestamp {
        self.expires_at
    }

    /// A new key, and a certificate for it with this common name.
    pub fn issue(
        &self,
        name: &str,
        usage: Usage<'_>,
        validity: Range<Timestamp>,
    ) -> Result<Issued, IssueError> {
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
        Ok(Issued::new(&self.sign(name, usage, validity, &key)?, &key))
    }

    pub(crate) fn sign(
        &self,
        name: &str,
        usage: Usage<'_>,
        validity: Range<Timestamp>,
        key: &KeyPair,
    ) -> Result<CertificateDer<'static>, IssueError> {
        use ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
        let (hosts, purposes) = match usage {
            Usage::Server(hosts) => (hosts, vec![ServerAuth]),
            Usage::Client => (&[][..], vec![ClientAuth]),
            Usage::Node => (&[][..], vec![ServerAuth, ClientAuth]),
        };
        let mut params = params(name, hosts, validity)?;
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = purposes;
        params.use_authority_key_identifier_extension = true;
        Ok(params.signed_by(key, &self.issuer)?.der().clone())
    }
}

impl Issued {
    /// The key and the certificate as one file, which is how Java reads PEM.
    pub fn together(&self) -> String {
        format!("{}{}", self.key, self.certificate)
    }

    fn new(certificate: &CertificateDer<'_>, key: &KeyPair) -> Self {
        Self {
            certificate: pem::encode("CERTIFICATE", certificate),
            key: pem::encode("PRIVATE KEY", key.serialized_der()),
        }
    }
}

impl From<rcgen::Error> for IssueError {
    fn from(error: rcgen::Error) -> Self {
        Self(error.to_string())
    }
}

pub(crate) fn signing_key(file: &Pem) -> Result<KeyPair, FileError> {
    KeyPair::try_from(&file.key()?).map_err(|_| file.error(FileProblem::KeyNotPkcs8))
}

/// The name and key id by which a signed certificate refers to the CA `der`.
fn issuer_params(der: &[u8]) -> Option<CertificateParams> {
    let (_, root) = x509_parser::parse_x509_certificate(der).ok()?;
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    for attribute in root.subject().iter_attributes() {
        let kind: Vec<u64> = attribute.attr_type().iter()?.collect();
        let text = attribute.as_str().ok()?;
        // Names are compared byte by byte, so the kind of string counts.
        let value = match attribute.attr_value().tag() {
            Tag::PrintableString => DnValue::PrintableString(text.try_into().ok()?),
            Tag::Ia5String => DnValue::Ia5String(text.try_into().ok()?),
            _ => text.into(),
        };
        params.distinguished_name.push(DnType::from_oid(&kind), value);
    }
    for extension in root.iter_extensions() {
        if let ParsedExtension::SubjectKeyIdentifier(id) = extension.parsed_extension() {
            params.key_identifier_method = KeyIdMethod::PreSpecified(id.0.to_vec());
        }
    }
    Some(params)
}

fn params(
    name: &str,
    hosts: &[String],
    validity: Range<Timestamp>,
) -> Result<CertificateParams, IssueError> {
    let time = |time: Timestamp| {
        OffsetDateTime::from_unix_timestamp(time.as_second())
            .map_err(|error| IssueError(error.to_string()))
    };
    let mut params = CertificateParams::new(hosts)?;
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    (params.not_before, params.not_after) = (time(validity.start)?, time(validity.end)?);
    Ok(params)
}
