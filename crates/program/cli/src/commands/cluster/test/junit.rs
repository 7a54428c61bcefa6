//! The results as JUnit XML, which CI systems show: one test case for each check.

use thalweg_cluster_test::{Check, Report, Status};
use thalweg_notation::hidden::is_hidden;

use super::table;

const SUITE: &str = "thalweg cluster test";

pub(super) fn document(report: &Report) -> String {
    let totals = format!(
        r#"name="{SUITE}" tests="{}" failures="{}" errors="0" skipped="{}" time="{}""#,
        report.checks.len(),
        report.count(Status::Failed),
        report.count(Status::Skipped),
        seconds(report.time_ms)
    );
    let mut lines = vec![
        r#"<?xml version="1.0" encoding="UTF-8"?>"#.to_owned(),
        "<testsuites>".to_owned(),
        format!("  <testsuite {totals}>"),
    ];
    lines.extend(report.checks.iter().flat_map(case));
    if let Some(load) = &report.load {
        lines.push(format!("    <system-out>{}</system-out>", escaped(&table::verdict(load))));
    }
    if !report.warnings.is_empty() {
        let warnings = escaped(&report.warnings.join("\n"));
        lines.push(format!("    <system-err>{warnings}</system-err>"));
    }
    lines.join("\n") + "\n  </testsuite>\n</testsuites>\n"
}

fn case(check: &Check) -> Vec<String> {
    let (name, time) = (escaped(&check.name), seconds(check.time_ms));
    let mut lines =
        vec![format!(r#"    <testcase classname="thalweg.cluster" name="{name}" time="{time}">"#)];
    let detail = escaped(&table::detail(check));
    let mut output = format!("services: {}", escaped(&check.services.join(", ")));
    match check.status {
        Status::Passed if detail.is_empty() => {}
        Status::Passed => output += &format!("&#10;{detail}"),
        Status::Failed => {
            lines.push(format!(r#"      <failure message="{detail}">{detail}</failure>"#))
        }
        Status::Skipped => lines.push(format!(r#"      <skipped message="{detail}"/>"#)),
    }
    lines.push(format!("      <system-out>{output}</system-out>"));
    lines.push("    </testcase>".to_owned());
    lines
}

fn seconds(ms: u64) -> String {
    format!("{}.{:03}", ms / 1000, ms % 1000)
}

/// For an attribute or an element. XML cannot hold control characters even as references, so they are spelt out.
fn escaped(text: &str) -> String {
    let mut xml = String::with_capacity(text.len());
    for character in text.chars() {
        match character {
            '&' => xml.push_str("&amp;"),
            '<' => xml.push_str("&lt;"),
            '>' => xml.push_str("&gt;"),
            '"' => xml.push_str("&quot;"),
            '\n' => xml.push_str("&#10;"),
            '\u{fffe}' | '\u{ffff}' => xml.extend(character.escape_default()),
            hidden if is_hidden(hidden) => xml.extend(hidden.escape_default()),
            plain => xml.push(plain),
        }
    }
    xml
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_servers_text_stays_text() {
        let text = "</failure>\"&]]>\n\0\u{ffff}ä";
        let check = |status| Check {
            name: text.to_owned(),
            status,
            services: vec![text.to_owned()],
            time_ms: 1_020,
            failed_service: None,
            detail: text.to_owned(),
        };
        let checks = [Status::Passed, Status::Failed, Status::Skipped].map(check).to_vec();
        let xml =
            document(&Report { checks, warnings: vec![text.to_owned()], ..Report::default() });

        let escaped = r"&lt;/failure&gt;&quot;&amp;]]&gt;&#10;\u{0}\u{ffff}ä";
        assert_eq!((xml.matches(escaped).count(), xml.matches('ä').count()), (11, 11), "{xml}");
        assert!(xml.contains(r#"tests="3" failures="1" errors="0" skipped="1""#), "{xml}");
        assert!(xml.contains(r#"time="1.020""#), "{xml}");
    }
}
