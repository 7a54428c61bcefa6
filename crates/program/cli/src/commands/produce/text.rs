//! Lines as editors save them: the byte-order mark and Windows line ends are not part of the records.
//!
//! The first line decides about line ends, so that binary input keeps every byte. Bytes that look like a mistake are sent as they are,
//! with one warning for each kind.

use thalweg_settings::text::{UTF8_MARK, Wide};

#[derive(Debug, Default)]
pub(super) struct Text {
    has_crlf: bool,
    warned_of: Vec<&'static str>,
}

impl Text {
    /// The content of line `number`, counted from 1. `Err` says why the input cannot be read as text.
    pub(super) fn content<'a>(
        &mut self,
        number: u64,
        mut line: &'a [u8],
    ) -> Result<&'a [u8], String> {
        if number == 1 {
            if let Some(wide) = Wide::of(line) {
                return Err(format!(
                    "the input is {wide}: convert it with `iconv -f {wide} -t UTF-8`, or send its bytes with --input raw"
                ));
            }
            line = line.strip_prefix(UTF8_MARK).unwrap_or(line);
            let is_binary =
                line.iter().any(|byte| byte.is_ascii_control() && !byte.is_ascii_whitespace());
            self.has_crlf = line.ends_with(b"\r") && !is_binary;
        }
        Ok(line.strip_suffix(b"\r").filter(|_| self.has_crlf).unwrap_or(line))
    }

    pub(super) fn warn_if_odd(&mut self, number: u64, content: &[u8]) {
        let oddity = if !content.is_ascii() && str::from_utf8(content).is_err() {
            "is not UTF-8"
        } else if memchr::memchr2(b'\r', 0, content).is_some() {
            "has a carriage return or a zero byte"
        } else if content.trim_ascii_start().is_empty() {
            "is blank"
        } else {
            return;
        };
        if !self.warned_of.contains(&oddity) {
            eprintln!(
                "thalweg: line {number} {oddity} and is sent unchanged; if this is intended, use \
                 --input raw"
            );
            self.warned_of.push(oddity);
        }
    }
}
