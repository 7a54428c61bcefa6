//! Decompresses a request message. The size that it declares cannot be trusted, so it is measured by decompressing it.

use std::io::{self, Read as _};

use flate2::read::GzDecoder;
use http::HeaderMap;

/// How a call's compressed messages are compressed: those encodings that a service can take.
#[derive(Debug, Clone, Copy)]
pub(super) enum Encoding {
    Gzip,
    Zstd,
}

impl Encoding {
    /// `None`: nothing is compressed, or the service refuses the call.
    pub(super) fn of(headers: &HeaderMap) -> Option<Self> {
        match headers.get("grpc-encoding")?.as_bytes() {
            b"gzip" => Some(Self::Gzip),
            b"zstd" => Some(Self::Zstd),
            _ => None,
        }
    }

    /// Writes at most `bytes_max` of the decompressed message, and returns how many bytes that were.
    pub(super) fn inflate(
        self,
        message: &[u8],
        bytes_max: usize,
        out: &mut impl io::Write,
    ) -> io::Result<usize> {
        let limit = bytes_max as u64;
        let bytes = match self {
            Self::Gzip => io::copy(&mut GzDecoder::new(message).take(limit), out),
            Self::Zstd => io::copy(&mut zstd::Decoder::with_buffer(message)?.take(limit), out),
        };
        Ok(usize::try_from(bytes?).unwrap_or(bytes_max))
    }

    /// The decompressed size, capped at `bytes_max`. A message that cannot be read to its end also counts as `bytes_max`.
    pub(super) fn inflated_bytes(self, message: &[u8], bytes_max: usize) -> usize {
        self.inflate(message, bytes_max, &mut io::sink()).unwrap_or(bytes_max)
    }
}
