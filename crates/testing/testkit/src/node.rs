//! One process of the system: started, killed, stopped in its tracks, started again on the same data.
//!
//! What it says on standard output is read as it comes: a line for each listener, and `ready` (see `node/src.rs`). Standard
//! error goes to a file per start.

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{ChildStdout, Command, ExitStatus, Stdio};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};
use rustix::process::Signal;

use crate::assert_in_time;
use crate::watched::{Watched, end_of};

/// Longest wait for a process to say that it is ready, and to end when asked to. Generous: machines that run tests are busy.
pub(crate) const PATIENCE: Duration = Duration::from_secs(60);

/// Called with a listener's name and address as soon as it is told.
type OnAddress = dyn Fn(&str, SocketAddr) + Send + Sync;

/// A process that may run. Each of its lives is [`Watched`], and is judged when it ends or when this is dropped.
#[derive(derive_more::Debug)]
#[debug("Node {{ name: {name:?}, .. }}")]
pub(crate) struct Node {
    /// For messages, and for the names of its log files.
    name: String,
    program: PathBuf,
    log_dir: PathBuf,
    on_address: Arc<OnAddress>,
    process: Option<Watched>,
    /// Environment variables for every start.
    variables: BTreeMap<String, String>,
    may_panic: bool,
    told: Arc<Told>,
    starts: usize,
}

/// What one life of the process has said.
#[derive(Default)]
struct Told {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    addresses: BTreeMap<String, SocketAddr>,
    ready: bool,
    /// Standard output is closed: the process has ended, or is about to.
    ended: bool,
}

impl Node {
    pub(crate) fn new(
        name: String,
        program: PathBuf,
        log_dir: PathBuf,
        on_address: impl Fn(&str, SocketAddr) + Send + Sync + 'static,
    ) -> Self {
        let on_address = Arc::new(on_address);
        let told = Arc::default();
        Self {
            name,
            program,
            log_dir,
            on_address,
            process: None,
            variables: BTreeMap::new(),
            may_panic: false,
            told,
            starts: 0,
        }
    }

    pub(crate) fn program(&self) -> &Path {
        &self.program
    }

    /// From the next start on.
    pub(crate) fn set_program(&mut self, program: PathBuf) {
        self.program = program;
    }

    /// Sets or removes an environment variable, from the next start on.
    pub(crate) fn set_variable(&mut self, name: &str, value: Option<&str>) {
        self.variables.remove(name);
        self.variables.extend(value.map(|value| (name.to_owned(), value.to_owned())));
    }

    /// Turns the check for panics off, for this life and all later ones. An exit must still be awaited with [`Self::wait_end`].
    pub(crate) fn expect_panic(&mut self) {
        self.may_panic = true;
        self.process.iter_mut().for_each(Watched::expect_panic);
    }

    /// Where a listener of the present or last life is. `None` when it has not said so.
    pub(crate) fn address(&self, listener: &str) -> Option<SocketAddr> {
        self.told.state.lock().addresses.get(listener).copied()
    }

    /// # Panics
    /// When it runs already or cannot be started.
    pub(crate) fn start(&mut self, arguments: &[String], variables: &[(String, String)]) {
        assert!(self.process.is_none(), "{} runs already", self.name);
        self.starts += 1;
        let mut command = Command::new(&self.program);
        command
            .args(arguments)
            // Whatever its settings, it reaches no bucket and no metadata address beyond this machine.
            .env("THALWEG_TEST_LOOPBACK_ONLY", "1")
            .envs(variables.iter().map(|(name, value)| (name, value)))
            .envs(&self.variables)
            .stdin(Stdio::null())
            .stdout(Stdio::piped());
        let mut process = Watched::start_logged(&self.name, &mut command, &self.log_file());
        if self.may_panic {
            process.expect_panic();
        }
        let stdout = process.child.stdout.take().expect("standard output is piped");
        self.process = Some(process);
        self.told = Arc::default();
        let (told, on_address) = (Arc::clone(&self.told), Arc::clone(&self.on_address));
        // To the end: a full pipe would stop the process.
        thread::spawn(move || told.listen(stdout, &*on_address));
    }

    /// # Panics
    /// When it ends or takes too long before.
    pub(crate) fn wait_ready(&mut self) {
        let deadline = Instant::now() + PATIENCE;
        let mut state = self.told.state.lock();
        while !state.ready {
            assert!(!state.ended, "{} ended before it was ready\n{}", self.name, self.log());
            let late = self.told.changed.wait_until(&mut state, deadline).timed_out();
            assert_in_time!(!late, "{} not ready within {PATIENCE:?}\n{}", self.name, self.log());
        }
    }

