//! Sets up TLS and authentication as the settings require.

use tokio::time::Instant;

use crate::cluster::{Address, Handshake, Stream};
use crate::settings::ClientSettings;
use crate::{Error, ErrorKind};

mod pem;
mod sasl;
mod scram;
mod tls;
mod verifier;

pub(crate) use scram::salted_password;

pub use sasl::Token;
pub(crate) use sasl::TokenProvider;
pub(crate) use tls::tls_error;

pub(crate) struct Security {
    tls: Option<tls::Tls>,
    login: Option<sasl::Login>,
}

impl Security {
    /// Refuses certificates or credentials that `security.protocol` would leave unused.
    pub(crate) fn new(
        settings: &ClientSettings,
        tokens: Option<TokenProvider>,
    ) -> Result<Self, Error> {
        Ok(Self { tls: tls::Tls::new(settings)?, login: sasl::Login::new(settings, tokens)? })
    }

    /// For a library that runs the handshake itself. Without TLS, it trusts nobody.
    #[cfg(feature = "schema-registry")]
    pub(crate) fn tls_config(&self) -> rustls::ClientConfig {
        match &self.tls {
            Some(tls) => rustls::ClientConfig::clone(tls.0.config()),
            None => tls::builder(tls::provider())
                .with_root_certificates(rustls::RootCertStore::empty())
                .with_no_client_auth(),
        }
    }

    pub(crate) async fn encrypt(
        &self,
        address: &Address,
        stream: Box<dyn Stream>,
    ) -> Result<Box<dyn Stream>, Error> {
        match &self.tls {
            Some(tls) => Box::pin(tls.connect(address, stream)).await,
            None => Ok(stream),
        }
    }

    /// Authenticates, and returns when to re-authenticate.
    pub(crate) async fn login(&self, handshake: Handshake<'_>) -> Result<Option<Instant>, Error> {
        match &self.login {
            Some(login) => login.run(handshake).await,
            None => Ok(None),
        }
    }

    /// Adds the likely reason to the error of a connection's first request.
    pub(crate) fn explain_early_close(&self, error: Error) -> Error {
        if error.kind == ErrorKind::Network && self.tls.is_none() {
            return error.because("check that this is a Kafka port without TLS");
        }
        error
    }
}
