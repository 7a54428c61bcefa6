//! Follows a client's frames, for the few facts that the HTTP/2 library does not tell. Whether they are valid is the library's concern.

use super::authority::HeaderBlock;

// RFC 9113, 3.4, 4.1, 6.2 and 6.5.
const PREFACE_BYTES: usize = 24;
const HEAD_BYTES: usize = 9;
const SETTING_BYTES: usize = 6;
const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const PADDED_OR_PRIORITY: u8 = 0x28;
const ENABLE_PUSH: u16 = 2;
const MAX_CONCURRENT_STREAMS: u16 = 3;
const INITIAL_WINDOW_SIZE: u16 = 4;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Head {
    Data,
    /// With the number of its stream.
    Headers(u32),
    Reset(u32),
    /// The window that the client gives each stream from now on.
    Window(u32),
    /// HAProxy does not name itself, and announces an ordinary window. But its settings begin by turning pushes off, and then allow a
    /// number of pushed streams. No gRPC library does both.
    Haproxy,
}

pub(super) struct Heads {
    /// A frame's head or one setting, as far as it has come.
    item: [u8; HEAD_BYTES],
    item_bytes: usize,
    /// The settings before the next head.
    setting_count: usize,
    /// The identifier and the value of the connection's first one.
    first_setting: Option<(u16, u32)>,
    /// Bytes before the next item.
    skipped_bytes: usize,
    /// Set if those are headers.
    block: Option<HeaderBlock>,
}

impl Heads {
    pub(super) fn new() -> Self {
        Self {
            item: [0; HEAD_BYTES],
            item_bytes: 0,
            setting_count: 0,
            first_setting: None,
            skipped_bytes: PREFACE_BYTES,
            block: None,
        }
    }

    /// Takes `bytes` up to the end of the next fact, or all of them. Headers are [mended](super::authority) in place.
    pub(super) fn next(&mut self, bytes: &mut &mut [u8]) -> Option<Head> {
        loop {
            let skipped = bytes.split_off_mut(..self.skipped_bytes.min(bytes.len()))?;
            self.skipped_bytes -= skipped.len();
            self.block.iter_mut().for_each(|block| block.mend(skipped));
            let size = if self.setting_count > 0 { SETTING_BYTES } else { HEAD_BYTES };
            let piece = bytes.split_off_mut(..(size - self.item_bytes).min(bytes.len()))?;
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
        let setting = (u16::from_be_bytes([high, low]), u32::from_be_bytes(value));
        match (*self.first_setting.get_or_insert(setting), setting) {
            (_, (INITIAL_WINDOW_SIZE, bytes)) => Some(Head::Window(bytes)),
            ((ENABLE_PUSH, 0), (MAX_CONCURRENT_STREAMS, 1..)) => Some(Head::Haproxy),
            _ => None,
        }
    }

    fn head(&mut self) -> Option<Head> {
        let [high, middle, low, kind, flags, stream @ ..] = self.item;
        let length = u32::from_be_bytes([0, high, middle, low]) as usize;
        if kind == SETTINGS {
            self.setting_count = length / SETTING_BYTES;
        } else {
            self.skipped_bytes = length;
        }
        self.block =
            (kind == HEADERS && flags & PADDED_OR_PRIORITY == 0).then(HeaderBlock::default);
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
        let mut bytes = [PREFACE, &settings, &open(1), &data, &cancel(1)].concat();
        for cut in 1..=bytes.len() {
            let (mut heads, mut found) = (Heads::new(), Vec::new());
            for mut piece in bytes.chunks_mut(cut) {
                found.extend(std::iter::from_fn(|| heads.next(&mut piece)));
            }
            assert_eq!(found, [Head::Window(65_538), Head::Headers(1), Head::Data, Head::Reset(1)]);
        }
    }
}
