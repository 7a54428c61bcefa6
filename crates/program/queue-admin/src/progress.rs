//! Which letters of one partition are dealt with, as a committed offset and its metadata.
//!
//! The offset is that of the first pending letter. If later ones are dealt with, the metadata is `done:` and a bitmap in base64. Bit N,
//! counted from the lowest bit of the first byte, stands for the committed offset plus N.

use std::collections::BTreeSet;

use base64::prelude::{BASE64_STANDARD_NO_PAD as BASE64, Engine as _};

const MARK: &str = "done:";

/// The bits that fit into the default limit on an offset's metadata, 4,096 bytes.
pub(crate) const SPAN_MAX: i64 = 24_000;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Progress {
    /// The offset to read next.
    pub(crate) next: i64,
    /// Letters before `next` that are still pending.
    open: BTreeSet<i64>,
    /// Letters that are dealt with, and that the committed offset may not cover.
    done: BTreeSet<i64>,
}

impl Progress {
    /// Other metadata, such as that of a tool that has reset the offset, marks nothing.
    pub(crate) fn stored(offset: i64, metadata: &str) -> Self {
        let bitmap = metadata.strip_prefix(MARK).and_then(|text| BASE64.decode(text).ok());
        let bits = bitmap.iter().flatten().flat_map(|byte| (0..8).map(move |bit| byte >> bit & 1));
        let done = (offset..i64::MAX).zip(bits).filter(|(_, bit)| *bit == 1).map(|(at, _)| at);
        Self { next: offset, open: BTreeSet::new(), done: done.collect() }
    }

    pub(crate) fn is_done(&self, offset: i64) -> bool {
        self.done.contains(&offset)
    }

    pub(crate) fn keep(&mut self, offset: i64) {
        self.open.insert(offset);
    }

    pub(crate) fn finish(&mut self, offset: i64) {
        self.open.remove(&offset);
        self.done.insert(offset);
    }

    /// Returns the offset and the metadata to commit, and forgets what that offset covers. `None` if a letter is done that is too far ahead of a pending one.
    pub(crate) fn settle(&mut self) -> Option<(i64, String)> {
        let offset = self.open.first().copied().unwrap_or(self.next);
        self.done = self.done.split_off(&offset);
        let Some(last) = self.done.last() else { return Some((offset, String::new())) };
        let span = Some(last - offset).filter(|span| *span < SPAN_MAX)?;
        let mut bitmap = vec![0_u8; span as usize / 8 + 1];
        for bit in self.done.iter().map(|done| (done - offset) as usize) {
            bitmap[bit / 8] |= 1 << (bit % 8);
        }
        Some((offset, format!("{MARK}{}", BASE64.encode(bitmap))))
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::{btree_set, vec};
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn the_stored_form_is_fixed_and_fits_the_default_limit() {
        let finishing = |offset| {
            let mut progress = Progress { next: offset + 1, ..Progress::default() };
            progress.keep(10);
            progress.finish(offset);
            progress.settle()
        };
        assert_eq!(finishing(19), Some((10, "done:AAI".to_owned())));
        assert!(finishing(9 + SPAN_MAX).unwrap().1.len() <= 4096);
        assert_eq!(finishing(10 + SPAN_MAX), None);
        assert_eq!(Progress::stored(7, "reset by a tool"), Progress::stored(7, ""));
    }

    proptest! {
        /// Each run reads up to some offset, and deals with some of the letters that it finds pending.
        #[test]
        fn a_letter_is_pending_until_a_run_has_chosen_it(
            letters in btree_set(0_i64..60, 0..40),
            runs in vec((0_i64..70, btree_set(0_i64..60, 0..40)), 1..6),
        ) {
            let (mut stored, mut expected) = ((0, String::new()), letters.clone());
            for (end, chosen) in runs {
                let mut progress = Progress::stored(stored.0, &stored.1);
                let unread = progress.next..end.max(progress.next);
                for &offset in letters.range(unread.clone()) {
                    match (progress.is_done(offset), chosen.contains(&offset)) {
                        (true, _) => {}
                        (false, true) => {
                            prop_assert!(expected.remove(&offset));
                            progress.finish(offset);
                        }
                        (false, false) => progress.keep(offset),
                    }
                }
                progress.next = unread.end;
                stored = progress.settle().unwrap();
                let after = Progress::stored(stored.0, &stored.1);
                let pending = letters.range(after.next..).filter(|it| !after.is_done(**it));
                prop_assert!(pending.eq(&expected));
            }
        }
    }
}
