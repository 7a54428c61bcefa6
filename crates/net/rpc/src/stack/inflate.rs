//! Measures a compressed request message by decompressing it and discarding the output. The size that it declares cannot be trusted.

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

    /// The decompressed size, capped at `bytes_max`. A message that cannot be read to its end also counts as `bytes_max`.
    pub(super) fn inflated_bytes(self, message: &[u8], bytes_max: usize) -> usize {
        let limit = bytes_max as u64;
        let inflated = match self {
            Self::Gzip => io::copy(&mut GzDecoder::new(message).take(limit), &mut io::sink()),
            Self::Zstd => zstd::Decoder::with_buffer(message)
                .and_then(|decoder| io::copy(&mut decoder.take(limit), &mut io::sink())),
        };
        inflated.ok().and_then(|bytes| usize::try_from(bytes).ok()).unwrap_or(bytes_max)
    }
}
