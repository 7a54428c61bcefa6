//! Finds what would keep a node from starting here, or from running well. The rules only judge facts that were already gathered.

mod identity;
#[cfg(test)]
mod tests;

use std::io::ErrorKind;
use std::time::Duration;

use thalweg_doctor::Finding;
use thalweg_doctor::limits::{
    CLOCK_MS_MAX, OPEN_FILES_ENOUGH, SPACE_LITTLE_PERCENT, SPACE_SCARCE_PERCENT, clock_advice,
    clock_words,
};

use super::controllers::{Answer, Asked};
use super::disk::{Disk, Kind};
use super::{Advertised, Facts, Listener};
use crate::output;

/// A flush that takes longer makes acknowledged records wait for it.
const FLUSH_SLOW: Duration = Duration::from_millis(20);

/// A disk that takes this long now and then stalls everybody.
const FLUSH_STALLED: Duration = Duration::from_millis(500);

/// Files besides connections: segments, journals, other nodes.
const OTHER_FILES: u64 = 512;

/// The lowest acceptable percentage of free inodes.
const FILES_LEFT_PERCENT_MIN: u64 = 5;

/// Every rule.
pub(super) fn judge(facts: &Facts) -> Vec<Finding> {
    let mut findings = Vec::new();
    if let Some(disk) = &facts.disk {
        judge_disk(disk, &mut findings);
    }
    identity::judge(facts, &mut findings);
    findings.extend(facts.listeners.iter().map(listener));
    findings.extend(open_files(facts));
    judge_hosts(facts, &mut findings);
    if let Some(controllers) = &facts.controllers {
        judge_controllers(&controllers.asked, &mut findings);
    }
    findings
}

fn judge_disk(disk: &Disk, findings: &mut Vec<Finding>) {
    let path = disk.path.display();
    if let Some(problem) = &disk.problem {
        findings.push(Finding::error(
            "disk",
            problem.clone(),
            "use a directory that the node can write to, on a file system mounted read-write",
        ));
        return;
    }
    let percent = disk.usable_bytes.saturating_mul(100) / disk.total_bytes.max(1);
    let (usable, total) = (output::bytes(disk.usable_bytes), output::bytes(disk.total_bytes));
    let what = format!("{path}: {usable} of {total} free");
    let advice =
        "free up space or use a larger disk; a broker rejects writes before the disk is full";
    findings.push(match percent {
        ..SPACE_SCARCE_PERCENT => Finding::error("disk", what, advice),
        SPACE_SCARCE_PERCENT..SPACE_LITTLE_PERCENT => Finding::warning("disk", what, advice),
        _ => Finding::ok("disk", what),
    });
    if let Some(percent) = disk.files_left_percent.filter(|left| *left < FILES_LEFT_PERCENT_MIN) {
        findings.push(Finding::warning(
            "disk",
            format!("{path}: only {percent} % of inodes are free"),
            "delete small files there, or make a file system with more inodes",
        ));
    }
    findings.push(file_system(disk));
    findings.extend(flush(disk));
}

fn file_system(disk: &Disk) -> Finding {
    let check = "file system";
    let path = disk.path.display();
    match disk.kind {
        Kind::Local(name) => Finding::ok(check, format!("{path} is on {name}")),
        Kind::Unknown => {
            Finding::note(check, format!("{path} is on an unrecognized type of file system"), "")
        }
        Kind::Memory => Finding::warning(
            check,
            format!("{path} is in memory: its data is lost on reboot"),
            "use a directory on a disk",
        ),
        Kind::Layered => Finding::warning(
            check,
            format!(
                "{path} is in the container's writable layer: its data is lost when the container \
                 is removed"
            ),
            "mount a volume there",
        ),
        Kind::Remote(name) => Finding::warning(
            check,
            format!("{path} is on {name}: flushes and file locks may not be reliable"),
            "use a local disk, and rely on replication to protect against its loss",
        ),
    }
}

fn flush(disk: &Disk) -> Option<Finding> {
    let flush = disk.flush?;
    let shown = |time: Duration| format!("{:.1} ms", time.as_secs_f64() * 1_000.0);
    let what = format!(
        "a flush takes {} (median), {} (longest)",
        shown(flush.median),
        shown(flush.longest)
    );
    let advice = "check the disk's write cache and whether other processes use the disk; a disk \
                  with power-loss protection flushes in well under 1 ms";
    Some(match flush {
        _ if flush.median > FLUSH_STALLED => Finding::error("flush", what, advice),
        _ if flush.median > FLUSH_SLOW || flush.longest > FLUSH_STALLED => {
            Finding::warning("flush", what, advice)
        }
        _ => Finding::ok("flush", what),
    })
}

