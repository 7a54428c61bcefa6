//! Lines as editors save them: the byte-order mark and Windows line ends are not part of the records.
//!
//! The first line decides about line ends, so that binary input keeps every byte. Bytes that look like a mistake are sent as they are,
//! with one warning for each kind.

use thalweg_text::{Encoding, UTF_8};

use super::warnings::Warnings;

#[derive(Debug, Default)]
pub(super) struct Text {
    has_crlf: bool,
}

impl Text {
    /// The content of line `number`, counted from 1. `Err` says why the input cannot be read as text.
    pub(super) fn content<'a>(
        &mut self,
        number: u64,
        mut line: &'a [u8],
    ) -> Result<&'a [u8], String> {
        if number == 1 {
            line = without_mark(line)?;
            let is_binary =
                line.iter().any(|byte| byte.is_ascii_control() && !byte.is_ascii_whitespace());
            self.has_crlf = line.ends_with(b"\r") && !is_binary;
        }
        Ok(line.strip_suffix(b"\r").filter(|_| self.has_crlf).unwrap_or(line))
    }
}

/// The start of the input, without its byte-order mark. `Err` says why the input cannot be read as text.
pub(super) fn without_mark(start: &[u8]) -> Result<&[u8], String> {
    match Encoding::for_bom(start) {
        None => Ok(start),
        Some((encoding, mark_bytes)) if encoding == UTF_8 => Ok(&start[mark_bytes..]),
        Some((encoding, _)) => Err(format!(
            "the input is {}: convert it with `iconv -f UTF-16 -t UTF-8`, or send its bytes with --input raw",
            encoding.name()
        )),
    }
}

pub(super) fn warn_if_odd(number: u64, content: &[u8], warnings: &mut Warnings) {
    let oddity = if !content.is_ascii() && str::from_utf8(content).is_err() {
        "is not UTF-8"
    } else if memchr::memchr2(b'\r', 0, content).is_some() {
        "has a carriage return or a zero byte"
    } else if content.trim_ascii_start().is_empty() {
        "is blank"
    } else {
        return;
    };
    warnings.give_with(
        number,
        oddity,
        " and is sent unchanged; if this is intended, use --input raw",
    );
}
