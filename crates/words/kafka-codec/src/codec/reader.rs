//! Reads one frame from its front to its end.
//!
//! Two bounds hold for every input. A count is accepted only if that many elements can fit in the
//! bytes that are left. And all lists, strings and copied bytes together may take at most
//!
//! ```text
//! 7 x frame + 48 KiB + the smaller of 25 x frame and 4 MiB
//! ```
//!
//! because a structure of two bytes on the wire can take fifty in memory. Most requests need one to five times their
//! size. Lists of very short names need more: a name of two letters is 4 bytes on the wire and 58 here, and a client
//! may well ask for ten thousand of them. Such a request is small, so the extra allowance is capped at 4 MiB. A frame
//! of a hundred megabytes that holds nothing but empty names is an attack, and does not get thirty-two times its size.

use bytes::{Bytes, BytesMut};

use thalweg_types::Uuid;

use super::{DecodeError, KafkaString};

/// Memory that a frame of any size may turn into, as a multiple of its size. With the frame itself that makes eight.
const EXPANSION_MAX: usize = 7;

/// The extra memory that a small frame may take, as a multiple of its size. It is more than enough
/// for lists of one-letter names (3 bytes become 57).
const SMALL_EXPANSION_MAX: usize = 25;

/// The cap on that extra memory. Only frames above 160 KiB (40,000 names of two letters) reach it.
const SMALL_EXPANSION_BYTES_MAX: usize = 4 * 1024 * 1024;

/// The memory that any frame may take when it is decoded, however small it is.
const EXPANSION_BASE_BYTES: usize = 48 * 1024;

/// Heap cost of a string besides its text: two reference counts, and rounding up to whole words.
const STRING_OVERHEAD_BYTES: usize = 24;

/// One frame (or the rest of one). A `records` or `bytes` field that is most of it is split off without a copy. Others are copied: they may be
/// kept for long, by a log or a group, and would keep all of the frame in memory.
#[derive(Debug)]
pub struct Reader {
    frame: BytesMut,
    /// Of the whole frame, read parts included.
    frame_bytes: usize,
    /// Bytes of `frame` that have been read.
    position: usize,
    /// Where in `frame` reading must stop: its end, or the end of the tagged field being read.
    end: usize,
    budget_bytes: usize,
    budget_limit_bytes: usize,
}

/// Most memory that the lists, strings and copied bytes of a frame may take.
fn expansion_limit_bytes(frame_bytes: usize) -> usize {
    let small = frame_bytes.saturating_mul(SMALL_EXPANSION_MAX).min(SMALL_EXPANSION_BYTES_MAX);
    frame_bytes
        .saturating_mul(EXPANSION_MAX)
        .saturating_add(EXPANSION_BASE_BYTES)
        .saturating_add(small)
}

impl Reader {
    pub fn new(frame: BytesMut) -> Self {
        let limit = expansion_limit_bytes(frame.len());
        let end = frame.len();
        Self {
            frame_bytes: frame.len(),
            frame,
            position: 0,
            end,
            budget_bytes: limit,
            budget_limit_bytes: limit,
        }
    }

    pub fn remaining(&self) -> usize {
        self.end - self.position
    }

    /// Refuses bytes after the end of the message.
    pub fn finish(self) -> Result<(), DecodeError> {
        match self.remaining() {
            0 => Ok(()),
            left => Err(DecodeError::TrailingBytes(left)),
        }
    }

    // ---- fixed sizes ----

    fn fixed<const N: usize>(&mut self) -> Result<[u8; N], DecodeError> {
        let rest = self.frame.get(self.position..self.end).unwrap_or_default();
        let Some(bytes) = rest.first_chunk::<N>() else {
            return Err(DecodeError::Truncated { needed: N, remaining: rest.len() });
        };
        self.position += N;
        Ok(*bytes)
    }

    pub fn bool(&mut self) -> Result<bool, DecodeError> {
        self.fixed().map(|[byte]| byte != 0)
    }

    pub fn i8(&mut self) -> Result<i8, DecodeError> {
        self.fixed().map(i8::from_be_bytes)
    }

    pub fn i16(&mut self) -> Result<i16, DecodeError> {
        self.fixed().map(i16::from_be_bytes)
    }

    pub fn u16(&mut self) -> Result<u16, DecodeError> {
        self.fixed().map(u16::from_be_bytes)
    }

    pub fn i32(&mut self) -> Result<i32, DecodeError> {
        self.fixed().map(i32::from_be_bytes)
    }

    pub fn u32(&mut self) -> Result<u32, DecodeError> {
        self.fixed().map(u32::from_be_bytes)
    }

