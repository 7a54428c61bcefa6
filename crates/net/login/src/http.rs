//! Authentication over gRPC and HTTP, where every request has an `authorization` header, or relies on the connection's certificate.

use std::sync::Arc;

use parking_lot::Mutex;
use subtle::ConstantTimeEq as _;
use thalweg_auth::Failure;
use thalweg_auth::password::Claim;
use thalweg_types::{Caller, Identity, Proof};
use tokio::time::Instant;
use zeroize::Zeroizing;

use crate::passwords::REMEMBERED_TIME;
use crate::{Authenticator, Policy, Stranger};

/// The authentication state of one connection.
#[derive(derive_more::Debug)]
#[debug("HttpSession {{ is_stranger: {:?}, .. }}", self.is_stranger())]
pub struct HttpSession {
    authenticator: Authenticator,
    is_login_required: bool,
    /// Set until the first request has authenticated.
    stranger: Mutex<Option<Stranger>>,
    latest: Mutex<Option<Remembered>>,
}

/// Clients repeat one header, and a comparison is much cheaper than a signature.
struct Remembered {
    header: Zeroizing<Vec<u8>>,
    caller: Arc<Caller>,
    at: Instant,
}

impl HttpSession {
    /// `stranger` is what [`Policy::admit`] returned for the connection.
    pub fn new(policy: &Policy, stranger: Option<Stranger>) -> Self {
        Self {
            authenticator: policy.authenticator().clone(),
            is_login_required: stranger.is_some(),
            stranger: Mutex::new(stranger),
            latest: Mutex::default(),
        }
    }

    /// For requests that must authenticate although their listener does not ask for it.
    pub fn with_login(authenticator: Authenticator) -> Self {
        let (stranger, latest) = (Mutex::default(), Mutex::default());
        Self { authenticator, is_login_required: true, stranger, latest }
    }

    pub fn is_login_required(&self) -> bool {
        self.is_login_required
    }

    pub fn authenticator(&self) -> &Authenticator {
        &self.authenticator
    }

    /// Whether no request has authenticated yet, though the listener requires it.
    pub fn is_stranger(&self) -> bool {
        self.stranger.lock().is_some()
    }

    /// Ready when the connection must be closed, because it is still unauthenticated and its time is over (S1).
    pub async fn overdue(&self) {
        let deadline = self.stranger.lock().as_ref().map(Stranger::deadline);
        if let Some(deadline) = deadline {
            tokio::time::sleep_until(deadline).await;
        }
        if !self.is_stranger() {
            std::future::pending().await
        }
    }

    /// A request has proved who its client is, so the limits on unauthenticated clients no longer apply.
    pub fn recognise(&self) {
        *self.stranger.lock() = None;
    }

    /// The caller of a request with this `authorization` header. `connected` is the connection's own, from TLS.
    ///
    /// A listener that requires no authentication ignores the header.
    pub async fn caller(
        &self,
        connected: &Arc<Caller>,
        header: Option<&[u8]>,
    ) -> Result<Arc<Caller>, Failure> {
        let has_certificate = connected.identity.proof == Proof::Certificate;
        if !self.is_login_required && !has_certificate {
            return Ok(Arc::clone(connected));
        }
        let header = header.filter(|_| self.is_login_required).unwrap_or_default();
        if let Some(caller) = self.remembered(header) {
            return Ok(caller);
        }
        let identity = match header {
            [] if has_certificate => self.authenticator.name_certificate(connected)?,
            [] => {
                self.authenticator.report(connected, "none", None, Err(&Failure::Missing));
                return Err(Failure::Missing);
            }
            header => self.log_in(connected, header).await?,
        };
        let caller = Arc::new(Caller { identity, ..Caller::clone(connected) });
        let (header, at) = (Zeroizing::new(header.to_vec()), Instant::now());
        *self.latest.lock() = Some(Remembered { header, caller: Arc::clone(&caller), at });
        self.recognise();
        Ok(caller)
    }

    fn remembered(&self, header: &[u8]) -> Option<Arc<Caller>> {
        let latest = self.latest.lock();
        let latest = latest.as_ref().filter(|latest| bool::from(latest.header.ct_eq(header)))?;
        // A certificate cannot change while its connection lasts.
        let is_fresh = header.is_empty() || latest.at.elapsed() < REMEMBERED_TIME;
        (is_fresh && self.authenticator.holds(&latest.caller.identity))
            .then(|| Arc::clone(&latest.caller))
    }

    async fn log_in(&self, connected: &Caller, header: &[u8]) -> Result<Identity, Failure> {
        let (scheme, value) =
            str::from_utf8(header).ok().and_then(|text| text.split_once(' ')).unwrap_or_default();
        let authenticator = &self.authenticator;
        match scheme.to_ascii_lowercase().as_str() {
            "basic" => authenticator.log_in(connected, Claim::from_basic(value.trim())).await,
            "bearer" => authenticator.log_in_with_token(connected, value).await,
            _ => {
                let failure = Failure::Malformed("authorization must begin with Basic or Bearer");
                authenticator.conclude(connected, "none", None, Err(&failure)).await;
                Err(failure)
            }
        }
    }
}
