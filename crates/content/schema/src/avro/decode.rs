//! Turns Avro's binary encoding into plain JSON.
//!
//! Every value adds to the JSON, so the bound on its size also bounds the time, whatever counts the data claims.

use std::fmt::{Display, Write};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use super::decimal::Decimal;
use super::model::{Id, Kind, Logical, Model, Record};
use super::{Step, located, path};
use crate::json::quote;
use crate::limits::{DEPTH_MAX, decoded_bytes_max};

pub(super) fn decode(model: &Model, data: &[u8]) -> Result<String, String> {
    let out_bytes_max = decoded_bytes_max(data);
    let out = String::with_capacity((64 + 2 * data.len()).min(out_bytes_max));
    let mut decoder =
        Decoder { model, data: Bytes(data), out, out_bytes_max, way_back: Vec::new() };
    let root = &model[model.root];
    let result = if model.is_bare() {
        decoder.data = Bytes(&[]);
        decoder.bytes(data, root.logical).and_then(|()| decoder.check_size())
    } else {
        decoder.any(model.root, 0)
    };
    match (result, decoder.data.0.len()) {
        (Ok(()), 0) => Ok(decoder.out),
        (Ok(()), left) => {
            Err(format!("the value ends after {} of {} bytes", data.len() - left, data.len()))
        }
        (Err(fault), _) => {
            Err(located(&path(root.short_name(), decoder.way_back.into_iter().rev()), &fault))
        }
    }
}

struct Decoder<'a> {
    model: &'a Model,
    data: Bytes<'a>,
    out: String,
    out_bytes_max: usize,
    /// The path to the value that failed. It is filled only while an error is being returned.
    way_back: Vec<Step<'a>>,
}

/// The data that has not been read yet.
struct Bytes<'a>(&'a [u8]);

impl<'a> Decoder<'a> {
    fn any(&mut self, id: Id, depth: usize) -> Result<(), String> {
        let model = self.model;
        let of = match &model[id].kind {
            Kind::Union(branches) => &model[*self.data.choice(branches, "union", "branch")?],
            _ => &model[id],
        };
        match &of.kind {
            Kind::Record(_) | Kind::Array(_) | Kind::Map(_) if depth == DEPTH_MAX => {
                return Err(format!("the data is nested more than {DEPTH_MAX} deep"));
            }
            Kind::Record(record) => self.record(record, depth + 1)?,
            Kind::Array(items) => self.blocks(*items, false, depth + 1)?,
            Kind::Map(values) => self.blocks(*values, true, depth + 1)?,
            kind => self.scalar(kind, of.logical)?,
        }
        self.check_size()
    }

    fn check_size(&self) -> Result<(), String> {
        if self.out.len() > self.out_bytes_max {
            return Err(format!("as JSON, the data has more than {} bytes", self.out_bytes_max));
        }
        Ok(())
    }

    fn record(&mut self, record: &'a Record, depth: usize) -> Result<(), String> {
        self.out.push('{');
        for (position, field) in record.fields.iter().enumerate() {
            if position > 0 {
                self.out.push(',');
            }
            self.out.push_str(&field.key);
            self.any(field.of, depth)
                .inspect_err(|_| self.way_back.push(Step::Field(&field.name)))?;
        }
        self.out.push('}');
        Ok(())
    }

    fn blocks(&mut self, of: Id, is_map: bool, depth: usize) -> Result<(), String> {
        self.out.push(if is_map { '{' } else { '[' });
        let mut index = 0;
        loop {
            let count = self.data.long()?;
            if count == 0 {
                break;
            }
            // A negative count comes with the size of the block, which only serves to skip it.
            if count < 0 {
                self.data.long()?;
            }
            for _ in 0..count.unsigned_abs() {
                if index > 0 {
                    self.out.push(',');
                }
                let mut step = Step::Item(index);
                if is_map {
                    let key = self.data.text()?;
                    self.text(key);
                    self.out.push(':');
                    step = Step::Field(key);
                }
                self.any(of, depth).inspect_err(|_| self.way_back.push(step))?;
                index += 1;
            }
        }
        self.out.push(if is_map { '}' } else { ']' });
        Ok(())
    }

