//! Makes a list of addresses pass as a call's `:authority`.
//!
//! A channel to `ipv4:A:1,B:2` sends that whole list, and the HTTP/2 library resets a call whose authority is not one host with one port.
//! No service reads the authority, so its punctuation is overwritten before the library sees it. Its length stays, and so both ends' header
//! tables stay in step. gRPC's C core, which has such targets, does not Huffman-code it.

const AUTHORITY: &[u8] = b":authority";

/// Its index in the static table.
const AUTHORITY_INDEX: u8 = 1;

/// Follows the fields of one block of headers (RFC 7541, 5 and 6), however its bytes are cut.
#[derive(Default)]
pub(super) struct HeaderBlock {
    /// The strings of the present field that have not begun: its name and its value, only its value, or none.
    string_count: u8,
    /// The rest of the present string.
    string_bytes: usize,
    /// Within an integer of several bytes, the place of its next bits.
    shift: Option<u32>,
    /// While the field may be the authority, the part of that name that has not come yet.
    awaited: Option<&'static [u8]>,
}

impl HeaderBlock {
    pub(super) fn mend(&mut self, bytes: &mut [u8]) {
        for byte in bytes {
            match self.shift {
                Some(shift) => self.continue_integer(*byte, shift),
                None if self.string_bytes > 0 => self.continue_string(byte),
                None if self.string_count > 0 => self.begin_string(*byte),
                None => self.begin_field(*byte),
            }
        }
    }

    fn begin_field(&mut self, byte: u8) {
        let (mask, is_literal) = match byte {
            0x80.. => (0x7f, false),
            0x40.. => (0x3f, true),
            0x20.. => (0x1f, false),
            _ => (0x0f, true),
        };
        (self.string_count, self.awaited) = match byte & mask {
            _ if !is_literal => (0, None),
            0 => (2, Some(AUTHORITY)),
            index => (1, (index == AUTHORITY_INDEX).then_some(&[][..])),
        };
        self.shift = (byte & mask == mask).then_some(0);
    }

    fn begin_string(&mut self, byte: u8) {
        let (is_huffman_coded, length) = (byte > 0x7f, byte & 0x7f);
        self.string_count -= 1;
        self.string_bytes = length.into();
        self.shift = (length == 0x7f).then_some(0);
        self.awaited.take_if(|_| is_huffman_coded);
    }

    fn continue_integer(&mut self, byte: u8, shift: u32) {
        // Otherwise it is an index. A frame has too few bytes to make a length overflow.
        if self.string_bytes > 0 {
            self.string_bytes += usize::from(byte & 0x7f) << shift;
        }
        self.shift = (byte > 0x7f).then_some((shift + 7).min(21));
    }

    fn continue_string(&mut self, byte: &mut u8) {
        self.string_bytes -= 1;
        if self.string_count > 0 {
            self.awaited = self.awaited.and_then(|rest| rest.strip_prefix(&[*byte]));
        } else if self.awaited.is_some_and(<[u8]>::is_empty) && b":[]%".contains(byte) {
            *byte = b'-';
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_plain_authority_is_changed_however_the_bytes_are_cut() {
        let block = |list: &[u8]| {
            let fields: [&[&[u8]]; 8] = [
                // A new size of the table, and a field of the table, each in two bytes.
                &[b"\x3f\x01\xff\x01"],
                &[b"\x40\x0a:authority\x7f\x21", &list.repeat(16)],
                &[b"\x41\x0a", list],
                &[b"\x41\x82:["],
                &[b"\x00\x09:authorit\x01:"],
                &[b"\x10\x0b:authority2\x01:"],
                // This value looks like the field.
                &[b"\x0f\x01\x03\x41\x01:"],
                &[b"\x01\x0a", list],
            ];
            fields.concat().concat()
        };
        for cut in 1..20 {
            let (mut bytes, mut follower) = (block(b"[::1%2]:3,"), HeaderBlock::default());
            bytes.chunks_mut(cut).for_each(|piece| follower.mend(piece));
            assert_eq!(bytes, block(b"---1-2--3,"));
        }
    }
}
