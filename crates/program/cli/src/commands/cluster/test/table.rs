//! The results for people. A row is written as soon as its check ends, so the columns have fixed widths.

use std::fmt::Write as _;

use thalweg_cluster_test::{Check, LoadReport, Report, Status};
use thalweg_notation::amounts::age;

use super::shown;

pub(super) fn heading() -> String {
    columns("RESULT", "CHECK", "TIME", "SERVICES")
}

/// The check's line, and its detail on lines below.
pub(super) fn row(check: &Check) -> String {
    let (result, time) = match check.status {
        Status::Passed => ("ok", time(check.time_ms)),
        Status::Failed => ("FAILED", time(check.time_ms)),
        Status::Skipped => ("skipped", "-".to_owned()),
    };
    let mut text = columns(result, &check.name, &time, &check.services.join(", "));
    for line in shown(&detail(check)).lines() {
        text += &format!("{:11}{line}\n", "");
    }
    text
}

/// With the service that has failed.
pub(super) fn detail(check: &Check) -> String {
    match &check.failed_service {
        Some(service) => format!("{service}: {}", check.detail),
        None => check.detail.clone(),
    }
}

/// What follows the rows.
pub(super) fn summary(report: &Report) -> String {
    let mut text =
        report.load.as_ref().map(|load| format!("\n{}", verdict(load))).unwrap_or_default();
    let [passed, failed, skipped] =
        [Status::Passed, Status::Failed, Status::Skipped].map(|status| report.count(status));
    let time = time(report.time_ms);
    let _ = writeln!(text, "\n{passed} passed, {failed} failed, {skipped} skipped in {time}");
    text
}

pub(super) fn verdict(load: &LoadReport) -> String {
    let LoadReport { time_ms, acknowledged, failed, violations, .. } = *load;
    let counts = violations.map(|it| [it.lost, it.doubled, it.reordered]);
    let [lost, doubled, reordered] = counts.map_or_else(
        || ["unknown"; 3].map(str::to_owned),
        |counts| counts.map(|count| grouped(count as u64)),
    );
    let pause_at = clock(load.longest_pause_at_ms / 1000);
    let mut lines = vec![
        ("acknowledged", grouped(acknowledged), format!("records in {}", time(time_ms))),
        ("lost", lost, String::new()),
        ("doubled", doubled, String::new()),
        ("reordered", reordered, String::new()),
    ];
    if let Some(found) = violations.filter(|found| found.other > 0) {
        lines.push(("otherwise wrong", grouped(found.other as u64), String::new()));
    }
    lines.push(("failed writes", grouped(failed), String::new()));
    lines.push(("longest pause", time(load.longest_pause_ms), format!("at {pause_at}")));
    let line = |(name, value, remark): (&str, String, String)| {
        format!("{name:<15} {value:>10}  {remark}").trim_end().to_owned() + "\n"
    };
    lines.into_iter().map(line).collect()
}

/// `1,234,567`. A verdict needs every digit.
pub(super) fn grouped(count: u64) -> String {
    match count {
        ..1000 => count.to_string(),
        _ => format!("{},{:03}", grouped(count / 1000), count % 1000),
    }
}

/// `4:07`, or `1:04:07`.
pub(super) fn clock(seconds: u64) -> String {
    match (seconds / 3600, seconds / 60 % 60, seconds % 60) {
        (0, minutes, seconds) => format!("{minutes}:{seconds:02}"),
        (hours, minutes, seconds) => format!("{hours}:{minutes:02}:{seconds:02}"),
    }
}

fn time(ms: u64) -> String {
    age(i64::try_from(ms).ok())
}

fn columns(result: &str, check: &str, time: &str, services: &str) -> String {
    format!("{result:<7}  {check:<24} {time:>6}  {services}").trim_end().to_owned() + "\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_that_were_not_read_back_are_not_called_safe() {
        let load = LoadReport {
            time_ms: 3_700_000,
            acknowledged: 1_002_003,
            longest_pause_ms: 2_150,
            longest_pause_at_ms: 3_607_000,
            ..LoadReport::default()
        };
        let expected = [
            "acknowledged     1,002,003  records in 1h 1m",
            "lost               unknown",
            "doubled            unknown",
            "reordered          unknown",
            "failed writes            0",
            "longest pause         2.1s  at 1:00:07",
        ];
        assert_eq!(verdict(&load).lines().collect::<Vec<_>>(), expected);
    }
}
