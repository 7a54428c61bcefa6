//! TLS by rustls. The server's certificate is always verified, in `verifier.rs`.

use std::io;
use std::path::Path;
use std::sync::Arc;

use rustls::crypto::CryptoProvider;
use rustls::pki_types::ServerName;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{
    AlertDescription, CertificateError, ClientConfig, ConfigBuilder, InconsistentKeys,
    WantsVerifier,
};
use tokio_rustls::TlsConnector;

use super::pem::Pem;
use super::verifier::{Verifier, key_of_version_1};
use crate::cluster::{Address, Stream};
use crate::settings::{ClientSettings, invalid};
use crate::{Error, ErrorKind, Operation};

#[cfg(test)]
mod tests;

/// Where systems keep their CA bundle: Debian, Red Hat, SUSE, and the others.
const SYSTEM_ROOTS: [&str; 4] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];

pub(super) struct Tls(pub(super) TlsConnector);

impl Tls {
    pub(super) fn new(settings: &ClientSettings) -> Result<Option<Self>, Error> {
        let pem = |name, path: &Option<String>, text: &Option<_>| {
            Pem::of_setting(name, path.as_deref(), text.as_ref())
        };
        let roots = pem("ssl.ca", &settings.roots_file, &settings.roots_pem)?;
        let own = pem("ssl.certificate", &settings.certificate_file, &settings.certificate_pem)?;
        let key = pem("ssl.key", &settings.key_file, &settings.key_pem)?;
        if !settings.protocol.has_tls() {
            let advice = "has no TLS: set security.protocol to SSL or SASL_SSL";
            return match roots.or(own).or(key) {
                Some(pem) => {
                    Err(pem.problem(format!("is set, but {} {advice}", settings.protocol)))
                }
                None => Ok(None),
            };
        }
        let (provider, roots) = (provider(), roots.map_or_else(system_roots, Ok)?);
        let verifier = Verifier::new(&roots, provider.signature_verification_algorithms, settings)?;
        let builder = builder(Arc::clone(&provider))
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier));
        let config = match (own, key) {
            (None, None) => builder.with_no_client_auth(),
            (None, Some(key)) => return Err(key.problem("is set, but no ssl.certificate is")),
            // One file may hold both.
            (Some(own), key) => {
                let identity = identity(&own, key.as_ref().unwrap_or(&own), &provider, settings)?;
                builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(identity)))
            }
        };
        Ok(Some(Self(TlsConnector::from(Arc::new(config)))))
    }

    pub(super) async fn connect(
        &self,
        address: &Address,
        stream: Box<dyn Stream>,
    ) -> Result<Box<dyn Stream>, Error> {
        let name = ServerName::try_from(address.host.to_string()).map_err(|_| {
            let message = format!("{:?} is not a valid host name for TLS", address.host);
            Error::new(Operation::Connect, ErrorKind::Tls, message)
        })?;
        match self.0.connect(name, stream).await {
            Ok(stream) => Ok(Box::new(stream)),
            Err(error) => Err(tls_error(address, &error).unwrap_or_else(|| {
                let message =
                    format!("{address} ended the TLS handshake; check that it speaks TLS");
                Error::new(Operation::Connect, ErrorKind::Network, message).caused_by(error)
            })),
        }
    }
}

pub(super) fn provider() -> Arc<CryptoProvider> {
    #[expect(deprecated, reason = "ring has no post-quantum key exchange, but needs no CMake")]
    let mut provider = rustls::crypto::ring::default_provider();
    // The first group is the one offered, and P-384 costs several times the CPU time of the others.
    provider.kx_groups.sort_by_key(|group| group.name() == rustls::NamedGroup::secp384r1);
    Arc::new(provider)
}

pub(super) fn builder(provider: Arc<CryptoProvider>) -> ConfigBuilder<ClientConfig, WantsVerifier> {
    let builder = ClientConfig::builder_with_provider(provider);
    builder.with_safe_default_protocol_versions().expect("ring supports TLS 1.2 and 1.3")
}

