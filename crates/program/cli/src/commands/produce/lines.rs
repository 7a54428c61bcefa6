//! The input, cut into lines or JSON values.
//!
//! One thread reads, another cuts and sends, so that neither waits for the other. When the input pauses, the deliveries
//! so far are handed over: a person typing sees a failure at once.

use std::fs::File;
use std::io::{self, IsTerminal as _, Read};
use std::path::Path;
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::thread;
use std::time::Duration;

use super::arguments::InputFormat;
use super::documents::Cutter;
use super::outlet::Stopped;
use super::records::Records;
use super::text;
use crate::client::Failure;

/// Bytes read at a time.
const CHUNK_BYTES: usize = 1024 * 1024;

/// Chunks read ahead of the lines.
const CHUNKS_AHEAD_MAX: usize = 4;

/// How long the input may pause before open batches are sent as they are.
pub(super) const LINGER: Duration = Duration::from_millis(5);

/// Longest line; no server accepts a larger record, and a file without newlines must not fill the memory.
pub(super) const LINE_BYTES_MAX: usize = 32 * 1024 * 1024;

/// Standard input or a file.
pub(super) struct Input {
    reader: Box<dyn Read + Send>,
    /// `None` when it cannot be known in advance.
    pub(super) size_bytes: Option<u64>,
    /// It is a terminal.
    pub(super) is_typed: bool,
}

/// A buffer, and how much of it one `read` has filled. It keeps its length, or each line from a pipe would cost a mebibyte of zeros.
type Chunk = io::Result<(Vec<u8>, usize)>;

impl Input {
    pub(super) fn none() -> Self {
        Self { reader: Box::new(io::empty()), size_bytes: Some(0), is_typed: false }
    }

    pub(super) fn open(file: Option<&Path>) -> Result<Self, Failure> {
        let Some(path) = file else {
            return Ok(Self {
                reader: Box::new(io::stdin()),
                size_bytes: None,
                is_typed: io::stdin().is_terminal(),
            });
        };
        let named = |source| Failure::File { path: path.display().to_string(), source };
        let file = File::open(path).map_err(named)?;
        let metadata = file.metadata().map_err(named)?;
        let size_bytes = metadata.is_file().then_some(metadata.len());
        Ok(Self { is_typed: file.is_terminal(), reader: Box::new(file), size_bytes })
    }
}

/// Sends every line of the input. Ends early, without an error of its own, when a delivery has failed.
pub(super) fn read_all(input: Input, mut records: Records<'_>) -> Result<(), Failure> {
    let (chunks, incoming) = sync_channel(CHUNKS_AHEAD_MAX);
    let (used, spare) = sync_channel(CHUNKS_AHEAD_MAX + 2);
    thread::Builder::new()
        .name("reader".to_owned())
        .spawn(move || read_chunks(input.reader, &chunks, &spare))?;

    let sent = send_chunks(&incoming, &used, &mut records);
    // The lines before a bad one are sent all the same.
    let flushed = records.flush();
    match sent.and(flushed) {
        Ok(()) | Err(Stopped::NobodyListens) => Ok(()),
        Err(Stopped::BadLine(reason)) => {
            Err(Failure::Records(format!("line {}: {reason}", records.line_number())))
        }
        Err(Stopped::Failed(failure)) => Err(failure),
    }
}

fn send_chunks(
    incoming: &Receiver<Chunk>,
    used: &SyncSender<Vec<u8>>,
    records: &mut Records<'_>,
) -> Result<(), Stopped> {
    use InputFormat::{Csv, Documents, Json, Kcat, Raw, Rpk, Text, Whole};
    let (mut splitter, mut cutter, mut is_first) = (Splitter::default(), Cutter::default(), true);
    while let Some(chunk) = next_chunk(incoming, records)? {
        let (buffer, length) = chunk.map_err(|error| Stopped::Failed(error.into()))?;
        let chunk = &buffer[..length];
        match records.format {
            Whole => splitter.gather(chunk)?,
            Text | Raw | Json | Csv => splitter.split(chunk, |line| records.push(line, true))?,
            Documents | Kcat | Rpk => {
                let json = if is_first { text::without_mark(chunk) } else { Ok(chunk) };
                cutter.cut(json.map_err(Stopped::BadLine)?, |it| records.push_document(&it))?;
            }
        }
        is_first = false;
        // No room means that enough spare buffers are around.
        let _ = used.try_send(buffer);
    }
    match records.format {
        Whole => records.push(&splitter.begun, false)?,
        Text | Raw | Json | Csv => splitter.finish(|line| records.push(line, false))?,
        Documents | Kcat | Rpk => cutter.finish(|it| records.push_document(&it))?,
    }
    records.finish()
}

