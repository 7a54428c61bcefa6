//! O7: a hold is an empty object in a cluster's folder, named after another cluster that needs its objects.

use futures_util::TryStreamExt as _;
use thalweg_archive_core::layout::holds_folder;
use thalweg_metadata_core::{BackupChange, Image};
use thalweg_proto::admin::v1 as proto;
use thalweg_types::{BackupName, ClusterId};

use crate::{Backups, Error, parse_cluster_id};

impl Backups {
    /// An adopted source is dead, so holds on it are released here too.
    pub async fn release_hold(
        &self,
        request: proto::ReleaseHoldRequest,
    ) -> Result<proto::ReleaseHoldResponse, Error> {
        let (holder, own) = (parse_cluster_id(&request.cluster_id)?, self.own_id());
        self.require_feature()?;
        let adopted = self.image().restoration().filter(|it| it.is_adopted && holder != own);
        let mut is_found = false;
        for held in [Some(own), adopted.map(|it| it.source)].into_iter().flatten() {
            if !self.bucket().exists(&path(held, holder)).await? {
                continue;
            }
            if holder == own {
                // Otherwise the next sweep would find the clone again.
                let mut listed = self.shelved(own).await?;
                let image = self.parts.cluster.latest().await?;
                listed.retain(|it| is_of_clone(it.name, &image));
                self.delete_backups(listed).await?;
                // The clone's floor may be above all backups of this cluster.
                self.delete_floors(own, u64::MAX).await?;
            }
            self.bucket().delete(&path(held, holder)).await?;
            is_found = true;
        }
        self.own_holds().await?;
        if is_found { Ok(proto::ReleaseHoldResponse {}) } else { Err(Error::NoHold(holder)) }
    }

    pub async fn adopt_source(
        &self,
        request: proto::AdoptSourceRequest,
    ) -> Result<proto::AdoptSourceResponse, Error> {
        let source = parse_cluster_id(&request.cluster_id)?;
        self.require_feature()?;
        if !self.image().restoration().is_some_and(|it| it.source == source && it.is_finished) {
            return Err(Error::NotSource(source));
        }
        self.parts.cluster.change(BackupChange::Adopt).await?;
        Ok(proto::AdoptSourceResponse {})
    }

    pub(crate) async fn leave_hold(&self, held: ClusterId) -> Result<(), Error> {
        Ok(self.bucket().put(&path(held, self.own_id()), Vec::new()).await?)
    }

    /// Any object in the folder counts, whatever its name.
    pub(crate) async fn holds(&self, held: ClusterId) -> Result<Vec<String>, Error> {
        let names = self.bucket().list(&holds_folder(held)).map_ok(|listed| listed.name);
        let mut names: Vec<_> = names.try_collect().await?;
        names.sort_unstable();
        Ok(names)
    }

    pub(crate) async fn own_holds(&self) -> Result<Vec<String>, Error> {
        let holds = self.holds(self.own_id()).await?;
        self.found.lock().hold_count = holds.len();
        Ok(holds)
    }
}

/// Whether this cluster surely never began the backup. `image` must be newer than the listing that showed it. A lower number that the image
/// lacks proves nothing: that backup was forgotten, or dropped before it was stored, and its object may land late.
pub(crate) fn is_of_clone(name: BackupName, image: &Image) -> bool {
    image.backups().next_back().is_none_or(|newest| newest.name.number < name.number)
        || has_namesake(name, image)
}

/// Whether this cluster gave the number to another backup. That is so in an image of any age.
pub(crate) fn has_namesake(name: BackupName, image: &Image) -> bool {
    image.backups().any(|it| it.name.number == name.number && it.name != name)
}

fn path(held: ClusterId, holder: ClusterId) -> String {
    format!("{}/{holder}", holds_folder(held))
}
