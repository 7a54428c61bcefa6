//! A node as a whole process: settings, logs, signals, exit code.
//!
//! Standard output carries one line for each listener and then `ready`, for scripts that start it. Logs go to standard error.

use std::env;
use std::fmt::Display;
use std::io::{self, Write as _};
use std::net::SocketAddr;
use std::os::unix::process::CommandExt as _;
use std::process::{Command, ExitCode};
use std::time::Duration;

use futures_util::FutureExt as _;
use thalweg_settings::{Layers, Loaded, LogFormat, Service, SettingsError, memory_limit};
use thalweg_telemetry::{InitLogsError, init_logs};
use tokio::runtime;

use super::error::StartError;
use super::node::Node;
use super::signals::{HANGUP_EXIT_CODE, StopSignal, StopSignals};
use super::stand_in::adapt_if_stand_in;

/// Why the process failed to start, to keep running or to shut down in time.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Settings(#[from] SettingsError),
    #[error(transparent)]
    Logs(#[from] InitLogsError),
    #[error(transparent)]
    Start(#[from] StartError),
    #[error("shutdown did not finish within {0:?} (operations.shutdown_timeout_ms)")]
    Stop(Duration),
    #[error("{0}")]
    Failed(String),
    #[error("stopped by SIGHUP")]
    Hangup,
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// Runs `service` until a signal asks it to end. With `print_config` it only prints the settings.
pub fn run(service: Service, layers: Layers, print_config: bool) -> ExitCode {
    match load_and_serve(service, layers, print_config) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => error.report(),
    }
}

fn load_and_serve(service: Service, layers: Layers, print_config: bool) -> Result<(), Error> {
    let Some(mut loaded) = load(service, layers, print_config)? else { return Ok(()) };
    adapt_if_stand_in(&mut loaded.settings)?;
    let runtime = runtime::Builder::new_multi_thread().enable_all().build()?;
    runtime.spawn(thalweg_inline::keep_spare_thread());
    let outcome = runtime.block_on(serve(service, &loaded));
    // Any remaining task has already had its time to finish.
    runtime.shutdown_background();
    outcome
}

/// Reads the settings and starts the log. With `print_config` it prints the settings instead, and returns `None`.
pub fn load(service: Service, layers: Layers, print_config: bool) -> Result<Option<Loaded>, Error> {
    let warnings = layers.warnings();
    let loaded = layers.memory(memory_limit()).load(service);
    if print_config || loaded.is_err() {
        warnings.iter().for_each(|warning| complain(warning));
    }
    let loaded = loaded?;
    if print_config {
        say(loaded.to_string().trim_end())?;
        return Ok(None);
    }
    let operations = &loaded.settings.operations;
    let format = match operations.log_format {
        LogFormat::Text => thalweg_telemetry::LogFormat::Text,
        LogFormat::Json => thalweg_telemetry::LogFormat::Json,
    };
    init_logs(format, &operations.log_filter)?;
    thalweg_panics::install();
    warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
    Ok(Some(loaded))
}

async fn serve(service: Service, loaded: &Loaded) -> Result<(), Error> {
    // Before anything else, so that a signal during a long start is not lost.
    let mut signals = StopSignals::listen()?;

    let node = tokio::select! {
        node = Node::start(service, loaded, &announce) => node?,
        signal = signals.recv() => {
            tracing::info!(signal = signal.name(), "process stopped before startup finished");
            return outcome_after(signal);
        }
    };
    say("ready")?;
    tracing::info!("process started and is ready");

    let (signal, why) = tokio::select! {
        signal = signals.recv() => (Some(signal), Ok(signal.name())),
        who = node.stop_requested() => (None, Ok(who)),
        failure = node.failed() => (None, Err(Error::Failed(failure))),
        () = node.unregistered() => return start_again(node, loaded, &mut signals).await,
    };
    if let Some(signal) = signal {
        let takes_turn = matches!(signal, StopSignal::Terminate | StopSignal::Hangup);
        tokio::select! {
            () = node.wait_for_turn(), if takes_turn => {}
            () = node.wait_for_moves(), if !takes_turn => {}
            _ = signals.recv() => {}
            _ = node.failed() => {}
        }
    }
    match &why {
        Ok(why) => tracing::info!(why, "process is shutting down"),
        Err(error) => tracing::error!(%error, "process cannot go on and is shutting down"),
    }
    shut_down(node, loaded).await?;
    why?;
    signal.map_or(Ok(()), outcome_after)
}

/// Replaces the process with a new run of its program. It keeps its id, so this needs no supervisor, and disturbs none.
async fn start_again(node: Node, loaded: &Loaded, signals: &mut StopSignals) -> Result<(), Error> {
    tracing::warn!("broker was unregistered while it was out of reach; starting again to rejoin");
    shut_down(node, loaded).await?;
    if let Some(signal) = signals.recv().now_or_never() {
        return outcome_after(signal);
    }
    let error = Command::new(env::current_exe()?).args(env::args_os().skip(1)).exec();
    Err(Error::Failed(format!(
        "the broker must be started again, and cannot do that itself: {error}"
    )))
}

fn outcome_after(signal: StopSignal) -> Result<(), Error> {
    if signal == StopSignal::Hangup { Err(Error::Hangup) } else { Ok(()) }
}

/// Stops a node within the time that its settings allow.
pub async fn shut_down(node: Node, loaded: &Loaded) -> Result<(), Error> {
    let patience = Duration::from_millis(loaded.settings.operations.shutdown_timeout_ms);
    tokio::time::timeout(patience, node.shutdown()).await.map_err(|_| Error::Stop(patience))?;
    tracing::info!("process shutdown complete");
    Ok(())
}

pub fn announce(listener: &str, address: SocketAddr) -> io::Result<()> {
    say(&format!("{listener} listening on {address}"))
}

/// Writes to standard output, at once. A node also serves when nobody reads that.
pub fn say(line: &str) -> io::Result<()> {
    let mut out = io::stdout().lock();
    match writeln!(out, "{line}").and_then(|()| out.flush()) {
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        written => written,
    }
}

/// `eprintln!` would panic in a closed pipe, and so change the exit code.
fn complain(message: &dyn Display) {
    writeln!(io::stderr(), "thalweg: {message}").ok();
}

impl Error {
    /// Writes the error to standard error, and returns the exit code for it.
    pub fn report(&self) -> ExitCode {
        complain(self);
        ExitCode::from(match self {
            Self::Settings(_) | Self::Logs(_) => 2,
            Self::Hangup => HANGUP_EXIT_CODE,
            Self::Start(_) | Self::Stop(_) | Self::Failed(_) | Self::Io(_) => 1,
        })
    }
}
