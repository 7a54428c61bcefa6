//! Exact decimal numbers, as text and as the two's complement of their digits.

use std::fmt::{self, Write};

/// The largest precision that PostgreSQL lets a column declare. Converting takes quadratic time, so it needs a bound.
const DIGITS_MAX: usize = 1000;
/// Enough for that many digits and a sign.
const BYTES_MAX: usize = 416;

/// `digits` × 10<sup>-`scale`</sup>.
pub(super) struct Decimal {
    is_negative: bool,
    /// Without leading zeros, so zero has none.
    digits: String,
    pub scale: i64,
}

impl Decimal {
    /// Takes the numbers of JSON.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let (number, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let unsigned = number.strip_prefix('-').unwrap_or(number);
        let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
        let digits = [whole, fraction].concat();
        if whole.is_empty() || !digits.bytes().all(|it| it.is_ascii_digit()) {
            return None;
        }
        Some(Self {
            is_negative: number.starts_with('-'),
            digits: digits.trim_start_matches('0').to_owned(),
            scale: fraction.len() as i64 - i64::from(exponent.parse::<i32>().ok()?),
        })
    }

    pub(super) fn from_bytes(mut bytes: &[u8], scale: i64) -> Result<Self, String> {
        let is_negative = bytes.first().is_some_and(|it| *it >= 0x80);
        while let ([0, 0, ..] | [0xff, 0xff, ..], Some(rest)) = (bytes, bytes.get(1..)) {
            bytes = rest;
        }
        if bytes.len() > BYTES_MAX + 1 {
            return Err(too_long());
        }
        let mut magnitude = bytes.to_vec();
        if is_negative {
            negate(&mut magnitude);
        }
        // Groups of 16 digits, the lowest first.
        const GROUP: u64 = 10_u64.pow(16);
        let mut groups: Vec<u64> = Vec::new();
        for byte in magnitude {
            let mut carry = u64::from(byte);
            for group in &mut groups {
                let sum = *group * 256 + carry;
                (*group, carry) = (sum % GROUP, sum / GROUP);
            }
            groups.extend((carry > 0).then_some(carry));
        }
        let mut digits = groups.pop().map(|it| it.to_string()).unwrap_or_default();
        for group in groups.iter().rev() {
            // Writing to a `String` cannot fail.
            let _ = write!(digits, "{group:016}");
        }
        Ok(Self { is_negative, digits, scale })
    }

    /// The fewest bytes that hold the number at `scale`. It is never rounded.
    pub(super) fn to_bytes(&self, precision: usize, scale: i64) -> Result<Vec<u8>, String> {
        let digits = self.digits.trim_end_matches('0');
        if digits.is_empty() {
            return Ok(vec![0]);
        }
        let zeros = (self.digits.len() - digits.len()) as i64 + scale - self.scale;
        let zeros = usize::try_from(zeros)
            .map_err(|_| format!("the number has more than {scale} digits after the point"))?;
        match digits.len().saturating_add(zeros) {
            count if count > precision => {
                return Err(format!(
                    "the number needs {count} digits, and the precision is {precision}"
                ));
            }
            count if count > DIGITS_MAX => return Err(too_long()),
            _ => {}
        }
        // The bytes are in little-endian order until the last step.
        let mut bytes: Vec<u8> = Vec::new();
        for group in [digits, &"0".repeat(zeros)].concat().as_bytes().chunks(16) {
            let factor = 10_u64.pow(group.len() as u32);
            let mut carry = group.iter().fold(0, |sum, digit| sum * 10 + u64::from(digit - b'0'));
            for byte in &mut bytes {
                let sum = u64::from(*byte) * factor + carry;
                (*byte, carry) = (sum as u8, sum >> 8);
            }
            while carry > 0 {
                bytes.push(carry as u8);
                carry >>= 8;
            }
        }
        bytes.push(0);
        bytes.reverse();
        if self.is_negative {
            negate(&mut bytes);
        }
        if matches!(bytes[..], [0, ..0x80, ..] | [0xff, 0x80..=0xff, ..]) {
            bytes.remove(0);
        }
        Ok(bytes)
    }

    /// The same text for all spellings of a number. Schema ids depend on it, so it must never change.
    pub(super) fn canonical(mut self) -> String {
        let length = self.digits.trim_end_matches('0').len();
        if length == 0 {
            return if self.is_negative { "-0.0" } else { "0" }.to_owned();
        }
        self.scale -= (self.digits.len() - length) as i64;
        self.digits.truncate(length);
        // Every `long` must stay a plain integer.
        if let Ok(zeros @ ..20) = usize::try_from(-self.scale) {
            self.digits.extend(std::iter::repeat_n('0', zeros));
            self.scale = 0;
        }
        self.to_string()
    }
}

impl fmt::Display for Decimal {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        /// With more zeros than this after the point, an exponent is written.
        const ZEROS_MAX: usize = 40;
        let sign = if self.is_negative { "-" } else { "" };
        let digits = if self.digits.is_empty() { "0" } else { &self.digits };
        match usize::try_from(self.scale) {
            Ok(0) => write!(out, "{sign}{digits}"),
            Ok(scale) if scale < digits.len() => {
                let (whole, fraction) = digits.split_at(digits.len() - scale);
                write!(out, "{sign}{whole}.{fraction}")
            }
            Ok(scale) if scale <= digits.len() + ZEROS_MAX => {
                write!(out, "{sign}0.{}{digits}", "0".repeat(scale - digits.len()))
            }
            _ => write!(out, "{sign}{digits}e{}", -self.scale),
        }
    }
}

fn negate(bytes: &mut [u8]) {
    let mut carry = true;
    for byte in bytes.iter_mut().rev() {
        (*byte, carry) = (!*byte).overflowing_add(u8::from(carry));
    }
}

fn too_long() -> String {
    format!("the number has more than {DIGITS_MAX} digits")
}
