//! The calls of a Confluent-compatible schema registry, and the schemas that were fetched.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::{HeaderValue, StatusCode};
use parking_lot::RwLock;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_avro_fast::Schema;

use super::http::{Endpoint, segment};
use crate::cluster::Backoff;
use crate::codec::CodecError;
use crate::settings::{ClientSettings, Secret, Table as _, invalid, settings, trim};
use crate::{Error, ErrorKind, Operation};

/// Schemas that are kept. The oldest goes first.
const SCHEMAS_MAX: usize = 1_000;

/// Schemas that one schema may refer to, directly or not.
const REFERENCES_MAX: usize = 1_000;

const PAUSE_FIRST: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(10);

/// The registry's codes for a missing subject, version and schema. Any other 404 may come from a proxy or a wrong URL.
const MISSING_CODES: std::ops::RangeInclusive<u32> = 40401..=40403;

/// A schema registry. Cheap to clone; the clones share the fetched schemas.
#[derive(Clone)]
pub struct SchemaRegistry(Arc<Shared>);

struct Shared {
    endpoint: Endpoint,
    timeout: Duration,
    schemas: RwLock<Schemas>,
    /// Workers that meet the same new schema ask only once.
    fetching: tokio::sync::Mutex<()>,
}

#[derive(Default)]
struct Schemas {
    by_id: HashMap<u32, Arc<Schema>>,
    oldest_first: VecDeque<u32>,
}

/// The settings of a [`SchemaRegistry`].
#[derive(Clone, derive_more::Debug)]
#[must_use]
#[debug("SchemaRegistryBuilder {{ settings: {settings:?}, .. }}")]
pub struct SchemaRegistryBuilder {
    url: String,
    settings: RegistrySettings,
    tls: ClientSettings,
}

settings! {
    struct RegistrySettings {
        "basic.auth.user.info" => user_and_password: Option<Secret> = "";
        "bearer.auth.token" => token: Option<Secret> = "";
        "http.timeout.ms" => timeout: Duration = "30000", in Duration::from_millis(1)..=Duration::MAX;
    }
}

#[derive(Debug, Clone, Copy)]
pub(super) enum Action {
    Register,
    LookUp,
}

enum Failure {
    /// The registry itself says that there is no such usable schema.
    Final(Error),
    /// The call failed for another reason, so the schema may still exist.
    Other(Error),
}

#[derive(Deserialize)]
struct Identified {
    id: u32,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Stored {
    schema: String,
    /// Absent for Avro.
    schema_type: Option<String>,
    references: Option<Vec<Reference>>,
}

#[derive(Deserialize, PartialEq, Eq, PartialOrd, Ord)]
struct Reference {
    subject: String,
    version: i32,
}

#[derive(Deserialize, Default)]
struct Refusal {
    error_code: u32,
    message: String,
}

impl SchemaRegistryBuilder {
    /// Changes one setting: `basic.auth.user.info`, `bearer.auth.token`, `http.timeout.ms`, or one of the client's `ssl.*`.
    pub fn set(mut self, name: &str, value: &str) -> Result<Self, Error> {
        if trim(name).starts_with("ssl.") {
            self.tls.set(name, value)?
        } else {
            self.settings.set(name, value)?
        }
        Ok(self)
    }

    /// Checks the URL and the settings. It does not connect.
    pub fn build(self) -> Result<SchemaRegistry, Error> {
        let endpoint = Endpoint::new(&self.url, self.tls, self.settings.authorization()?)?;
        let (schemas, fetching) = Default::default();
        Ok(SchemaRegistry(Arc::new(Shared {
            endpoint,
            timeout: self.settings.timeout,
            schemas,
            fetching,
        })))
    }
}

impl RegistrySettings {
    fn authorization(&self) -> Result<Option<HeaderValue>, Error> {
        let header = match (&self.user_and_password, &self.token) {
            (None, None) => return Ok(None),
            (Some(pair), None) if pair.expose().contains(':') => {
                format!("Basic {}", STANDARD.encode(pair.expose()))
            }
            (Some(_), None) => return Err(invalid("basic.auth.user.info must be user:password")),
            (None, Some(token)) => format!("Bearer {}", token.expose()),
            _ => return Err(invalid("set either basic.auth.user.info or bearer.auth.token")),
        };
        let header = HeaderValue::try_from(header);
        let mut header =
            header.map_err(|_| invalid("bearer.auth.token has a control character"))?;
        header.set_sensitive(true);
        Ok(Some(header))
    }
}

impl SchemaRegistry {
    /// Begins a registry at one `http://` or `https://` URL.
    pub fn builder(url: &str) -> SchemaRegistryBuilder {
        let (settings, tls) = Default::default();
        SchemaRegistryBuilder { url: url.to_owned(), settings, tls }
    }

