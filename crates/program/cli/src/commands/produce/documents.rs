//! JSON values, however they are spread over lines. A list at the top stands for its items.
//!
//! The cutter only follows strings and brackets, so a list may be larger than the memory. A parser checks each value afterwards.

use std::borrow::Cow;
use std::collections::BTreeMap;

use memchr::{memchr2, memchr3};
use serde::de::IgnoredAny;
use serde_json::value::RawValue;

use super::lines::LINE_BYTES_MAX;
use super::outlet::Stopped;

#[derive(Debug, Default)]
pub(super) struct Cutter {
    begun: Vec<u8>,
    /// The line on which `begun` begins.
    line_number: u64,
    newline_count: u64,
    /// Of the input since the last value.
    input_bytes: u64,
    depth: usize,
    strings: Strings,
    list: List,
    /// Between the tokens of `begun`.
    has_blanks: bool,
}

/// One value, which is not checked yet.
pub(super) struct Document<'a> {
    pub(super) line_number: u64,
    pub(super) input_bytes: u64,
    pub(super) bytes: &'a [u8],
    has_blanks: bool,
}

/// What was read last of a list at the top.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
enum List {
    #[default]
    None,
    Bracket,
    Item,
    Comma,
}

#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
enum Strings {
    #[default]
    Outside,
    Inside,
    Escape,
}

