//! JSON values as a schema compares them: members have no order, and numbers are exact, so `1.0` is `1` and `19.99` is a multiple of `0.01`.

use std::cmp::Ordering;
use std::fmt;

use super::{clip, show};
use crate::json::Json;

/// The limit on significant digits. It keeps every operation on a number within about one step.
const DIGITS_MAX: usize = 100;

/// A set of kinds of value. Each value has exactly one kind.
pub(super) type Kinds = u8;
pub(super) const NULL: Kinds = 1;
pub(super) const BOOLEAN: Kinds = 2;
pub(super) const INTEGER: Kinds = 4;
pub(super) const FRACTION: Kinds = 8;
pub(super) const STRING: Kinds = 16;
pub(super) const ARRAY: Kinds = 32;
pub(super) const OBJECT: Kinds = 64;
pub(super) const NUMBER: Kinds = INTEGER | FRACTION;
pub(super) const ALL: Kinds = 127;

const TYPES: [(&str, Kinds); 7] = [
    ("null", NULL),
    ("boolean", BOOLEAN),
    ("number", NUMBER),
    ("integer", INTEGER),
    ("string", STRING),
    ("array", ARRAY),
    ("object", OBJECT),
];

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Value {
    Null,
    Bool(bool),
    Number(Decimal),
    String(String),
    Array(Vec<Value>),
    /// Sorted by name.
    Object(Vec<(String, Value)>),
}

/// `0.digits` times ten to the power of `point`. The digits neither begin nor end with a zero.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Decimal {
    sign: i8,
    point: i64,
    digits: Box<str>,
}

impl Value {
    pub(super) fn new(json: &Json) -> Result<Self, String> {
        Ok(match json {
            Json::Null => Self::Null,
            Json::Bool(value) => Self::Bool(*value),
            Json::Number(text) => Self::Number(
                Decimal::parse(text)
                    .ok_or_else(|| format!("the number {} is out of range", clip(text)))?,
            ),
            Json::String(text) => Self::String(text.clone()),
            Json::Array(items) => {
                Self::Array(items.iter().map(Self::new).collect::<Result<_, _>>()?)
            }
            Json::Object(members) => {
                let mut sorted = Vec::with_capacity(members.len());
                for (name, value) in members {
                    sorted.push((name.clone(), Self::new(value)?));
                }
                sorted.sort_unstable_by(|a, b| a.0.cmp(&b.0));
                Self::Object(sorted)
            }
        })
    }

    pub(super) fn kind(&self) -> Kinds {
        match self {
            Self::Null => NULL,
            Self::Bool(_) => BOOLEAN,
            Self::Number(number) if number.is_integer() => INTEGER,
            Self::Number(_) => FRACTION,
            Self::String(_) => STRING,
            Self::Array(_) => ARRAY,
            Self::Object(_) => OBJECT,
        }
    }

    pub(super) fn get(&self, name: &str) -> Option<&Self> {
        let members = self.members();
        members.binary_search_by(|it| it.0.as_str().cmp(name)).ok().map(|at| &members[at].1)
    }

    pub(super) fn members(&self) -> &[(String, Self)] {
        if let Self::Object(members) = self { members } else { &[] }
    }

    pub(super) fn items(&self) -> &[Self] {
        if let Self::Array(items) = self { items } else { &[] }
    }

    pub(super) fn as_str(&self) -> Option<&str> {
        if let Self::String(text) = self { Some(text) } else { None }
    }

    pub(super) fn as_number(&self) -> Option<&Decimal> {
        if let Self::Number(number) = self { Some(number) } else { None }
    }

    /// The steps that comparing it with another value may take.
    pub(super) fn weight(&self) -> usize {
        self.as_str().map_or(1, weight)
            + self.items().iter().map(Self::weight).sum::<usize>()
            + self.members().iter().map(|it| weight(&it.0) + it.1.weight()).sum::<usize>()
    }
}

/// The steps that comparing or scanning `text` may take.
pub(super) fn weight(text: &str) -> usize {
    1 + text.len() / 128
}

pub(super) fn type_named(name: &str) -> Option<Kinds> {
    TYPES.iter().find(|it| it.0 == name).map(|it| it.1)
}

