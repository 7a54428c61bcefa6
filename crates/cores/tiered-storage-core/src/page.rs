//! A `.page`: older entries of a manifest, inside the [envelope](crate::format).
//!
//! ```text
//!  magic "TWPG" | ... | entries 4 | entry 80 x entries | CRC-32C
//! ```
//!
//! Retention does not rewrite a page. Instead, the page's line in the manifest says at which offset its unexpired entries begin.

use bytes::Bytes;

use crate::entry::{Entry, require_dense};
use crate::format::{Address, FormatError, Reader, put_list, seal};

const MAGIC: [u8; 4] = *b"TWPG";

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Page {
    pub entries: Vec<Entry>,
}

impl Page {
    pub fn encode(&self, address: Address) -> Bytes {
        seal(MAGIC, address, |bytes| put_list(bytes, &self.entries, Entry::put))
    }

    pub fn decode(address: Address, bytes: &[u8]) -> Result<Self, FormatError> {
        let mut reader = Reader::open(MAGIC, address, bytes)?;
        let entries = reader.list(Entry::read)?;
        reader.end()?;
        require_dense(entries.iter())?;
        Ok(Self { entries })
    }

    /// The entries that `line` stands for: at least one.
    pub fn entries_of(&self, line: &Entry) -> Result<&[Entry], FormatError> {
        let entries = &self.entries[self.entries.partition_point(|it| it.start < line.start)..];
        if Entry::of_page(line.object, line.index_bytes, entries) == Some(*line) {
            Ok(entries)
        } else {
            Err(FormatError::Invalid("it differs from its line in the manifest"))
        }
    }
}
