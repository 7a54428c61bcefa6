//! Fails a test if a pod's container panics or ends without an order, or if a broker stops without its turn.
//!
//! Kubernetes restarts a crashed container, and removes a log with its pod. So states and logs are collected while the test runs.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{BufReader, Read};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::thread::{self, JoinHandle};

use serde_json::{Deserializer, Value};

use crate::crash::{fail, first_panic, is_crash_code};
use crate::watched::Watched;

/// The kubelet has a folder here for each pod, in it one for each container, and in that a file for each start.
const LOGS: &str = "/var/log/pods";

/// Judges when it is dropped.
pub(super) struct Watch(Option<(Watched, JoinHandle<BTreeSet<String>>)>);

impl Watch {
    /// Pods whose names begin with one of `may_refuse` may refuse to start, with exit code 1.
    pub(super) fn crashes(may_refuse: &'static [&str]) -> Self {
        Self::start(
            move |pod| unordered_exit(pod, may_refuse),
            |log| first_panic(log).map(|panic| format!("has a panic:\n{panic}")),
        )
    }

    /// For as long as the controllers stay. When the whole cluster is deleted, nobody can give a turn.
    pub(super) fn turns() -> Self {
        Self::start(
            |_| None,
            |log| log.lines().find(|line| line.contains("without its turn")).map(str::to_owned),
        )
    }

    fn start(
        pod_fault: impl Fn(&Value) -> Option<String> + Send + 'static,
        log_fault: fn(&str) -> Option<String>,
    ) -> Self {
        let mut command = Command::new("kubectl");
        command.args(["get", "pods", "--watch", "--output=json"]);
        let mut changes = Watched::start(command.stdout(Stdio::piped()));
        let pods = changes.child.stdout.take().expect("piped");
        Self(Some((changes, thread::spawn(move || faults(pods, pod_fault, log_fault)))))
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        let Some((changes, collector)) = self.0.take() else { return };
        drop(changes);
        match collector.join() {
            Ok(faults) if faults.is_empty() => {}
            Ok(faults) => fail(Vec::from_iter(faults).join("\n")),
            Err(_) => fail("the pods could not be watched".to_owned()),
        }
    }
}

fn faults(
    pods: impl Read,
    pod_fault: impl Fn(&Value) -> Option<String>,
    log_fault: fn(&str) -> Option<String>,
) -> BTreeSet<String> {
    let (mut faults, mut folders, mut logs) = (BTreeSet::new(), BTreeSet::new(), BTreeMap::new());
    for pod in Deserializer::from_reader(BufReader::new(pods)).into_iter().map_while(Result::ok) {
        faults.extend(pod_fault(&pod));
        // Only of the pods that were seen, because the folder of one that went earlier may still be there.
        let folder = ["namespace", "name", "uid"].map(|part| pod["metadata"][part].as_str());
        folders.insert(Path::new(LOGS).join(folder.map(Option::unwrap_or_default).join("_")));
        // Each start changes its pod, and an open file outlives its removal.
        let paths = folders.iter().cloned().flat_map(children).flat_map(children);
        logs.extend(paths.filter_map(|path| File::open(&path).ok().map(|file| (path, file))));
    }
    assert!(!logs.is_empty(), "no pod has a log in {LOGS}");
    for (path, mut file) in logs {
        let mut log = Vec::new();
        file.read_to_end(&mut log).expect("the log is open");
        let fault = log_fault(&String::from_utf8_lossy(&log));
        faults.extend(fault.map(|fault| format!("{} {fault}", path.display())));
    }
    faults
}

fn children(folder: PathBuf) -> impl Iterator<Item = PathBuf> {
    fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path())
}

/// A crash, or a failure in a pod that should go on running. Helm judges the failures of jobs.
fn unordered_exit(pod: &Value, may_refuse: &[&str]) -> Option<String> {
    let name = pod["metadata"]["name"].as_str()?;
    let should_run =
        pod["spec"]["restartPolicy"] == "Always" && pod["metadata"]["deletionTimestamp"].is_null();
    let allowed: &[i32] =
        if may_refuse.iter().any(|it| name.starts_with(it)) { &[0, 1] } else { &[0] };
    let containers = pod["status"]["containerStatuses"].as_array()?.iter();
    containers
        .flat_map(|container| [&container["state"], &container["lastState"]])
        .filter_map(|state| i32::try_from(state["terminated"]["exitCode"].as_i64()?).ok())
        .find(|code| is_crash_code(*code) || should_run && !allowed.contains(code))
        .map(|code| format!("pod {name} ended unexpectedly with {code}"))
}
