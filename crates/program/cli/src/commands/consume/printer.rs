//! Standard output, and how many more records it takes.

use std::io::{self, BufWriter, Write as _};

use thalweg_client::Record;
use thalweg_proto::consumer::v1::FoundRecord;

use super::arguments::Consume;
use super::decoder::Decoder;
use super::render::{Renderer, Shown};
use crate::client::Server;

/// Output gathered before it is written.
const BUFFER_BYTES: usize = 1024 * 1024;

pub(super) struct Printer {
    renderer: Renderer,
    out: BufWriter<io::Stdout>,
    /// Records still to be written; `None` sets no bound.
    left: Option<u64>,
    decoder: Option<Decoder>,
}

impl Printer {
    /// Writes the heading, if the format has one. Without a gateway, nothing is decoded.
    pub(super) fn begin(arguments: &Consume, gateway: Option<&Server>) -> io::Result<Self> {
        let (renderer, mut out) =
            (Renderer::new(arguments), BufWriter::with_capacity(BUFFER_BYTES, io::stdout()));
        renderer.begin(&mut out)?;
        out.flush()?;
        let decoder = gateway.filter(|_| arguments.decode).cloned().map(Decoder::new);
        Ok(Self { renderer, out, left: arguments.count, decoder })
    }

    pub(super) fn has_enough(&self) -> bool {
        self.left == Some(0)
    }

    pub(super) fn print(&mut self, at: (&str, i32), record: &Shown<'_>) -> io::Result<()> {
        self.left = self.left.map(|left| left.saturating_sub(1));
        match self.decoder.as_mut().map(|decoder| decoder.hold(at, record)) {
            None => self.renderer.record(&mut self.out, at, record),
            Some(true) => self.flush(),
            Some(false) => Ok(()),
        }
    }

    /// Prints and flushes. Returns the records that were beyond `--count`.
    pub(super) fn print_all<'a>(&mut self, mut records: &'a [Record]) -> io::Result<&'a [Record]> {
        while !self.has_enough()
            && let Some(record) = records.split_off_first()
        {
            let at = (record.partition.topic.as_str(), record.partition.partition.0);
            self.print(at, &record.into())?;
        }
        self.flush().map(|()| records)
    }

    /// Prints the results of a search up to `--count`, and flushes.
    pub(super) fn print_found(&mut self, records: &[FoundRecord]) -> io::Result<()> {
        for found in records {
            if let Some(record) = found.record.as_ref().filter(|_| !self.has_enough()) {
                self.print((&found.topic, found.partition), &record.into())?;
            }
        }
        self.flush()
    }

    pub(super) fn flush(&mut self) -> io::Result<()> {
        if let Some(decoder) = &mut self.decoder {
            decoder.decode(|at, record, decoded| {
                self.renderer.record(&mut self.out, at, &Shown::from(record).with(decoded))
            })?;
        }
        self.out.flush()
    }
}
