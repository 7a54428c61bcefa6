//! A mirror's file: the source, how to log in there, and what to copy. It holds the paths of secrets, never a secret.

use std::path::{Path, PathBuf};

use serde::Deserialize;
use thalweg_mirror_core::{Patterns, Selection};
use thalweg_notation::units::byte_rate;

const FILE_BYTES_MAX: u64 = 4 << 20;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MirrorFile {
    topics: Vec<String>,
    #[serde(default)]
    exclude_topics: Vec<String>,
    /// All by default.
    groups: Option<Vec<String>>,
    #[serde(default)]
    exclude_groups: Vec<String>,
    pub replication_factor: Option<u16>,
    #[serde(default)]
    pub acls: Acls,
    /// Of all reading at the source, in bytes per second.
    #[serde(default, deserialize_with = "rate")]
    pub max_rate: Option<u64>,
    pub source: Source,
    pub registry: Option<Registry>,
    /// Relative paths begin here.
    #[serde(skip)]
    folder: PathBuf,
}

/// When ACLs, roles and quotas are copied.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Acls {
    /// Before the first topic, and then the source's changes of ACLs and roles. A writer that is stopped there for the move may still
    /// write here.
    #[default]
    Changes,
    /// Only before the first topic.
    Once,
    /// They are kept equal, as a standby needs.
    Follow,
    None,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Source {
    pub bootstrap: Option<String>,
    /// A Kafka client's properties, in place of the keys for TLS and the login.
    pub properties: Option<PathBuf>,
    #[serde(default)]
    pub allow_legacy_certificates: bool,
    pub security_protocol: Option<String>,
    pub sasl_mechanism: Option<String>,
    pub ca: Option<PathBuf>,
    pub cert: Option<PathBuf>,
    pub key: Option<PathBuf>,
    pub user: Option<String>,
    pub password_file: Option<PathBuf>,
    pub token_file: Option<PathBuf>,
    /// Of a source that is a Thalweg.
    pub grpc: Option<String>,
    /// How long it keeps the tombstones of topics that do not report this. -1 is for ever.
    pub delete_retention_ms: Option<i64>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Registry {
    pub url: String,
    pub ca: Option<PathBuf>,
    pub user: Option<String>,
    pub password_file: Option<PathBuf>,
    #[serde(default)]
    pub drop_metadata: bool,
}

impl MirrorFile {
    pub fn read(path: &Path) -> Result<Self, String> {
        let text = thalweg_text::read(path, FILE_BYTES_MAX).map_err(|error| error.to_string());
        let file = text.and_then(|text| Self::parse(&text));
        let file = file.map_err(|why| format!("{}: {why}", path.display()))?;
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
        let groups = file.groups.iter().flatten().chain(&file.exclude_groups);
        if let Some(pattern) = file
            .topics
            .iter()
            .chain(&file.exclude_topics)
            .chain(groups)
            .find(|it| is_expression(it))
        {
            return Err(format!(
                "{pattern:?} looks like a regular expression; here * alone stands for any characters, and all others for themselves"
            ));
        }
        let Source {
            bootstrap,
            properties,
            user,
            password_file,
            token_file,
            cert,
            key,
            ca,
            security_protocol,
            ..
        } = &file.source;
        let has_own_login = user.is_some()
            || security_protocol.is_some()
            || [token_file, cert, ca].iter().any(|it| it.is_some());
        let registry = file.registry.as_ref();
        Err(if file.topics.is_empty() {
            "topics is empty; [\"*\"] selects all"
        } else if file.replication_factor == Some(0) {
            "replication_factor must be at least 1"
        } else if file.source.delete_retention_ms.is_some_and(|it| it < -1) {
            "source.delete_retention_ms must be a number of milliseconds, or -1 for ever"
        } else if bootstrap.is_none() && properties.is_none() {
            "source.bootstrap or source.properties is needed"
        } else if properties.is_some() && has_own_login {
            "source.properties replaces the keys for TLS and the login, so leave those out"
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

    pub fn selection(&self) -> Selection {
        let groups = self.groups.clone().unwrap_or_else(|| Patterns::all().included);
        Selection {
            topics: Patterns {
                included: self.topics.clone(),
                excluded: self.exclude_topics.clone(),
            },
            groups: Patterns { included: groups, excluded: self.exclude_groups.clone() },
        }
    }

    pub fn path(&self, given: &Option<PathBuf>) -> Option<PathBuf> {
        given.as_ref().map(|path| self.folder.join(path))
    }
}

/// As MirrorMaker has them. Only `plan` can judge `orders.*`, because it is right for names with dots.
fn is_expression(pattern: &str) -> bool {
    pattern.starts_with(".*")
        || pattern.starts_with('^')
        || ["-.*", "_.*", ".+", "\\."].iter().any(|it| pattern.contains(it))
}

fn rate<'de, D: serde::Deserializer<'de>>(from: D) -> Result<Option<u64>, D::Error> {
    let text = match toml::Value::deserialize(from)? {
        toml::Value::String(text) => text,
        toml::Value::Integer(bytes) => bytes.to_string(),
        _ => String::new(),
    };
    let rate = byte_rate(&text)
        .and_then(|it| if it == 0 { Err("it must be above 0".to_owned()) } else { Ok(it) });
    rate.map(Some).map_err(|why| serde::de::Error::custom(format!("max_rate: {why}")))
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
        assert!(selection.groups.matches("any") && file.acls == Acls::Changes);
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
        for list in ["exclude_topics = [\"pii-.*\"]", "groups = [\".*\"]"] {
            assert!(
                refusal(&format!("topics = [\"shop.*\"]\n{list}"), "")
                    .contains("regular expression")
            );
        }
        assert!(refusal("topics = [\"*\"]\nmax_rate = 0", "").contains("max_rate"));
        assert!(refusal("topics = [\"*\"]", "delete_retention_ms = -5").contains("-1 for ever"));
        assert!(refusal("topics = []", "").contains("topics is empty"));
        assert!(refusal("topics = [\"*\"]", "user = \"mirror\"").contains("need each other"));
    }
}
