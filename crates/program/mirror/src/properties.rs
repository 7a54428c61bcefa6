//! Turns the `client.properties` of a Java or librdkafka client into settings of our client.
//!
//! Each key is used, listed as ignored, or refused. Any value may be a secret, so messages quote only the paths of files.

use std::collections::BTreeMap;
use std::path::Path;

use thalweg_text::pem::FILE_BYTES_MAX;
use thalweg_text::{Encoding, ReadError, WINDOWS_1252};

mod jks;
mod pkcs12;
mod stores;
mod syntax;
#[cfg(test)]
mod tests;

const LOGINS: &str =
    "a mirror logs in with PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 or a client certificate";
const PROVIDERS: &str = "config providers are not supported: write the values into the file";
const JAVA_CODE: &str = "a mirror cannot run Java classes, such as callback handlers";

/// It has no `Debug`, because the settings hold secrets.
pub struct Properties {
    pub bootstrap: Option<String>,
    /// For [`thalweg_client::ClientBuilder::set`].
    pub settings: Vec<(String, String)>,
    /// The keys that have no effect, in alphabetical order. A line that does not look like a setting is listed as `line N`.
    pub ignored: Vec<String>,
}

struct Translation<'a> {
    folder: &'a Path,
    unused: BTreeMap<String, String>,
    settings: Vec<(String, String)>,
}

/// Certificates or keys, from a file or from a value.
struct Content {
    /// For messages: the key, with its path if it has one.
    source: String,
    bytes: Vec<u8>,
}

/// Reads the file, and the stores that it names. Relative paths start at its folder. An error begins with `path`.
pub fn read(path: &Path) -> Result<Properties, String> {
    translate(path).map_err(|problem| format!("{}: {problem}", path.display()))
}

fn translate(path: &Path) -> Result<Properties, String> {
    let bytes = thalweg_text::read_bytes(path, FILE_BYTES_MAX).map_err(|it| it.to_string())?;
    // Java reads Latin-1, whose printable characters are the same in Windows-1252.
    let text = thalweg_text::decode(&bytes, WINDOWS_1252)
        .map_err(|malformed| ReadError::Malformed(malformed).to_string())?;
    let unused = syntax::entries(&text, Encoding::for_bom(&bytes).is_some())?;
    let folder = path.parent().unwrap_or(path);
    let mut file = Translation { folder, unused, settings: Vec::new() };
    let key_count = file.unused.len();
    file.refuse(&["config.providers"], PROVIDERS)?;
    let bootstrap = file.take_either(&["bootstrap.servers", "metadata.broker.list"])?;
    // Like Kafka's clients, this ignores the keys that the protocol does not need.
    if let Some(protocol) = file.take("security.protocol")?.map(|it| it.to_uppercase()) {
        match protocol.as_str() {
            "PLAINTEXT" => {}
            "SSL" => file.tls()?,
            "SASL_PLAINTEXT" => file.login()?,
            "SASL_SSL" => file.login().and_then(|()| file.tls())?,
            _ => {
                return Err(
                    "security.protocol is not PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL".into()
                );
            }
        }
        file.set("security.protocol", protocol);
    }
    if file.unused.len() == key_count {
        return Err("has neither bootstrap.servers nor security.protocol".into());
    }
    Ok(Properties {
        bootstrap: bootstrap.map(|(_, servers)| servers),
        settings: file.settings,
        ignored: file.unused.into_keys().collect(),
    })
}

