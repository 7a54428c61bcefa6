//! `profiles.toml`: one table for each cluster, with the connection's flags as keys.
//!
//! The choice of `thalweg profile use` is in a file beside it, so that no command ever writes to what the user has written.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{env, fs, io, process};

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use thalweg_oidc::{Https, TokenKind};

use super::stored_login::Account;

/// Far more than anyone has clusters.
const FILE_BYTES_MAX: u64 = 1024 * 1024;

const PROFILES_FILE: &str = "profiles.toml";
const CURRENT_FILE: &str = "current-profile";
const LOGINS_FOLDER: &str = "logins";
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_');

/// Most providers send a refresh token only for `offline_access`.
const SCOPES: [&str; 2] = ["profile", "offline_access"];

/// The settings of a connection from one source. It holds the paths of secrets, never a secret.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Profile {
    pub(crate) bootstrap: Option<String>,
    pub(super) ca: Option<PathBuf>,
    pub(super) cert: Option<PathBuf>,
    pub(super) key: Option<PathBuf>,
    pub(crate) user: Option<String>,
    #[serde(alias = "password-file")]
    pub(super) password_file: Option<PathBuf>,
    #[serde(alias = "token-file")]
    pub(super) token_file: Option<PathBuf>,
    /// The provider of `thalweg login`. It and the following keys have no flags.
    pub(super) issuer: Option<String>,
    #[serde(alias = "issuer-ca")]
    pub(super) issuer_ca: Option<PathBuf>,
    #[serde(alias = "client-id")]
    pub(super) client_id: Option<String>,
    #[serde(alias = "client-secret-file")]
    pub(super) client_secret_file: Option<PathBuf>,
    pub(super) scopes: Option<Vec<String>>,
    pub(super) token_kind: Option<TokenKind>,
    /// What those keys amount to, once the profile is loaded.
    #[serde(skip)]
    pub(super) account: Option<Account>,
}

/// The folder with the user's profiles.
pub(crate) struct Profiles {
    folder: PathBuf,
    home: Option<PathBuf>,
}

impl Profiles {
    pub(crate) fn find() -> Result<Self, String> {
        let variable = |name| env::var_os(name).filter(|it| !it.is_empty()).map(PathBuf::from);
        let home = variable("HOME");
        let config = variable("XDG_CONFIG_HOME").or_else(|| Some(home.as_ref()?.join(".config")));
        let folder = config.ok_or("profiles need HOME or XDG_CONFIG_HOME")?.join("thalweg");
        Ok(Self { folder, home })
    }

    pub(crate) fn all(&self) -> Result<BTreeMap<String, Profile>, String> {
        self.read(Profile::parse_all)
    }

    pub(crate) fn load(&self, name: &str) -> Result<Profile, String> {
        let profile = self.read(|text| Profile::parse(text, name))?;
        let profile = profile.anchored(&self.folder, self.home.as_deref());
        let account =
            self.account(name, &profile).map_err(|why| format!("profile {name:?}: {why}"))?;
        Ok(Profile { account, ..profile })
    }

