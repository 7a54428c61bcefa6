//! Runs each seed in a process of its own, as `thalweg-hosts` does.
//!
//! Tokio wakes the receivers of a `watch` in a random order. That chance follows from `getrandom` and from a count of the process's runtimes.

use std::ffi::{c_uint, c_void};
use std::fs::File;
use std::io::Read as _;
use std::process::Command;

use thalweg_env::simulation;
use thalweg_invariants::Mutant;

use super::report::{Event, MET, VIOLATION};

/// Makes the test below run this seed in its own process.
pub(super) const SEED_VARIABLE: &str = "THALWEG_GATEWAY_RUN";
const TEST: &str = "simulated::the_rules_hold_on_many_seeds";

/// What a run has printed.
pub(super) struct Trace(pub(super) String);

impl Trace {
    pub(super) fn of(seed: u64, bug: Option<Mutant>) -> Self {
        let mut command = Command::new(std::env::current_exe().unwrap());
        command.args([TEST, "--exact", "--nocapture"]).env(SEED_VARIABLE, seed.to_string());
        let output =
            command.envs(bug.map(|it| ("THALWEG_PLANTED_BUG", it.name()))).output().unwrap();
        let [printed, panics] = [output.stdout, output.stderr].map(String::from_utf8_lossy_owned);
        // The test's result has a real time.
        let trace = printed.split("test result").next().unwrap().to_owned();
        let has_panicked = !output.status.success() || panics.contains("panicked");
        Self(if has_panicked { format!("{trace}\n{VIOLATION}{panics}") } else { trace })
    }

    pub(super) fn has_met(&self, event: Event) -> bool {
        self.0.contains(&format!("{MET}{event:?}\n"))
    }

    pub(super) fn violation(&self) -> Option<String> {
        Some(self.0.split(VIOLATION).nth(1)?.split("\ntest ").next()?.trim().to_owned())
    }
}

/// The standard library prefers this to the system's.
#[expect(unsafe_code, reason = "only a function of this name can seed tokio and the hash maps")]
#[unsafe(no_mangle)]
extern "C" fn getrandom(buffer: *mut c_void, length: usize, _flags: c_uint) -> isize {
    let mut bytes = vec![0; length];
    if simulation::is_on() {
        bytes.fill_with(|| simulation::entropy() as u8);
    } else {
        File::open("/dev/urandom").and_then(|mut file| file.read_exact(&mut bytes)).unwrap();
    }
    // SAFETY: the caller gives a buffer of this length that may be written to.
    unsafe { std::ptr::copy_nonoverlapping(bytes.as_ptr(), buffer.cast(), length) };
    length as isize
}
