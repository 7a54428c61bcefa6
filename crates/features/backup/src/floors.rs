//! O7: a *floor* is an empty object named after the oldest backup that garbage collection keeps. No older backup may be restored.
//!
//! Finding a backup in the bucket is not enough: a late PUT may have recreated it after garbage collection deleted it and its objects.

use futures_util::TryStreamExt as _;
use futures_util::future::ready;
use thalweg_tiered_storage_core::layout::floors_folder;
use thalweg_types::ClusterId;

use crate::{Backups, Error};

impl Backups {
    pub(crate) async fn raise_floor(&self, cluster: ClusterId, number: u64) -> Result<(), Error> {
        Ok(self.bucket().put(&path(cluster, number), Vec::new()).await?)
    }

    /// No backup with a lower number may be restored.
    pub(crate) async fn floor(&self, cluster: ClusterId) -> Result<u64, Error> {
        // Release 0.3.0 wrote the floor `u64::MAX` in an adopted folder after deleting all backups there. It says nothing about later
        // backups.
        let floors = self.floors(cluster).await?.into_iter().filter(|number| *number != u64::MAX);
        Ok(floors.max().unwrap_or(0))
    }

    /// Call this only after the holds were listed. A listing of the floors that began earlier could miss both the old floors and the new
    /// one.
    pub(crate) async fn delete_floors(&self, cluster: ClusterId, below: u64) -> Result<(), Error> {
        for number in self.floors(cluster).await?.into_iter().filter(|number| *number < below) {
            self.bucket().delete(&path(cluster, number)).await?;
        }
        Ok(())
    }

    async fn floors(&self, cluster: ClusterId) -> Result<Vec<u64>, Error> {
        let listed = self.bucket().list(&floors_folder(cluster));
        Ok(listed.try_filter_map(|it| ready(Ok(it.name.parse::<u64>().ok()))).try_collect().await?)
    }
}

fn path(cluster: ClusterId, number: u64) -> String {
    format!("{}/{number}", floors_folder(cluster))
}
