//! An object that is missing or damaged, and the name of the empty object that marks it as such.

use std::ops::Range;

use thalweg_types::{ObjectId, Offset, PartitionIndex, TopicIdPartition};

use crate::entry::Entry;
use crate::layout::{Kind, object_path, parse_file_name};

/// A missing or damaged object. Values sort by partition and then by offsets.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct BrokenObject {
    pub id: TopicIdPartition,
    /// The offsets that are lost with this object. The range is empty for a manifest or a page that can be rebuilt.
    pub start: Offset,
    pub end: Offset,
    pub object: ObjectId,
    pub kind: Kind,
}

impl BrokenObject {
    pub fn records(id: TopicIdPartition, entry: &Entry) -> Self {
        Self { id, start: entry.start, end: entry.end, object: entry.object, kind: Kind::Records }
    }

    /// The lost offsets that clients could ask for, in a remote log that starts at `start`.
    pub fn lost_from(&self, start: Offset) -> Option<Range<Offset>> {
        Some(self.start.max(start)..self.end).filter(|offsets| !offsets.is_empty())
    }

    pub fn path(&self) -> String {
        object_path(self.id, self.object, self.kind)
    }

    /// Relative to the [folder of marks](crate::layout::broken_folder).
    pub fn mark_name(&self) -> String {
        let Self { id, start, end, object: ObjectId { cluster, name }, kind } = self;
        let extension = kind.extension();
        format!("{}/{}/{start}/{end}/{cluster}/{name}.{extension}", id.topic_id, id.partition)
    }

    /// Parses the name of a mark. Returns `None` for a name that Thalweg did not write.
    pub fn of_mark(mark_name: &str) -> Option<Self> {
        let parts: Vec<_> = mark_name.split('/').collect();
        let [topic, partition, start, end, cluster, file_name] = parts[..] else { return None };
        let (topic_id, partition) = (topic.parse().ok()?, PartitionIndex(partition.parse().ok()?));
        let (start, end) = (Offset(start.parse().ok()?), Offset(end.parse().ok()?));
        let (name, kind) = parse_file_name(file_name)?;
        let object = ObjectId { cluster: cluster.parse().ok()?, name };
        let broken =
            Self { id: TopicIdPartition { topic_id, partition }, start, end, object, kind };
        (broken.mark_name() == mark_name).then_some(broken)
    }
}