impl Translation<'_> {
    fn login(&mut self) -> Result<(), String> {
        let mechanism = self.take_either(&["sasl.mechanism", "sasl.mechanisms"])?;
        let mechanism = mechanism.map(|(_, it)| it.to_uppercase()).unwrap_or_default();
        let unsupported = match mechanism.as_str() {
            "PLAIN" | "SCRAM-SHA-256" | "SCRAM-SHA-512" => None,
            "" => Some("it is not set, and its default, Kerberos,"),
            "GSSAPI" => Some("Kerberos"),
            "AWS_MSK_IAM" => Some("AWS IAM"),
            "OAUTHBEARER" => Some("OAUTHBEARER, for OAuth or IAM,"),
            _ => Some("this mechanism"),
        };
        if let Some(what) = unsupported {
            return Err(format!("sasl.mechanism: {what} is not supported; {LOGINS}"));
        }
        self.set("sasl.mechanism", mechanism);
        self.refuse(
            &[
                "sasl.client.callback.handler.class",
                "sasl.login.callback.handler.class",
                "sasl.login.class",
            ],
            JAVA_CODE,
        )?;
        let jaas = self.take("sasl.jaas.config")?.map(|it| syntax::credentials(&it)).transpose();
        let (user, password) =
            jaas.map_err(|problem| format!("sasl.jaas.config {problem}"))?.unzip();
        for (key, of_jaas) in [("sasl.username", user), ("sasl.password", password)] {
            match (self.take(key)?, of_jaas) {
                (Some(one), Some(other)) if one != other => {
                    return Err(format!("{key} and sasl.jaas.config differ: remove one"));
                }
                (Some(value), _) | (_, Some(value)) => self.set(key, value),
                (None, None) => {}
            }
        }
        Ok(())
    }

    fn tls(&mut self) -> Result<(), String> {
        self.refuse(&["ssl.engine.factory.class", "security.providers"], JAVA_CODE)?;
        self.refuse(&["ssl.crl.location"], "revocation lists are not supported")?;
        let key = "enable.ssl.certificate.verification";
        if self.take(key)?.is_some_and(|it| it.eq_ignore_ascii_case("false")) {
            return Err(format!(
                "{key}: a mirror always verifies certificates: set ssl.ca.location instead"
            ));
        }
        // The empty value has a meaning here.
        for key in ["ssl.endpoint.identification.algorithm", "ssl.allow.legacy.certificates"] {
            self.settings.extend(self.unused.remove_entry(key));
        }
        // A store's content tells its type. Java too opens PKCS#12 under the name JKS, and the reverse.
        for key in ["ssl.truststore.type", "ssl.keystore.type"] {
            if self
                .take(key)?
                .is_some_and(|it| !["JKS", "PKCS12", "PEM"].contains(&&*it.to_uppercase()))
            {
                return Err(format!("{key}: only JKS, PKCS12 and PEM are supported"));
            }
        }
        // This is librdkafka's word for the system's CAs, which are our default.
        self.unused.retain(|key, value| key != "ssl.ca.location" || value != "probe");
        let keys = [
            "ssl.truststore.location",
            "ssl.truststore.certificates",
            "ssl.ca.location",
            "ssl.ca.pem",
        ];
        if let Some(store) = self.content(&keys)? {
            let password = self.take("ssl.truststore.password")?;
            self.set("ssl.ca.pem", store.open(|it| stores::trusted(it, password.as_deref()))?);
        }
        self.identity()
    }

    fn identity(&mut self) -> Result<(), String> {
        let own = self.content(&[
            "ssl.keystore.location",
            "ssl.keystore.certificate.chain",
            "ssl.certificate.location",
            "ssl.certificate.pem",
        ])?;
        let key = self.content(&["ssl.keystore.key", "ssl.key.location", "ssl.key.pem"])?;
        let Some(own) = own else {
            return key.map_or(Ok(()), |key| {
                Err(format!("{} is set, but no certificate is", key.source))
            });
        };
        let (password, key_password) =
            (self.take("ssl.keystore.password")?, self.take("ssl.key.password")?);
        let (password, key_password) = (password.as_deref(), key_password.as_deref());
        self.set("ssl.certificate.pem", own.open(|it| stores::chain(it, password))?);
        self.set(
            "ssl.key.pem",
            key.unwrap_or(own).open(|it| stores::key(it, password, key_password))?,
        );
        Ok(())
    }

    fn content(&mut self, keys: &[&'static str]) -> Result<Option<Content>, String> {
        let Some((key, value)) = self.take_either(keys)? else { return Ok(None) };
        if !key.ends_with(".location") {
            return Ok(Some(Content { source: key.into(), bytes: value.into() }));
        } else if value.contains("-----") {
            return Err(format!("{key} takes a path, not PEM"));
        }
        let path = self.folder.join(value.trim_matches(['"', '\'']));
        let source = format!("{key} ({})", path.display());
        match thalweg_text::read_bytes(&path, FILE_BYTES_MAX) {
            Ok(bytes) => Ok(Some(Content { source, bytes })),
            Err(error) => Err(format!("cannot read {source}: {error}")),
        }
    }

    /// An empty value counts as none.
    fn take(&mut self, key: &str) -> Result<Option<String>, String> {
        let value = self.unused.remove(key).unwrap_or_default();
        if ["${file:", "${env:", "${directory:"].iter().any(|it| value.contains(it)) {
            Err(format!("{key}: {PROVIDERS}"))
        } else {
            Ok(Some(value).filter(|it| !it.is_empty()))
        }
    }

    /// The key and value of a setting that has several names.
    fn take_either(
        &mut self,
        keys: &[&'static str],
    ) -> Result<Option<(&'static str, String)>, String> {
        let mut found = None;
        for key in keys {
            match (&found, self.take(key)?) {
                (None, Some(value)) => found = Some((*key, value)),
                (Some((first, one)), Some(other)) if *one != other => {
                    return Err(format!("{first} and {key} differ: remove one"));
                }
                _ => {}
            }
        }
        Ok(found)
    }

    fn refuse(&self, keys: &[&str], reason: &str) -> Result<(), String> {
        let found = keys.iter().find(|key| self.unused.get(**key).is_some_and(|it| !it.is_empty()));
        found.map_or(Ok(()), |key| Err(format!("{key}: {reason}")))
    }

    fn set(&mut self, name: &str, value: String) {
        self.settings.push((name.to_owned(), value));
    }
}

impl Content {
    fn open(
        &self,
        to_pem: impl FnOnce(&[u8]) -> Result<String, stores::Error>,
    ) -> Result<String, String> {
        to_pem(&self.bytes).map_err(|error| format!("{} {error}", self.source))
    }
}
