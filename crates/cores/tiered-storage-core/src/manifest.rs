//! A `.manifest`: the list of a remote log's objects, inside the [envelope](crate::format).
//!
//! ```text
//!  magic "TWMF" | ... | end 8 | end epoch 4 | clean end 8 | first kept tombstone's offset 8, or -1 | its delete horizon 8 |
//!    pages 4   | entry 80 x pages | the oldest entry 80, if there are pages |
//!    entries 4 | entry 80 x entries |
//!    snapshot of the producers at the end, or nothing | CRC-32C
//! ```
//!
//! The pages, followed by the entries, cover all offsets up to the end without a gap. A page may have any number of entries, and names need
//! not ascend, which allows entries to be replaced by rewritten ones. An element of either list is called a *line*.

use bytes::{BufMut, Bytes};
use thalweg_log_core::ProducerStates;
use thalweg_log_core::compaction::Tombstone;
use thalweg_types::{LeaderEpoch, Offset, RemoteLog, Timestamp};

use crate::entry::{Entry, require_dense};
use crate::format::{Address, FormatError, Reader, put_list, require, seal};
use crate::page::Page;
use crate::retention::Expiry;

const MAGIC: [u8; 4] = *b"TWMF";

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Manifest {
    pub end: Offset,
    /// The leader epoch of the last batch.
    pub end_epoch: LeaderEpoch,
    /// Below this offset there is at most one record of each key.
    pub clean_end: Offset,
    /// The first tombstone or marker below the clean end.
    pub tombstone: Option<Tombstone>,
    pub pages: Vec<Entry>,
    /// The first unexpired entry of the first page. It lets retention see that nothing is due without reading that page.
    pub oldest_paged: Option<Entry>,
    /// The newest objects.
    pub entries: Vec<Entry>,
    /// The producers' states. They stay encoded, because most users of a manifest do not need them.
    pub snapshot: Bytes,
}

impl Manifest {
    /// Before the first upload.
    pub const EMPTY: Self = Self {
        end: Offset::ZERO,
        end_epoch: LeaderEpoch::NONE,
        clean_end: Offset::ZERO,
        tombstone: None,
        pages: Vec::new(),
        oldest_paged: None,
        entries: Vec::new(),
        snapshot: Bytes::new(),
    };

    pub fn encode(&self, address: Address) -> Bytes {
        seal(MAGIC, address, |bytes| {
            bytes.put_i64(self.end.0);
            bytes.put_i32(self.end_epoch.0);
            bytes.put_i64(self.clean_end.0);
            bytes.put_i64(self.tombstone.map_or(Offset::NONE, |it| it.offset).0);
            bytes.put_i64(self.tombstone.map_or(Timestamp::NONE, |it| it.horizon).0);
            put_list(bytes, &self.pages, Entry::put);
            self.oldest_paged.iter().for_each(|oldest| oldest.put(bytes));
            put_list(bytes, &self.entries, Entry::put);
            bytes.put_slice(&self.snapshot);
        })
    }

    pub fn decode(address: Address, bytes: &[u8]) -> Result<Self, FormatError> {
        let mut reader = Reader::open(MAGIC, address, bytes)?;
        let (end, end_epoch) = (Offset(reader.i64()?), LeaderEpoch(reader.i32()?));
        let clean_end = Offset(reader.i64()?);
        let (offset, horizon) = (Offset(reader.i64()?), Timestamp(reader.i64()?));
        let tombstone = (offset != Offset::NONE).then_some(Tombstone { offset, horizon });
        let pages = reader.list(Entry::read)?;
        let oldest_paged = pages.first().map(|_| Entry::read(&mut reader)).transpose()?;
        let entries = reader.list(Entry::read)?;
        let snapshot = Bytes::copy_from_slice(reader.rest());
        let manifest =
            Self { end, end_epoch, clean_end, tombstone, pages, oldest_paged, entries, snapshot };
        require_dense(manifest.lines())?;
        let is_reached = manifest.lines().next_back().is_none_or(|last| last.end == end);
        require(is_reached, "its entries do not reach its end")?;
        let is_first = manifest.oldest().is_none_or(|oldest| oldest.start == manifest.start());
        require(is_first, "its oldest entry is not the first")?;
        Ok(manifest)
    }

