//! The format string of `consume`. Its letters are those of kcat, and of rpk where the two agree or only rpk has one.

use std::str::FromStr;

use crate::arguments::values::Delimiter;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Format(pub(crate) Vec<Piece>);

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Piece {
    Bytes(Vec<u8>),
    Topic,
    Partition,
    Offset,
    Timestamp,
    Key,
    KeyLength,
    Value,
    ValueLength,
    Headers,
}

impl FromStr for Format {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let plain = |text: &str| match text {
            "" => Ok(None),
            text => text.parse().map(|Delimiter(bytes)| Some(Piece::Bytes(bytes))),
        };
        let (mut pieces, mut rest) = (Vec::new(), text);
        while let Some((before, after)) = rest.split_once('%') {
            pieces.extend(plain(before)?);
            let mut characters = after.chars();
            pieces.push(match characters.next() {
                Some('t') => Piece::Topic,
                Some('p') => Piece::Partition,
                Some('o') => Piece::Offset,
                Some('T' | 'd') => Piece::Timestamp,
                Some('k') => Piece::Key,
                Some('K') => Piece::KeyLength,
                Some('s' | 'v') => Piece::Value,
                Some('S' | 'V') => Piece::ValueLength,
                Some('h') => Piece::Headers,
                Some('%') => Piece::Bytes(b"%".to_vec()),
                _ => return Err("after %, expected one of: t p o T k K s S h %".to_owned()),
            });
            rest = characters.as_str();
        }
        pieces.extend(plain(rest)?);
        Ok(Self(pieces))
    }
}