    fn account(&self, name: &str, profile: &Profile) -> Result<Option<Account>, &'static str> {
        let Profile {
            issuer, issuer_ca, client_id, client_secret_file, scopes, token_kind, ..
        } = profile.clone();
        let has_details = issuer_ca.is_some()
            || client_secret_file.is_some()
            || scopes.is_some()
            || token_kind.is_some();
        let (issuer, client_id) = match (issuer, client_id) {
            (None, None) if !has_details => return Ok(None),
            (Some(issuer), Some(client_id)) => (issuer, client_id),
            _ => return Err("a login at a provider needs both issuer and client_id"),
        };
        if !Https::is_address(&issuer) {
            return Err("issuer must be an https address");
        }
        if profile.user.is_some() || profile.token_file.is_some() || profile.password_file.is_some()
        {
            return Err("use issuer, user or token_file, but only one of them");
        }
        // A profile's name can be any text.
        let file = format!("{}.json", utf8_percent_encode(name, ESCAPED));
        Ok(Some(Account {
            profile: name.to_owned(),
            file: self.folder.join(LOGINS_FOLDER).join(file),
            issuer,
            issuer_ca,
            client_id,
            client_secret_file,
            scopes: scopes.unwrap_or_else(|| SCOPES.map(str::to_owned).into()),
            token: token_kind.unwrap_or_default(),
        }))
    }

    /// The name that `thalweg profile use` has stored.
    pub(crate) fn current(&self) -> Result<Option<String>, String> {
        let path = self.folder.join(CURRENT_FILE);
        // A service's account often has a home that it cannot enter, and its commands need no profile.
        if !path.exists() {
            return Ok(None);
        }
        let text = thalweg_text::read(&path, FILE_BYTES_MAX);
        let text = text.map_err(|error| format!("{}: {error}", path.display()))?;
        Ok(text.lines().next().filter(|name| !name.is_empty()).map(str::to_owned))
    }

    /// The profile that `thalweg profile use` has chosen. If it is gone, commands fail instead of going to another cluster.
    pub(super) fn load_current() -> Result<Option<Profile>, String> {
        let Ok(profiles) = Self::find() else { return Ok(None) };
        let profile = profiles.current()?.map(|name| profiles.load(&name)).transpose();
        profile.map_err(|reason| {
            format!("cannot use the current profile: {reason}; see `thalweg profile --help`")
        })
    }

    /// A command that starts meanwhile reads the old name or the new one, never an empty file.
    pub(crate) fn set_current(&self, name: Option<&str>) -> Result<(), String> {
        let path = self.folder.join(CURRENT_FILE);
        let outcome = match name {
            Some(name) => {
                let unfinished = self.folder.join(format!(".{CURRENT_FILE}.{}", process::id()));
                fs::write(&unfinished, format!("{name}\n"))
                    .and_then(|()| fs::rename(&unfinished, &path))
                    .inspect_err(|_| drop(fs::remove_file(&unfinished)))
            }
            None => match fs::remove_file(&path) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
                outcome => outcome,
            },
        };
        outcome.map_err(|error| format!("{}: {error}", path.display()))
    }

    fn read<T>(&self, parse: impl FnOnce(&str) -> Result<T, String>) -> Result<T, String> {
        let path = self.folder.join(PROFILES_FILE);
        let text = thalweg_text::read(&path, FILE_BYTES_MAX).map_err(|error| error.to_string());
        text.and_then(|text| parse(&text)).map_err(|reason| format!("{}: {reason}", path.display()))
    }
}

impl Profile {
    /// The error quotes no line, because someone may have put a password there (S8).
    fn parse_all(text: &str) -> Result<BTreeMap<String, Self>, String> {
        toml::from_str(text).map_err(|error| {
            let before = error.span().and_then(|span| text.get(..span.start)).unwrap_or_default();
            let cause = match error.message() {
                message if message.ends_with("expected a sequence") => {
                    "expected a list, such as [\"profile\", \"email\"]"
                }
                message if message.starts_with("unknown variant") => {
                    "expected \"access\" or \"id\""
                }
                message if message.starts_with("invalid type") => {
                    "expected text in quotes, below a heading such as [prod]"
                }
                message => message,
            };
            format!("line {}: {cause}", 1 + before.matches('\n').count())
        })
    }

    pub(super) fn parse(text: &str, name: &str) -> Result<Self, String> {
        let mut profiles = Self::parse_all(text)?;
        profiles.remove(name).ok_or_else(|| {
            let known: Vec<_> = profiles.into_keys().collect();
            format!("there is no profile {name:?}; the file has {known:?}")
        })
    }

    /// A path may start with `~/`. A relative one starts at the file's folder, so that a profile works from any directory.
    pub(super) fn anchored(mut self, folder: &Path, home: Option<&Path>) -> Self {
        let Self {
            ca, cert, key, password_file, token_file, issuer_ca, client_secret_file, ..
        } = &mut self;
        for path in [ca, cert, key, password_file, token_file, issuer_ca, client_secret_file]
            .into_iter()
            .flatten()
        {
            *path = match (path.strip_prefix("~"), home) {
                (Ok(rest), Some(home)) => home.join(rest),
                _ => folder.join(&*path),
            };
        }
        self
    }

    /// Keeps the settings whose argument ids pass `keep`.
    pub(super) fn only(self, keep: impl Fn(&str) -> bool) -> Self {
        Self {
            bootstrap: self.bootstrap.filter(|_| keep("bootstrap")),
            ca: self.ca.filter(|_| keep("ca")),
            cert: self.cert.filter(|_| keep("cert")),
            key: self.key.filter(|_| keep("key_file")),
            user: self.user.filter(|_| keep("login_user")),
            password_file: self.password_file.filter(|_| keep("password_file")),
            token_file: self.token_file.filter(|_| keep("token_file")),
            ..Self::default()
        }
    }
}
