//! JSON as CEL values.
//!
//! `serde_json` does not serve here. It may round a fraction to the neighbour of the number that an expression's constant has. It also refuses
//! a whole record for what common writers put into one member: `NaN`, `Infinity`, `1e999`, or half of a surrogate pair.

use std::borrow::Cow;
use std::collections::HashMap;

use cel::common::types::{
    CelBool, CelDouble, CelInt, CelList, CelMap, CelMapKey, CelNull, CelString, CelUInt,
};
use memchr::memchr2;

use super::Undecided;
use super::values::{Built, VALUES_MAX, Wanted};
use crate::escapes::unescaped;

/// The reader recurses.
const DEPTH_MAX: u32 = 128;

struct Reader<'a> {
    text: &'a str,
    at: usize,
    value_count: usize,
}

/// The wanted parts of `text`. `None` unless it is one JSON value. Of the other parts, only the quotes and brackets are looked at.
pub(super) fn read(text: &str, wanted: &Wanted) -> Result<Option<Built<'static>>, Undecided> {
    let mut reader = Reader { text, at: 0, value_count: 0 };
    let built = reader.value(wanted, DEPTH_MAX);
    if reader.value_count > VALUES_MAX {
        Err(Undecided::OverBudget)
    } else {
        Ok(built.filter(|_| reader.peek().is_none()))
    }
}

impl<'a> Reader<'a> {
    fn value(&mut self, wanted: &Wanted, levels: u32) -> Option<Built<'static>> {
        self.value_count += 1;
        let levels = levels.checked_sub(1).filter(|_| self.value_count <= VALUES_MAX)?;
        match self.peek()? {
            b'"' => Some(Box::new(CelString::from(self.string()?.into_owned()))),
            b'[' => {
                let mut list = Vec::new();
                self.each(b']', |reader| reader.value(wanted, levels).map(|item| list.push(item)))?;
                Some(Box::new(CelList::from(list)))
            }
            b'{' => {
                let mut map = HashMap::new();
                self.each(b'}', |reader| {
                    let name = reader.string()?;
                    reader.take(b':')?;
                    let Some(wanted) = wanted.member(name.as_bytes()) else { return reader.skip() };
                    map.insert(CelMapKey::from(name.into_owned()), reader.value(wanted, levels)?);
                    Some(())
                })?;
                Some(Box::new(CelMap::from(map)))
            }
            _ => scalar(self.word()?),
        }
    }

    /// Reads the items between the bracket that comes next and `close`.
    fn each(&mut self, close: u8, mut item: impl FnMut(&mut Self) -> Option<()>) -> Option<()> {
        self.at += 1;
        if self.peek()? != close {
            item(self)?;
            while self.take(b',').is_some() {
                item(self)?;
            }
        }
        self.take(close)
    }

    fn skip(&mut self) -> Option<()> {
        let mut depth = 0_usize;
        loop {
            match self.peek()? {
                b'"' => _ = self.quoted()?,
                b'{' | b'[' => (depth, self.at) = (depth + 1, self.at + 1),
                b'}' | b']' => (depth, self.at) = (depth.checked_sub(1)?, self.at + 1),
                _ if depth > 0 => self.at += 1,
                _ => _ = self.word()?,
            }
            if depth == 0 {
                return Some(());
            }
        }
    }

    fn string(&mut self) -> Option<Cow<'a, str>> {
        match self.quoted()? {
            (text, false) => Some(text.into()),
            (text, true) => String::from_utf8(unescaped(text.as_bytes())).ok().map(Cow::Owned),
        }
    }

    /// What stands between two quotes, and whether it has an escape.
    fn quoted(&mut self) -> Option<(&'a str, bool)> {
        self.take(b'"')?;
        let (bytes, start, mut has_escape) = (self.text.as_bytes(), self.at, false);
        loop {
            let end = self.at + memchr2(b'"', b'\\', bytes.get(self.at..)?)?;
            if bytes[end] == b'"' {
                self.at = end + 1;
                return Some((self.text.get(start..end)?, has_escape));
            }
            (self.at, has_escape) = (end + 2, true);
        }
    }

    fn word(&mut self) -> Option<&'a str> {
        let rest = self.text.get(self.at..)?;
        let is_inside =
            |byte: &u8| byte.is_ascii_alphanumeric() || matches!(byte, b'+' | b'-' | b'.');
        let length = rest.bytes().take_while(is_inside).count();
        self.at += length;
        (length > 0).then(|| &rest[..length])
    }

    fn take(&mut self, byte: u8) -> Option<()> {
        (self.peek()? == byte).then(|| self.at += 1)
    }

    /// The next byte that is not white space.
    fn peek(&mut self) -> Option<u8> {
        loop {
            match *self.text.as_bytes().get(self.at)? {
                b' ' | b'\t' | b'\n' | b'\r' => self.at += 1,
                byte => return Some(byte),
            }
        }
    }
}

fn scalar(word: &str) -> Option<Built<'static>> {
    // Rust reads more than JSON has, and a line of text such as `[007]` or `[inf]` must stay text.
    let is_number = match word.strip_prefix('-').unwrap_or(word).as_bytes() {
        [b'0', b'0'..=b'9', ..] | [.., b'.'] => false,
        [b'0'..=b'9', ..] | b"NaN" | b"Infinity" => true,
        _ => false,
    };
    Some(match (word, word.parse::<i64>()) {
        ("null", _) => Box::new(CelNull),
        ("true" | "false", _) => Box::new(CelBool::from(word == "true")),
        _ if !is_number => return None,
        (_, Ok(number)) => Box::new(CelInt::from(number)),
        _ => match word.parse::<u64>() {
            Ok(number) => Box::new(CelUInt::from(number)),
            Err(_) => Box::new(CelDouble::from(word.parse::<f64>().ok()?)),
        },
    })
}
