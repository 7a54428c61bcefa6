//! A cloud's client that is built again when its file of keys changes, as a mounted Secret does.

use std::sync::Arc;
use std::time::Duration;

use object_store::ObjectStore;
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;
use tokio::time::Instant;

use crate::error::OpenError;
use crate::location::Remote;
use crate::options::{BucketOptions, Credentials};
use crate::{cloud, keys, transport};

/// The file is read before a call, but not more often than this.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) struct Rotating {
    remote: Remote,
    options: BucketOptions,
    current: Mutex<Current>,
}

struct Current {
    objects: Arc<dyn ObjectStore>,
    /// The text of the file when it was last read, whether or not it was usable.
    keys: Option<String>,
    read_at: Instant,
}

impl Rotating {
    pub(crate) fn open(remote: Remote, options: BucketOptions) -> Result<Self, OpenError> {
        let keys = read(&options);
        let objects = cloud::open(&remote, &options, transport::network)?;
        let current = Mutex::new(Current { objects, keys, read_at: Instant::now() });
        Ok(Self { remote, options, current })
    }

    pub(crate) async fn objects(self: Arc<Self>) -> Arc<dyn ObjectStore> {
        {
            let current = self.current.lock().await;
            if current.read_at.elapsed() < LOOK_INTERVAL {
                return Arc::clone(&current.objects);
            }
        }
        let rotating = Arc::clone(&self);
        // If that fails, the runtime is ending, and so is the call.
        let _ = spawn_blocking(move || rotating.look()).await;
        Arc::clone(&self.current.lock().await.objects)
    }

    fn look(&self) {
        let mut current = self.current.blocking_lock();
        let keys = read(&self.options);
        current.read_at = Instant::now();
        if std::mem::replace(&mut current.keys, keys) == current.keys {
            return;
        }
        match cloud::open(&self.remote, &self.options, transport::network) {
            Ok(objects) => {
                current.objects = objects;
                tracing::info!("the bucket's new keys are in use");
            }
            Err(error) => tracing::warn!(%error, "the bucket's old keys stay in use"),
        }
    }
}

fn read(options: &BucketOptions) -> Option<String> {
    match &options.credentials {
        Credentials::File(path) => keys::read_text(path.as_deref()?).ok(),
        Credentials::Environment | Credentials::Instance => None,
    }
}
