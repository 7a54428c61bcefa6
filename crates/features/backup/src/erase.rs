//! The backup task's part of `thalweg erase`: it takes a new backup, deletes all older ones with their garbage, and reports where records
//! may remain.

use std::collections::BTreeSet;

use thalweg_proto::admin::v1 as proto;
use thalweg_proto::internal::broker::v1::Remainders;
use thalweg_tiered_storage_core::layout::topics_folder;
use thalweg_types::ClusterId;

use crate::take::PAUSED;
use crate::task::newest_complete;
use crate::{Backups, Error};

impl Backups {
    pub async fn erase_backups(&self) -> Result<Remainders, Error> {
        let mut response = Remainders::default();
        // This comes first, because after the erasure the folders may no longer have a topic in common.
        let relatives = self.relatives().await?;
        let mut name = |place: String, reason: String, pending| {
            response.remainders.push(proto::Remainder { place, reason, pending });
        };
        let own = || format!("the bucket, in {}", self.own_id());
        let taken = self.create_backup(proto::CreateBackupRequest {}).await?;
        let number = taken.backup.unwrap_or_default().number;
        if newest_complete(&self.image()).is_none_or(|it| it.name.number < number) {
            let gaps = taken.gaps.join("; ");
            name(
                own(),
                format!("the older backups stay until a new one is complete. It lacks {gaps}"),
                !gaps.contains(PAUSED),
            );
        } else {
            self.collect_garbage(number)
                .await
                .into_iter()
                .for_each(|problem| name(own(), problem, false));
        }
        for holder in self.own_holds().await? {
            name(
                own(),
                format!("cluster {holder} has a hold, so nothing is deleted; see `thalweg doctor`"),
                false,
            );
        }
        let listed = self.bucket().folders(&topics_folder(self.own_id())).await?;
        let known =
            BTreeSet::from_iter(self.image().remote_logs().map(|(id, _)| id.topic_id.to_string()));
        for topic in listed.into_iter().filter(|topic| !known.contains(topic)) {
            let place = format!("the bucket, in {}/{topic}", topics_folder(self.own_id()));
            name(
                place,
                "this cluster does not know that topic, so it deletes nothing there".to_owned(),
                false,
            );
        }
        for cluster in relatives {
            let reason = format!(
                "a restore has given that cluster and this one the same records. Erase them there \
                 too. If it is gone for good, `thalweg bucket remove {cluster}` lists what deleting \
                 its folder would cost"
            );
            name(format!("the bucket, in {cluster}"), reason, false);
        }
        if self.bucket().keeps_versions() {
            let reason = "it keeps deleted objects, until one of its own rules removes them";
            name("the bucket's old versions".to_owned(), reason.to_owned(), false);
        }
        Ok(response)
    }

    /// The clusters with records that restores connect to this one. Their backups name their sources. A restore also keeps the topics' ids,
    /// which helps where backups are missing, but only until those topics are erased here.
    async fn relatives(&self) -> Result<Vec<ClusterId>, Error> {
        let (image, own) = (self.image(), self.own_id());
        // Each cluster is described by the ids of itself, its source and its topics.
        let mut ours =
            BTreeSet::from_iter(image.remote_logs().map(|(id, _)| id.topic_id.to_string()));
        ours.extend(image.restoration().map(|it| it.source.to_string()));
        ours.insert(own.to_string());
        let (mut others, mut relatives) = (Vec::new(), Vec::new());
        for cluster in self.clusters().await? {
            let mut ids = Vec::from_iter(self.bucket().folders(&topics_folder(cluster)).await?);
            let has_records = !ids.is_empty();
            ids.push(cluster.to_string());
            ids.extend(self.source_of(cluster).await?.map(|source| source.to_string()));
            others.push((cluster, has_records, ids));
        }
        while let Some(at) =
            others.iter().position(|(.., ids)| ids.iter().any(|id| ours.contains(id)))
        {
            let (cluster, has_records, ids) = others.remove(at);
            relatives.extend((has_records && cluster != own).then_some(cluster));
            ours.extend(ids);
        }
        Ok(relatives)
    }

    /// By the cluster's newest backup that can be read.
    async fn source_of(&self, cluster: ClusterId) -> Result<Option<ClusterId>, Error> {
        for backup in self.backup_objects(cluster).await?.into_iter().rev() {
            match self.read(cluster, backup.name).await {
                Ok((_, body)) => return Ok(body.image.restoration().map(|it| it.source)),
                Err(Error::Damaged { .. }) => {}
                Err(Error::Bucket(error)) if error.is_not_found() => {}
                Err(error) => return Err(error),
            }
        }
        Ok(None)
    }
}
