//! A record's key, as people write it.

use std::str::FromStr;

/// Text, or `hex:` and bytes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Key {
    pub bytes: Vec<u8>,
    /// Text also stands for a key that is shown as this text, such as an integer.
    pub is_text: bool,
}

impl FromStr for Key {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let Some(digits) = text.strip_prefix("hex:") else {
            return Ok(Self { bytes: text.into(), is_text: true });
        };
        let bytes = hex::decode(digits.replace(char::is_whitespace, ""))
            .map_err(|_| "hex: must be followed by pairs of hexadecimal digits")?;
        Ok(Self { bytes, is_text: false })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_text_or_hex() {
        assert_eq!(" größe".parse(), Ok(Key { bytes: " größe".into(), is_text: true }));
        assert_eq!("hex:00 Ff1a".parse(), Ok(Key { bytes: vec![0, 0xff, 0x1a], is_text: false }));
        assert!("hex:0".parse::<Key>().is_err() && "hex:+1".parse::<Key>().is_err());
    }
}
