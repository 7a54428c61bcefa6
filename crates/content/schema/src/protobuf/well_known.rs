//! Google's types that have a JSON form of their own.
//!
//! A value that its form cannot express, such as a time after the year 9999, is shown as a plain message.

use jiff::civil::DateTime;
use jiff::{SignedDuration, Timestamp};
use prost_reflect::{DescriptorPool, MessageDescriptor};

use super::types::camel_case;

pub(super) const NULL: &str = "google.protobuf.NullValue";
/// Members of an `Any`: its type, a value with a form of its own, and the bytes of a type that the schema lacks.
pub(super) const ANY_TYPE: &str = "@type";
pub(super) const ANY_VALUE: &str = "value";
pub(super) const ANY_BYTES: &str = "@bytes";
const EPOCH: DateTime = DateTime::constant(1970, 1, 1, 0, 0, 0, 0);
const NANOS_PER_SECOND: i32 = 1_000_000_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum WellKnown {
    Any,
    Duration,
    FieldMask,
    Timestamp,
    Value,
    /// It is shown as its only field: `Struct`, `ListValue`, and the wrappers of scalars.
    Wrapper,
}

impl WellKnown {
    pub(super) fn of(message: &MessageDescriptor) -> Option<Self> {
        let this = match message.full_name().strip_prefix("google.protobuf.")? {
            "Any" => Self::Any,
            "Duration" => Self::Duration,
            "FieldMask" => Self::FieldMask,
            "Timestamp" => Self::Timestamp,
            "Value" => Self::Value,
            "Struct" | "ListValue" | "BoolValue" | "BytesValue" | "StringValue" | "DoubleValue"
            | "FloatValue" | "Int32Value" | "Int64Value" | "UInt32Value" | "UInt64Value" => {
                Self::Wrapper
            }
            _ => return None,
        };
        // A reference can define a different message under a well-known name, so compare the layouts.
        let layout = |it: &MessageDescriptor| {
            let fields = it.descriptor_proto().field.iter();
            let fields = fields.map(|it| (it.number, it.label(), it.r#type, it.type_name.clone()));
            (fields.collect::<Vec<_>>(), it.extensions().len())
        };
        let real = DescriptorPool::global().get_message_by_name(message.full_name())?;
        (layout(message) == layout(&real)).then_some(this)
    }

    /// The text of a timestamp or a duration.
    pub(super) fn print_time(self, seconds: i64, nanos: i32) -> Option<String> {
        if self == Self::Timestamp {
            let since =
                (0..NANOS_PER_SECOND).contains(&nanos).then(|| SignedDuration::new(seconds, nanos));
            let time = EPOCH.checked_add(since?).ok().filter(|it| it.year() > 0)?;
            let whole = time.strftime("%Y-%m-%dT%H:%M:%S");
            return Some(format!("{whole}{}Z", fraction(nanos.unsigned_abs())));
        }
        let valid = nanos.unsigned_abs() < NANOS_PER_SECOND as u32
            && seconds.signum() * i64::from(nanos.signum()) >= 0;
        let sign = if seconds < 0 || nanos < 0 { "-" } else { "" };
        valid
            .then(|| format!("{sign}{}{}s", seconds.unsigned_abs(), fraction(nanos.unsigned_abs())))
    }

    /// Seconds and nanoseconds.
    pub(super) fn parse_time(self, text: &str) -> Option<(i64, i32)> {
        if self == Self::Timestamp {
            // A `Timestamp` ends a day before the last `DateTime`, which is a common value for "never".
            let utc =
                || Some(text.strip_suffix('Z')?.parse::<DateTime>().ok()?.duration_since(EPOCH));
            let since = text.parse().map(Timestamp::as_duration).ok().or_else(utc)?;
            let (nanos, second) = (since.as_nanos(), i128::from(NANOS_PER_SECOND));
            return Some((nanos.div_euclid(second) as i64, nanos.rem_euclid(second) as i32));
        }
        let number = text.strip_suffix('s')?;
        let (seconds, digits) = number.split_once('.').unwrap_or((number, ""));
        let valid = digits.len() <= 9 && digits.bytes().all(|it| it.is_ascii_digit());
        let nanos: i32 = format!("{digits:0<9}").parse().ok().filter(|_| valid)?;
        Some((seconds.parse().ok()?, if text.starts_with('-') { -nanos } else { nanos }))
    }
}

/// With 0, 3, 6 or 9 digits.
fn fraction(nanos: u32) -> String {
    format!(".{nanos:09}").trim_end_matches("000").trim_end_matches('.').to_owned()
}

pub(super) fn print_mask(paths: &[&str]) -> Option<String> {
    let text = camel_case(&paths.join(","));
    (parse_mask(&text) == paths).then_some(text)
}

pub(super) fn parse_mask(text: &str) -> Vec<String> {
    let snake_case = |path: &str| {
        let letters = path.chars().map(|it| (it.is_ascii_uppercase().then_some('_'), it));
        letters.flat_map(|(gap, it)| gap.into_iter().chain([it.to_ascii_lowercase()])).collect()
    };
    text.split_terminator(',').map(snake_case).collect()
}