    fn scalar(&mut self, kind: &Kind, logical: Option<Logical>) -> Result<(), String> {
        match kind {
            Kind::Boolean => match self.data.array()? {
                [byte @ (0 | 1)] => self.write(byte == 1),
                [byte] => return Err(format!("{byte} is not a boolean")),
            },
            Kind::Int | Kind::Long => {
                let number =
                    if matches!(kind, Kind::Int) { self.data.int()? } else { self.data.long()? };
                match logical {
                    Some(Logical::Time(clock)) if let Some(text) = clock.show(number) => {
                        self.text(&text)
                    }
                    _ => self.write(number),
                }
            }
            Kind::Float => {
                let number = f32::from_le_bytes(self.data.array()?);
                self.float(number.into(), format_args!("{number:?}"));
            }
            Kind::Double => {
                let number = f64::from_le_bytes(self.data.array()?);
                self.float(number, format_args!("{number:?}"));
            }
            Kind::String => self.data.text().map(|text| self.text(text))?,
            Kind::Bytes => self.data.sized().and_then(|bytes| self.bytes(bytes, logical))?,
            Kind::Fixed(size) => {
                self.data.take(*size).and_then(|bytes| self.bytes(bytes, logical))?
            }
            Kind::Enum(it) => {
                self.data.choice(&it.symbols, "enum", "symbol").map(|it| self.text(it))?
            }
            _ => self.out.push_str("null"),
        }
        Ok(())
    }

    fn float(&mut self, number: f64, digits: impl Display) {
        match number {
            f64::INFINITY => self.text("Infinity"),
            f64::NEG_INFINITY => self.text("-Infinity"),
            _ if number.is_nan() => self.text("NaN"),
            _ => self.write(digits),
        }
    }

    fn bytes(&mut self, bytes: &[u8], logical: Option<Logical>) -> Result<(), String> {
        match logical {
            Some(Logical::Decimal { scale, .. }) => {
                self.write(Decimal::from_bytes(bytes, scale.into())?)
            }
            Some(Logical::BigDecimal) => {
                let mut parts = Bytes(bytes);
                self.write(Decimal::from_bytes(parts.sized()?, parts.int()?)?);
            }
            Some(Logical::Uuid) => {
                self.out.push('"');
                for (position, byte) in bytes.iter().enumerate() {
                    let dash = if matches!(position, 4 | 6 | 8 | 10) { "-" } else { "" };
                    self.write(format_args!("{dash}{byte:02x}"));
                }
                self.out.push('"');
            }
            _ => {
                self.out.push('"');
                STANDARD.encode_string(bytes, &mut self.out);
                self.out.push('"');
            }
        }
        Ok(())
    }

    fn text(&mut self, text: &str) {
        if text.bytes().any(|it| matches!(it, ..0x20 | b'"' | b'\\')) {
            self.out.push_str(&quote(text));
        } else {
            self.out.extend(["\"", text, "\""]);
        }
    }

    fn write(&mut self, value: impl Display) {
        // Writing to a `String` cannot fail.
        let _ = write!(self.out, "{value}");
    }
}

impl<'a> Bytes<'a> {
    fn take(&mut self, count: usize) -> Result<&'a [u8], String> {
        self.0.split_off(..count).ok_or_else(|| "the data ends too soon".to_owned())
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], String> {
        let mut array = [0; N];
        array.copy_from_slice(self.take(N)?);
        Ok(array)
    }

    fn long(&mut self) -> Result<i64, String> {
        let mut zigzag = 0;
        for shift in (0..64).step_by(7) {
            let [byte] = self.array()?;
            zigzag |= u64::from(byte & 0x7f) << shift;
            if byte < if shift == 63 { 2 } else { 0x80 } {
                return Ok((zigzag >> 1) as i64 ^ -((zigzag & 1) as i64));
            }
        }
        Err("a number has more than 64 bits".to_owned())
    }

    fn int(&mut self) -> Result<i64, String> {
        let number = self.long()?;
        i32::try_from(number).map(i64::from).map_err(|_| format!("{number} is not an int"))
    }

    fn sized(&mut self) -> Result<&'a [u8], String> {
        let length = self.long()?;
        self.take(length.try_into().map_err(|_| format!("{length} is not a length"))?)
    }

    fn text(&mut self) -> Result<&'a str, String> {
        str::from_utf8(self.sized()?).map_err(|_| "a string is not UTF-8".to_owned())
    }

    fn choice<'b, T>(&mut self, among: &'b [T], whole: &str, part: &str) -> Result<&'b T, String> {
        let index = self.long()?;
        let chosen = usize::try_from(index).ok().and_then(|index| among.get(index));
        chosen.ok_or_else(|| format!("the {whole} has no {part} {index}"))
    }
}
