//! The log directory of a broker that was removed. No broker opens it again, so it is judged from outside, by the rules for strays.

use std::path::Path;

use thalweg_env::fs::Fs;
use thalweg_metadata_core::Image;
use thalweg_storage::{LogDir, Note, STRAY_FOLDER_SUFFIX};
use thalweg_types::{LeaderEpoch, NodeId, Timestamp};

use super::{Release, continues};
use crate::metadata_copy::MetadataCopy;

/// Whether the cluster of `image` has removed the broker of the log dir at `path`, and provably has every record that the dir may hold.
/// Whatever cannot be read is not redundant. Waits for the disk.
pub fn is_redundant_dir(fs: &dyn Fs, path: &Path, image: &Image) -> bool {
    let judge = || {
        let meta = LogDir::meta_at(fs, path).ok()??;
        let is_own = meta.cluster_id? == image.cluster_id()?;
        let id = image.node_id_of(meta.dir_id).filter(|id| is_own && image.is_removed(*id))?;
        let mut copy = Image::default();
        let is_whole = MetadataCopy::replay(Note::Metadata.read_in(fs, path).ok()?, &mut copy);
        let released = Release::all_in(&Note::Strays.read_in(fs, path).ok()?.concat());
        let entries = fs.list(path).ok()?;
        let mut strays = entries.iter().filter(|it| it.name.ends_with(STRAY_FOLDER_SUFFIX));
        Some(
            is_whole
                && are_logs_redundant(&copy, image, id)
                && strays.all(|stray| {
                    released.get(&stray.name).is_some_and(|it| it.is_redundant(image, id))
                }),
        )
    };
    judge().unwrap_or(false)
}

/// `copy` is the metadata that broker `id` saw last.
fn are_logs_redundant(copy: &Image, image: &Image, id: NodeId) -> bool {
    // A copy that could not be written lacks the latest replicas, so an unclean election of any partition counts.
    let is_clean = image.stored_partitions().all(|(partition, state)| {
        state.unclean_epoch == copy.partition_by_id(partition).and_then(|it| it.unclean_epoch)
    });
    let mut held = copy.stored_partitions().filter(|(_, state)| state.replicas.contains(&id));
    continues(image, copy.seen())
        && is_clean
        && held.all(|(partition, state)| {
            let unclean_epoch = state.unclean_epoch.unwrap_or(LeaderEpoch::NONE);
            Release { id: partition, at: Timestamp(0), seen: copy.seen(), unclean_epoch }
                .is_redundant(image, id)
        })
}
