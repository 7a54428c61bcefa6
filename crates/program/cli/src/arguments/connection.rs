//! How client commands reach a cluster and who they are there: flags, a profile and variables, resolved into one [`Bootstrap`].
//!
//! A flag wins over the profile, and the profile over a variable. So `--profile prod` never goes to an address that was exported earlier.
//!
//! The current profile, which `thalweg profile use` chooses, comes after the variables. It does not count at all if a flag or a variable
//! names an address, because its credentials must not go to another cluster.

pub(crate) mod profile;
pub(crate) mod stored_login;
#[cfg(test)]
mod tests;

use std::io::{self, IsTerminal as _};
use std::net::{IpAddr, TcpStream, ToSocketAddrs as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::parser::ValueSource;
use clap::{ArgMatches, Args};
use thalweg_settings::Secret;
use thalweg_tls::ClientFiles;

use super::values::Bootstrap;
use profile::{Profile, Profiles};
use stored_login::{Account, Renewed};

/// How long one of several addresses may take to accept a connection.
const CONNECT_TIME_MAX: Duration = Duration::from_secs(2);

// Someone may give a secret in place of its path. Neither the help nor an error may then repeat it (S8).
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Connection")]
pub(crate) struct Connection {
    /// Read the connection settings from this profile in ~/.config/thalweg/profiles.toml [default: the
    /// one of `thalweg profile use`, unless an address is given].
    // THALWEG_PROFILE is taken: it tells the scripts which build to use.
    #[arg(long, global = true, env = "THALWEG_CLI_PROFILE", value_name = "NAME")]
    profile: Option<String>,
    /// CA bundle (PEM) to trust for an https:// address [default: the system's].
    #[arg(long, global = true, env = "THALWEG_CA", value_name = "FILE", hide_env_values = true)]
    ca: Option<PathBuf>,
    /// PEM file with a client certificate.
    #[arg(long, global = true, env = "THALWEG_CERT", value_name = "FILE")]
    #[arg(hide_env_values = true, allow_hyphen_values = true)]
    cert: Option<PathBuf>,
    /// PEM file with the client certificate's key [default: the --cert file].
    #[arg(long = "key", global = true, env = "THALWEG_KEY", value_name = "FILE")]
    #[arg(hide_env_values = true, allow_hyphen_values = true)]
    key_file: Option<PathBuf>,
    /// Authenticate as this user.
    #[arg(long = "user", global = true, env = "THALWEG_USER", value_name = "NAME")]
    #[arg(hide_env_values = true)]
    login_user: Option<String>,
    /// File with the password of --user [default: ask for it].
    #[arg(long, global = true, env = "THALWEG_PASSWORD_FILE", value_name = "FILE")]
    #[arg(hide_env_values = true, allow_hyphen_values = true)]
    password_file: Option<PathBuf>,
    /// Authenticate with the OAuth token in this file.
    #[arg(long, global = true, env = "THALWEG_TOKEN_FILE", value_name = "FILE")]
    #[arg(hide_env_values = true, allow_hyphen_values = true)]
    token_file: Option<PathBuf>,
}

/// What a client proves its name with, apart from a certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Login {
    Password {
        user: String,
        password: Secret,
    },
    Token(Secret),
    /// From `thalweg login`.
    Renewed(Renewed),
}

/// Whether the user may be asked for a password that is in no file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Prompt {
    Allowed,
    Never,
}

/// A [`Login`] before its secret is read.
#[derive(Debug, PartialEq, Eq)]
enum Source {
    Password { user: String, file: Option<PathBuf> },
    Token(PathBuf),
    Provider(Account),
}

