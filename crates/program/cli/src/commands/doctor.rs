//! `thalweg doctor`: what is wrong, how bad it is, and what to do about it.
//!
//! ```text
//!  gather facts (asks, measures, changes nothing) ──► rules (pure) ──► findings, the worst first ──► exit code
//! ```
//!
//! [`local`] checks this machine before a node starts, and the crate `doctor` checks a running cluster.

pub(crate) mod arguments;
mod local;

use std::io::IsTerminal as _;

use serde_json::json;
use thalweg_doctor::{Finding, Severity};

use crate::arguments::OutputFormat;
use crate::arguments::values::Bootstrap;
use crate::client::{Failure, Server};
use crate::output;
use arguments::Doctor;

pub(crate) async fn run(bootstrap: &Bootstrap, arguments: Doctor) -> Result<(), Failure> {
    let format = if arguments.json { OutputFormat::Json } else { arguments.format };
    let (of, mut findings) = if arguments.is_local() {
        local::examine(arguments.config, arguments.service).await?
    } else {
        let server = Server::at(bootstrap)?;
        let (mut admin, mut mirror, mut security) =
            (server.admin(), server.mirror(), server.security());
        let facts =
            thalweg_doctor::gather(&mut admin, &mut mirror, &mut security, arguments.watch.0).await;
        let facts = facts.map_err(|status| server.failed(status))?;
        (format!("cluster {}", facts.cluster.cluster_id), thalweg_doctor::judge(&facts))
    };
    findings.sort_by_key(|finding| std::cmp::Reverse(finding.severity));
    write(format, &of, &findings)?;
    let count = |severity| findings.iter().filter(|one| one.severity == severity).count();
    let (errors, warnings) = (count(Severity::Error), count(Severity::Warning));
    if errors > 0 || (arguments.strict && warnings > 0) {
        Err(Failure::Found(format!("{of}: {errors} errors, {warnings} warnings")))
    } else {
        Ok(())
    }
}

fn write(format: OutputFormat, of: &str, findings: &[Finding]) -> Result<(), Failure> {
    let count = |severity| findings.iter().filter(|one| one.severity == severity).count();
    let facts = json!({
        "of": of,
        "errors": count(Severity::Error),
        "warnings": count(Severity::Warning),
        "findings": findings,
    });
    let is_terminal = std::io::stdout().is_terminal();
    let rows = findings.iter().flat_map(|finding| rows(finding, is_terminal));
    Ok(output::write(format, &facts, &["severity", "check", "finding"], rows.collect())?)
}

/// A terminal wraps a long cell. In a pipe each row is one line, so the advice gets a row of its own.
fn rows(finding: &Finding, is_terminal: bool) -> Vec<Vec<String>> {
    let Finding { severity, check, what, advice, .. } = finding;
    let row = |text| vec![severity.to_string(), (*check).to_owned(), text];
    if advice.is_empty() {
        vec![row(what.clone())]
    } else if is_terminal {
        vec![row(format!("{what} -> {advice}"))]
    } else {
        vec![row(what.clone()), vec![String::new(), String::new(), format!("  -> {advice}")]]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn advice_is_shown_without_a_line_break_that_tables_would_escape() {
        let finding = Finding::error("disk", "full", "free space");
        assert_eq!(rows(&finding, true), [["ERROR", "disk", "full -> free space"]]);
        assert_eq!(rows(&finding, false), [["ERROR", "disk", "full"], ["", "", "  -> free space"]]);
    }
}
