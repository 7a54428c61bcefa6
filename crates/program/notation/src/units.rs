//! Times and sizes with a unit, as people write them: `7d`, `1GiB`.

/// Units of configs that count milliseconds, and what they are worth.
pub const MS_UNITS: &[(&str, u64)] = &[
    ("ms", 1),
    ("s", 1_000),
    ("m", 60_000),
    ("h", 3_600_000),
    ("d", 86_400_000),
    ("w", 604_800_000),
];

/// Units of configs that count bytes.
pub const BYTES_UNITS: &[(&str, u64)] = &[
    ("B", 1),
    ("kB", 1_000),
    ("MB", 1_000_000),
    ("GB", 1_000_000_000),
    ("TB", 1_000_000_000_000),
    ("KiB", 1 << 10),
    ("MiB", 1 << 20),
    ("GiB", 1 << 30),
    ("TiB", 1 << 40),
];

/// Converts a time or size to the config's own unit. Any other text is passed on unchanged, for the server to validate.
pub fn without_unit(name: &str, value: &str) -> Result<String, String> {
    let units = match name.rsplit_once('.') {
        Some((_, "ms")) => MS_UNITS,
        Some((_, "bytes")) => BYTES_UNITS,
        _ => return Ok(value.to_owned()),
    };
    match (scaled(value, units), respelled(value, units)) {
        (Some(scaled), _) => Ok(scaled.to_string()),
        (None, Some(meant)) if meant.ends_with('m') && value.ends_with('M') => Err(format!(
            "invalid value {value:?} for config {name}; M is not a unit: write minutes with m, and months as days, such as 30d"
        )),
        (None, Some(meant)) => {
            Err(format!("invalid value {value:?} for config {name}; did you mean {meant}?"))
        }
        (None, None) => Ok(value.to_owned()),
    }
}

/// Bytes a second, at least 1.
pub fn byte_rate(text: &str) -> Result<u64, String> {
    let rate = scaled(text.strip_suffix("/s").unwrap_or(text), BYTES_UNITS);
    // Kafka's configs are signed.
    let rate = rate.filter(|rate| (1..=i64::MAX.unsigned_abs()).contains(rate));
    rate.ok_or_else(|| "expected a positive number with a unit, such as 50MB or 20MiB".to_owned())
}

/// The rate of the quota with this name of Kafka's. Only bytes take a unit.
pub fn quota_rate(quota: &str, text: &str) -> Result<f64, String> {
    text.parse().or_else(|_| {
        if quota.ends_with("_byte_rate") {
            byte_rate(text).map(|bytes| bytes as f64)
        } else {
            Err("expected a number, such as 20 or 0.5".to_owned())
        }
    })
}

/// `7d` for "7 days", `1GB` for "1 gb".
fn respelled(text: &str, units: &[(&str, u64)]) -> Option<String> {
    let (number, word) = text.split_at(text.find(|c: char| !c.is_ascii_digit())?);
    let word = word.trim().to_lowercase();
    let short = match word.trim_end_matches('s') {
        "milli" | "millisecond" => "ms",
        "sec" | "second" => "s",
        "min" | "minute" => "m",
        "hr" | "hour" => "h",
        "day" => "d",
        "week" => "w",
        "byte" => "b",
        _ => &word,
    };
    let (unit, _) = units.iter().find(|(unit, _)| unit.eq_ignore_ascii_case(short))?;
    Some(format!("{number}{unit}")).filter(|meant| scaled(meant, units).is_some())
}

/// A number with one of the units.
pub fn scaled(text: &str, units: &[(&str, u64)]) -> Option<u64> {
    let digits = text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len());
    let (number, unit) = text.split_at(digits);
    let (_, factor) = units.iter().find(|(known, _)| *known == unit)?;
    number.parse::<u64>().ok()?.checked_mul(*factor)
}
