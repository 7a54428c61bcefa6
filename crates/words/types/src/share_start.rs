//! Where a share group begins in a partition that it has not read yet.

/// The group config `share.auto.offset.reset`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum ShareStart {
    Earliest,
    #[default]
    Latest,
    /// At the first record that is at most this many milliseconds old.
    Ago(u64),
}

impl ShareStart {
    /// Reads `earliest`, `latest`, or `by_duration:` and a duration of ISO 8601 in days and smaller units, in any case.
    pub fn parse(text: &str) -> Option<Self> {
        match text.to_ascii_lowercase().as_str() {
            "earliest" => Some(Self::Earliest),
            "latest" => Some(Self::Latest),
            other => {
                let duration = other.strip_prefix("by_duration:p")?;
                let (days, time) = duration.split_once('t').unwrap_or((duration, ""));
                let days = milliseconds(days, &[('d', 86_400_000.0)])?;
                let time =
                    milliseconds(time, &[('h', 3_600_000.0), ('m', 60_000.0), ('s', 1_000.0)])?;
                duration.ends_with(['d', 'h', 'm', 's']).then_some(Self::Ago((days + time) as u64))
            }
        }
    }
}

/// The sum of numbers with units, which come in the order given.
fn milliseconds(mut text: &str, units: &[(char, f64)]) -> Option<f64> {
    let mut sum = 0.0;
    for (unit, factor) in units {
        if let Some((number, rest)) = text.split_once(*unit) {
            let is_plain = number.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.');
            sum += number.parse::<f64>().ok().filter(|_| is_plain)? * factor;
            text = rest;
        }
    }
    text.is_empty().then_some(sum)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_those_of_java() {
        let ago = |text: &str| ShareStart::parse(&format!("by_duration:{text}"));
        assert_eq!(ago("P2DT3H4M1.5S"), Some(ShareStart::Ago(183_841_500)));
        assert_eq!(ago("pt0s"), Some(ShareStart::Ago(0)));
        for wrong in ["", "P", "PT", "P1DT", "P1M", "PT-1H", "PT1S1H", "1H", "PT1e3S", "PTH"] {
            assert_eq!(ago(wrong), None, "{wrong}");
        }
        assert_eq!(ShareStart::parse("Earliest"), Some(ShareStart::Earliest));
    }
}
