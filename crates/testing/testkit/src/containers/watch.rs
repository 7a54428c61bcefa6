//! Fails a test if one of its containers panics or ends without an order.
//!
//! Docker restarts a crashed container, and removes a log with its container. So events and logs are collected while the test runs.

use std::io::{BufRead as _, BufReader};
use std::process::{ChildStdout, Command, Stdio};
use std::thread::{self, JoinHandle};
use std::time::UNIX_EPOCH;

use rustix::process::Signal;
use serde_json::Value;

use crate::crash::{fail, is_crash_code};
use crate::watched::Watched;

/// The exit code after SIGKILL.
const KILLED: i32 = 137;

/// Judges when it is dropped.
#[derive(Debug)]
pub(crate) struct Watch {
    running: Option<(Watched, JoinHandle<Seen>)>,
    /// The names of containers that are expected to refuse to start, and so to end with 1.
    pub(crate) refusing: Vec<String>,
}

#[derive(Debug, Default)]
struct Seen {
    /// The attributes of each signal and exit, in their order.
    events: Vec<Value>,
    /// `docker logs` passes a container's standard error on as its own, so each of these fails on a panic.
    logs: Vec<Watched>,
}

impl Watch {
    /// Watches the containers whose names begin with `project`.
    pub(crate) fn start(project: &str) -> Self {
        let now = UNIX_EPOCH.elapsed().expect("it is after 1970");
        let mut command = Command::new("docker");
        command.args(["events", "--format={{json .}}", "--filter=type=container"]);
        command.args(["start", "kill", "die"].map(|event| format!("--filter=event={event}")));
        command.arg(format!("--since={:.3}", now.as_secs_f64()));
        let mut events = Watched::start(command.stdout(Stdio::piped()));
        let (lines, project) = (events.child.stdout.take().expect("piped"), project.to_owned());
        let running = Some((events, thread::spawn(move || collect(lines, &project))));
        Self { running, refusing: Vec::new() }
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        let Some((events, collector)) = self.running.take() else { return };
        drop(events);
        let Ok(mut seen) = collector.join() else {
            return fail("the containers could not be watched".to_owned());
        };
        let is_refusing = |event: &Value| self.refusing.iter().any(|it| event["name"] == **it);
        seen.events.retain(|event| event["exitCode"] != "1" || !is_refusing(event));
        if let Some(exit) = unordered_exit(&seen.events) {
            fail(format!(
                "container {} ended unexpectedly with {}",
                exit["name"], exit["exitCode"]
            ));
        }
    }
}

fn collect(events: ChildStdout, project: &str) -> Seen {
    let mut seen = Seen::default();
    for line in BufReader::new(events).lines().map_while(Result::ok) {
        let event: Value = serde_json::from_str(&line).expect("an event is JSON");
        let attributes = &event["Actor"]["Attributes"];
        let Some(name) = attributes["name"].as_str().filter(|it| it.starts_with(project)) else {
            continue;
        };
        if event["Action"] == "start" {
            let mut follow = Command::new("docker");
            let mut log =
                Watched::start(follow.args(["logs", "--follow", name]).stdout(Stdio::null()));
            log.allow_exit();
            seen.logs.push(log);
        } else {
            seen.events.push(attributes.clone());
        }
    }
    seen
}

/// The first crash, or the first failure of a Compose service that no signal explains. A decommissioned broker ends with 0, and the tests
/// themselves judge the refusals of commands and of extra containers.
fn unordered_exit(events: &[Value]) -> Option<&Value> {
    let number = |event: &Value, key: &str| event[key].as_str()?.parse::<i32>().ok();
    let is_order = |event: &Value| {
        [Signal::TERM, Signal::INT, Signal::KILL]
            .iter()
            .any(|it| number(event, "signal") == Some(it.as_raw()))
    };
    events.iter().enumerate().find_map(|(at, exit)| {
        let code = number(exit, "exitCode").filter(|code| *code != 0)?;
        let is_own = |event: &&Value| event["name"] == exit["name"];
        // Docker may report a kill just after the exit that it caused.
        let before = events[..at].iter().rfind(is_own);
        let after =
            events[at + 1..].iter().find(is_own).filter(|it| code == KILLED && it["signal"] == "9");
        let is_service = exit["com.docker.compose.oneoff"] == "False";
        let is_ordered = before.into_iter().chain(after).any(is_order);
        (is_crash_code(code) || is_service && !is_ordered).then_some(exit)
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::unordered_exit;

    #[test]
    fn only_a_signal_to_end_excuses_a_services_failure_and_nothing_excuses_a_crash() {
        let exit =
            |code| json!({ "name": "a", "exitCode": code, "com.docker.compose.oneoff": "False" });
        let signal = |name, number| json!({ "name": name, "signal": number });
        for (events, is_fault) in [
            ([signal("a", "9"), exit("137")], false),
            ([exit("137"), signal("a", "9")], false),
            ([exit("0"), json!({ "name": "command", "exitCode": "1" })], false),
            ([signal("b", "9"), exit("137")], true),
            ([signal("a", "18"), exit("1")], true),
            ([exit("1"), signal("a", "15")], true),
            ([signal("a", "15"), exit("70")], true),
        ] {
            assert_eq!(unordered_exit(&events).is_some(), is_fault, "{events:?}");
        }
    }
}
