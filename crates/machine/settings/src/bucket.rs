//! The bucket for tiered storage and backups. Text that is not set is empty.

use serde::Deserialize;

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Bucket {
    pub url: String,
    pub endpoint: String,
    pub region: String,
    pub credentials: BucketCredentials,
    pub credentials_file: String,
    pub cache_bytes: usize,
}

/// Where a bucket's credentials come from.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum BucketCredentials {
    File,
    Environment,
    Instance,
}
