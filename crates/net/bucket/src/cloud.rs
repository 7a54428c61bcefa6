//! The clients of the three clouds, and the keys that each gets.
//!
//! A builder of `object_store` that has no keys turns to the cloud's metadata address by itself. So each function here either gives
//! it keys or fails, unless the credentials are `instance`. No builder reads its settings from the environment.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use object_store::aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey};
use object_store::azure::{AzureConfigKey, MicrosoftAzure, MicrosoftAzureBuilder};
use object_store::client::HttpClient;
use object_store::gcp::{GoogleCloudStorage, GoogleCloudStorageBuilder};
use object_store::prefix::PrefixStore;
use object_store::{BackoffConfig, ObjectStore, RetryConfig};

use crate::error::OpenError;
use crate::keys::{self, Keys};
use crate::location::{Cloud, Remote, is_name, parse_endpoint};
use crate::options::{BucketOptions, Credentials, LOOPBACK_ONLY_VARIABLE};
use crate::transport::Transport;

/// How EKS and ECS tell a process where its identity is. Without any, it is the machine's.
const AWS_IDENTITY: [(&str, AmazonS3ConfigKey); 8] = [
    ("AWS_WEB_IDENTITY_TOKEN_FILE", AmazonS3ConfigKey::WebIdentityTokenFile),
    ("AWS_ROLE_ARN", AmazonS3ConfigKey::RoleArn),
    ("AWS_ROLE_SESSION_NAME", AmazonS3ConfigKey::RoleSessionName),
    ("AWS_ENDPOINT_URL_STS", AmazonS3ConfigKey::StsEndpoint),
    ("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", AmazonS3ConfigKey::ContainerCredentialsRelativeUri),
    ("AWS_CONTAINER_CREDENTIALS_FULL_URI", AmazonS3ConfigKey::ContainerCredentialsFullUri),
    ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", AmazonS3ConfigKey::ContainerAuthorizationTokenFile),
    ("AWS_EC2_METADATA_SERVICE_ENDPOINT", AmazonS3ConfigKey::MetadataEndpoint),
];

/// The same for AKS.
const AZURE_IDENTITY: [(&str, AzureConfigKey); 4] = [
    ("AZURE_CLIENT_ID", AzureConfigKey::ClientId),
    ("AZURE_TENANT_ID", AzureConfigKey::AuthorityId),
    ("AZURE_FEDERATED_TOKEN_FILE", AzureConfigKey::FederatedTokenFile),
    ("AZURE_AUTHORITY_HOST", AzureConfigKey::AuthorityHost),
];

/// What all three builders are given.
struct Parts<'a> {
    bucket: &'a str,
    options: &'a BucketOptions,
    endpoint: Option<String>,
    retry: RetryConfig,
    transport: Transport,
}

/// `network` makes the HTTP client, and is told whether the bucket's server speaks TLS.
pub(crate) fn open(
    remote: &Remote,
    options: &BucketOptions,
    network: impl FnOnce(&BucketOptions, bool) -> Result<HttpClient, OpenError>,
) -> Result<Arc<dyn ObjectStore>, OpenError> {
    let endpoint = options.endpoint.as_deref().map(parse_endpoint).transpose()?;
    let has_tls = endpoint.as_ref().is_none_or(|endpoint| endpoint.starts_with("https:"));
    let is_loopback_only = options.variable(LOOPBACK_ONLY_VARIABLE).is_some();
    let transport = Transport::new(network(options, has_tls)?, is_loopback_only);
    // Retries end well before the deadline, so that the error names their cause.
    let retry = RetryConfig {
        backoff: BackoffConfig { max_backoff: Duration::from_secs(2), ..BackoffConfig::default() },
        max_retries: 5,
        retry_timeout: options.deadline / 3,
    };
    let parts = Parts { bucket: &remote.bucket, options, endpoint, retry, transport };
    let prefix = remote.prefix.clone();
    Ok(match remote.cloud {
        Cloud::S3 => Arc::new(PrefixStore::new(s3(parts)?, prefix)),
        Cloud::Google => Arc::new(PrefixStore::new(google(parts)?, prefix)),
        Cloud::Azure => Arc::new(PrefixStore::new(azure(parts)?, prefix)),
    })
}

fn s3(parts: Parts<'_>) -> Result<AmazonS3, OpenError> {
    let Parts { bucket, options, endpoint, retry, transport } = parts;
    let mut builder = AmazonS3Builder::new()
        .with_bucket_name(bucket)
        .with_disable_bulk_delete(true)
        .with_retry(retry)
        .with_http_connector(transport);
    if let Some(endpoint) = endpoint {
        builder = builder.with_endpoint(endpoint);
    }
    if let Some(region) = options.region.clone().or_else(|| options.variable("AWS_REGION")) {
        if !is_name(&region) {
            return Err(OpenError::new("bucket.region", "write a name such as eu-central-1"));
        }
        builder = builder.with_region(region);
    }
    if let Some(keys) = given_keys(options)? {
        builder = builder
            .with_access_key_id(keys.require("AWS_ACCESS_KEY_ID")?)
            .with_secret_access_key(keys.require("AWS_SECRET_ACCESS_KEY")?);
        if let Some(token) = keys.get("AWS_SESSION_TOKEN")? {
            builder = builder.with_token(token);
        }
    } else {
        for (name, key) in AWS_IDENTITY {
            builder =
                options.variable(name).into_iter().fold(builder, |b, it| b.with_config(key, it));
        }
    }
    builder.build().map_err(|error| OpenError::new("bucket.url", error.to_string()))
}

