//! A record's key, as people write it.

use std::str::FromStr;

/// Text, or `hex:` and bytes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Key(pub Vec<u8>);

impl FromStr for Key {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let Some(hex) = text.strip_prefix("hex:") else { return Ok(Self(text.into())) };
        let digits: Option<Vec<_>> =
            hex.chars().filter(|it| !it.is_whitespace()).map(|it| it.to_digit(16)).collect();
        let digits = digits.filter(|digits| digits.len().is_multiple_of(2));
        let digits = digits.ok_or("hex: must be followed by pairs of hexadecimal digits")?;
        Ok(Self(digits.chunks(2).map(|pair| (pair[0] * 16 + pair[1]) as u8).collect()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_text_or_hex() {
        assert_eq!(" größe".parse(), Ok(Key(" größe".into())));
        assert_eq!("hex:00 Ff1a".parse(), Ok(Key(vec![0, 0xff, 0x1a])));
        assert!("hex:0".parse::<Key>().is_err() && "hex:+1".parse::<Key>().is_err());
    }
}
