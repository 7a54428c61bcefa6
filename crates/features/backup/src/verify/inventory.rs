//! The objects that several facts of one partition lead to, compared with a listing of its folders.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use thalweg_tiered_storage::{BrokenObject, ObjectList};
use thalweg_tiered_storage_core::entry::Entry;
use thalweg_tiered_storage_core::layout::Kind;
use thalweg_types::{ClusterId, ObjectId, ObjectName, Offset, RemoteLog, TopicIdPartition};

use crate::marks::Marks;
use crate::{Backups, Error, REQUESTS_AT_ONCE};

#[derive(Debug)]
pub(crate) struct Inventory {
    pub(crate) id: TopicIdPartition,
    /// The objects of records that are there with the right size, and are not marked.
    pub(crate) present: BTreeMap<ObjectId, Entry>,
    pub(crate) broken: BTreeSet<BrokenObject>,
    /// The manifests, pages and marked objects that were read whole, and are intact.
    pub(crate) intact: BTreeSet<ObjectId>,
    /// The clusters whose folders have any of the objects.
    pub(crate) folders: BTreeSet<ClusterId>,
}

/// Which manifests are read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Manifests {
    /// Only as many as it takes to know all objects of records.
    Needed,
    All,
}

/// A fact whose manifest was read. Most older manifests list only a subset of its objects, and need not be read.
struct Later {
    remote_log: RemoteLog,
    has_pages: bool,
    /// For each entry its start, and the highest name up to it.
    names: Vec<(Offset, ObjectName)>,
}

impl Later {
    fn new(remote_log: RemoteLog, object_list: &ObjectList) -> Self {
        let names =
            object_list.manifest.entries.iter().scan(RemoteLog::NONE.settled, |highest, entry| {
                *highest = entry.object.name.max(*highest);
                Some((entry.start, *highest))
            });
        Self { remote_log, has_pages: object_list.indexes.len() > 1, names: names.collect() }
    }

    /// Whether `older` leads to no other objects of records than this fact and the oldest one.
    fn implies(&self, older: &RemoteLog, oldest: &RemoteLog) -> bool {
        let before_its_end = &self.names[..self.names.partition_point(|it| it.0 < older.end)];
        let is_older = |name| older.manifest.is_some_and(|manifest| name < manifest.name);
        // A long remote log expires objects between any two backups. The oldest fact has them, unless they were rewritten just before.
        let has_front =
            self.remote_log.start <= if self.has_pages { oldest.end } else { older.start };
        has_front && before_its_end.last().is_some_and(|(_, highest)| is_older(*highest))
    }
}

impl Backups {
    /// `facts` are oldest first. Objects that are `marked` are read whole, because somebody may have put them back.
    pub(crate) async fn inventory(
        &self,
        id: TopicIdPartition,
        facts: &[RemoteLog],
        marked: &Marks,
        manifests: Manifests,
    ) -> Result<Inventory, Error> {
        let is_marked = |object| marked.objects.iter().any(|it| (it.id, it.object) == (id, object));
        let (mut files, mut listed) = (BTreeMap::new(), BTreeSet::new());
        let (mut entries, mut broken) = (BTreeMap::new(), BTreeSet::new());
        let mut intact = BTreeSet::new();
        let (mut folders, mut later) = (BTreeSet::new(), None::<Later>);
        let (mut unread, mut skipped) = (Vec::from_iter(0..facts.len()), BTreeSet::new());
        while let Some(index) = unread.pop() {
            let remote_log = &facts[index];
            let Some(manifest) = remote_log.manifest else { continue };
            // Damage to a manifest that is skipped goes unnoticed, so it must be possible to rebuild it. For the objects that a restored
            // cluster has in another folder, that takes a readable manifest before it in its own folder.
            let before = facts[..index].last().and_then(|it| it.manifest);
            if manifests == Manifests::Needed
                && before.is_some_and(|it| it.cluster == manifest.cluster)
                && files.contains_key(&(manifest, Kind::Manifest))
                && later.as_ref().is_some_and(|later| later.implies(remote_log, &facts[0]))
                && !is_marked(manifest)
                && skipped.insert(index)
            {
                continue;
            }
            let mut object_list = self.list_objects(id, remote_log).await?;
            object_list.manifest.entries.retain(|entry| entry.end > remote_log.start);
            for cluster in BTreeSet::from_iter(object_list.reached().map(|(it, _)| it.cluster)) {
                if listed.insert(cluster) {
                    files.extend(self.parts.tiered_storage.files(cluster, id).await?);
                }
            }
            folders.extend(
                object_list.reached().filter(|it| files.contains_key(it)).map(|it| it.0.cluster),
            );
            // Only a leader needs to know of a manifest that can be rebuilt.
            broken.extend(
                object_list
                    .broken
                    .iter()
                    .filter(|it| it.start < it.end || index + 1 == facts.len()),
            );
            if object_list.broken.is_empty() {
                intact.extend(object_list.indexes.iter().map(|(object, _)| *object));
            } else {
                unread.extend(skipped.get(&(index + 1)));
            }
            later = object_list.broken.is_empty().then(|| Later::new(*remote_log, &object_list));
            entries.extend(object_list.manifest.entries.into_iter().map(|it| (it.object, it)));
        }
        let mut doubtful = Vec::new();
        entries.retain(|object, entry| {
            let mark = BrokenObject::records(id, entry);
            if files.get(&(*object, Kind::Records)) != Some(&entry.footer_positions().end) {
                broken.insert(mark);
            } else if marked.objects.contains(&mark) {
                doubtful.push(*entry);
            } else {
                return true;
            }
            false
        });
        intact.extend(doubtful.iter().map(|it| it.object));
        broken.extend(self.broken_among(id, doubtful).await?);
        broken.iter().for_each(|it| _ = intact.remove(&it.object));
        Ok(Inventory { id, present: entries, broken, intact, folders })
    }

    /// Reads the objects whole.
    pub(crate) async fn broken_among(
        &self,
        id: TopicIdPartition,
        entries: Vec<Entry>,
    ) -> Result<Vec<BrokenObject>, Error> {
        let examined = stream::iter(entries).map(|entry| async move {
            Ok::<_, Error>(
                self.is_broken(id, entry).await?.then(|| BrokenObject::records(id, &entry)),
            )
        });
        let found: Vec<_> = examined.buffered(REQUESTS_AT_ONCE).try_collect().await?;
        Ok(found.into_iter().flatten().collect())
    }

    /// A bad read may be the fault of the network, or of a disk that was unmounted. So it is repeated, after a good read of the claim.
    pub(crate) async fn is_broken(
        &self,
        id: TopicIdPartition,
        entry: Entry,
    ) -> Result<bool, Error> {
        if self.parts.tiered_storage.is_intact(id, entry).await? {
            return Ok(false);
        }
        self.check_claim().await?;
        Ok(!self.parts.tiered_storage.is_intact(id, entry).await?)
    }

    /// Lists a remote log's objects, and repeats a bad read of a manifest or page in the same way.
    pub(crate) async fn list_objects(
        &self,
        id: TopicIdPartition,
        remote_log: &RemoteLog,
    ) -> Result<ObjectList, Error> {
        let first = self.parts.tiered_storage.list_objects(id, remote_log).await?;
        if first.broken.is_empty() {
            return Ok(first);
        }
        self.check_claim().await?;
        Ok(self.parts.tiered_storage.list_objects(id, remote_log).await?)
    }
}
