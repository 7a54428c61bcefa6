//! The tokens of `thalweg login`: one file for each profile, and their renewal while a command runs.
//!
//! A provider may accept each refresh token only once. So commands take turns under a lock, and each reads the file again when its turn comes.
//! A provider may also end the login when a refresh token comes twice. So one that may be spent is not sent again while the token is valid.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::{Duration, SystemTime};

use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use thalweg_oidc::{Error, Grant, Https, Provider, Registration, Renewal, TokenKind};
use thalweg_settings::Secret;

use super::read_secret;

/// For a token whose provider names no lifetime.
const LIFETIME: Duration = Duration::from_secs(300);

/// A command renews a token of which this part has passed. One that is running waits longer, so a short command never exits during a renewal.
const USED_AT_START: f64 = 0.5;
const USED_WHILE_RUNNING: f64 = 0.75;

/// A running command looks at the wall clock this often, because its timers stand still while a laptop sleeps.
const LOOK_INTERVAL: Duration = Duration::from_millis(250);
const RETRY_PAUSE: Duration = Duration::from_secs(2);

/// A profile's provider, and where its tokens are kept.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Account {
    pub(crate) profile: String,
    pub(super) file: PathBuf,
    pub(super) issuer: String,
    pub(super) issuer_ca: Option<PathBuf>,
    pub(super) client_id: String,
    pub(super) client_secret_file: Option<PathBuf>,
    pub(super) scopes: Vec<String>,
    pub(super) token: TokenKind,
}

/// The file's content. It has no `Debug` text (S8).
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Stored {
    /// A refresh token must not go to another provider after the profile was edited.
    issuer: String,
    client_id: String,
    token: String,
    pub(crate) refresh_token: Option<String>,
    /// Seconds since 1970, by this machine's clock.
    received: f64,
    lifetime: f64,
    /// A refresh has brought no token, so the next one waits until this token has expired.
    #[serde(default)]
    is_renewal_put_off: bool,
}

/// A token that a thread keeps valid until the process ends.
#[derive(Clone, derive_more::Debug)]
#[debug("Renewed")]
pub(crate) struct Renewed(Arc<Mutex<Stored>>);

impl Account {
    pub(crate) fn provider(&self) -> Result<Provider, String> {
        let Self { issuer, issuer_ca, client_id, scopes, token, .. } = self.clone();
        let secret =
            self.client_secret_file.as_ref().map(|it| read_secret("client_secret_file", it));
        let client_secret = secret.transpose()?;
        let registration = Registration { issuer, client_id, client_secret, scopes, token };
        let https = Https::new(issuer_ca).map_err(|error| format!("issuer_ca: {error}"))?;
        Ok(Provider { registration, https })
    }

    /// Stores a new login in place of any other.
    pub(crate) fn store(&self, grant: &Grant) -> Result<(), String> {
        let _turn = self.turn()?;
        replace(&self.file, &self.stored(grant, None, now()))
    }

    /// The provider that gave this login, even if the profile names another one by now. It does not get that other one's secret.
    pub(crate) fn issuer_of(&self, stored: &Stored) -> Result<Provider, String> {
        let client_secret_file = self.client_secret_file.clone().filter(|_| self.has_given(stored));
        let Stored { issuer, client_id, .. } = stored.clone();
        Self { issuer, client_id, client_secret_file, ..self.clone() }.provider()
    }

    /// Deletes the login, but keeps its refresh token aside. Returns all logins whose refresh tokens are not revoked yet.
    pub(crate) fn retire(&self) -> Result<Vec<Stored>, String> {
        let _turn = self.turn()?;
        let mut retired = self.retired()?;
        let login = parsed::<Stored>(&self.file)?.filter(|it| it.refresh_token.is_some());
        retired.extend(login.map(|it| Stored { token: String::new(), ..it }));
        self.keep_retired(&retired)?;
        remove(&self.file).map(|()| retired)
    }

    /// Drops a retired login.
    pub(crate) fn forget(&self, stored: &Stored) -> Result<(), String> {
        let _turn = self.turn()?;
        let mut retired = self.retired()?;
        retired.retain(|it| it.refresh_token != stored.refresh_token);
        self.keep_retired(&retired)
    }