fn listener(listener: &Listener) -> Finding {
    let Listener { what, address, problem } = listener;
    let text = format!("{what} at {address}");
    let Some(problem) = problem else { return Finding::ok("ports", format!("{text} is free")) };
    let (why, advice) = match problem {
        ErrorKind::AddrInUse => (
            "is already in use",
            "stop the process that uses it (`ss -ltnp`) or choose another port; ignore this if the \
             node is already running",
        ),
        ErrorKind::PermissionDenied => (
            "cannot be used: permission denied",
            "choose port 1024 or higher, or allow the process to bind privileged ports",
        ),
        ErrorKind::AddrNotAvailable => {
            ("is not an address of this machine", "use a local address or 0.0.0.0")
        }
        _ => ("cannot be used", "choose another address"),
    };
    Finding::error("ports", format!("{text} {why}"), advice)
}

fn open_files(facts: &Facts) -> Option<Finding> {
    let check = "open files";
    let Some(files) = facts.open_files_max else { return Some(Finding::ok(check, "no limit")) };
    let what = format!("the open file limit is {files}");
    let needed = facts.connections_max.saturating_add(OTHER_FILES);
    let advice = |files: u64| {
        format!(
            "raise the limit (ulimit -n, LimitNOFILE) to {files} or more, or lower the listeners' connections_max"
        )
    };
    Some(match files {
        _ if files < OTHER_FILES => Finding::error(check, what, advice(OPEN_FILES_ENOUGH)),
        _ if files < needed => Finding::warning(
            check,
            format!("{what}, and the listeners accept up to {} connections", facts.connections_max),
            advice(needed.max(OPEN_FILES_ENOUGH)),
        ),
        _ if files < OPEN_FILES_ENOUGH && facts.disk.is_some() => {
            Finding::warning(check, what, advice(OPEN_FILES_ENOUGH))
        }
        _ => Finding::ok(check, what),
    })
}

fn judge_hosts(facts: &Facts, findings: &mut Vec<Finding>) {
    let is_elsewhere = |asked: &Asked| {
        let host = &asked.endpoint.host;
        host != "localhost" && !host.starts_with("127.") && host != "::1"
    };
    let has_others =
        facts.controllers.as_ref().is_some_and(|known| known.asked.iter().any(is_elsewhere));
    for Advertised { key, host, addresses } in &facts.advertised {
        if addresses.is_empty() {
            findings.push(Finding::warning(
                "addresses",
                format!("advertised host {host:?} ({key}) does not resolve on this machine"),
                "add the name to DNS or /etc/hosts, or set an address that other machines can \
                 reach",
            ));
        } else if has_others && addresses.iter().all(|address| address.ip().is_loopback()) {
            findings.push(Finding::warning(
                "addresses",
                format!(
                    "advertised host {host:?} ({key}) is a loopback address, which other machines \
                     cannot reach"
                ),
                "set it to a name or address by which other machines reach this one",
            ));
        }
    }
}

fn judge_controllers(asked: &[Asked], findings: &mut Vec<Finding>) {
    let check = "controllers";
    let advice = "start the controller, check the network and firewall, or correct its address in \
                  the settings";
    let answered = asked.iter().filter(|one| one.answer.is_ok()).count();
    for Asked { endpoint, answer } in asked {
        match answer {
            Ok(answer) => judge_answer(&endpoint.to_string(), answer, findings),
            Err(why) => {
                let what = format!("{endpoint} does not respond: {why}");
                findings.push(match answered {
                    0 => Finding::error(check, what, advice),
                    _ => Finding::warning(check, what, advice),
                });
            }
        }
    }
    let led = asked.iter().flat_map(|one| &one.answer).any(|one| one.quorum.leader_id.is_some());
    if answered > 0 && !led {
        findings.push(Finding::error(
            check,
            "no reachable controller reports an active controller",
            "a majority of the voters must be up and reach each other",
        ));
    }
}

fn judge_answer(endpoint: &str, answer: &Answer, findings: &mut Vec<Finding>) {
    findings.push(Finding::ok("controllers", format!("{endpoint} is reachable")));
    let apart_ms = answer.clock_ahead_ms.unsigned_abs().saturating_sub(answer.clock_error_ms);
    if apart_ms > CLOCK_MS_MAX {
        let what =
            clock_words(&format!("controller {endpoint}"), answer.clock_ahead_ms, "this machine");
        findings.push(Finding::warning("clock", what, clock_advice()));
    }
    let (own, theirs) = (env!("CARGO_PKG_VERSION"), &answer.quorum.version);
    if !theirs.is_empty() && theirs != own {
        findings.push(Finding::note(
            "versions",
            format!(
                "controller {endpoint} runs version {theirs}, but this binary is version {own}"
            ),
            "this is expected during an upgrade: controllers are upgraded last",
        ));
    }
}
