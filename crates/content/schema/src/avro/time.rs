//! Dates, times and timestamps, as counts of their unit and as ISO 8601.

use jiff::civil::{self, DateTime};
use jiff::{SignedDuration, Timestamp};

use super::model::Kind;

const EPOCH: DateTime = civil::datetime(1970, 1, 1, 0, 0, 0, 0);
const MILLISECOND: i64 = 1_000_000;
const MICROSECOND: i64 = 1000;
const SECOND: i64 = 1_000_000_000;
const DAY: i64 = 86_400 * SECOND;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Clock {
    shows: Shows,
    unit_ns: i64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Shows {
    Date,
    Time,
    Instant,
    Local,
}

impl Clock {
    pub(super) fn named(logical_type: &str, kind: &Kind) -> Option<Self> {
        let (shows, unit_ns) = match (logical_type, kind) {
            ("date", Kind::Int) => (Shows::Date, DAY),
            ("time-millis", Kind::Int) => (Shows::Time, MILLISECOND),
            ("time-micros", Kind::Long) => (Shows::Time, MICROSECOND),
            ("timestamp-millis", Kind::Long) => (Shows::Instant, MILLISECOND),
            ("timestamp-micros", Kind::Long) => (Shows::Instant, MICROSECOND),
            ("timestamp-nanos", Kind::Long) => (Shows::Instant, 1),
            ("local-timestamp-millis", Kind::Long) => (Shows::Local, MILLISECOND),
            ("local-timestamp-micros", Kind::Long) => (Shows::Local, MICROSECOND),
            ("local-timestamp-nanos", Kind::Long) => (Shows::Local, 1),
            _ => return None,
        };
        Some(Self { shows, unit_ns })
    }

    /// None outside the years 0 to 9999, or for a time outside its day.
    pub(super) fn show(self, count: i64) -> Option<String> {
        let (ns, second) = (i128::from(count) * i128::from(self.unit_ns), i128::from(SECOND));
        let since = SignedDuration::new((ns / second).try_into().ok()?, (ns % second) as i32);
        // Far beyond the year 9999, and far within what the sum below can take.
        if since.as_secs().unsigned_abs() > 1 << 39 {
            return None;
        }
        let moment = EPOCH.checked_add(since).ok().filter(|it| it.year() >= 0)?;
        match self.shows {
            Shows::Date => Some(moment.date().to_string()),
            Shows::Time => (moment.date() == EPOCH.date()).then(|| moment.time().to_string()),
            Shows::Instant => Some(format!("{moment}Z")),
            Shows::Local => Some(moment.to_string()),
        }
    }

    /// `None` if `text` does not match the type's precision or parts, for example with a finer time or without a zone.
    pub(super) fn count(self, text: &str) -> Option<i64> {
        // The date and time parsers would silently drop an offset.
        let local = |text: &str| {
            let moment = text.parse::<DateTime>().ok()?;
            let has_offset = text.get(10..).is_some_and(|time| time.contains(['+', '-', '[']));
            (!has_offset).then(|| moment.duration_since(EPOCH))
        };
        let since = match self.shows {
            Shows::Date | Shows::Local => local(text)?,
            Shows::Time => local(&format!("1970-01-01T{text}"))?,
            // A `Timestamp` ends a day before the year 9999 does, whose last day often stands for "never".
            Shows::Instant => match text.strip_suffix('Z').filter(|it| it.len() > 10) {
                Some(utc) => local(utc)?,
                None => text.parse::<Timestamp>().ok()?.as_duration(),
            },
        };
        let (ns, unit_ns) = (since.as_nanos(), i128::from(self.unit_ns));
        (ns % unit_ns == 0).then(|| (ns / unit_ns).try_into().ok())?
    }

    /// For messages.
    pub(super) fn describe(self) -> String {
        let fraction = match self.unit_ns {
            MILLISECOND => "123",
            MICROSECOND => "123456",
            _ => "123456789",
        };
        match self.shows {
            Shows::Date => "a date such as 2026-01-31".to_owned(),
            Shows::Time => format!("a time such as 12:00:00.{fraction}"),
            Shows::Instant => format!("a timestamp such as 2026-01-31T12:00:00.{fraction}Z"),
            Shows::Local => format!("a local timestamp such as 2026-01-31T12:00:00.{fraction}"),
        }
    }
}