    pub(crate) fn retired_file(&self) -> PathBuf {
        self.file.with_extension("retired")
    }

    fn retired(&self) -> Result<Vec<Stored>, String> {
        Ok(parsed(&self.retired_file())?.unwrap_or_default())
    }

    fn keep_retired(&self, retired: &[Stored]) -> Result<(), String> {
        let file = self.retired_file();
        if retired.is_empty() { remove(&file) } else { replace(&file, retired) }
    }

    /// The thread has a runtime of its own, because a command reads its login before it has one.
    pub(super) fn open(self) -> Result<Renewed, String> {
        let (opened, first) = mpsc::channel();
        thread::spawn(move || {
            let renewed = self.fresh(USED_AT_START).map(|it| Renewed(Arc::new(Mutex::new(it))));
            let _ = opened.send(renewed.clone());
            if let Ok(renewed) = renewed {
                self.keep_valid(&renewed);
            }
        });
        first.recv().map_err(|_| "cannot read the stored login".to_owned())?
    }

    fn keep_valid(&self, renewed: &Renewed) {
        let mut told = String::new();
        loop {
            while renewed.0.lock().used() < USED_WHILE_RUNNING {
                thread::sleep(LOOK_INTERVAL);
            }
            match self.fresh(USED_WHILE_RUNNING) {
                Ok(stored) => *renewed.0.lock() = stored,
                Err(reason) if reason != told => {
                    eprintln!("thalweg: {reason}");
                    told = reason;
                }
                Err(_) => {}
            }
            thread::sleep(RETRY_PAUSE);
        }
    }

    /// Renews a token of which more than `used_max` has passed. While the provider is down, the old one serves until it expires.
    fn fresh(&self, used_max: f64) -> Result<Stored, String> {
        let stored = self.read()?;
        if stored.used() < used_max {
            return Ok(stored);
        }
        let (_turn, stored) = (self.turn()?, self.read()?);
        let refresh_token = match &stored.refresh_token {
            Some(token) if stored.is_due(used_max) => token,
            _ if stored.used() < 1.0 => return Ok(stored),
            _ => return Err(self.advice("the token has expired, and came without a refresh token")),
        };
        let provider = self.provider()?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(|error| error.to_string())?;
        let provider = match runtime.block_on(provider.discover()) {
            Ok(provider) => provider,
            Err(error) => return stored.unless_expired(&error),
        };
        // It is written first, because this process may end before the answer comes.
        let mut put_off = Stored { is_renewal_put_off: true, ..stored.clone() };
        replace(&self.file, &put_off)?;
        let asked = now();
        match runtime.block_on(provider.refresh(refresh_token)) {
            Ok(Renewal::Granted(grant)) => {
                let renewed = self.stored(&grant, put_off.refresh_token, asked);
                replace(&self.file, &renewed).map(|()| renewed)
            }
            Ok(Renewal::Lacking { refresh_token, error }) => {
                put_off.refresh_token = exposed(refresh_token.as_ref()).or(put_off.refresh_token);
                replace(&self.file, &put_off)?;
                put_off.unless_expired(&error).map_err(|why| self.advice(&why))
            }
            Err(error @ Error::Refused { .. }) => {
                replace(&self.file, &stored)?;
                Err(self.advice(&format!("the login has ended: {}", explained(&error))))
            }
            Err(error @ Error::Busy { .. }) => {
                replace(&self.file, &stored)?;
                stored.unless_expired(&error)
            }
            Err(error) => put_off.unless_expired(&error),
        }
    }

    /// A provider that does not rotate refresh tokens sends no new one.
    fn stored(
        &self,
        grant: &Grant,
        earlier_refresh_token: Option<String>,
        received: f64,
    ) -> Stored {
        Stored {
            issuer: self.issuer.clone(),
            client_id: self.client_id.clone(),
            token: grant.token.expose().to_owned(),
            refresh_token: exposed(grant.refresh_token.as_ref()).or(earlier_refresh_token),
            received,
            lifetime: grant.lifetime.unwrap_or(LIFETIME).as_secs_f64().max(1.0),
            is_renewal_put_off: false,
        }
    }