    /// Whether this is the manifest that the fact describes.
    pub fn check(&self, remote_log: &RemoteLog) -> Result<(), FormatError> {
        let is_same = (self.end, self.end_epoch) == (remote_log.end, remote_log.end_epoch)
            && self.bytes() == remote_log.bytes
            && self.start() <= remote_log.start
            && self.clean_end <= remote_log.cleaned_end;
        require(is_same, "it differs from the remote log in the metadata")
    }

    /// The producers at the end.
    pub fn producers(&self) -> Result<ProducerStates, FormatError> {
        if self.snapshot.is_empty() {
            return Ok(ProducerStates::default());
        }
        match ProducerStates::restore(&self.snapshot) {
            Ok((producers, end)) if end == self.end => Ok(producers),
            _ => Err(FormatError::Invalid("its snapshot of the producers is corrupt")),
        }
    }

    /// Where the first batch begins. The remote log's start may be higher.
    pub fn start(&self) -> Offset {
        self.lines().next().map_or(self.end, |first| first.start)
    }

    pub fn bytes(&self) -> u64 {
        self.lines().fold(0, |sum, line| sum.saturating_add(line.bytes))
    }

    pub fn oldest(&self) -> Option<&Entry> {
        self.oldest_paged.as_ref().or_else(|| self.entries.first())
    }

    pub fn memory_bytes(&self) -> usize {
        (self.pages.len() + self.entries.len()) * size_of::<Entry>() + self.snapshot.len()
    }

    /// Moves the oldest `count` entries into a page that will lie at `address`, and returns that page's bytes.
    pub fn turn_page(&mut self, address: Address, count: usize) -> Bytes {
        let page = Page { entries: self.entries.drain(..count.min(self.entries.len())).collect() };
        let bytes = page.encode(address);
        let page_bytes = u32::try_from(bytes.len()).expect("a page is small");
        self.oldest_paged = self.oldest_paged.or_else(|| page.entries.first().copied());
        self.pages.extend(Entry::of_page(address.object, page_bytes, &page.entries));
        bytes
    }

    /// Puts a page of `entries`, which will lie at `address`, in the place of the one with the same offsets. Returns the page's bytes.
    pub fn replace_page(&mut self, address: Address, entries: Vec<Entry>) -> Bytes {
        let page = Page { entries };
        let bytes = page.encode(address);
        let page_bytes = u32::try_from(bytes.len()).expect("a page is small");
        if let Some(line) = Entry::of_page(address.object, page_bytes, &page.entries) {
            if self.start() == line.start {
                self.oldest_paged = page.entries.first().copied();
            }
            line.replace_in(&mut self.pages);
        }
        bytes
    }

    /// Drops the expired lines at the front, as far as that is possible without reading a page. Returns the line of the page to read next.
    pub fn expire(&mut self, expiry: &mut Expiry) -> Option<Entry> {
        self.pages.drain(..expiry.pass_deleted(&self.pages));
        if self.pages.is_empty() {
            self.oldest_paged = None;
            self.entries.drain(..expiry.pass(&self.entries));
        }
        self.pages.first().copied()
    }

    /// Continues with the `entries` of the page that [`expire`](Self::expire) returned. Returns whether all of them have expired, in which
    /// case `expire` must be called again.
    pub fn expire_page(&mut self, entries: &[Entry], expiry: &mut Expiry) -> bool {
        let left = &entries[expiry.pass(entries)..];
        self.oldest_paged = left.first().copied();
        let line =
            self.pages.first().and_then(|it| Entry::of_page(it.object, it.index_bytes, left));
        self.pages.splice(..self.pages.len().min(1), line);
        left.is_empty()
    }

    /// The pages and then the entries.
    pub fn lines(&self) -> impl DoubleEndedIterator<Item = &Entry> + Clone {
        self.pages.iter().chain(&self.entries)
    }
}