impl Connection {
    /// Completes `bootstrap`, which is what `--bootstrap` gave. `to` replaces its address.
    pub(crate) fn resolve(
        &self,
        bootstrap: &Bootstrap,
        to: Option<&Bootstrap>,
        matches: &ArgMatches,
        prompt: Prompt,
    ) -> Result<Bootstrap, String> {
        let (mut bootstrap, source) = self.settle(bootstrap, to, matches)?;
        bootstrap.login = source.map(|source| source.read(prompt)).transpose()?;
        Ok(bootstrap)
    }

    /// For `thalweg login` and `logout`: the connection without a login, and the provider that is to give it one.
    pub(crate) fn account(
        &self,
        bootstrap: &Bootstrap,
        matches: &ArgMatches,
    ) -> Result<(Bootstrap, Account), String> {
        match self.settle(bootstrap, None, matches)? {
            (bootstrap, Some(Source::Provider(account))) => Ok((bootstrap, account)),
            _ => Err("this needs a profile with an issuer and a client_id, and no other login; see `thalweg login --help`".to_owned()),
        }
    }

    fn settle(
        &self,
        bootstrap: &Bootstrap,
        to: Option<&Bootstrap>,
        matches: &ArgMatches,
    ) -> Result<(Bootstrap, Option<Source>), String> {
        let is_flag = |id: &str| matches.value_source(id) == Some(ValueSource::CommandLine);
        let given = Profile {
            bootstrap: Some(bootstrap.uri.clone()),
            ca: self.ca.clone(),
            cert: self.cert.clone(),
            key: self.key_file.clone(),
            user: self.login_user.clone(),
            password_file: self.password_file.clone(),
            token_file: self.token_file.clone(),
            ..Profile::default()
        };
        let mut flags = given.clone().only(is_flag);
        flags.bootstrap = to.map(|to| to.uri.clone()).or(flags.bootstrap);
        let mut variables = given.only(|id| !is_flag(id));
        let names_address = to.is_some()
            || matches.value_source("bootstrap") != Some(ValueSource::DefaultValue)
            || innermost(matches).ids().any(|id| id == "kafka");
        let layers = match &self.profile {
            Some(name) => [flags, Profiles::find()?.load(name)?, variables],
            None if names_address => [flags, variables, Profile::default()],
            None => {
                let mut current = Profiles::load_current()?.unwrap_or_default();
                let default_address = variables.bootstrap.take();
                current.bootstrap = current.bootstrap.or(default_address);
                [flags, variables, current]
            }
        };
        let (mut bootstrap, source) = merge(layers)?;
        bootstrap.choose_address();
        Ok((bootstrap, source))
    }
}

/// The arguments of the last subcommand.
pub(crate) fn innermost(matches: &ArgMatches) -> &ArgMatches {
    matches.subcommand().map_or(matches, |(_, below)| innermost(below))
}

/// The first layer that has a setting decides it. A password, a token and a provider exclude each other, so the first that has one decides all.
fn merge(layers: [Profile; 3]) -> Result<(Bootstrap, Option<Source>), String> {
    let first = |field: fn(&Profile) -> &Option<PathBuf>| {
        layers.iter().find_map(|layer| field(layer).clone())
    };
    let uri = layers.iter().find_map(|layer| layer.bootstrap.as_deref());
    let mut bootstrap: Bootstrap = uri.unwrap_or_default().parse()?;
    let certificate_and_key = match (first(|it| &it.cert), first(|it| &it.key)) {
        (None, None) => None,
        (None, Some(_)) => {
            return Err(
                "--key is a TLS key, and needs --cert; for a record's key, use -k".to_owned()
            );
        }
        (Some(cert), key) => Some((cert.clone(), key.unwrap_or(cert))),
    };
    bootstrap.files = ClientFiles { roots: first(|it| &it.ca), certificate_and_key };

    let file = first(|it| &it.password_file);
    let mut logins = layers.iter().map(|layer| (&layer.user, &layer.token_file, &layer.account));
    let source = match logins.find(|login| !matches!(login, (None, None, None))) {
        Some((_, _, Some(account))) => Some(Source::Provider(account.clone())),
        Some((Some(_), Some(_), _)) => {
            return Err("use --user or --token-file, not both".to_owned());
        }
        Some((Some(user), None, _)) => Some(Source::Password { user: user_name(user)?, file }),
        Some((None, Some(token), _)) => Some(Source::Token(token.clone())),
        _ if file.is_some() => return Err("--password-file needs --user".to_owned()),
        _ => None,
    };
    if source.is_some() {
        bootstrap.check_private()?;
    }
    Ok((bootstrap, source))
}

