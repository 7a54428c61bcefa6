//! What a restore makes of queues, and what it cannot bring back of them.

use thalweg_metadata_core::ConfigResource;
use thalweg_metadata_core::config::queue::LETTERS_CONFIG;
use thalweg_share_core::{BLOCK_OFFSETS, Changes};
use thalweg_types::Offset;

use crate::format::Body;

/// The progress in a log that ends at `end`. New records get the offsets from there on, and must not pass for finished.
pub(super) fn below(stored: &Changes, end: Offset) -> Changes {
    let (frontier, mut blocks) = (stored.frontier.min(end), stored.blocks.clone());
    blocks.retain_mut(|(index, block)| {
        block.truncate(frontier.0 - *index * BLOCK_OFFSETS);
        !block.is_empty()
    });
    Changes { frontier, blocks }
}

pub(super) fn warnings(Body { image, groups, .. }: &Body) -> Vec<String> {
    let mut warnings = Vec::new();
    for (group, offsets) in groups.iter().filter(|(group, _)| group.is_share_group) {
        let restored = Vec::from_iter(offsets.iter().filter(|it| image.is_tiered(it.at.topic_id)));
        let name = &group.id;
        if restored.iter().any(|it| it.share_partition.is_none()) {
            warnings.push(format!(
                "The queue {name} repeats the finished jobs after its oldest unfinished one, because the \
                 backup was taken before thalweg.version 6."
            ));
        }
        let letters = image.config(&ConfigResource::Group(name.as_str().into()), LETTERS_CONFIG);
        if let Some(letters) = letters.and_then(|topic| image.topic(topic))
            && !restored.is_empty()
            && !image.is_tiered(letters.id)
        {
            warnings.push(format!(
                "The queue {name} comes back without its dead letters, because {} is not tiered.",
                letters.name
            ));
        }
    }
    warnings
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use thalweg_share_core::Block;

    use super::*;

    #[test]
    fn nothing_beyond_the_restored_log_is_finished_or_unfinished() {
        // Ten available records, from the block's first offset on.
        let run = [&[0, 0, 0, 10, 0, 0][..], &[0xff; 8], &[1, 0]].concat();
        let block = Block::decode(&Bytes::from([&[0, 0, 2][..], &run, &[0]].concat())).unwrap();
        let stored =
            Changes { frontier: Offset(2_000), blocks: vec![(0, block.clone()), (1, block)] };
        let counts = |end| {
            let Changes { frontier, blocks } = below(&stored, Offset(end));
            (frontier.0, Vec::from_iter(blocks.iter().map(|(_, block)| block.record_count())))
        };
        assert_eq!(counts(5_000), (2_000, vec![10, 10]));
        assert_eq!(counts(1_028), (1_028, vec![10, 4]));
        assert_eq!(counts(1_024), (1_024, vec![10]));
    }
}