fn google(parts: Parts<'_>) -> Result<GoogleCloudStorage, OpenError> {
    const VARIABLE: &str = "GOOGLE_APPLICATION_CREDENTIALS";
    let Parts { bucket, options, endpoint, retry, transport } = parts;
    let mut builder = GoogleCloudStorageBuilder::new()
        .with_bucket_name(bucket)
        .with_disable_bulk_delete(true)
        .with_retry(retry)
        .with_http_connector(transport);
    if let Some(endpoint) = endpoint {
        builder = builder.with_base_url(&endpoint);
    }
    let path = match &options.credentials {
        Credentials::File(path) => named(path.as_deref())?.to_owned(),
        Credentials::Environment => {
            let missing = || Keys::Environment(options).problem(&format!("has no {VARIABLE}"));
            options.variable(VARIABLE).ok_or_else(missing)?.into()
        }
        Credentials::Instance => {
            let unusable = "the application default credentials in the home directory are unusable";
            return builder.build().map_err(|_| OpenError::new("bucket.credentials", unusable));
        }
    };
    // The builder's own error may quote the file.
    let built = builder.with_service_account_key(keys::read_text(&path)?).build();
    built.map_err(|_| keys::in_file(&path, "is not the JSON key of a service account"))
}

fn azure(parts: Parts<'_>) -> Result<MicrosoftAzure, OpenError> {
    const ACCOUNT: &str = "AZURE_STORAGE_ACCOUNT_NAME";
    const KEY: &str = "AZURE_STORAGE_ACCOUNT_KEY";
    const TOKEN: &str = "AZURE_STORAGE_SAS_TOKEN";
    let Parts { bucket, options, endpoint, retry, transport } = parts;
    let mut builder = MicrosoftAzureBuilder::new()
        .with_container_name(bucket)
        .with_retry(retry)
        .with_http_connector(transport);
    let keys = if let Some(keys) = given_keys(options)? {
        builder = match (keys.get(KEY)?, keys.get(TOKEN)?.or(keys.get("SharedAccessSignature")?)) {
            (Some(key), _) => builder.with_access_key(key),
            (None, Some(token)) => builder.with_config(AzureConfigKey::SasKey, token),
            (None, None) => return Err(keys.problem(&format!("has neither {KEY} nor {TOKEN}"))),
        };
        keys
    } else {
        for (name, key) in AZURE_IDENTITY {
            builder =
                options.variable(name).into_iter().fold(builder, |b, it| b.with_config(key, it));
        }
        Keys::Environment(options)
    };
    let given = keys.get("BlobEndpoint")?;
    // A connection string with a signature names its account only as the beginning of that host.
    let of_host = || Some(given.as_deref()?.split_once("://")?.1.split_once('.')?.0.to_owned());
    let account = keys.get(ACCOUNT)?.or_else(of_host).map_or_else(|| keys.require(ACCOUNT), Ok)?;
    if !is_name(&account) {
        return Err(keys.problem(&format!("has an {ACCOUNT} that is not a name")));
    }
    let scheme = keys.get("DefaultEndpointsProtocol")?.unwrap_or_else(|| "https".to_owned());
    let of_suffix = keys.get("EndpointSuffix")?.map(|it| format!("{scheme}://{account}.blob.{it}"));
    let malformed = |_| keys.problem("has a malformed BlobEndpoint or EndpointSuffix");
    let of_keys = given.or(of_suffix).map(|it| parse_endpoint(&it).map_err(malformed));
    if let Some(endpoint) = endpoint.map(Ok).or(of_keys) {
        builder = builder.with_endpoint(endpoint?);
    }
    let built = builder.with_account(account).build();
    built.map_err(|_| keys.problem(&format!("has a malformed {KEY} or {TOKEN}")))
}

/// `None` only for `instance`.
fn given_keys(options: &BucketOptions) -> Result<Option<Keys<'_>>, OpenError> {
    Ok(match &options.credentials {
        Credentials::File(path) => Some(Keys::read(named(path.as_deref())?)?),
        Credentials::Environment => Some(Keys::Environment(options)),
        Credentials::Instance => None,
    })
}

fn named(file: Option<&Path>) -> Result<&Path, OpenError> {
    let problem = "name the file with the bucket's keys, or set bucket.credentials to \
                   `environment` or `instance`";
    file.ok_or_else(|| OpenError::new("bucket.credentials_file", problem))
}

#[cfg(test)]
mod tests;