impl Cutter {
    pub(super) fn cut(
        &mut self,
        mut chunk: &[u8],
        mut take: impl FnMut(Document<'_>) -> Result<(), Stopped>,
    ) -> Result<(), Stopped> {
        while let Some(byte) = self.next_byte(&mut chunk) {
            // A number or a word ends only with the byte after it.
            if !self.is_open() && (byte.is_ascii_whitespace() || b",]".contains(&byte)) {
                self.end_value(&mut take)?;
            }
            self.input_bytes += 1;
            self.newline_count += u64::from(byte == b'\n');
            if self.begun.is_empty() && !self.begins_value(byte)? {
                continue;
            }
            if self.begun.len() == LINE_BYTES_MAX {
                let reason = format!("a JSON value is longer than {LINE_BYTES_MAX} bytes");
                return Err(Stopped::at(self.line_number, reason));
            }
            self.begun.push(byte);
            match (self.strings.covers(byte), byte) {
                (false, b'{' | b'[') => self.depth += 1,
                (false, b'}' | b']') => self.depth = self.depth.saturating_sub(1),
                (false, byte) => self.has_blanks |= byte.is_ascii_whitespace(),
                (true, _) => {}
            }
            if !self.is_open() && b"}]\"".contains(&byte) {
                self.end_value(&mut take)?;
            }
        }
        Ok(())
    }

    pub(super) fn finish(
        mut self,
        mut take: impl FnMut(Document<'_>) -> Result<(), Stopped>,
    ) -> Result<(), Stopped> {
        // A number at the end of an unfinished list may have lost digits.
        if self.list == List::None || self.is_open() {
            self.end_value(&mut take)?;
        }
        match self.list {
            List::None => Ok(()),
            _ => Err(Stopped::at(self.newline_count + 1, "the input ends inside a JSON list")),
        }
    }

    /// The next byte that may matter. Most bytes are in strings, and are taken at once.
    fn next_byte(&mut self, chunk: &mut &[u8]) -> Option<u8> {
        if self.strings == Strings::Inside {
            let plain = memchr3(b'"', b'\\', b'\n', chunk).unwrap_or(chunk.len());
            let plain = chunk.split_off(..plain.min(LINE_BYTES_MAX - self.begun.len()))?;
            self.begun.extend_from_slice(plain);
            self.input_bytes += plain.len() as u64;
        }
        chunk.split_off_first().copied()
    }

    fn is_open(&self) -> bool {
        self.depth > 0 || self.strings != Strings::Outside
    }

    /// Takes a byte between two values.
    fn begins_value(&mut self, byte: u8) -> Result<bool, Stopped> {
        self.line_number = self.newline_count + 1;
        let bad = |reason| Err(Stopped::at(self.line_number, reason));
        let begins;
        (self.list, begins) = match (self.list, byte) {
            (list, _) if byte.is_ascii_whitespace() => (list, false),
            (List::None, b'[') => (List::Bracket, false),
            (List::Bracket | List::Item, b']') => (List::None, false),
            (List::Item, b',') => (List::Comma, false),
            (List::Item, _) => return bad("not JSON: expected `,` or `]`"),
            (_, b',' | b']') => return bad("not JSON: a comma or a bracket too many"),
            (List::None, _) => (List::None, true),
            (List::Bracket | List::Comma, _) => (List::Item, true),
        };
        Ok(begins)
    }

    fn end_value(
        &mut self,
        take: &mut impl FnMut(Document<'_>) -> Result<(), Stopped>,
    ) -> Result<(), Stopped> {
        if !self.begun.is_empty() {
            let input_bytes = std::mem::take(&mut self.input_bytes);
            let (line_number, has_blanks) =
                (self.line_number, std::mem::take(&mut self.has_blanks));
            take(Document { line_number, input_bytes, bytes: &self.begun, has_blanks })?;
            self.begun.clear();
        }
        Ok(())
    }
}

impl Document<'_> {
    /// The value without the blanks between its tokens. Numbers and the order of fields stay as they are written.
    pub(super) fn compact(&self) -> Result<Cow<'_, [u8]>, Stopped> {
        let text = str::from_utf8(self.bytes)
            .map_err(|_| Stopped::at(self.line_number, "not UTF-8: save the file as UTF-8"))?;
        serde_json::from_str::<IgnoredAny>(text).map_err(|it| self.invalid("not JSON", &it))?;
        if !self.has_blanks {
            return Ok(self.bytes.into());
        }
        let (mut compact, mut rest) = (Vec::with_capacity(text.len()), self.bytes);
        let mut strings = Strings::Outside;
        while let Some(&byte) = rest.split_off_first() {
            if strings.covers(byte) || !byte.is_ascii_whitespace() {
                compact.push(byte);
            }
            if strings == Strings::Inside {
                let plain = memchr2(b'"', b'\\', rest).and_then(|end| rest.split_off(..end));
                compact.extend_from_slice(plain.unwrap_or_default());
            }
        }
        Ok(compact.into())
    }

    /// The parser counts lines from the start of this value, and the message from the start of the input.
    pub(super) fn invalid(&self, what: &str, error: &serde_json::Error) -> Stopped {
        let text = error.to_string();
        let reason = text.rsplit_once(" at line ").map_or(&*text, |it| it.0);
        let line_number = self.line_number + error.line().saturating_sub(1) as u64;
        Stopped::at(line_number, format!("{what}: {reason:.200}"))
    }
}

impl Strings {
    /// Takes the next byte, and returns whether it follows the opening quote of a string.
    fn covers(&mut self, byte: u8) -> bool {
        let next = match (*self, byte) {
            (Self::Outside, b'"') | (Self::Escape, _) => Self::Inside,
            (Self::Inside, b'"') => Self::Outside,
            (Self::Inside, b'\\') => Self::Escape,
            (same, _) => same,
        };
        std::mem::replace(self, next) != Self::Outside
    }
}

/// The key for `--key-field`. A string gives its text, and other JSON stays as it is written.
pub(super) fn key_in(object: &[u8], name: &str) -> Result<Vec<u8>, String> {
    let fields: BTreeMap<String, &RawValue> =
        serde_json::from_slice(object).map_err(|_| "--key-field needs a JSON object")?;
    match fields.get(name).map(|it| it.get()) {
        None => {
            let names = format!("{:?}", Vec::from_iter(fields.keys()));
            Err(format!("the --key-field {name:?} is not among {names:.300}"))
        }
        Some("null" | "\"\"") => Err(format!("the --key-field {name:?} is empty")),
        Some(json) => Ok(serde_json::from_str(json).unwrap_or_else(|_| json.to_owned()).into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn values(text: &str, chunk_bytes: usize) -> Result<String, Stopped> {
        let (mut cutter, mut values) = (Cutter::default(), Vec::new());
        let mut take = |it: Document<'_>| {
            values.push(format!("{}:{}", it.line_number, String::from_utf8_lossy(&it.compact()?)));
            Ok(())
        };
        text.as_bytes().chunks(chunk_bytes).try_for_each(|it| cutter.cut(it, &mut take))?;
        cutter.finish(&mut take)?;
        Ok(values.join(" "))
    }

    #[test]
    fn values_are_the_same_wherever_the_chunks_end() {
        let text = "[1.50, \"] \\\"\\\\\",\r\n [2, {}],null]\n[]{\"b\": 1,\n \"a\": \"}\"}{} 7";
        let expected = r#"1:1.50 1:"] \"\\" 2:[2,{}] 2:null 3:{"b":1,"a":"}"} 4:{} 4:7"#;
        for chunk_bytes in 1..=text.len() {
            assert_eq!(values(text, chunk_bytes).unwrap(), expected);
        }
    }

    #[test]
    fn broken_json_is_refused_with_its_line() {
        for text in ["[1,\n]", "[1\n2]", "[1,\n2", "{}\n,{}", "{\n\"a\":1 2}", "1\n}", "[\n{\"a"] {
            let Err(Stopped::Failed(failure)) = values(text, 3) else { panic!("{text}") };
            assert!(failure.to_string().starts_with("line 2: "), "{text}: {failure}");
        }
    }
}