/// The next chunk; flushes when none comes for a while. `None` at the end of the input.
fn next_chunk(
    incoming: &Receiver<Chunk>,
    records: &mut Records<'_>,
) -> Result<Option<Chunk>, Stopped> {
    match incoming.recv_timeout(LINGER) {
        Ok(chunk) => Ok(Some(chunk)),
        Err(RecvTimeoutError::Disconnected) => Ok(None),
        Err(RecvTimeoutError::Timeout) => records.flush().map(|()| incoming.recv().ok()),
    }
}

/// Reads until the end, an error, or until nobody wants more. Buffers come back through `spare`, so that their pages stay mapped.
fn read_chunks(
    mut reader: Box<dyn Read + Send>,
    chunks: &SyncSender<Chunk>,
    spare: &Receiver<Vec<u8>>,
) {
    loop {
        let mut buffer = spare.try_recv().unwrap_or_else(|_| vec![0; CHUNK_BYTES]);
        let outcome = match reader.read(&mut buffer) {
            Ok(0) => return,
            Ok(length) => Ok((buffer, length)),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            Err(error) => Err(error),
        };
        let failed = outcome.is_err();
        if chunks.send(outcome).is_err() || failed {
            return;
        }
    }
}

/// Cuts a flow of chunks at newlines. A line that crosses chunks is gathered; all others are slices of their chunk.
#[derive(Debug, Default)]
struct Splitter {
    begun: Vec<u8>,
}

impl Splitter {
    fn split(
        &mut self,
        chunk: &[u8],
        mut take: impl FnMut(&[u8]) -> Result<(), Stopped>,
    ) -> Result<(), Stopped> {
        let mut rest = chunk;
        while let Some(end) = memchr::memchr(b'\n', rest) {
            let (line, behind) = rest.split_at(end);
            if self.begun.is_empty() {
                take(line)?;
            } else {
                self.gather(line)?;
                take(&self.begun)?;
                self.begun.clear();
            }
            rest = behind.get(1..).unwrap_or_default();
        }
        self.gather(rest)
    }

    /// A last line without newline is a line too.
    fn finish(self, take: impl FnOnce(&[u8]) -> Result<(), Stopped>) -> Result<(), Stopped> {
        if self.begun.is_empty() { Ok(()) } else { take(&self.begun) }
    }

    fn gather(&mut self, part: &[u8]) -> Result<(), Stopped> {
        if self.begun.len() + part.len() > LINE_BYTES_MAX {
            return Err(Stopped::BadLine(format!("longer than {LINE_BYTES_MAX} bytes")));
        }
        self.begun.extend_from_slice(part);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(chunks: &[&[u8]]) -> Vec<Vec<u8>> {
        let mut lines = Vec::new();
        let mut splitter = Splitter::default();
        for chunk in chunks {
            splitter
                .split(chunk, |line| {
                    lines.push(line.to_vec());
                    Ok(())
                })
                .unwrap();
        }
        splitter
            .finish(|line| {
                lines.push(line.to_vec());
                Ok(())
            })
            .unwrap();
        lines
    }

    #[test]
    fn lines_are_the_same_wherever_the_chunks_end() {
        let text = b"one\n\ntwo\r\n\xff\x00\nlast";
        let expected: Vec<Vec<u8>> =
            text.split(|byte| *byte == b'\n').map(<[u8]>::to_vec).collect();
        assert_eq!(lines(&[text]), expected);
        for cut in 0..=text.len() {
            let (a, b) = text.split_at(cut);
            assert_eq!(lines(&[a, b]), expected, "cut at {cut}");
        }
        let single: Vec<&[u8]> = text.chunks(1).collect();
        assert_eq!(lines(&single), expected);
    }

    #[test]
    fn a_newline_at_the_end_begins_no_further_line() {
        assert_eq!(lines(&[b"a\n"]), [b"a".to_vec()]);
        assert_eq!(lines(&[b"\n"]), [b"".to_vec()]);
        assert!(lines(&[b""]).is_empty());
    }

    #[test]
    fn a_line_beyond_the_limit_is_refused_before_it_fills_the_memory() {
        let chunk = vec![b'x'; CHUNK_BYTES];
        let mut splitter = Splitter::default();
        let refused = (0..=LINE_BYTES_MAX / CHUNK_BYTES)
            .find_map(|_| splitter.split(&chunk, |_| Ok(())).err());
        assert!(matches!(refused, Some(Stopped::BadLine(_))));
    }
}