    pub(super) async fn id_of(
        &self,
        action: Action,
        subject: &str,
        schema: &str,
    ) -> Result<u32, Error> {
        let path = match action {
            Action::Register => format!("/subjects/{}/versions", segment(subject)),
            Action::LookUp => format!("/subjects/{}", segment(subject)),
        };
        let body = serde_json::json!({ "schema": schema }).to_string();
        match self.call::<Identified>(&path, Some(body)).await {
            Ok(Identified { id }) => Ok(id),
            Err(Failure::Final(error) | Failure::Other(error)) => Err(error),
        }
    }

    pub(super) fn cached(&self, id: u32) -> Option<Arc<Schema>> {
        self.0.schemas.read().by_id.get(&id).cloned()
    }

    /// Retries every failure that is not the record's fault. Otherwise an outage would send good records to a dead-letter topic.
    pub(super) async fn fetch(&self, id: u32) -> Result<(), CodecError> {
        let _turn = self.0.fetching.lock().await;
        let mut backoff = Backoff::new(PAUSE_FIRST, PAUSE_MAX);
        while self.cached(id).is_none() {
            match self.load(id).await {
                Ok(schema) => self.0.schemas.write().insert(id, schema),
                Err(Failure::Final(error)) => {
                    return Err(CodecError::new(format!("schema {id}: {}", error.message())));
                }
                Err(Failure::Other(error)) => {
                    tracing::warn!(%error, id, "cannot fetch a schema, retrying");
                    backoff.wait().await;
                }
            }
        }
        Ok(())
    }

    async fn load(&self, id: u32) -> Result<Schema, Failure> {
        let unusable =
            |why: String| Failure::Final(Error::new(Operation::Metadata, ErrorKind::Codec, why));
        let main: Stored = self.call(&format!("/schemas/ids/{id}"), None).await?;
        if let Some(other) = main.schema_type.filter(|name| name != "AVRO") {
            return Err(unusable(format!("its type is {other}, not AVRO")));
        }
        let (mut open, mut referred) = (main.references.unwrap_or_default(), BTreeMap::new());
        while let Some(reference) = open.pop() {
            if referred.contains_key(&reference) {
                continue;
            }
            if referred.len() == REFERENCES_MAX {
                return Err(unusable(format!("it has more than {REFERENCES_MAX} references")));
            }
            // Old records outlive the soft deletion of their schemas.
            let (subject, version) = (segment(&reference.subject), reference.version);
            let path = format!("/subjects/{subject}/versions/{version}?deleted=true");
            let stored: Stored = self.call(&path, None).await?;
            open.extend(stored.references.into_iter().flatten());
            referred.insert(reference, stored.schema);
        }
        Schema::from_schemata(&main.schema, referred.values())
            .map_err(|error| unusable(error.to_string()))
    }

    async fn call<T: DeserializeOwned>(
        &self,
        path: &str,
        body: Option<String>,
    ) -> Result<T, Failure> {
        let Shared { endpoint, timeout, .. } = &*self.0;
        let error = |kind, what: &dyn fmt::Display| {
            let message = format!("the schema registry at {} {what}", endpoint.address);
            Error::new(Operation::Metadata, kind, message)
        };
        let timed_out =
            || error(ErrorKind::TimedOut, &format!("did not respond within {timeout:?}"));
        let exchanged = tokio::time::timeout(*timeout, endpoint.exchange(path, body)).await;
        let (status, body) =
            exchanged.unwrap_or_else(|_| Err(timed_out())).map_err(Failure::Other)?;
        if status.is_success() {
            return serde_json::from_slice(&body).map_err(|cause| {
                Failure::Other(
                    error(ErrorKind::Protocol, &"sent an unexpected body").caused_by(cause),
                )
            });
        }
        let Refusal { error_code, message } = serde_json::from_slice(&body).unwrap_or_default();
        let kind = match status {
            StatusCode::UNAUTHORIZED => ErrorKind::Authentication,
            StatusCode::FORBIDDEN => ErrorKind::Authorization,
            _ => ErrorKind::Refused,
        };
        let mut error = error(kind, &format!("responded {status} {message:.500}").trim_end());
        error.retriable = status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS;
        if status == StatusCode::NOT_FOUND && MISSING_CODES.contains(&error_code) {
            Err(Failure::Final(error))
        } else {
            Err(Failure::Other(error))
        }
    }
}

impl Schemas {
    fn insert(&mut self, id: u32, schema: Schema) {
        if self.oldest_first.len() == SCHEMAS_MAX
            && let Some(oldest) = self.oldest_first.pop_front()
        {
            self.by_id.remove(&oldest);
        }
        self.oldest_first.push_back(id);
        self.by_id.insert(id, Arc::new(schema));
    }
}

impl fmt::Debug for SchemaRegistry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let address = &self.0.endpoint.address;
        f.debug_struct("SchemaRegistry").field("address", address).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_registry_settings_are_documented() {
        crate::settings::tests::assert_documented::<super::RegistrySettings>();
    }
}
