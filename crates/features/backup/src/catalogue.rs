//! Lists and reads the backups of any cluster directly in the bucket, because after a disaster there is no metadata to ask.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::ready;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use thalweg_invariants::{Mutant, mutant};
use thalweg_proto::admin::v1 as proto;
use thalweg_tiered_storage_core::layout::backups_folder;
use thalweg_types::{BackupName, ClusterId};

use crate::format::{self, Body, Damage, HEAD_BYTES, Head};
use crate::marks::{Marks, losses};
use crate::{Backups, Error, REQUESTS_AT_ONCE, parse_cluster_id};

/// The most backups that are listed. Each costs a request.
const LISTED_MAX: usize = 1_000;

/// An object that is named like a backup.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct BackupObject {
    pub(crate) cluster: ClusterId,
    pub(crate) name: BackupName,
    pub(crate) bytes: u64,
}

impl Backups {
    pub async fn list_backups(
        &self,
        request: proto::ListBackupsRequest,
    ) -> Result<proto::ListBackupsResponse, Error> {
        let mut all = match (request.all_clusters, request.cluster_id.as_str()) {
            (true, _) => self.newest_of_each_cluster().await?,
            (false, "") => self.backup_objects(self.own_id()).await?,
            (false, other) => self.backup_objects(parse_cluster_id(other)?).await?,
        };
        let newest = all.split_off(all.len().saturating_sub(LISTED_MAX));
        let mut marks = BTreeMap::new();
        for cluster in BTreeSet::from_iter(newest.iter().map(|it| it.cluster)) {
            marks.insert(cluster, self.marks_of(cluster).await?);
        }
        let rows = stream::iter(newest).map(|it| self.row(it, &marks[&it.cluster]));
        let mut backups: Vec<_> = rows.buffered(REQUESTS_AT_ONCE).try_collect().await?;
        if request.all_clusters {
            backups.sort_by_key(|it| it.began_ms);
        }
        Ok(proto::ListBackupsResponse { backups, older_count: all.len() as u64 })
    }

    async fn newest_of_each_cluster(&self) -> Result<Vec<BackupObject>, Error> {
        let mut newest = Vec::new();
        for cluster in self.clusters().await? {
            newest.extend(self.backup_objects(cluster).await?.pop());
        }
        Ok(newest)
    }

    /// The clusters that have a folder in the bucket.
    pub(crate) async fn clusters(&self) -> Result<BTreeSet<ClusterId>, Error> {
        Ok(self.bucket().folders("").await?.iter().filter_map(|name| name.parse().ok()).collect())
    }

    /// Describes one backup for a listing. Its head is enough, unless the cluster has marks.
    pub(crate) async fn row(
        &self,
        it: BackupObject,
        marks: &Marks,
    ) -> Result<proto::Backup, Error> {
        let read = async {
            if marks.is_empty() || mutant!(Mutant::M87) {
                return Ok(described(&self.read_head(it).await?, it.bytes, false));
            }
            let (head, Body { image, .. }) = self.read(it.cluster, it.name).await?;
            let is_damaged = !losses(&image, &self.needed(&image, marks).await?).is_empty();
            Ok(described(&head, it.bytes, is_damaged))
        };
        match read.await {
            Ok(row) => Ok(row),
            Err(Error::Damaged { damage, .. }) => Ok(unreadable(it, damage.to_string())),
            Err(Error::Bucket(error)) if error.is_not_found() => {
                Ok(unreadable(it, "it has just been deleted".to_owned()))
            }
            Err(error) => Err(error),
        }
    }

    /// The objects in a cluster's folder of backups, oldest first.
    pub(crate) async fn backup_objects(
        &self,
        cluster: ClusterId,
    ) -> Result<Vec<BackupObject>, Error> {
        let ours = self.bucket().list(&backups_folder(cluster)).try_filter_map(|it| {
            ready(Ok(it.name.parse().ok().map(|name| BackupObject {
                cluster,
                name,
                bytes: it.bytes,
            })))
        });
        let mut all: Vec<_> = ours.try_collect().await?;
        all.sort_unstable();
        Ok(all)
    }

    pub(crate) async fn read_head(&self, it: BackupObject) -> Result<Head, Error> {
        let path = path(it.cluster, it.name);
        if it.bytes < HEAD_BYTES as u64 {
            return Err(Error::Damaged { path, damage: Damage::Checksum });
        }
        let bytes = self.bucket().get_range(&path, 0..HEAD_BYTES as u64).await?;
        let decoded = format::decode_head(&bytes, (it.cluster, it.name));
        Ok(decoded.map_err(|damage| Error::Damaged { path, damage })?.0)
    }

    pub(crate) async fn read(
        &self,
        cluster: ClusterId,
        name: BackupName,
    ) -> Result<(Head, Body), Error> {
        let path = path(cluster, name);
        let bytes = self.bucket().get(&path).await?;
        format::decode(&bytes, (cluster, name)).map_err(|damage| Error::Damaged { path, damage })
    }

    pub(crate) async fn delete_backups(&self, backups: Vec<BackupObject>) -> Result<(), Error> {
        let deletions = stream::iter(backups)
            .map(|it| async move { self.bucket().delete(&path(it.cluster, it.name)).await });
        Ok(deletions.buffered(REQUESTS_AT_ONCE).try_collect().await?)
    }
}

pub(crate) fn path(cluster: ClusterId, name: BackupName) -> String {
    format!("{}/{name}", backups_folder(cluster))
}

/// The backup's id, as an operator types it.
pub(crate) fn id(name: BackupName) -> String {
    format!("{}-{:08x}", name.number, name.random >> 32)
}

pub(crate) fn described(head: &Head, size_bytes: u64, damaged: bool) -> proto::Backup {
    proto::Backup {
        cluster_id: head.cluster.to_string(),
        number: head.name.number,
        began_ms: head.began_at.0,
        finished_ms: head.finished_at.0,
        complete: head.is_complete && !damaged,
        size_bytes,
        problem: String::new(),
        id: id(head.name),
        damaged,
    }
}

fn unreadable(it: BackupObject, problem: String) -> proto::Backup {
    let (cluster_id, number) = (it.cluster.to_string(), it.name.number);
    proto::Backup {
        cluster_id,
        number,
        id: id(it.name),
        size_bytes: it.bytes,
        problem,
        ..Default::default()
    }
}
