//! The state that all listeners of a process share: the users, the authentication mechanisms, and the record of attempts.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use thalweg_auth::password::{Check, Claim};
use thalweg_auth::subject::SubjectRules;
use thalweg_auth::{Accounts, Failure, Mechanism, Users};
use thalweg_env::Clock;
use thalweg_types::{Caller, Identity, Proof};

use crate::attempts::{Attempt, Attempts, Figures, Observer};
use crate::passwords::Passwords;
use crate::tokens::Tokens;

/// A failure is answered this late, which slows guessing down.
const FAILURE_DELAY: Duration = Duration::from_millis(100);

/// The default has every mechanism that needs no tokens, and no limit on sessions.
#[derive(Debug, Clone)]
pub struct Options {
    /// In the order they are offered.
    pub mechanisms: Vec<Mechanism>,
    /// How long a SASL session lasts at most (KIP-368).
    pub session_ms: Option<i64>,
    /// The names of the listeners that use TLS.
    pub encrypted_listeners: Vec<String>,
    /// Whether passwords and tokens may come from other machines without TLS.
    pub allows_cleartext: bool,
    pub subjects: SubjectRules,
    /// `None`: OAUTHBEARER is not offered.
    pub tokens: Option<Tokens>,
    /// How many passwords are checked at a time.
    pub threads: usize,
}

/// Cheap to clone.
#[derive(Clone, derive_more::Debug)]
#[debug("Authenticator {{ options: {:?}, .. }}", self.0.options)]
pub struct Authenticator(Arc<Shared>);

struct Shared {
    options: Options,
    clock: Arc<dyn Clock>,
    accounts: OnceLock<Accounts>,
    passwords: Passwords,
    attempts: Attempts,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            mechanisms: Mechanism::ALL.into(),
            session_ms: None,
            encrypted_listeners: Vec::new(),
            allows_cleartext: false,
            subjects: SubjectRules::default(),
            tokens: None,
            threads: std::thread::available_parallelism().map_or(1, |cores| cores.get() / 2),
        }
    }
}

impl Authenticator {
    /// Passwords cannot be checked before [`Self::set_users`].
    pub fn new(options: Options, clock: Arc<dyn Clock>) -> Self {
        let (passwords, attempts) = (Passwords::new(options.threads), Attempts::default());
        Self(Arc::new(Shared { options, clock, accounts: OnceLock::new(), passwords, attempts }))
    }

    /// Only the first call has an effect.
    pub fn set_users(&self, users: Arc<dyn Users>) {
        self.0.accounts.get_or_init(|| Accounts::new(users));
    }

    /// Only the first call has an effect.
    pub fn observe(&self, observer: Arc<dyn Observer>) {
        self.0.attempts.observer.get_or_init(|| observer);
    }

    /// Whether `caller` may send a password or a token: over TLS, from this machine, or because the options allow it.
    pub fn accepts_secrets(&self, caller: &Caller) -> bool {
        let Options { encrypted_listeners, allows_cleartext, .. } = &self.0.options;
        *allows_cleartext
            || encrypted_listeners.iter().any(|name| **name == *caller.listener)
            || caller.peer.is_none_or(|peer| peer.ip().to_canonical().is_loopback())
    }

    /// Those that `caller` may use.
    pub fn mechanisms(&self, caller: &Caller) -> impl Iterator<Item = Mechanism> {
        let all = self.0.options.mechanisms.iter().copied();
        all.filter(move |mechanism| self.permit(caller, *mechanism).is_ok())
    }

    /// Replaces the subject of the caller's certificate with the name that the rules give it. Other callers stay as they are.
    pub fn name_certificate(&self, caller: &Caller) -> Result<Identity, Failure> {
        let Identity { principal, proof: Proof::Certificate, .. } = &caller.identity else {
            return Ok(caller.identity.clone());
        };
        let name =
            self.0.options.subjects.name(principal.strip_prefix("User:").unwrap_or(principal));
        let named = name.map(|name| Identity {
            principal: Identity::user(&name).principal,
            ..caller.identity.clone()
        });
        self.report(caller, "certificate", None, named.as_ref());
        named
    }

    /// Authenticates without SASL. It has the same limits as one with OAUTHBEARER, and is reported as `Bearer`.
    pub(crate) async fn log_in_with_token(
        &self,
        caller: &Caller,
        token: &str,
    ) -> Result<Identity, Failure> {
        let checked = match self.permit(caller, Mechanism::OAuthBearer) {
            Ok(()) => self.check_token(token).await,
            Err(failure) => Err(failure),
        };
        self.conclude(caller, "Bearer", None, checked.as_ref()).await;
        checked
    }

