//! The objects that several facts of one partition lead to, compared with a listing of its folders.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use thalweg_tiered_storage::{Broken, Survey};
use thalweg_tiered_storage_core::entry::Entry;
use thalweg_tiered_storage_core::layout::Kind;
use thalweg_types::{Archive, ClusterId, ObjectId, ObjectName, Offset, TopicIdPartition};

use crate::marks::Marks;
use crate::{Backups, Error, REQUESTS_AT_ONCE};

#[derive(Debug)]
pub(crate) struct Inventory {
    pub(crate) id: TopicIdPartition,
    /// The objects of records that are there with the right size, and are not marked.
    pub(crate) present: BTreeMap<ObjectId, Entry>,
    pub(crate) broken: BTreeSet<Broken>,
    /// The clusters whose folders have any of the objects.
    pub(crate) folders: BTreeSet<ClusterId>,
}

/// A fact whose manifest was read. Most older ones list only a part of its objects, and need not be read.
struct Later {
    archive: Archive,
    has_pages: bool,
    /// For each entry its start, and the highest name up to it.
    names: Vec<(Offset, ObjectName)>,
}

impl Later {
    fn new(archive: Archive, survey: &Survey) -> Self {
        let names = survey.manifest.entries.iter().scan(Archive::NONE.settled, |highest, entry| {
            *highest = entry.object.name.max(*highest);
            Some((entry.start, *highest))
        });
        Self { archive, has_pages: survey.indexes.len() > 1, names: names.collect() }
    }

    /// Whether `older` leads to no other objects of records than this fact and the oldest one.
    fn implies(&self, older: &Archive, oldest: &Archive) -> bool {
        let before_its_end = &self.names[..self.names.partition_point(|it| it.0 < older.end)];
        let is_older = |name| older.manifest.is_some_and(|manifest| name < manifest.name);
        // A long archive expires objects between any two backups. The oldest fact has them, unless they were rewritten just before.
        let has_front = self.archive.start <= if self.has_pages { oldest.end } else { older.start };
        has_front && before_its_end.last().is_some_and(|(_, highest)| is_older(*highest))
    }
}

impl Backups {
    /// `facts` are oldest first. Objects that are `marked` are read whole, because somebody may have put them back.
    pub(crate) async fn inventory(
        &self,
        id: TopicIdPartition,
        facts: Vec<Archive>,
        marked: &Marks,
    ) -> Result<Inventory, Error> {
        let is_marked = |object| marked.objects.iter().any(|it| (it.id, it.object) == (id, object));
        let (mut files, mut listed) = (BTreeMap::new(), BTreeSet::new());
        let (mut entries, mut broken) = (BTreeMap::new(), BTreeSet::new());
        let (mut folders, mut later) = (BTreeSet::new(), None::<Later>);
        for (index, archive) in Vec::from_iter(facts.iter().enumerate().rev()) {
            let Some(manifest) = archive.manifest else { continue };
            if index > 0
                && files.contains_key(&(manifest, Kind::Manifest))
                && later.as_ref().is_some_and(|later| later.implies(archive, &facts[0]))
                && !is_marked(manifest)
            {
                continue;
            }
            let mut survey = self.survey(id, archive).await?;
            survey.manifest.entries.retain(|entry| entry.end > archive.start);
            for cluster in BTreeSet::from_iter(survey.reached().map(|(it, _)| it.cluster)) {
                if listed.insert(cluster) {
                    files.extend(self.parts.archives.files(cluster, id).await?);
                }
            }
            folders.extend(
                survey.reached().filter(|it| files.contains_key(it)).map(|it| it.0.cluster),
            );
            // Only a leader needs to know of a manifest that can be rebuilt.
            broken.extend(
                survey.broken.iter().filter(|it| it.start < it.end || index + 1 == facts.len()),
            );
            later = survey.broken.is_empty().then(|| Later::new(*archive, &survey));
            entries.extend(survey.manifest.entries.into_iter().map(|it| (it.object, it)));
        }
        let mut doubtful = Vec::new();
        entries.retain(|object, entry| {
            let mark = Broken::records(id, entry);
            if files.get(&(*object, Kind::Records)) != Some(&entry.footer_positions().end) {
                broken.insert(mark);
            } else if marked.objects.contains(&mark) {
                doubtful.push(*entry);
            } else {
                return true;
            }
            false
        });
        broken.extend(self.broken_among(id, doubtful).await?);
        Ok(Inventory { id, present: entries, broken, folders })
    }

    /// Reads the objects whole.
    pub(crate) async fn broken_among(
        &self,
        id: TopicIdPartition,
        entries: Vec<Entry>,
    ) -> Result<Vec<Broken>, Error> {
        let examined = stream::iter(entries).map(|entry| async move {
            Ok::<_, Error>(self.is_broken(id, entry).await?.then(|| Broken::records(id, &entry)))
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
        if self.parts.archives.is_intact(id, entry).await? {
            return Ok(false);
        }
        self.prove_bucket().await?;
        Ok(!self.parts.archives.is_intact(id, entry).await?)
    }

    /// With the same care for manifests and pages.
    pub(crate) async fn survey(
        &self,
        id: TopicIdPartition,
        archive: &Archive,
    ) -> Result<Survey, Error> {
        let first = self.parts.archives.survey(id, archive).await?;
        if first.broken.is_empty() {
            return Ok(first);
        }
        self.prove_bucket().await?;
        Ok(self.parts.archives.survey(id, archive).await?)
    }
}