impl Bootstrap {
    /// Fails if others on the network could read what is sent. Only an address counts as loopback: a name may resolve to anything.
    pub(crate) fn check_private(&self) -> Result<(), String> {
        let is_loopback = |address: &&str| {
            let host = address.rsplit_once(':').map_or(*address, |(host, _)| host);
            host.trim_matches(['[', ']']).parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
        };
        let mut plain = self.uri.split(',').filter_map(|uri| uri.strip_prefix("http://"));
        match plain.find(|address| !is_loopback(address)) {
            None => Ok(()),
            Some(address) => Err(format!(
                "a password or token is sent only over TLS or to loopback; use --bootstrap \
                 https://{address}"
            )),
        }
    }

    /// Keeps the first of several addresses that accepts a connection.
    fn choose_address(&mut self) {
        if !self.uri.contains(',') {
            return;
        }
        let accepts = |uri: &&str| {
            let address = uri.split_once("://").map_or(*uri, |(_, address)| address);
            let mut resolved = address.to_socket_addrs().into_iter().flatten();
            resolved.any(|address| TcpStream::connect_timeout(&address, CONNECT_TIME_MAX).is_ok())
        };
        // Without any, the command fails as it does with one address, and with the same exit code.
        let chosen = self.uri.split(',').find(accepts).or_else(|| self.uri.split(',').next());
        self.uri = chosen.unwrap_or_default().to_owned();
    }
}

/// A name as people paste it, with or without `User:`.
pub(crate) fn user_name(text: &str) -> Result<String, String> {
    let name = text.trim_start_matches('\u{feff}').trim().trim_matches(['"', '\'']);
    match name.strip_prefix("User:").unwrap_or(name) {
        "" => Err("a user's name must not be empty".to_owned()),
        name if name.contains(':') => {
            Err("a user's name must not contain ':'; put the password in a file of its own"
                .to_owned())
        }
        name => Ok(name.to_owned()),
    }
}

impl Source {
    fn read(self, prompt: Prompt) -> Result<Login, String> {
        match self {
            Self::Provider(account) => account.open().map(Login::Renewed),
            Self::Token(file) => Ok(Login::Token(read_secret("--token-file", &file)?)),
            Self::Password { user, file: Some(file) } => {
                Ok(Login::Password { user, password: read_secret("--password-file", &file)? })
            }
            // The terminal is opened by itself, so records can still come from standard input.
            Self::Password { user, file: None }
                if prompt == Prompt::Allowed && io::stderr().is_terminal() =>
            {
                Ok(Login::Password { password: ask(&format!("Password of {user}: "))?, user })
            }
            Self::Password { .. } => {
                Err("there is no terminal to ask for the password; use --password-file".to_owned())
            }
        }
    }
}

/// The error names the flag and not the path, which may be the secret itself.
pub(crate) fn read_secret(flag: &str, file: &Path) -> Result<Secret, String> {
    let secret = Secret::from_file(file);
    secret.map_err(|error| format!("cannot use the file of {flag}: {}", error.problem))
}

/// Reads a secret from the terminal without showing it.
pub(crate) fn ask(prompt: &str) -> Result<Secret, String> {
    let typed = rpassword::prompt_password(prompt);
    let typed = typed.map_err(|error| format!("cannot ask for the password: {error}"))?;
    Secret::new(&typed).map_err(|error| format!("cannot use this password: {error}"))
}