    fn has_given(&self, stored: &Stored) -> bool {
        (&stored.issuer, &stored.client_id) == (&self.issuer, &self.client_id)
    }

    fn read(&self) -> Result<Stored, String> {
        let bytes = fs::read(&self.file).map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => self.advice("you are not logged in"),
            _ => failed(&self.file, &error),
        })?;
        let stored = serde_json::from_slice(&bytes)
            .ok()
            .filter(|it: &Stored| Secret::new(&it.token).is_ok());
        let stored = stored.ok_or_else(|| self.advice("the stored login is damaged"))?;
        if !self.has_given(&stored) {
            return Err(self.advice("the stored login is for another issuer or client id"));
        }
        Ok(stored)
    }

    /// Lasts until the file is dropped.
    fn turn(&self) -> Result<File, String> {
        let lock = || {
            DirBuilder::new().recursive(true).mode(0o700).create(self.file.with_file_name(""))?;
            let file = File::create(self.file.with_extension("lock"))?;
            file.lock().map(|()| file)
        };
        lock().map_err(|error| failed(&self.file, &error))
    }

    fn advice(&self, cause: &str) -> String {
        format!("{cause}; run `thalweg login --profile {}`", self.profile)
    }
}

impl Stored {
    /// The part of the token's lifetime that has passed. After the clock was set back, the token counts as expired.
    fn used(&self) -> f64 {
        Some((now() - self.received) / self.lifetime).filter(|used| *used > -0.1).unwrap_or(1.0)
    }

    fn is_due(&self, used_max: f64) -> bool {
        self.used() >= if self.is_renewal_put_off { 1.0 } else { used_max }
    }

    /// After a renewal that has failed with `error`.
    fn unless_expired(self, error: &Error) -> Result<Self, String> {
        match self.used() < 1.0 {
            true => Ok(self),
            false => Err(format!("cannot renew the token: {}", explained(error))),
        }
    }
}

impl Renewed {
    pub(crate) fn token(&self) -> Secret {
        Secret::new(&self.0.lock().token).expect("it was checked when it was received or read")
    }

    pub(crate) fn is_valid(&self) -> bool {
        self.0.lock().used() < 1.0
    }
}

impl PartialEq for Renewed {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for Renewed {}

/// With the keys of the profile that can cause it.
pub(crate) fn explained(error: &Error) -> String {
    let keys = match error {
        Error::Untrusted { .. } => "issuer_ca",
        Error::OtherIssuer { .. } => "issuer",
        Error::Refused { code, .. } if code == "invalid_scope" => "scopes",
        _ if error.blames_client() => "client_id and client_secret_file",
        _ => return error.to_string(),
    };
    format!("{error}; check the profile's {keys}")
}

fn exposed(secret: Option<&Secret>) -> Option<String> {
    secret.map(|it| it.expose().to_owned())
}

/// `None` if the file is missing or damaged.
fn parsed<T: DeserializeOwned>(file: &Path) -> Result<Option<T>, String> {
    match fs::read(file) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(failed(file, &error)),
        bytes => Ok(bytes.ok().and_then(|bytes| serde_json::from_slice(&bytes).ok())),
    }
}

/// A command that reads meanwhile gets the old tokens or the new ones.
fn replace(file: &Path, content: &(impl Serialize + ?Sized)) -> Result<(), String> {
    let unfinished = file.with_extension("new");
    let write = || {
        let _ = fs::remove_file(&unfinished);
        let mut new =
            OpenOptions::new().write(true).create_new(true).mode(0o600).open(&unfinished)?;
        new.write_all(&serde_json::to_vec(content)?)?;
        new.sync_all()?;
        fs::rename(&unfinished, file)
    };
    write().map_err(|error| failed(file, &error))
}

fn remove(file: &Path) -> Result<(), String> {
    match fs::remove_file(file) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(failed(file, &error)),
        _ => Ok(()),
    }
}

fn failed(file: &Path, error: &io::Error) -> String {
    format!("{}: {error}", file.display())
}

fn now() -> f64 {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs_f64()
}
