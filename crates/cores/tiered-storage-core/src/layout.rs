//! The paths of objects, relative to the bucket's prefix.
//!
//! ```text
//!  CLUSTER-ID/topics/TOPIC-ID/PARTITION/EPOCH-NUMBER-RANDOM.records | .manifest | .page
//!  CLUSTER-ID/backups/NUMBER-RANDOM
//!  CLUSTER-ID/broken/TOPIC-ID/PARTITION/START/END/CLUSTER-ID/EPOCH-NUMBER-RANDOM.records | .manifest | .page
//!  CLUSTER-ID/broken/backups/NUMBER-RANDOM
//!  CLUSTER-ID/claimed
//!  CLUSTER-ID/floors/NUMBER
//!  CLUSTER-ID/holds/CLUSTER-ID
//!  CLUSTER-ID/checks/NODE-ID-RANDOM
//! ```

use thalweg_types::{ClusterId, ObjectId, ObjectName, TopicIdPartition};

/// What an object of a partition holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Kind {
    Records,
    Manifest,
    Page,
}

impl Kind {
    pub(crate) fn extension(self) -> &'static str {
        match self {
            Self::Records => "records",
            Self::Manifest => "manifest",
            Self::Page => "page",
        }
    }
}

pub fn topics_folder(cluster: ClusterId) -> String {
    format!("{cluster}/topics")
}

pub fn partition_folder(cluster: ClusterId, id: TopicIdPartition) -> String {
    format!("{}/{}/{}", topics_folder(cluster), id.topic_id, id.partition)
}

pub fn object_path(id: TopicIdPartition, object: ObjectId, kind: Kind) -> String {
    format!("{}/{}.{}", partition_folder(object.cluster, id), object.name, kind.extension())
}

/// Reads a name from the listing of a partition's folder. `None` for a file that is not ours.
pub fn parse_file_name(file_name: &str) -> Option<(ObjectName, Kind)> {
    let (name, extension) = file_name.split_once('.')?;
    let mut kinds = [Kind::Records, Kind::Manifest, Kind::Page].into_iter();
    Some((name.parse().ok()?, kinds.find(|kind| kind.extension() == extension)?))
}

pub fn backups_folder(cluster: ClusterId) -> String {
    format!("{cluster}/backups")
}

pub fn broken_folder(cluster: ClusterId) -> String {
    format!("{cluster}/broken")
}

pub fn claim_path(cluster: ClusterId) -> String {
    format!("{cluster}/claimed")
}

pub fn floors_folder(cluster: ClusterId) -> String {
    format!("{cluster}/floors")
}

pub fn holds_folder(cluster: ClusterId) -> String {
    format!("{cluster}/holds")
}

pub fn checks_folder(cluster: ClusterId) -> String {
    format!("{cluster}/checks")
}
