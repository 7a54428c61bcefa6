//! Detects clones. A copy of a cluster's disks has the cluster's id, and so writes to its folder. The same holds after older disks were put
//! back.
//!
//! Each copy continues the numbering from the last common backup, and each backup lists the earlier backups of its own copy.

use std::collections::BTreeSet;

use thalweg_metadata_core::{Endpoint, Image};
use thalweg_types::{BackupName, ClusterId};

use crate::catalogue::{self, BackupObject};
use crate::task::stored;
use crate::{Backups, Error};

/// The most copies that are told apart. Each costs one read of a backup.
const COPIES_MAX: usize = 8;

impl Backups {
    /// O7: leaves this cluster's own hold if another copy has written a backup or a floor. Returns the listing of the backups.
    pub(crate) async fn look_for_clone(&self) -> Result<Vec<BackupObject>, Error> {
        let (own, listed) = (self.own_id(), self.backup_objects(self.own_id()).await?);
        // If another copy has raised the floor, a restore would consider this cluster's backups expired.
        let floor = self.floor(own).await?;
        let is_suspect = |image: &Image| {
            listed.iter().any(|it| is_of_clone(it.name, image))
                || floor > stored(image).next().map_or(0, |oldest| oldest.name.number)
        };
        if is_suspect(&self.image())
            && is_suspect(&*self.parts.cluster.latest().await?)
            && !self.own_holds().await?.contains(&own.to_string())
        {
            tracing::error!(
                "another copy of this cluster has written to the bucket; garbage collection stops"
            );
            self.leave_hold(own).await?;
        }
        Ok(listed)
    }

    /// Whether several copies of `cluster` may have written the `listed` backups.
    pub(crate) async fn may_have_copies(
        &self,
        cluster: ClusterId,
        listed: &[BackupObject],
    ) -> Result<bool, Error> {
        Ok(listed.windows(2).any(|pair| pair[0].name.number == pair[1].name.number)
            || self.holds(cluster).await?.contains(&cluster.to_string()))
    }

    /// The newest backup of each copy, in words.
    pub(crate) async fn newest_of_each_copy(
        &self,
        listed: &[BackupObject],
    ) -> Result<Vec<String>, Error> {
        let (mut left, mut newest) = (listed.to_vec(), Vec::new());
        while let Some(last) = left.pop().filter(|_| newest.len() < COPIES_MAX) {
            let (head, body) = match self.read(last.cluster, last.name).await {
                Err(Error::Damaged { .. }) => continue,
                read => read?,
            };
            let before = BTreeSet::from_iter(body.image.backups().map(|it| it.name));
            left.retain(|it| !before.contains(&it.name));
            let offset_counts =
                body.image.remote_logs().map(|(_, it)| it.next_offset().0.abs_diff(it.start.0));
            let at = body
                .image
                .live_brokers()
                .find_map(|it| it.endpoint(Endpoint::INTERNAL).or_else(|| it.endpoints.first()));
            newest.push(format!(
                "{} ({}, began {}, {} offsets{})",
                catalogue::id(last.name),
                if head.is_complete { "complete" } else { "incomplete" },
                self.ago(head.began_at),
                offset_counts.sum::<u64>(),
                at.map(|it| format!(", with a broker at {}:{}", it.host, it.port))
                    .unwrap_or_default(),
            ));
        }
        Ok(newest)
    }
}

/// Whether this cluster certainly never began the backup. `image` must be newer than the listing that showed it. A lower number that is
/// missing from the image proves nothing: that backup may have been forgotten, or dropped before it was stored, and its PUT may complete
/// late.
fn is_of_clone(name: BackupName, image: &Image) -> bool {
    image.backups().next_back().is_none_or(|newest| newest.name.number < name.number)
        || image.backups().any(|it| it.name.number == name.number && it.name != name)
}
