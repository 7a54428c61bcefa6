//! The task that takes backups and collects garbage in the bucket.

use std::sync::{Arc, OnceLock};

use thalweg_backup::Backups;
use tokio::task::AbortHandle;

/// Empty until the broker has its peers, and stays empty without a bucket.
#[derive(Default, derive_more::Debug)]
#[debug("BackupTask")]
pub(crate) struct BackupTask(pub(crate) OnceLock<(Arc<Backups>, AbortHandle)>);

impl BackupTask {
    pub(crate) fn stop(&self) {
        self.0.get().inspect(|(_, task)| task.abort());
    }
}

impl Drop for BackupTask {
    fn drop(&mut self) {
        self.stop();
    }
}
