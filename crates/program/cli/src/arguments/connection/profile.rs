//! `profiles.toml`: one table for each cluster, with the connection's flags as keys.

use std::collections::BTreeMap;
use std::env;
use std::path::{Path, PathBuf};

use serde::Deserialize;
use thalweg_settings::text;

/// Far more than anyone has clusters.
const FILE_BYTES_MAX: u64 = 1024 * 1024;

/// The settings of a connection from one source. It holds the paths of secrets, never a secret.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Profile {
    pub(super) bootstrap: Option<String>,
    pub(super) ca: Option<PathBuf>,
    pub(super) cert: Option<PathBuf>,
    pub(super) key: Option<PathBuf>,
    pub(super) user: Option<String>,
    #[serde(alias = "password-file")]
    pub(super) password_file: Option<PathBuf>,
    #[serde(alias = "token-file")]
    pub(super) token_file: Option<PathBuf>,
}

impl Profile {
    pub(super) fn load(name: &str) -> Result<Self, String> {
        let variable = |name| env::var_os(name).filter(|it| !it.is_empty()).map(PathBuf::from);
        let home = variable("HOME");
        let config = variable("XDG_CONFIG_HOME").or_else(|| Some(home.as_ref()?.join(".config")));
        let folder = config.ok_or("--profile needs HOME or XDG_CONFIG_HOME")?.join("thalweg");
        let path = folder.join("profiles.toml");
        let text = text::read(&path, FILE_BYTES_MAX).map_err(|error| error.to_string());
        let profile = text.and_then(|text| Self::parse(&text, name));
        let profile = profile.map_err(|reason| format!("{}: {reason}", path.display()))?;
        Ok(profile.anchored(&folder, home.as_deref()))
    }

    /// The error quotes no line, because someone may have put a password there (S8).
    pub(super) fn parse(text: &str, name: &str) -> Result<Self, String> {
        let mut profiles: BTreeMap<String, Self> = toml::from_str(text).map_err(|error| {
            let before = error.span().and_then(|span| text.get(..span.start)).unwrap_or_default();
            let cause = match error.message() {
                message if message.starts_with("invalid type") => {
                    "expected text in quotes, below a heading such as [prod]"
                }
                message => message,
            };
            format!("line {}: {cause}", 1 + before.matches('\n').count())
        })?;
        profiles.remove(name).ok_or_else(|| {
            let known: Vec<_> = profiles.into_keys().collect();
            format!("there is no profile {name:?}; the file has {known:?}")
        })
    }

    /// A path may start with `~/`. A relative one starts at the file's folder, so that a profile works from any directory.
    pub(super) fn anchored(mut self, folder: &Path, home: Option<&Path>) -> Self {
        let Self { ca, cert, key, password_file, token_file, .. } = &mut self;
        for path in [ca, cert, key, password_file, token_file].into_iter().flatten() {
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
        }
    }
}
