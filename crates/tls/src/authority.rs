//! Makes a root and signs certificates with it. All keys are ECDSA P-256, which every client supports and which signs fastest.

use std::ops::Range;

use jiff::Timestamp;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256,
};
use time::OffsetDateTime;

use crate::pem;

/// A root with its key.
pub struct Authority {
    issuer: Issuer<'static, KeyPair>,
    root: Issued,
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
}

/// A certificate could not be made.
#[derive(Debug, thiserror::Error)]
#[error("cannot make a certificate: {0}")]
pub struct IssueError(String);

impl Authority {
    /// A new root with this common name.
    pub fn new(name: &str, validity: Range<Timestamp>) -> Result<Self, IssueError> {
        let mut params = params(name, &[], validity)?;
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
        let root = Issued::new(&params.self_signed(&key)?, &key);
        Ok(Self { issuer: Issuer::new(params, key), root })
    }

    pub fn root(&self) -> &Issued {
        &self.root
    }

    /// A new key, and a certificate for it with this common name.
    pub fn issue(
        &self,
        name: &str,
        usage: Usage<'_>,
        validity: Range<Timestamp>,
    ) -> Result<Issued, IssueError> {
        let (hosts, purpose) = match usage {
            Usage::Server(hosts) => (hosts, ExtendedKeyUsagePurpose::ServerAuth),
            Usage::Client => (&[][..], ExtendedKeyUsagePurpose::ClientAuth),
        };
        let mut params = params(name, hosts, validity)?;
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![purpose];
        params.use_authority_key_identifier_extension = true;
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
        Ok(Issued::new(&params.signed_by(&key, &self.issuer)?, &key))
    }
}

impl Issued {
    /// The key and the certificate as one file, which is how Java reads PEM.
    pub fn together(&self) -> String {
        format!("{}{}", self.key, self.certificate)
    }

    fn new(certificate: &rcgen::Certificate, key: &KeyPair) -> Self {
        Self {
            certificate: pem::encode("CERTIFICATE", certificate.der()),
            key: pem::encode("PRIVATE KEY", key.serialized_der()),
        }
    }
}

impl From<rcgen::Error> for IssueError {
    fn from(error: rcgen::Error) -> Self {
        Self(error.to_string())
    }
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
