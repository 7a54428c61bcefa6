//! Follows a client's frames, for the few facts that the HTTP/2 library does not tell. Whether they are valid is the library's concern.

// RFC 9113, 3.4, 4.1 and 6.5.
const PREFACE_BYTES: usize = 24;
const HEAD_BYTES: usize = 9;
const SETTING_BYTES: usize = 6;
const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const INITIAL_WINDOW_SIZE: [u8; 2] = [0, 4];

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Head {
    Data,
    /// With the number of its stream.
    Headers(u32),
    Reset(u32),
    /// The window that the client gives each stream from now on.
    Window(u32),
}

pub(super) struct Heads {
    /// A frame's head or one setting, as far as it has come.
    item: [u8; HEAD_BYTES],
    item_bytes: usize,
    /// The settings before the next head.
    setting_count: usize,
    /// Bytes before the next item.
    skipped_bytes: usize,
}

impl Heads {
    pub(super) fn new() -> Self {
        Self {
            item: [0; HEAD_BYTES],
            item_bytes: 0,
            setting_count: 0,
            skipped_bytes: PREFACE_BYTES,
        }
    }

    /// Takes `bytes` up to the end of the next fact, or all of them.
    pub(super) fn next(&mut self, bytes: &mut &[u8]) -> Option<Head> {
        loop {
            let skipped = bytes.split_off(..self.skipped_bytes.min(bytes.len()))?;
            self.skipped_bytes -= skipped.len();
            let size = if self.setting_count > 0 { SETTING_BYTES } else { HEAD_BYTES };
            let piece = bytes.split_off(..(size - self.item_bytes).min(bytes.len()))?;
            self.item[self.item_bytes..][..piece.len()].copy_from_slice(piece);
            self.item_bytes += piece.len();
            if self.item_bytes < size {
                return None;
            }
            self.item_bytes = 0;
            let found = if self.setting_count > 0 { self.setting() } else { self.head() };
            if found.is_some() {
                return found;
            }
        }
    }

    fn setting(&mut self) -> Option<Head> {
        self.setting_count -= 1;
        let [high, low, value @ .., _, _, _] = self.item;
        ([high, low] == INITIAL_WINDOW_SIZE).then(|| Head::Window(u32::from_be_bytes(value)))
    }

    fn head(&mut self) -> Option<Head> {
        let [high, middle, low, kind, _, stream @ ..] = self.item;
        let length = u32::from_be_bytes([0, high, middle, low]) as usize;
        if kind == SETTINGS {
            self.setting_count = length / SETTING_BYTES;
        } else {
            self.skipped_bytes = length;
        }
        // The highest bit is reserved.
        let stream = u32::from_be_bytes(stream) & (u32::MAX >> 1);
        match kind {
            DATA => Some(Head::Data),
            HEADERS => Some(Head::Headers(stream)),
            RST_STREAM => Some(Head::Reset(stream)),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::server::tests::{PREFACE, cancel, frame, open};

    #[test]
    fn the_same_facts_are_found_however_the_bytes_are_cut() {
        let settings = frame(SETTINGS, 0, 0, &[0, 3, 0, 0, 0, 9, 0, 4, 0, 1, 0, 2]);
        // Its payload looks like a frame.
        let data = frame(DATA, 0, 1, &cancel(7));
        let bytes = [PREFACE, &settings, &open(1), &data, &cancel(1)].concat();
        for cut in 1..=bytes.len() {
            let (mut heads, mut found) = (Heads::new(), Vec::new());
            for mut piece in bytes.chunks(cut) {
                found.extend(std::iter::from_fn(|| heads.next(&mut piece)));
            }
            assert_eq!(found, [Head::Window(65_538), Head::Headers(1), Head::Data, Head::Reset(1)]);
        }
    }
}
