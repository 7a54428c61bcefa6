//! Starting one test program, waiting for its end, and asking the kernel what it has cost.

use std::fs::File;
use std::process::{Child, ExitStatus, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use rustix::process::{Pid, WaitId, WaitIdOptions, waitid};

use super::outcome::{Outcome, Results};
use super::plan::{Pace, Run};
use crate::cargo::as_from_a_shell;

/// The variable that sets the minutes after which a program counts as hanging. `make soak` needs more than the default.
pub(super) const MINUTES_MAX: &str = "THALWEG_TEST_MINUTES_MAX";

/// More than twice what the longest program of `make test` takes on two slow cores.
const MINUTES_MAX_DEFAULT: u32 = 30;

const LOOK_INTERVAL: Duration = Duration::from_millis(20);

/// Clock ticks of `/proc` a second: the same on every Linux that Rust runs on.
const TICKS_PER_SECOND: f64 = 100.0;

/// How long a program may take, given the value of [`MINUTES_MAX`].
pub(super) fn wall_max(minutes: Option<&str>) -> Result<Duration, String> {
    let minutes = minutes.map_or(Ok(MINUTES_MAX_DEFAULT), |text| {
        text.parse().map_err(|_| format!("{MINUTES_MAX} is '{text}', not a number of minutes"))
    })?;
    Ok(Duration::from_secs(60) * minutes)
}

/// Runs it to its end, or for `wall_max`. Whatever goes wrong is a failure in the outcome.
pub(super) fn run(run: &Run, wall_max: Duration) -> Outcome {
    let began = Instant::now();
    // At a low priority it may hardly run until the programs in front of it have ended, so it gets their time too.
    let wall_max = if run.pace == Pace::Computes { 2 * wall_max } else { wall_max };
    let (results, cpu) = match start(run).and_then(|child| finish(child, wall_max)) {
        Ok((status, cpu)) => {
            let output = std::fs::read(&run.log).unwrap_or_default();
            (Results::read(&String::from_utf8_lossy(&output), status.code()), cpu)
        }
        Err(error) => (Results::broken(&error.to_string()), Duration::ZERO),
    };
    Outcome { run: run.clone(), wall: began.elapsed(), cpu, results }
}

fn start(run: &Run) -> std::io::Result<Child> {
    let log = File::create(&run.log)?;
    let mut command = if run.pace == Pace::Computes {
        let mut command = as_from_a_shell("nice");
        command.args(["-n", "19"]).arg(&run.program);
        command
    } else {
        as_from_a_shell(&run.program)
    };
    command
        .args(&run.arguments)
        .current_dir(&run.directory)
        .stdin(Stdio::null())
        .stdout(log.try_clone()?)
        .stderr(log)
        .spawn()
}

/// How it ended, and the processor time of it and of the processes it has waited for.
fn finish(mut child: Child, wall_max: Duration) -> std::io::Result<(ExitStatus, Duration)> {
    let began = Instant::now();
    let id = i32::try_from(child.id()).ok().and_then(Pid::from_raw);
    let id = id.ok_or_else(|| std::io::Error::other("a process without an id"))?;
    // Not reaped yet: only then does the kernel still tell what it has cost.
    let look = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
    while waitid(WaitId::Pid(id), look)?.is_none() {
        if began.elapsed() > wall_max {
            child.kill()?;
            child.wait()?;
            let error = format!("hangs: it was ended after {} minutes", wall_max.as_secs() / 60);
            return Err(std::io::Error::other(error));
        }
        thread::sleep(LOOK_INTERVAL);
    }
    let stat = std::fs::read_to_string(format!("/proc/{}/stat", child.id())).unwrap_or_default();
    Ok((child.wait()?, cpu(&stat)))
}

/// Sums up the fields utime, stime, cutime and cstime of `/proc/PID/stat`.
pub(super) fn cpu(stat: &str) -> Duration {
    let after_name = stat.rsplit_once(')').map_or("", |(_, fields)| fields);
    let fields = after_name.split_ascii_whitespace().skip(11).take(4);
    let ticks: f64 = fields.filter_map(|field| field.parse::<f64>().ok()).sum();
    Duration::from_secs_f64(ticks / TICKS_PER_SECOND)
}
