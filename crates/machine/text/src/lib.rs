//! Bytes become text here, by one rule for every file and every HTTP body.
//!
//! A byte-order mark names the encoding. Without one, the caller does. Nothing is guessed and nothing is replaced: malformed text is refused
//! with its line. [`pem`] finds certificates and keys in such text.

pub mod pem;

use std::borrow::Cow;
use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

pub use encoding_rs::{Encoding, UTF_8, WINDOWS_1252};

/// Bytes that are not text. Lines count from 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Malformed {
    #[error("line {line}: not {}", encoding.name())]
    Bytes {
        line: usize,
        encoding: &'static Encoding,
        /// Only the last character is malformed, as in a file that is still being written.
        is_at_end: bool,
    },
    /// UTF-16 without its mark would otherwise pass for UTF-8, and UTF-32 for UTF-16.
    #[error("line {line}: a zero byte, as in UTF-16 without a byte-order mark or in UTF-32")]
    Zero { line: usize },
}

/// Why a file cannot be read. The caller adds its path.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("larger than {0} bytes")]
    TooLarge(u64),
    #[error("{0}; save the file as UTF-8")]
    Malformed(Malformed),
}

/// The text without its byte-order mark. Bytes that have none are in the encoding `unmarked`.
pub fn decode<'a>(bytes: &'a [u8], unmarked: &'static Encoding) -> Result<Cow<'a, str>, Malformed> {
    let (text, encoding, is_malformed) = unmarked.decode(bytes);
    let line_after = |before: &str| before.split('\n').count();
    if is_malformed && let Some((before, after)) = text.split_once(char::REPLACEMENT_CHARACTER) {
        Err(Malformed::Bytes { line: line_after(before), encoding, is_at_end: after.is_empty() })
    } else if let Some((before, _)) = text.split_once('\0') {
        Err(Malformed::Zero { line: line_after(before) })
    } else {
        Ok(text)
    }
}

/// The text of a file in UTF-8, or in UTF-16 with a byte-order mark.
pub fn read(path: &Path, bytes_max: u64) -> Result<String, ReadError> {
    let bytes = read_bytes(path, bytes_max)?;
    decode(&bytes, UTF_8).map(Cow::into_owned).map_err(ReadError::Malformed)
}

/// The content of a file. The limit also holds for a pipe or a device, which has no size.
pub fn read_bytes(path: &Path, bytes_max: u64) -> Result<Vec<u8>, ReadError> {
    let mut bytes = Vec::new();
    File::open(path)?.take(bytes_max.saturating_add(1)).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > bytes_max { Err(ReadError::TooLarge(bytes_max)) } else { Ok(bytes) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn utf16(text: &str, order: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(order).collect()
    }

    #[test]
    fn a_mark_overrules_the_callers_encoding_and_is_removed() {
        let marked = "\u{feff}Zürich\r\n\u{1f600}\u{fffd}";
        let saved =
            [marked.into(), utf16(marked, u16::to_le_bytes), utf16(marked, u16::to_be_bytes)];
        for bytes in saved {
            for unmarked in [UTF_8, WINDOWS_1252] {
                assert_eq!(decode(&bytes, unmarked).unwrap(), marked[3..]);
            }
        }
        assert_eq!(decode(b"Z\xfcrich", WINDOWS_1252).unwrap(), "Zürich");
    }

    #[test]
    fn malformed_text_is_refused_with_its_line() {
        let refusal = |bytes: &[u8]| decode(bytes, UTF_8).unwrap_err().to_string();
        assert_eq!(refusal(b"a\r\n\r\nZ\xfcrich\n\xfc"), "line 3: not UTF-8");
        assert_eq!(refusal(b"\xff\xfea\0\n\0\x00\xd8b\0"), "line 2: not UTF-16LE");
        assert!(refusal(&utf16("a\nb", u16::to_le_bytes)).starts_with("line 1: a zero byte"));
        assert!(refusal(b"\xff\xfe\0\0a\0\0\0").contains("UTF-32"));
    }

    #[test]
    fn text_that_is_cut_within_a_character_is_malformed_at_its_end() {
        let marked = "\u{feff}ü\u{1f600}";
        for bytes in [marked.into(), utf16(marked, u16::to_le_bytes)] {
            for error in (0..bytes.len()).filter_map(|cut| decode(&bytes[..cut], UTF_8).err()) {
                assert!(matches!(error, Malformed::Bytes { is_at_end: true, .. }), "{error:?}");
            }
        }
        assert!(matches!(decode(b"\xfc\n", UTF_8), Err(Malformed::Bytes { is_at_end: false, .. })));
    }
}
