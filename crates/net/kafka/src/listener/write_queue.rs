//! Answers on their way out: the pieces of several of them leave in one system call.

use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes};
use tokio::net::TcpStream;

use super::wire::{ByteStream, Wire};
use crate::codec::Segments;

/// Pieces per system call. Linux takes 1024; beyond a few dozen nothing is gained.
const PIECES_MAX: usize = 64;

#[derive(Debug, Default)]
pub(super) struct WriteQueue {
    pieces: VecDeque<Bytes>,
    bytes: usize,
    /// Bytes at the front that a stream has taken but not flushed. They count as unsent until it has.
    unflushed_bytes: usize,
}

impl WriteQueue {
    pub(super) fn push(&mut self, segments: Segments) {
        self.bytes += segments.bytes;
        self.pieces.extend(segments.parts);
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn is_empty(&self) -> bool {
        self.pieces.is_empty()
    }

    /// Ready with the number of bytes written. Poll again if that is not 0 and the queue is not empty.
    pub(super) fn poll_write(
        &mut self,
        wire: &mut Wire,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<usize>> {
        match wire {
            Wire::Plain(socket) => self.poll_write_socket(socket, context),
            Wire::Stream(stream) => self.poll_write_stream(stream.as_mut(), context),
        }
    }

    /// Writes once and flushes.
    fn poll_write_stream(
        &mut self,
        mut stream: Pin<&mut dyn ByteStream>,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<usize>> {
        if self.is_empty() {
            return Poll::Ready(Ok(0));
        }
        if self.unflushed_bytes == 0 {
            let mut slices = [IoSlice::new(&[]); PIECES_MAX];
            let count = self.slices(&mut slices);
            let slices = slices.get(..count).unwrap_or_default();
            self.unflushed_bytes =
                match ready!(stream.as_mut().poll_write_vectored(context, slices))? {
                    0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                    bytes => bytes,
                };
        }
        ready!(stream.poll_flush(context))?;
        let written = std::mem::take(&mut self.unflushed_bytes);
        self.advance(written);
        Poll::Ready(Ok(written))
    }

    /// Writes as much as the socket takes now; ready with the number of bytes when the queue has become empty or the socket full.
    fn poll_write_socket(
        &mut self,
        socket: &TcpStream,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<usize>> {
        let mut written = 0;
        while !self.is_empty() {
            if written > 0 {
                // Report the bytes written so far before waiting for the socket.
                if socket.poll_write_ready(context).is_pending() {
                    return Poll::Ready(Ok(written));
                }
            } else {
                ready!(socket.poll_write_ready(context))?;
            }
            match self.try_write(socket) {
                Ok(0) => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                Ok(bytes) => {
                    written += bytes;
                    self.advance(bytes);
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Err(error) => return Poll::Ready(Err(error)),
            }
        }
        Poll::Ready(Ok(written))
    }

    fn try_write(&self, socket: &TcpStream) -> io::Result<usize> {
        // A heartbeat's response is a single piece, and a plain write costs less than a vectored one.
        if let (Some(piece), 1) = (self.pieces.front(), self.pieces.len()) {
            return socket.try_write(piece);
        }
        let mut slices = [IoSlice::new(&[]); PIECES_MAX];
        let count = self.slices(&mut slices);
        socket.try_write_vectored(slices.get(..count).unwrap_or_default())
    }

    /// Fills `slices` from the front of the queue and says how many.
    fn slices<'a>(&'a self, slices: &mut [IoSlice<'a>]) -> usize {
        for (slice, piece) in slices.iter_mut().zip(&self.pieces) {
            *slice = IoSlice::new(piece);
        }
        self.pieces.len().min(slices.len())
    }

    fn advance(&mut self, mut bytes: usize) {
        self.bytes -= bytes;
        while bytes > 0 {
            let Some(first) = self.pieces.front_mut() else {
                return;
            };
            if bytes < first.len() {
                first.advance(bytes);
                return;
            }
            bytes -= first.len();
            self.pieces.pop_front();
        }
    }
}
