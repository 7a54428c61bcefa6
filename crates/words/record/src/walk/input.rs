//! The bytes that a walk passes over: a batch's own, or what comes out of its decoder.

use crate::compression::Decoder;
use crate::error::BatchError;

/// The longest varint.
const NUMBER_BYTES_MAX: usize = 10;

/// Bytes that are read once, front to back. `None` means that they end too early.
pub(super) trait Input {
    /// Lets `take` take one varint off the front.
    fn number<T>(&mut self, take: impl FnOnce(&mut &[u8]) -> Option<T>) -> Option<T>;

    fn skip(&mut self, bytes: usize) -> Option<()>;

    /// Skips all that is left and says how much that was.
    fn skip_rest(&mut self) -> usize;

    /// Bytes passed so far.
    fn position(&self) -> usize;
}

pub(super) struct Plain<'a> {
    rest: &'a [u8],
    size_bytes: usize,
}

/// Holds one chunk at a time.
pub(super) struct Decompressed<'a> {
    decoder: Decoder<'a>,
    /// The decoder's last answer: whether more may follow.
    has_more: Result<bool, BatchError>,
    chunk: Vec<u8>,
    /// The bytes consumed in `chunk`, and the bytes consumed before it.
    at: usize,
    dropped_bytes: usize,
}

// ---- Plain ----

impl<'a> Plain<'a> {
    pub(super) fn new(bytes: &'a [u8]) -> Self {
        Self { rest: bytes, size_bytes: bytes.len() }
    }
}

impl Input for Plain<'_> {
    #[inline(always)]
    fn number<T>(&mut self, take: impl FnOnce(&mut &[u8]) -> Option<T>) -> Option<T> {
        take(&mut self.rest)
    }

    #[inline(always)]
    fn skip(&mut self, bytes: usize) -> Option<()> {
        self.rest = self.rest.get(bytes..)?;
        Some(())
    }

    fn skip_rest(&mut self) -> usize {
        std::mem::take(&mut self.rest).len()
    }

    #[inline(always)]
    fn position(&self) -> usize {
        self.size_bytes - self.rest.len()
    }
}

// ---- Decompressed ----

impl<'a> Decompressed<'a> {
    pub(super) fn new(decoder: Decoder<'a>) -> Self {
        Self { decoder, has_more: Ok(true), chunk: Vec::new(), at: 0, dropped_bytes: 0 }
    }

    /// The decoder's error, if it had one.
    pub(super) fn finish(self) -> Result<(), BatchError> {
        self.has_more.map(drop)
    }

    fn left_bytes(&self) -> usize {
        self.chunk.len() - self.at
    }

    /// Replaces the consumed bytes with the next chunk. Returns false if there is none.
    #[cold]
    fn refill(&mut self) -> bool {
        if self.has_more == Ok(true) {
            self.chunk.drain(..self.at);
            self.dropped_bytes += std::mem::take(&mut self.at);
            self.has_more = self.decoder.append_chunk(&mut self.chunk);
        }
        self.has_more == Ok(true)
    }
}

impl Input for Decompressed<'_> {
    #[inline(always)]
    fn number<T>(&mut self, take: impl FnOnce(&mut &[u8]) -> Option<T>) -> Option<T> {
        while self.left_bytes() < NUMBER_BYTES_MAX && self.refill() {}
        let mut rest = self.chunk.get(self.at..)?;
        let number = take(&mut rest)?;
        self.at = self.chunk.len() - rest.len();
        Some(number)
    }

    #[inline(always)]
    fn skip(&mut self, mut bytes: usize) -> Option<()> {
        while bytes > self.left_bytes() {
            bytes -= self.left_bytes();
            self.at = self.chunk.len();
            self.refill().then_some(())?;
        }
        self.at += bytes;
        Some(())
    }

    fn skip_rest(&mut self) -> usize {
        let start = self.position();
        self.skip(usize::MAX);
        self.position() - start
    }

    #[inline(always)]
    fn position(&self) -> usize {
        self.dropped_bytes + self.at
    }
}
