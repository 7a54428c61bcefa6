//! Writes one key or value.

use bytes::{BufMut, Bytes, BytesMut};

use thalweg_types::Uuid;

/// The longest string that a 16-bit length can describe. Longer ones are truncated.
pub const TEXT_BYTES_MAX: usize = i16::MAX as usize;

#[derive(Debug)]
pub struct Writer {
    bytes: BytesMut,
    flexible: bool,
}

impl Writer {
    /// Begins a key of this kind or a value of this version.
    pub fn new(kind_or_version: i16) -> Self {
        let mut bytes = BytesMut::with_capacity(64);
        bytes.put_i16(kind_or_version);
        Self { bytes, flexible: false }
    }

    /// Begins an encoding that has no kind or version in front.
    pub fn bare() -> Self {
        Self { bytes: BytesMut::with_capacity(64), flexible: false }
    }

    /// Begins a value of this version that has compact lengths and tagged fields.
    pub fn flexible(version: i16) -> Self {
        Self { flexible: true, ..Self::new(version) }
    }

    pub fn finish(self) -> Bytes {
        self.bytes.freeze()
    }

    pub fn i8(&mut self, value: i8) {
        self.bytes.put_i8(value);
    }

    pub fn i16(&mut self, value: i16) {
        self.bytes.put_i16(value);
    }

    pub fn i32(&mut self, value: i32) {
        self.bytes.put_i32(value);
    }

    pub fn i64(&mut self, value: i64) {
        self.bytes.put_i64(value);
    }

    pub fn uuid(&mut self, value: Uuid) {
        self.bytes.put_slice(value.as_bytes());
    }

    fn unsigned_varint(&mut self, mut value: usize) {
        while value >= 0x80 {
            self.bytes.put_u8((value & 0x7f) as u8 | 0x80);
            value >>= 7;
        }
        self.bytes.put_u8(value as u8);
    }

    pub fn text(&mut self, text: &str) {
        self.nullable_text(Some(text));
    }

    pub fn nullable_text(&mut self, text: Option<&str>) {
        let text = text.map(|text| &text[..text.floor_char_boundary(TEXT_BYTES_MAX)]);
        match (self.flexible, text) {
            (true, None) => self.unsigned_varint(0),
            (true, Some(text)) => self.unsigned_varint(text.len() + 1),
            (false, None) => self.bytes.put_i16(-1),
            // The text was truncated, so its length fits in 15 bits.
            (false, Some(text)) => self.bytes.put_u16(text.len() as u16),
        }
        self.bytes.put_slice(text.unwrap_or_default().as_bytes());
    }

    pub fn bytes(&mut self, bytes: &[u8]) {
        self.count(bytes.len());
        self.bytes.put_slice(bytes);
    }

    /// A byte field or a list that is not there.
    pub fn null(&mut self) {
        if self.flexible {
            self.unsigned_varint(0);
        } else {
            self.bytes.put_i32(-1);
        }
    }

    /// Length of a list or of a byte field. Callers limit both to far less than 31 bits.
    fn count(&mut self, count: usize) {
        if self.flexible {
            self.unsigned_varint(count + 1);
        } else {
            self.bytes.put_u32(count as u32);
        }
    }

    pub fn list<T>(&mut self, list: &[T], mut element: impl FnMut(&mut Self, &T)) {
        self.count(list.len());
        list.iter().for_each(|item| element(self, item));
    }

    pub fn no_tagged(&mut self) {
        if self.flexible {
            self.bytes.put_u8(0);
        }
    }

    /// The structure's tagged fields, in rising order of their tags.
    pub fn tagged(
        &mut self,
        fields: impl IntoIterator<Item = (usize, Bytes), IntoIter: ExactSizeIterator>,
    ) {
        let fields = fields.into_iter();
        if fields.len() == 0 {
            return self.no_tagged();
        }
        self.unsigned_varint(fields.len());
        for (tag, value) in fields {
            self.unsigned_varint(tag);
            self.unsigned_varint(value.len());
            self.bytes.put_slice(&value);
        }
    }

    /// The bytes of a tagged field.
    pub fn field(write: impl FnOnce(&mut Self)) -> Bytes {
        let mut writer = Self { bytes: BytesMut::new(), flexible: true };
        write(&mut writer);
        writer.finish()
    }
}
