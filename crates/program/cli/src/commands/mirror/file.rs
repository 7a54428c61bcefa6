//! A mirror's file: the source, how to log in there, and what to copy. It holds the paths of secrets, never a secret.

use std::path::{Path, PathBuf};

use serde::Deserialize;
use thalweg_client::{ClientBuilder, Token};
use thalweg_mirror_core::{Patterns, Selection};
use thalweg_settings::text;
use thalweg_tls::ClientFiles;

use crate::arguments::connection::{Login, read_secret, user_name};
use crate::arguments::values::Bootstrap;
use crate::client::link::direct;
use crate::client::{Failure, Server};
use crate::commands::schema::arguments::Import;

const FILE_BYTES_MAX: u64 = 4 << 20;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct MirrorFile {
    topics: Vec<String>,
    #[serde(default)]
    exclude_topics: Vec<String>,
    /// All by default.
    groups: Option<Vec<String>>,
    #[serde(default)]
    exclude_groups: Vec<String>,
    pub(super) replication_factor: Option<u16>,
    #[serde(default)]
    pub(super) acls: Acls,
    source: Source,
    registry: Option<Registry>,
    /// Relative paths begin here.
    #[serde(skip)]
    folder: PathBuf,
}

/// When ACLs, roles and quotas are copied.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Acls {
    /// Before the first topic. An ACL that is removed at the source for the move then stays here.
    #[default]
    Once,
    /// They are kept equal, as a standby needs.
    Follow,
    None,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Source {
    bootstrap: String,
    security_protocol: Option<String>,
    sasl_mechanism: Option<String>,
    ca: Option<PathBuf>,
    cert: Option<PathBuf>,
    key: Option<PathBuf>,
    user: Option<String>,
    password_file: Option<PathBuf>,
    token_file: Option<PathBuf>,
    /// Of a source that is a Thalweg.
    grpc: Option<String>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Registry {
    url: String,
    ca: Option<PathBuf>,
    user: Option<String>,
    password_file: Option<PathBuf>,
    #[serde(default)]
    drop_metadata: bool,
}

impl MirrorFile {
    pub(super) fn read(path: &Path) -> Result<Self, Failure> {
        let text = text::read(path, FILE_BYTES_MAX).map_err(|error| error.to_string());
        let file = text.and_then(|text| Self::parse(&text));
        let file = file.map_err(|why| Failure::Usage(format!("{}: {why}", path.display())))?;
        Ok(Self { folder: path.parent().unwrap_or(path).to_owned(), ..file })
    }

    fn parse(text: &str) -> Result<Self, String> {
        // The parser's own message would quote the line, in which somebody may have put a password.
        let mut file: Self = toml::from_str(text).map_err(|error: toml::de::Error| {
            let before = error.span().and_then(|span| text.get(..span.start)).unwrap_or_default();
            format!("line {}: {}", before.matches('\n').count() + 1, error.message())
        })?;
        for pattern in file.topics.iter_mut().chain(&mut file.exclude_topics) {
            *pattern = pattern.trim().to_owned();
            let is_allowed = |it: char| it.is_ascii_alphanumeric() || "._-*".contains(it);
            if pattern.is_empty() || !pattern.chars().all(is_allowed) {
                return Err(format!(
                    "{pattern:?} is not a topic's name, in which * stands for any characters"
                ));
            }
        }
        let Source { user, password_file, token_file, cert, key, .. } = &file.source;
        let registry = file.registry.as_ref();
        Err(if file.topics.is_empty() {
            "topics is empty; [\"*\"] selects all"
        } else if file.replication_factor == Some(0) {
            "replication_factor must be at least 1"
        } else if user.is_some() != password_file.is_some() {
            "source.user and source.password_file need each other"
        } else if user.is_some() && token_file.is_some() {
            "use source.user or source.token_file, not both"
        } else if file.source.sasl_mechanism.is_some() && user.is_none() {
            "source.sasl_mechanism needs source.user"
        } else if key.is_some() && cert.is_none() {
            "source.key needs source.cert"
        } else if registry.is_some_and(|it| it.user.is_some() != it.password_file.is_some()) {
            "registry.user and registry.password_file need each other"
        } else {
            return Ok(file);
        }
        .to_owned())
    }

    pub(super) fn selection(&self) -> Selection {
        let groups = self.groups.clone().unwrap_or_else(|| Patterns::all().included);
        Selection {
            topics: Patterns {
                included: self.topics.clone(),
                excluded: self.exclude_topics.clone(),
            },
            groups: Patterns { included: groups, excluded: self.exclude_groups.clone() },
        }
    }

    /// The source's Kafka port.
    pub(super) fn client(&self) -> Result<ClientBuilder, Failure> {
        let Source { bootstrap: addresses, security_protocol, sasl_mechanism, token_file, .. } =
            &self.source;
        let (login, mechanism) = (self.login(String::new())?, sasl_mechanism.as_deref());
        let builder = match security_protocol {
            Some(protocol) => direct::with_protocol(addresses, protocol.trim(), mechanism, &login.files, login.login.as_ref()),
            None => direct::builder(addresses, mechanism, &login).map_err(|failure| match failure {
                Failure::Usage(why) if why.contains("only over TLS") => Failure::Usage(
                    "the source's login would be sent without TLS; set source.ca, or source.security_protocol to SASL_SSL or SASL_PLAINTEXT".to_owned(),
                ),
                other => other,
            }),
        };
        let builder = builder?.set("client.id", "thalweg-mirror")?;
        // A copier outlives its tokens, so it reads the file again for every login.
        Ok(match self.path(token_file) {
            Some(path) => builder.token_provider(move || {
                std::future::ready(
                    read_secret("source.token_file", &path).map(|it| Token::new(it.expose())),
                )
            }),
            None => builder,
        })
    }

    /// The source's gRPC port, if the file names one.
    pub(super) fn grpc(&self) -> Result<Option<Server>, Failure> {
        let Some(address) = &self.source.grpc else { return Ok(None) };
        let invalid = |why| Failure::Usage(format!("source.grpc: {why}"));
        let bootstrap = self.login(address.parse::<Bootstrap>().map_err(invalid)?.uri)?;
        if bootstrap.login.is_some() {
            bootstrap.check_private().map_err(invalid)?;
        }
        Server::at(&bootstrap).map(Some)
    }

    pub(super) fn registry(&self) -> Option<Import> {
        self.registry.as_ref().map(|Registry { url, ca, user, password_file, drop_metadata }| {
            Import {
                from: url.clone(),
                from_user: user.clone(),
                from_password_file: self.path(password_file),
                from_ca: self.path(ca),
                finish: false,
                force: false,
                accept_data_loss: false,
                drop_metadata: *drop_metadata,
            }
        })
    }

    fn login(&self, uri: String) -> Result<Bootstrap, Failure> {
        let Source { ca, cert, key, user, password_file, token_file, .. } = &self.source;
        let certificate_and_key =
            self.path(cert).map(|cert| (cert.clone(), self.path(key).unwrap_or(cert)));
        let login = match (user.as_ref().zip(self.path(password_file)), self.path(token_file)) {
            (Some((user, file)), _) => user_name(user).and_then(|user| {
                Ok(Some(Login::Password {
                    user,
                    password: read_secret("source.password_file", &file)?,
                }))
            }),
            (None, Some(file)) => {
                read_secret("source.token_file", &file).map(|it| Some(Login::Token(it)))
            }
            (None, None) => Ok(None),
        };
        let files = ClientFiles { roots: self.path(ca), certificate_and_key };
        Ok(Bootstrap { uri, files, login: login.map_err(Failure::Usage)? })
    }

    fn path(&self, given: &Option<PathBuf>) -> Option<PathBuf> {
        given.as_ref().map(|path| self.folder.join(path))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SOURCE: &str = "[source]\nbootstrap = \"kafka:9092\"\n";

    #[test]
    fn a_short_file_selects_its_topics_and_all_groups() {
        let file = MirrorFile::parse(&format!(
            "topics = [\" pay* \"]\nexclude_topics = [\"pay-test\"]\n{SOURCE}"
        ))
        .unwrap();
        let selection = file.selection();
        assert!(selection.has_topic("payments") && !selection.has_topic("pay-test"));
        assert!(selection.groups.matches("any") && file.acls == Acls::Once);
    }

    #[test]
    fn a_mistake_is_named_without_quoting_what_may_be_a_password() {
        let refusal = |top: &str, source: &str| {
            MirrorFile::parse(&format!("{top}\n{SOURCE}{source}")).unwrap_err()
        };
        let password = refusal("topics = [\"*\"]", "password = \"hunter2\"");
        assert!(
            password.starts_with("line 4: unknown field `password`")
                && !password.contains("hunter2"),
            "{password}"
        );
        assert!(refusal("topics = [\"^orders$\"]", "").contains("not a topic's name"));
        assert!(refusal("topics = []", "").contains("topics is empty"));
        assert!(refusal("topics = [\"*\"]", "user = \"mirror\"").contains("need each other"));
    }
}