    /// False once `identity` has ended, or its password has been changed or deleted.
    pub fn holds(&self, identity: &Identity) -> bool {
        self.time_left(identity) != Some(Duration::ZERO)
            && self.0.accounts.get().is_none_or(|accounts| accounts.is_current(identity))
    }

    /// The time until `identity` ends. `None` if it does not.
    pub fn time_left(&self, identity: &Identity) -> Option<Duration> {
        let ms = identity.end?.ms_since(self.0.clock.now());
        Some(Duration::from_millis(ms.try_into().unwrap_or_default()))
    }

    /// A listener has ended a connection or a stream because its session had expired.
    pub fn count_expired_session(&self) {
        self.0.attempts.figures.lock().sessions_expired += 1;
    }

    pub fn figures(&self) -> Figures {
        self.0.attempts.figures.lock().clone()
    }

    pub(crate) fn count_refused_stranger(&self) {
        self.0.attempts.figures.lock().strangers_refused += 1;
    }

    pub(crate) fn permit(&self, caller: &Caller, mechanism: Mechanism) -> Result<(), Failure> {
        let Options { mechanisms, tokens, .. } = &self.0.options;
        let lacks_keys = mechanism == Mechanism::OAuthBearer && tokens.is_none();
        if lacks_keys || !mechanisms.contains(&mechanism) {
            return Err(Failure::Disabled);
        }
        if mechanism.sends_secret() && !self.accepts_secrets(caller) {
            return Err(Failure::Cleartext(mechanism));
        }
        Ok(())
    }

    pub(crate) fn accounts(&self) -> Result<&Accounts, Failure> {
        self.0.accounts.get().ok_or(Failure::Unavailable("this process does not know the users"))
    }

    pub(crate) fn passwords(&self) -> &Passwords {
        &self.0.passwords
    }

    pub(crate) async fn log_in(
        &self,
        caller: &Caller,
        claim: Result<Claim, Failure>,
    ) -> Result<Identity, Failure> {
        let claimed = claim.as_ref().ok().map(|claim| claim.name().to_owned());
        let checked = match self.permit(caller, Mechanism::Plain).and(claim) {
            Ok(claim) => self.check_password(caller, claim).await,
            Err(failure) => Err(failure),
        };
        self.conclude(caller, "Basic", claimed.as_deref(), checked.as_ref()).await;
        checked
    }

    pub(crate) async fn check_password(
        &self,
        caller: &Caller,
        claim: Claim,
    ) -> Result<Identity, Failure> {
        let check = Check::new(claim, self.accounts()?);
        let identity = self.0.passwords.check(check, caller.peer.map(|peer| peer.ip())).await?;
        // The password may have changed while the check waited.
        self.holds(&identity).then_some(identity).ok_or(Failure::Credentials)
    }

    pub(crate) async fn check_token(&self, token: &str) -> Result<Identity, Failure> {
        let tokens = self.0.options.tokens.as_ref().ok_or(Failure::Disabled)?;
        tokens.verify(token, &*self.0.clock).await
    }

    /// Lets `identity` end no later than a session may, or than the certificate of its connection does.
    pub(crate) fn bounded(&self, caller: &Caller, identity: Identity) -> Identity {
        let session = self.0.options.session_ms.map(|ms| self.0.clock.now().saturating_add_ms(ms));
        let end = [identity.end, caller.identity.end, session].into_iter().flatten().min();
        Identity { end, ..identity }
    }

    pub(crate) fn report(
        &self,
        caller: &Caller,
        method: &'static str,
        claimed: Option<&str>,
        outcome: Result<&Identity, &Failure>,
    ) {
        let user = claimed.filter(|name| self.accounts().is_ok_and(|all| all.exists(name)));
        self.0.attempts.report(Attempt { caller, method, user, outcome });
    }

    /// Reports an authentication attempt, and delays it if it failed.
    pub(crate) async fn conclude(
        &self,
        caller: &Caller,
        method: &'static str,
        claimed: Option<&str>,
        outcome: Result<&Identity, &Failure>,
    ) {
        self.report(caller, method, claimed, outcome);
        if outcome.is_err() {
            tokio::time::sleep(FAILURE_DELAY).await;
        }
    }
}
