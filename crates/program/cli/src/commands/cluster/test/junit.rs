//! The results as JUnit XML, which CI systems show: one test case for each check.

use std::time::Duration;

use quick_junit::{NonSuccessKind, TestCase, TestCaseStatus, TestSuite, XmlString};
use thalweg_cluster_test::{Check, Report, Status};
use thalweg_notation::hidden::is_hidden;

use super::table;

const SUITE: &str = "thalweg cluster test";

pub(super) fn document(report: &Report) -> String {
    let mut suite = TestSuite::new(SUITE);
    suite.set_time(Duration::from_millis(report.time_ms));
    suite.add_test_cases(report.checks.iter().map(case));
    suite.system_out = report.load.as_ref().map(|load| visible(&table::verdict(load)));
    suite.system_err = (!report.warnings.is_empty()).then(|| visible(&report.warnings.join("\n")));
    let mut document = quick_junit::Report::new(SUITE);
    document.add_test_suite(suite);
    document.to_string().expect("it is written to memory")
}

fn case(check: &Check) -> TestCase {
    let (detail, mut output) =
        (table::detail(check), format!("services: {}", check.services.join(", ")));
    let mut status = match check.status {
        Status::Passed => TestCaseStatus::success(),
        Status::Failed => TestCaseStatus::non_success(NonSuccessKind::Failure),
        Status::Skipped => TestCaseStatus::skipped(),
    };
    // A success has no place for these.
    status.set_message(visible(&detail)).set_description(visible(&detail));
    if check.status == Status::Passed && !detail.is_empty() {
        output += &format!("\n{detail}");
    }
    let mut case = TestCase::new(visible(&check.name), status);
    case.set_classname("thalweg.cluster").set_time(Duration::from_millis(check.time_ms));
    case.set_system_out(visible(&output));
    case
}

/// The library would drop control characters, and write U+FFFE and U+FFFF although XML cannot hold them.
fn visible(text: &str) -> XmlString {
    let shown = text.chars().map(|it| match it {
        '\n' => it.to_string(),
        _ if is_hidden(it) || matches!(it, '\u{fffe}' | '\u{ffff}') => {
            it.escape_default().to_string()
        }
        _ => it.to_string(),
    });
    shown.collect::<String>().into()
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

        // A line break is a reference only in an attribute.
        let escaped = r"&lt;/failure&gt;&quot;&amp;]]&gt;&#10;\u{0}\u{ffff}ä";
        assert_eq!(xml.matches(escaped).count(), 5, "{xml}");
        let xml = xml.replace('\n', "&#10;");
        assert_eq!((xml.matches(escaped).count(), xml.matches('ä').count()), (12, 12), "{xml}");
        assert!(xml.contains(r#"tests="3" skipped="1" errors="0" failures="1""#), "{xml}");
        assert!(xml.contains(r#"time="1.020""#), "{xml}");
    }
}
