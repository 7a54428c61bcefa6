//! Decides whether a server's certificate is trusted, and is for the host.
//!
//! By default these are the checks of rustls. `ssl.allow.legacy.certificates` adds three kinds that Java and OpenSSL accept: X.509
//! version 1, the host only as the common name, and a trusted self-signed certificate that is marked as a CA. Name constraints are
//! checked only against alternative names, so a CA that has any cannot vouch for the first two kinds.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{self, WebPkiSupportedAlgorithms};
use rustls::pki_types::{
    CertificateDer, ServerName, SignatureVerificationAlgorithm, SubjectPublicKeyInfoDer, UnixTime,
};
use rustls::server::ParsedCertificate;
use rustls::{
    CertificateError, DigitallySignedStruct, Error, OtherError, RootCertStore, SignatureScheme,
};
use webpki::RawPublicKeyEntity;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::ParsedExtension;
use x509_parser::x509::X509Version;

use super::pem::Pem;
use crate::settings::{ClientSettings, Identification};

/// Bounds the signatures that a server with a certificate of version 1 can make us check.
const INTERMEDIATES_MAX: usize = 6;

#[derive(Debug)]
pub(super) struct Verifier {
    roots: RootCertStore,
    /// The whole certificates of `roots`, if legacy certificates are allowed.
    legacy_roots: Option<Vec<CertificateDer<'static>>>,
    algorithms: WebPkiSupportedAlgorithms,
    checks_host: bool,
}

#[derive(Debug, thiserror::Error)]
#[error("the host is only in the common name")]
struct HostOnlyInCommonName;

impl Verifier {
    pub(super) fn new(
        trusted: &Pem,
        algorithms: WebPkiSupportedAlgorithms,
        settings: &ClientSettings,
    ) -> Result<Self, crate::Error> {
        let (mut roots, certificates) = (RootCertStore::empty(), trusted.certificates()?);
        // System bundles hold some CA certificates that rustls cannot read.
        let (usable, _) = roots.add_parsable_certificates(certificates.iter().cloned());
        if usable == 0 {
            return Err(trusted.problem("has no usable certificate"));
        }
        Ok(Self {
            roots,
            legacy_roots: settings.allows_legacy_certificates.then_some(certificates),
            algorithms,
            checks_host: settings.identification == Some(Identification::Https),
        })
    }

    fn check_chain(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        let (mut roots, mut intermediates) = (&self.roots, intermediates);
        let (mut free_roots, free_intermediates): (_, Vec<_>);
        if let Some(trusted) = &self.legacy_roots
            && let Some(certificate) = parsed(own)
        {
            let is_self_signed = certificate.subject().as_raw() == certificate.issuer().as_raw();
            if is_self_signed && trusted.contains(own) {
                return Ok(check_use(&certificate, now)?);
            } else if is_version_1(&certificate) {
                return Ok(self.check_version_1(&certificate, intermediates, trusted, now)?);
            } else if certificate.is_ca() {
                return Err(CertificateError::UnknownIssuer.into());
            } else if self.checks_host && !has_alternative_names(&certificate) {
                free_roots = roots.clone();
                free_roots.roots.retain(|root| root.name_constraints.is_none());
                free_intermediates = intermediates
                    .iter()
                    .filter(|it| unconstrained(it).is_some())
                    .cloned()
                    .collect();
                (roots, intermediates) = (&free_roots, &free_intermediates);
            }
        }
        let own = ParsedCertificate::try_from(own)?;
        verify_server_cert_signed_by_trust_anchor(
            &own,
            roots,
            intermediates,
            now,
            self.algorithms.all,
        )
    }

    /// rustls cannot parse such a certificate, so this follows its issuers to a trusted one.
    fn check_version_1(
        &self,
        own: &X509Certificate<'_>,
        intermediates: &[CertificateDer<'_>],
        trusted: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), CertificateError> {
        let trusted: Vec<_> = trusted.iter().filter_map(unconstrained).collect();
        let intermediates: Vec<_> =
            intermediates.iter().take(INTERMEDIATES_MAX).filter_map(unconstrained).collect();
        let mut subject = own;
        for depth in 0..=intermediates.len() {
            check_use(subject, now)?;
            let algorithms = self.algorithms_of(subject)?;
            let is_issuer = |issuer: &X509Certificate<'_>| {
                let (signed, signature) =
                    (subject.tbs_certificate.as_ref(), &subject.signature_value.data);
                issuer.subject().as_raw() == subject.issuer().as_raw()
                    && is_signed(&issuer.public_key().raw.into(), &algorithms, signed, signature)
            };
            if trusted.iter().any(is_issuer) {
                return Ok(());
            }
            let issuer = intermediates.iter().find(|it| may_issue(it, depth) && is_issuer(it));
            subject = issuer.ok_or(CertificateError::UnknownIssuer)?;
        }
        Err(CertificateError::UnknownIssuer)
    }

    /// The algorithms that may have made the certificate's signature. They differ in their curves and parameters.
    fn algorithms_of(
        &self,
        certificate: &X509Certificate<'_>,
    ) -> Result<Vec<&dyn SignatureVerificationAlgorithm>, CertificateError> {
        let id = certificate.signature.algorithm.as_bytes();
        let mut algorithms = self.algorithms.all.to_vec();
        // The object identifier follows its tag and length.
        algorithms.retain(|it| it.signature_alg_id().get(2..2 + id.len()) == Some(id));
        if algorithms.is_empty() {
            return Err(CertificateError::UnsupportedSignatureAlgorithmContext {
                signature_algorithm_id: id.to_vec(),
                supported_algorithms: Vec::new(),
            });
        }
        Ok(algorithms)
    }

