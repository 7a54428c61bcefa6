//! Text files as people save them: with a byte-order mark, in UTF-16, in a legacy code page.

use std::fmt;
use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

pub const UTF8_MARK: &[u8] = b"\xef\xbb\xbf";

/// Bytes looked at to recognise UTF-16 that has no mark.
const SAMPLE_BYTES: usize = 32;

/// An encoding that takes several bytes for ASCII characters.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Wide {
    Utf16Le,
    Utf16Be,
    Utf32,
}

#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("larger than {0} bytes")]
    TooLarge(u64),
    #[error("cannot decode {0}: save the file as UTF-8")]
    Wide(Wide),
    /// `lossy` is the text with U+FFFD in place of every byte that is not UTF-8.
    #[error("not UTF-8, line {line}: save the file as UTF-8")]
    NotUtf8 { line: usize, lossy: String },
}

/// The text of a file in UTF-8 or UTF-16, without its byte-order mark.
///
/// # Errors
/// Any other encoding: a code page cannot be told from another.
pub fn read(path: &Path, bytes_max: u64) -> Result<String, ReadError> {
    let mut bytes = Vec::new();
    File::open(path)?.take(bytes_max.saturating_add(1)).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > bytes_max {
        return Err(ReadError::TooLarge(bytes_max));
    }
    let text = match Wide::of(&bytes) {
        Some(wide) => wide.decode(&bytes).ok_or(ReadError::Wide(wide))?,
        None => String::from_utf8(bytes).map_err(|error| {
            let valid = error.as_bytes().iter().take(error.utf8_error().valid_up_to());
            let line = 1 + valid.filter(|byte| **byte == b'\n').count();
            ReadError::NotUtf8 {
                line,
                lossy: String::from_utf8_lossy(error.as_bytes()).into_owned(),
            }
        })?,
    };
    Ok(text.trim_start_matches('\u{feff}').to_owned())
}

impl Wide {
    /// By the first bytes of a text: its mark, or else a zero beside each character.
    pub fn of(start: &[u8]) -> Option<Self> {
        let (pairs, _) = start[..start.len().min(SAMPLE_BYTES)].as_chunks::<2>();
        let is_text = |byte: u8| !byte.is_ascii_control() || byte.is_ascii_whitespace();
        match start {
            [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] => Some(Self::Utf32),
            [0xff, 0xfe, ..] => Some(Self::Utf16Le),
            [0xfe, 0xff, ..] => Some(Self::Utf16Be),
            _ if pairs.len() < 2 => None,
            _ if pairs.iter().all(|&[low, high]| high == 0 && is_text(low)) => Some(Self::Utf16Le),
            _ if pairs.iter().all(|&[high, low]| high == 0 && is_text(low)) => Some(Self::Utf16Be),
            _ => None,
        }
    }

    /// `None` if `bytes` are malformed, or in UTF-32.
    pub fn decode(self, bytes: &[u8]) -> Option<String> {
        let unit = match self {
            Self::Utf16Le => u16::from_le_bytes,
            Self::Utf16Be => u16::from_be_bytes,
            Self::Utf32 => return None,
        };
        let (pairs, []) = bytes.as_chunks::<2>() else { return None };
        char::decode_utf16(pairs.iter().copied().map(unit)).map(Result::ok).collect()
    }
}

/// As `iconv` names it.
impl fmt::Display for Wide {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Utf16Le => "UTF-16LE",
            Self::Utf16Be => "UTF-16BE",
            Self::Utf32 => "UTF-32",
        })
    }
}
