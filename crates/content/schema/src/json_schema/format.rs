//! The values of `format` that are validated. Any string passes the others.

use std::net::{Ipv4Addr, Ipv6Addr};

pub(super) fn admits(format: &str, text: &str) -> bool {
    match format {
        "date" => date(text).is_some(),
        "time" => time(text).is_some(),
        "date-time" => text
            .split_once(['T', 't'])
            .is_some_and(|it| date(it.0).is_some() && time(it.1).is_some()),
        "uuid" => {
            text.split('-').map(str::len).eq([8, 4, 4, 4, 12])
                && text.bytes().all(|it| it == b'-' || it.is_ascii_hexdigit())
        }
        "ipv4" => text.parse::<Ipv4Addr>().is_ok(),
        "ipv6" => text.parse::<Ipv6Addr>().is_ok(),
        // Only the outline of these two is checked.
        "email" => text.rsplit_once('@').is_some_and(|it| !it.0.is_empty() && !it.1.is_empty()),
        "uri" => text.find(':').is_some_and(|at| at > 0) && !text.contains(' '),
        _ => true,
    }
}

/// RFC 3339's `full-date`.
fn date(text: &str) -> Option<()> {
    let [year, month, day] = fields(text, '-', [4, 2, 2])?;
    jiff::civil::Date::new(year, month as i8, day as i8).ok().map(drop)
}

/// RFC 3339's `full-time`.
fn time(text: &str) -> Option<()> {
    let (clock, zone) = text.split_at(text.find(['Z', 'z', '+', '-'])?);
    let (clock, fraction) = clock.split_once('.').unwrap_or((clock, "0"));
    let [hour, minute, second] = fields(clock, ':', [2, 2, 2])?;
    let [zone_hour, zone_minute] = match zone {
        "Z" | "z" => [0, 0],
        _ => fields(zone.strip_prefix(['+', '-'])?, ':', [2, 2])?,
    };
    let in_range = hour.max(zone_hour) < 24 && minute.max(zone_minute) < 60 && second <= 60;
    (in_range && is_digits(fraction)).then_some(())
}

fn fields<const N: usize>(text: &str, separator: char, widths: [usize; N]) -> Option<[i16; N]> {
    let (mut parts, mut numbers) = (text.split(separator), [0; N]);
    for (number, width) in numbers.iter_mut().zip(widths) {
        *number = parts.next().filter(|it| it.len() == width && is_digits(it))?.parse().ok()?;
    }
    parts.next().is_none().then_some(numbers)
}

fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|it| it.is_ascii_digit())
}