    fn check_host(&self, own: &CertificateDer<'_>, host: &ServerName<'_>) -> Result<(), Error> {
        let Some(certificate) = parsed(own).filter(|it| !has_alternative_names(it)) else {
            return verify_server_name(&ParsedCertificate::try_from(own)?, host);
        };
        // The last one is the most specific.
        let name = certificate.subject().iter_common_name().last().and_then(|it| it.as_str().ok());
        if !name.is_some_and(|name| names_host(name, host)) {
            let presented = name.iter().map(|name| format!("the common name {name:?}")).collect();
            Err(CertificateError::NotValidForNameContext { expected: host.to_owned(), presented }
                .into())
        } else if self.legacy_roots.is_none() {
            Err(CertificateError::Other(OtherError(Arc::new(HostOnlyInCommonName))).into())
        } else {
            Ok(())
        }
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.check_chain(own, intermediates, now)?;
        if self.checks_host {
            self.check_host(own, host)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let Some(key) = key_of_version_1(own) else {
            return crypto::verify_tls12_signature(message, own, signed, &self.algorithms);
        };
        let is_valid = self.algorithms.mapping.iter().any(|(scheme, algorithms)| {
            *scheme == signed.scheme && is_signed(&key, algorithms, message, signed.signature())
        });
        Ok(is_valid
            .then(HandshakeSignatureValid::assertion)
            .ok_or(CertificateError::BadSignature)?)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        match key_of_version_1(own) {
            Some(key) => {
                crypto::verify_tls13_signature_with_raw_key(message, &key, signed, &self.algorithms)
            }
            None => crypto::verify_tls13_signature(message, own, signed, &self.algorithms),
        }
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

/// The certificate's public key, if it is X.509 version 1.
pub(super) fn key_of_version_1(
    certificate: &CertificateDer<'_>,
) -> Option<SubjectPublicKeyInfoDer<'static>> {
    parsed(certificate).filter(is_version_1).map(|it| it.public_key().raw.to_vec().into())
}

fn parsed<'a>(certificate: &'a CertificateDer<'_>) -> Option<X509Certificate<'a>> {
    let (rest, certificate) = x509_parser::parse_x509_certificate(certificate).ok()?;
    rest.is_empty().then_some(certificate)
}

fn unconstrained<'a>(certificate: &'a CertificateDer<'_>) -> Option<X509Certificate<'a>> {
    parsed(certificate).filter(|it| matches!(it.name_constraints(), Ok(None)))
}

fn is_version_1(certificate: &X509Certificate<'_>) -> bool {
    certificate.version() == X509Version::V1 && certificate.extensions().is_empty()
}

fn has_alternative_names(certificate: &X509Certificate<'_>) -> bool {
    !matches!(certificate.subject_alternative_name(), Ok(None))
}

/// Checks that the certificate may be in a server's chain at this time.
fn check_use(certificate: &X509Certificate<'_>, now: UnixTime) -> Result<(), CertificateError> {
    use ParsedExtension::{BasicConstraints, ExtendedKeyUsage, KeyUsage, SubjectAlternativeName};
    let (now, validity) = (now.as_secs().cast_signed(), certificate.validity());
    let is_known = |it: &_| {
        matches!(
            it,
            &(BasicConstraints(_) | ExtendedKeyUsage(_) | KeyUsage(_) | SubjectAlternativeName(_))
        )
    };
    if now < validity.not_before.timestamp() {
        Err(CertificateError::NotValidYet)
    } else if now > validity.not_after.timestamp() {
        Err(CertificateError::Expired)
    } else if !certificate
        .extended_key_usage()
        .is_ok_and(|it| it.is_none_or(|it| it.value.server_auth))
    {
        Err(CertificateError::InvalidPurpose)
    } else if certificate
        .iter_extensions()
        .any(|it| it.critical && !is_known(it.parsed_extension()))
    {
        Err(CertificateError::UnhandledCriticalExtension)
    } else {
        Ok(())
    }
}

/// Whether the certificate is that of a CA which may have `depth` other CAs below it.
fn may_issue(certificate: &X509Certificate<'_>, depth: usize) -> bool {
    let Ok(Some(constraints)) = certificate.basic_constraints() else { return false };
    constraints.value.ca
        && constraints.value.path_len_constraint.is_none_or(|max| depth <= max as usize)
        && certificate.key_usage().is_ok_and(|it| it.is_none_or(|it| it.value.key_cert_sign()))
}

fn is_signed(
    key: &SubjectPublicKeyInfoDer<'_>,
    algorithms: &[&dyn SignatureVerificationAlgorithm],
    message: &[u8],
    signature: &[u8],
) -> bool {
    RawPublicKeyEntity::try_from(key).is_ok_and(|key| {
        algorithms.iter().any(|it| key.verify_signature(*it, message, signature).is_ok())
    })
}

/// A wildcard stands for the first label of a DNS name, and needs two labels after it.
fn names_host(common_name: &str, host: &ServerName<'_>) -> bool {
    let text = host.to_str();
    let text = text.trim_end_matches('.');
    match (common_name.strip_prefix("*."), text.split_once('.'), host) {
        (Some(wanted), Some((_, domain)), ServerName::DnsName(_)) => {
            wanted.contains('.') && wanted.eq_ignore_ascii_case(domain)
        }
        _ => common_name.eq_ignore_ascii_case(text),
    }
}