    pub fn i64(&mut self) -> Result<i64, DecodeError> {
        self.fixed().map(i64::from_be_bytes)
    }

    pub fn f64(&mut self) -> Result<f64, DecodeError> {
        self.fixed().map(f64::from_be_bytes)
    }

    pub fn uuid(&mut self) -> Result<Uuid, DecodeError> {
        self.fixed().map(Uuid::from_bytes)
    }

    /// Seven bits a byte, lowest first. More bytes than needed are accepted, as Kafka does; more than five are not.
    pub fn unsigned_varint(&mut self) -> Result<u32, DecodeError> {
        let mut value = 0_u32;
        for shift in [0, 7, 14, 21, 28] {
            let [byte] = self.fixed()?;
            let bits = u32::from(byte & 0x7f);
            if shift == 28 && bits > 0x0f {
                return Err(DecodeError::VarintTooLong);
            }
            value |= bits << shift;
            if byte & 0x80 == 0 {
                return Ok(value);
            }
        }
        Err(DecodeError::VarintTooLong)
    }

    // ---- lengths ----

    /// A byte length that fits in what is left. `None` is null: any negative length, as in Kafka.
    fn length(&mut self, flexible: bool, short: bool) -> Result<Option<usize>, DecodeError> {
        let length = match (flexible, short) {
            (true, _) => i64::from(self.unsigned_varint()?) - 1,
            (false, true) => i64::from(self.i16()?),
            (false, false) => i64::from(self.i32()?),
        };
        let Ok(needed) = usize::try_from(length) else { return Ok(None) };
        if needed > self.remaining() {
            return Err(DecodeError::Truncated { needed, remaining: self.remaining() });
        }
        Ok(Some(needed))
    }

    fn spend(&mut self, bytes: usize) -> Result<(), DecodeError> {
        match self.budget_bytes.checked_sub(bytes) {
            Some(rest) => {
                self.budget_bytes = rest;
                Ok(())
            }
            None => Err(DecodeError::Expands { limit: self.budget_limit_bytes }),
        }
    }

    /// Takes the next `bytes`, in a buffer that is not much larger than they are. The caller has checked that they are there.
    fn take(&mut self, bytes: usize) -> Result<BytesMut, DecodeError> {
        if bytes > self.frame_bytes / 2 {
            return Ok(self.split(bytes));
        }
        if bytes > 0 {
            self.spend(bytes + STRING_OVERHEAD_BYTES)?;
        }
        let start = self.position;
        self.position += bytes;
        Ok(BytesMut::from(self.frame.get(start..self.position).unwrap_or_default()))
    }

    /// Splits the next `bytes` off the frame. The caller has checked that they are there.
    fn split(&mut self, bytes: usize) -> BytesMut {
        let _read = self.frame.split_to(self.position);
        self.end -= self.position + bytes;
        self.position = 0;
        self.frame.split_to(bytes)
    }

    // ---- text and bytes ----

    pub fn nullable_string(
        &mut self,
        flexible: bool,
        nullable: bool,
    ) -> Result<Option<KafkaString>, DecodeError> {
        let Some(length) = self.length(flexible, true)? else {
            return if nullable { Ok(None) } else { Err(DecodeError::Null) };
        };
        if length > 0 {
            self.spend(length + STRING_OVERHEAD_BYTES)?;
        }
        let bytes = self.frame.get(self.position..self.position + length).unwrap_or_default();
        // As in Kafka, invalid UTF-8 is replaced. No valid name contains the replacement character.
        let text = String::from_utf8_lossy(bytes);
        let grown_bytes = text.len().saturating_sub(length);
        let text = KafkaString::from(&*text);
        self.spend(grown_bytes)?;
        self.position += length;
        Ok(Some(text))
    }

    pub fn string(&mut self, flexible: bool) -> Result<KafkaString, DecodeError> {
        self.nullable_string(flexible, false)?.ok_or(DecodeError::Null)
    }

    /// Reads the record batches of a request. They are writable, so that offsets can be stamped in place.
    pub fn nullable_records(
        &mut self,
        flexible: bool,
        nullable: bool,
    ) -> Result<Option<BytesMut>, DecodeError> {
        match self.length(flexible, false)? {
            Some(length) => self.take(length).map(Some),
            None if nullable => Ok(None),
            None => Err(DecodeError::Null),
        }
    }

    pub fn records(&mut self, flexible: bool) -> Result<BytesMut, DecodeError> {
        self.nullable_records(flexible, false)?.ok_or(DecodeError::Null)
    }

