//! The bucket that the settings name.

use std::path::{Path, PathBuf};

use thalweg_bucket::{Bucket, BucketOptions, Credentials, OpenError};
use thalweg_settings::{BucketCredentials, Service, Settings};
use thalweg_telemetry::Registry;
use thalweg_tiered_storage::TieredStorage;

use super::private;

/// Folder of a standalone node's bucket in its data directory, unless `bucket.url` names another.
const BUCKET_DIR: &str = "bucket";

/// A cluster's broker has no bucket by default, because all brokers must share one.
pub(super) fn open(settings: &Settings, service: Service) -> Result<Option<Bucket>, OpenError> {
    let bucket = &settings.bucket;
    let given = |text: &str| (!text.is_empty()).then(|| text.to_owned());
    let url = match given(&bucket.url) {
        Some(url) => url,
        // The dot keeps a relative path such as `a:b` from being read as a URL.
        None if service == Service::Standalone => {
            let data_dir = PathBuf::from(".").join(&settings.standalone.data_dir);
            data_dir.join(BUCKET_DIR).display().to_string()
        }
        None => return Ok(None),
    };
    let credentials = match bucket.credentials {
        BucketCredentials::File => {
            Credentials::File(given(&bucket.credentials_file).map(PathBuf::from))
        }
        BucketCredentials::Environment => Credentials::Environment,
        BucketCredentials::Instance => Credentials::Instance,
    };
    let options = BucketOptions {
        endpoint: given(&bucket.endpoint),
        region: given(&bucket.region),
        credentials,
        ..BucketOptions::new(url)
    };
    let bucket = Bucket::open(options)?;
    if let Some(directory) = bucket.describe().strip_prefix("file://") {
        private::close_unless_shared(Path::new(directory));
    }
    Ok(Some(bucket))
}

pub(super) fn tiered_storage(
    bucket: Bucket,
    settings: &Settings,
    registry: &Registry,
) -> TieredStorage {
    let tiered_storage = TieredStorage::new(bucket, settings.bucket.cache_bytes);
    registry.register(|registry| {
        tiered_storage.bucket().register(registry);
        tiered_storage.register(registry);
    });
    tiered_storage
}
