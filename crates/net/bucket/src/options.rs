//! What it takes to open a bucket.

use std::path::PathBuf;
use std::time::Duration;

/// While this variable is set, no request leaves the machine. Tests set it for the servers that they start.
pub const LOOPBACK_ONLY_VARIABLE: &str = "THALWEG_TEST_LOOPBACK_ONLY";

pub(crate) const DEADLINE: Duration = Duration::from_secs(30);

/// The settings `bucket.*`. They hold no secret, only where to find one.
#[derive(Debug, Clone)]
pub struct BucketOptions {
    /// `s3://BUCKET/PREFIX`, `gs://BUCKET/PREFIX`, `az://CONTAINER/PREFIX`, `file:///DIRECTORY` or a path.
    pub url: String,
    /// A server other than the cloud's own.
    pub endpoint: Option<String>,
    pub region: Option<String>,
    pub credentials: Credentials,
    /// How long a call may take, with its retries. It gets as much again for each 32 MiB that it moves.
    pub deadline: Duration,
    /// Looks up a variable of the environment.
    pub environment: fn(&str) -> Option<String>,
}

/// Where the keys come from. If they are not there, no other place is tried. A directory needs none.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Credentials {
    /// `None` is a file that nobody has named.
    File(Option<PathBuf>),
    Environment,
    /// The identity that the cloud gives this machine or pod. Only this may ask a metadata address.
    Instance,
}

impl BucketOptions {
    pub fn new(url: impl Into<String>) -> Self {
        Self {
            url: url.into(),
            endpoint: None,
            region: None,
            credentials: Credentials::File(None),
            deadline: DEADLINE,
            environment: |name| std::env::var(name).ok(),
        }
    }

    /// Sees nothing of the process's environment, and refuses every address but loopback.
    pub fn for_tests(url: impl Into<String>) -> Self {
        let environment = |name: &str| (name == LOOPBACK_ONLY_VARIABLE).then(|| "1".to_owned());
        Self { environment, ..Self::new(url) }
    }

    /// An empty variable counts as missing.
    pub(crate) fn variable(&self, name: &str) -> Option<String> {
        (self.environment)(name).map(|value| value.trim().to_owned()).filter(|it| !it.is_empty())
    }
}