    /// Record batches of a response, which a server gathers from several places: read as one slice, none when null or empty.
    pub fn shared_records(&mut self, flexible: bool) -> Result<Vec<Bytes>, DecodeError> {
        let length = self.length(flexible, false)?.filter(|length| *length > 0);
        Ok(length.map(|length| self.split(length).freeze()).into_iter().collect())
    }

    pub fn nullable_bytes(
        &mut self,
        flexible: bool,
        nullable: bool,
    ) -> Result<Option<Bytes>, DecodeError> {
        Ok(self.nullable_records(flexible, nullable)?.map(BytesMut::freeze))
    }

    pub fn bytes(&mut self, flexible: bool) -> Result<Bytes, DecodeError> {
        self.records(flexible).map(BytesMut::freeze)
    }

    // ---- lists and structures ----

    /// A list whose elements take at least `bytes_min` bytes each on the wire.
    pub fn nullable_array<T>(
        &mut self,
        flexible: bool,
        nullable: bool,
        bytes_min: usize,
        mut item: impl FnMut(&mut Self) -> Result<T, DecodeError>,
    ) -> Result<Option<Vec<T>>, DecodeError> {
        let count =
            if flexible { i64::from(self.unsigned_varint()?) - 1 } else { i64::from(self.i32()?) };
        let Ok(count) = usize::try_from(count) else {
            return if nullable { Ok(None) } else { Err(DecodeError::Null) };
        };
        let remaining = self.remaining();
        if count.checked_mul(bytes_min).is_none_or(|bytes| bytes > remaining) {
            return Err(DecodeError::TooManyElements { count, remaining });
        }
        self.spend(count.saturating_mul(size_of::<T>()))?;
        let mut items = Vec::with_capacity(count);
        for _ in 0..count {
            items.push(item(self)?);
        }
        Ok(Some(items))
    }

    pub fn array<T>(
        &mut self,
        flexible: bool,
        bytes_min: usize,
        item: impl FnMut(&mut Self) -> Result<T, DecodeError>,
    ) -> Result<Vec<T>, DecodeError> {
        self.nullable_array(flexible, false, bytes_min, item)?.ok_or(DecodeError::Null)
    }

    /// A structure behind a byte that says whether it is there.
    pub fn nullable_struct<T>(
        &mut self,
        nullable: bool,
        item: impl FnOnce(&mut Self) -> Result<T, DecodeError>,
    ) -> Result<Option<T>, DecodeError> {
        // The presence byte exists only in versions in which the structure is nullable.
        if nullable && self.i8()? < 0 {
            return Ok(None);
        }
        item(self).map(Some)
    }

    /// Reads tagged fields (KIP-482) in any order. `known` reads the fields that it knows, and any bytes that it leaves are skipped.
    pub fn tagged_fields(
        &mut self,
        mut known: impl FnMut(u32, &mut Self) -> Result<(), DecodeError>,
    ) -> Result<(), DecodeError> {
        let count = self.unsigned_varint()?;
        for _ in 0..count {
            let tag = self.unsigned_varint()?;
            let size = usize::try_from(self.unsigned_varint()?).unwrap_or(usize::MAX);
            let remaining = self.remaining();
            let after = remaining
                .checked_sub(size)
                .ok_or(DecodeError::Truncated { needed: size, remaining })?;
            self.end -= after;
            known(tag, self)?;
            self.position = self.end;
            self.end += after;
        }
        Ok(())
    }

    pub fn skip_tagged_fields(&mut self) -> Result<(), DecodeError> {
        self.tagged_fields(|_, _| Ok(()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Fields of these lengths, and whether each lies in the frame's own memory once it is read.
    fn are_in_place(lengths: &[usize]) -> Vec<bool> {
        let mut frame = BytesMut::new();
        for (number, length) in (1_u8..).zip(lengths) {
            frame.extend_from_slice(&u32::try_from(*length).unwrap().to_be_bytes());
            frame.resize(frame.len() + length, number);
        }
        let memory = frame.as_ptr_range();
        let mut reader = Reader::new(frame);
        let mut are_in_place = Vec::new();
        for (number, length) in (1_u8..).zip(lengths) {
            let field = reader.records(false).unwrap();
            assert!(field.len() == *length && field.iter().all(|byte| *byte == number));
            are_in_place.push(memory.contains(&field.as_ptr()));
        }
        are_in_place
    }

    #[test]
    fn a_field_keeps_its_frame_in_memory_only_if_it_is_most_of_it() {
        assert_eq!(are_in_place(&[100_000]), [true]);
        assert_eq!(are_in_place(&[70, 100_000]), [false, true]);
        assert_eq!(are_in_place(&[100_000, 70, 0, 3]), [true, false, false, false]);
        assert_eq!(are_in_place(&[40_000, 40_000]), [false, false]);
    }
}