/// Such as `null or string`.
pub(super) fn type_names(kinds: Kinds) -> String {
    let named = |it: Kinds| match it {
        NUMBER => kinds & FRACTION != 0,
        INTEGER => kinds & NUMBER == INTEGER,
        _ => kinds & it != 0,
    };
    TYPES.iter().filter(|it| named(it.1)).map(|it| it.0).collect::<Vec<_>>().join(" or ")
}

impl Decimal {
    fn parse(text: &str) -> Option<Self> {
        let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let unsigned = mantissa.trim_start_matches('-');
        let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
        let all = [whole, fraction].concat();
        let significant = all.trim_start_matches('0');
        let digits = significant.trim_end_matches('0');
        if digits.is_empty() {
            return Some(Self::default());
        }
        let shift = significant.len() as i64 - fraction.len() as i64;
        let point = i64::from(exponent.parse::<i32>().ok()?) + shift;
        let sign = if text.starts_with('-') { -1 } else { 1 };
        (digits.len() <= DIGITS_MAX).then(|| Self { sign, point, digits: digits.into() })
    }

    pub(super) fn whole(number: impl Into<i128>) -> Self {
        Self::parse(&number.into().to_string()).unwrap_or_default()
    }

    pub(super) fn count(count: usize) -> Self {
        Self::whole(count as u64)
    }

    pub(super) fn sign(&self) -> i8 {
        self.sign
    }

    pub(super) fn is_integer(&self) -> bool {
        self.exponent() >= 0
    }

    /// `None` if it has more than 30 digits.
    pub(super) fn floor(&self) -> Option<i128> {
        let places = usize::try_from(self.point.max(0)).ok().filter(|it| *it <= 30)?;
        let whole = self.padded(places).fold(0, |sum, digit| sum * 10 + i128::from(digit));
        Some(whole * i128::from(self.sign) - i128::from(self.sign < 0 && !self.is_integer()))
    }

    /// `None` if `divisor` has more than 19 digits.
    pub(super) fn is_multiple_of(&self, divisor: &Self) -> Option<bool> {
        if self.sign == 0 || self == divisor {
            return Some(true);
        }
        let modulus = u128::from(divisor.digits.parse::<u64>().ok()?);
        let Ok(zeros) = usize::try_from(self.exponent() - divisor.exponent()) else {
            return Some(false);
        };
        // Zeros add only twos and fives, and the modulus has fewer than 64 of each.
        let digits = self.padded(self.digits.len() + zeros.min(64));
        Some(digits.fold(0, |rest, digit| (rest * 10 + u128::from(digit)) % modulus) == 0)
    }

    /// The power of ten of the last digit.
    fn exponent(&self) -> i64 {
        self.point - self.digits.len() as i64
    }

    fn padded(&self, places: usize) -> impl Iterator<Item = u8> {
        self.digits.bytes().map(|it| it - b'0').chain(std::iter::repeat(0)).take(places)
    }
}

impl Ord for Decimal {
    fn cmp(&self, other: &Self) -> Ordering {
        let size = (self.point, &self.digits).cmp(&(other.point, &other.digits));
        self.sign.cmp(&other.sign).then(if self.sign < 0 { size.reverse() } else { size })
    }
}

impl PartialOrd for Decimal {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl fmt::Display for Decimal {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (sign, digits) = (if self.sign < 0 { "-" } else { "" }, &self.digits);
        let places = self.point.unsigned_abs() as usize;
        match self.point {
            _ if self.sign == 0 => out.write_str("0"),
            1..=30 if self.is_integer() => write!(out, "{sign}{digits:0<places$}"),
            1..=30 => write!(out, "{sign}{}.{}", &digits[..places], &digits[places..]),
            -30..=0 => write!(out, "{sign}0.{}{digits}", "0".repeat(places)),
            _ => write!(out, "{sign}{digits}e{}", self.exponent()),
        }
    }
}

/// Short enough for a message.
impl fmt::Display for Value {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Null => out.write_str("null"),
            Self::Bool(value) => value.fmt(out),
            Self::Number(number) => number.fmt(out),
            Self::String(text) => out.write_str(&show(text)),
            Self::Array(_) => out.write_str("an array"),
            Self::Object(_) => out.write_str("an object"),
        }
    }
}