    pub(crate) fn is_ready(&self) -> bool {
        self.told.state.lock().ready
    }

    /// Ends the process without any warning, as a crash does.
    ///
    /// # Panics
    /// When it does not run.
    pub(crate) fn kill(&mut self) {
        drop(self.take_process());
    }

    /// Asks the process to end (SIGTERM) and waits until it has.
    ///
    /// # Panics
    /// When it does not run, or does not end.
    pub(crate) fn terminate(&mut self) -> ExitStatus {
        self.take_process().terminate()
    }

    /// Waits for an exit that the test expects.
    ///
    /// # Panics
    /// When it does not run, or does not end.
    pub(crate) fn wait_end(&mut self) -> ExitStatus {
        self.take_process().wait_end()
    }

    /// Lets it do nothing from now on (SIGSTOP): it is there, and silent.
    ///
    /// # Panics
    /// When it does not run.
    pub(crate) fn pause(&self) {
        self.process().signal(Signal::STOP);
    }

    /// Sends SIGINT, and does not wait.
    pub(crate) fn interrupt(&self) {
        self.process().signal(Signal::INT);
    }

    /// Lets it go on (SIGCONT).
    ///
    /// # Panics
    /// When it does not run.
    pub(crate) fn resume(&self) {
        self.process().signal(Signal::CONT);
    }

    fn process(&self) -> &Watched {
        self.process.as_ref().unwrap_or_else(|| panic!("{} does not run", self.name))
    }

    fn take_process(&mut self) -> Watched {
        self.process.take().unwrap_or_else(|| panic!("{} does not run", self.name))
    }

    /// Whether the process is there: neither killed by a test nor ended by itself.
    pub(crate) fn is_running(&mut self) -> bool {
        self.process.as_mut().is_some_and(Watched::is_running)
    }

    /// # Panics
    /// When it does not run.
    pub(crate) fn process_id(&self) -> u32 {
        self.process().child.id()
    }

    /// A `figure` of one of the process's files, such as `VmRSS:` of `status`.
    pub(crate) fn memory_bytes(&self, file: &str, figure: &str) -> u64 {
        let status = std::fs::read_to_string(format!("/proc/{}/{file}", self.process_id()))
            .expect("the process is ours and there");
        let line = status.lines().find_map(|line| line.strip_prefix(figure));
        let kibibytes = line.and_then(|line| line.trim().strip_suffix(" kB"));
        1024 * kibibytes.and_then(|number| number.trim().parse::<u64>().ok()).expect("a number")
    }

    fn log_file(&self) -> PathBuf {
        self.log_dir.join(format!("{}-{}.log", self.name, self.starts))
    }

    /// All that it said on standard error since its last start.
    pub(crate) fn whole_log(&self) -> String {
        let log = std::fs::read(self.log_file()).unwrap_or_default();
        String::from_utf8_lossy(&log).into_owned()
    }

    /// The end of it.
    pub(crate) fn log(&self) -> String {
        end_of(&self.whole_log()).to_owned()
    }
}

impl Told {
    fn listen(&self, stdout: ChildStdout, on_address: &OnAddress) {
        for line in BufReader::new(stdout).lines().map_while(Result::ok) {
            let mut state = self.state.lock();
            if line.trim() == "ready" {
                state.ready = true;
            } else if let Some((name, address)) = line.split_once(" listening on ")
                && let Ok(address) = address.trim().parse()
            {
                state.addresses.insert(name.trim().to_owned(), address);
                on_address(name.trim(), address);
            }
            self.changed.notify_all();
        }
        self.state.lock().ended = true;
        self.changed.notify_all();
    }
}

/// The program named by `THALWEG_BIN`, or the one that was built beside the running test.
pub(crate) fn program() -> Option<PathBuf> {
    if let Some(given) = std::env::var_os("THALWEG_BIN") {
        let given = PathBuf::from(given);
        assert!(given.exists(), "THALWEG_BIN names {}, which is not there", given.display());
        return Some(given);
    }
    // Cargo puts tests somewhere below target/<profile>, and does not promise how deep.
    let test = std::env::current_exe().ok()?;
    test.ancestors().map(|folder| folder.join("thalweg")).find(|program| program.is_file())
}

/// The environment variable of a setting.
pub(crate) fn variable(key: &str) -> String {
    format!("THALWEG__{}", key.replace('.', "__").to_uppercase())
}