/// The error in plain words, if it comes from TLS.
pub(crate) fn tls_error(address: &Address, error: &io::Error) -> Option<Error> {
    use rustls::Error::{AlertReceived, InvalidCertificate, InvalidMessage};
    let error = error.get_ref()?.downcast_ref::<rustls::Error>()?;
    let what = match error {
        InvalidCertificate(CertificateError::UnknownIssuer | CertificateError::BadSignature) => {
            "has a certificate that no trusted CA signed: set ssl.ca.location".into()
        }
        InvalidCertificate(CertificateError::Expired) => "has an expired certificate".into(),
        InvalidCertificate(CertificateError::NotValidYet) => "has a certificate that is not valid yet".into(),
        InvalidCertificate(problem) => match unverifiable(problem) {
            Some(cause) => format!("has a certificate that {cause}"),
            None => format!("has an unacceptable certificate: {problem}"),
        },
        AlertReceived(AlertDescription::CertificateRequired) => {
            "requires a client certificate: set ssl.certificate.location".into()
        }
        AlertReceived(
            alert @ (AlertDescription::BadCertificate
            | AlertDescription::CertificateExpired
            | AlertDescription::CertificateUnknown
            | AlertDescription::DecryptError
            | AlertDescription::UnknownCA
            | AlertDescription::UnsupportedCertificate),
        ) => format!(
"refused the TLS connection ({alert:?}): it rejects the client certificate, and its log \
             names the cause"
),
        AlertReceived(AlertDescription::HandshakeFailure) => {
            "refused the TLS connection (HandshakeFailure): it may require a client certificate, or \
             have a key or ciphers that this client lacks, such as P-521"
                .into()
        }
        AlertReceived(alert) => format!("refused the TLS connection: {alert:?}"),
        // This is how the refusal of a Kafka on Java 17 arrives in TLS 1.3.
        rustls::Error::DecryptError => {
            "sent a TLS message that cannot be decrypted: it may require a client certificate".into()
        }
        InvalidMessage(_) => "does not speak TLS".into(),
        other => format!("failed in TLS: {other}"),
    };
    Some(Error::new(Operation::Connect, ErrorKind::Tls, format!("{address} {what}")))
}

/// The client's own certificate with its key.
fn identity(
    own: &Pem,
    key: &Pem,
    provider: &CryptoProvider,
    settings: &ClientSettings,
) -> Result<CertifiedKey, Error> {
    let (chain, private) = (own.certificates()?, key.key()?);
    let public = chain.first().and_then(key_of_version_1);
    let identity = match public.filter(|_| settings.allows_legacy_certificates) {
        None => CertifiedKey::from_der(chain, private, provider),
        Some(public) => provider.key_provider.load_private_key(private).and_then(|private| {
            if private.public_key().is_some_and(|it| it != public) {
                return Err(InconsistentKeys::KeyMismatch.into());
            }
            Ok(CertifiedKey::new(chain, private))
        }),
    };
    identity.map_err(|error| unusable(own, key, error))
}

/// Why the client's own certificate and key cannot be used.
fn unusable(own: &Pem, key: &Pem, error: rustls::Error) -> Error {
    let known = match &error {
        rustls::Error::InvalidCertificate(problem) => {
            unverifiable(problem).map(|it| own.problem(it))
        }
        // rustls has no error of its own for a key that it cannot load.
        rustls::Error::General(_) => Some(key.problem(
            "has a key that is damaged or of an unsupported kind: use RSA of 2048 to 4096 bits, \
             ECDSA P-256 or P-384, or Ed25519",
        )),
        _ => None,
    };
    known.unwrap_or_else(|| own.problem("cannot be used with its key").caused_by(error))
}

/// Why rustls refuses a certificate that other Kafka clients take, and the fix. It completes "the certificate ...".
fn unverifiable(problem: &CertificateError) -> Option<&'static str> {
    const CAUSES: [(&str, &str); 4] = [
        (
            "UnsupportedCertVersion",
            "is X.509 version 1, and version 3 is needed: add `-extfile <(echo \
             basicConstraints=CA:FALSE)` to the `openssl x509 -req` that signs it, or set \
             ssl.allow.legacy.certificates=true",
        ),
        (
            "CaUsedAsEndEntity",
            "is marked as a CA: make it with `openssl req -x509 -addext basicConstraints=CA:FALSE`, \
             or trust it and set ssl.allow.legacy.certificates=true",
        ),
        (
            "HostOnlyInCommonName",
            "has the host only as its common name: give it a subjectAltName, or set \
             ssl.allow.legacy.certificates=true",
        ),
        (
            "UnsupportedSignatureAlgorithm",
            "has a signature that cannot be verified: sign it with RSA, Ed25519, or P-256 or P-384 \
             and `-sha256` or `-sha384`",
        ),
    ];
    // rustls passes most of these on as opaque errors of its verifier.
    let text = format!("{problem:?}");
    CAUSES.into_iter().find_map(|(name, cause)| text.contains(name).then_some(cause))
}

fn system_roots() -> Result<Pem, Error> {
    if let Some(path) = std::env::var("SSL_CERT_FILE").ok().filter(|path| !path.is_empty()) {
        return Pem::read("SSL_CERT_FILE", &path);
    }
    match SYSTEM_ROOTS.iter().find(|path| Path::new(path).exists()) {
        Some(path) => Pem::read("the system's roots", path),
        None => Err(invalid("the system has no file of trusted CAs: set ssl.ca.location")),
    }
}
