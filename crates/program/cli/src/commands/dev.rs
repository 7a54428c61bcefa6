//! `thalweg dev`: a standalone server that lives as long as a test, and leaves nothing behind.
//!
//! ```text
//!   wait for the config ─► make the directory ─► start ─► apply files ─► run the command, or serve until stopped ─► stop ─► remove the directory
//! ```

mod addresses;
pub(crate) mod arguments;
mod child;
mod stop;
mod temporary_dir;

use std::io;
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use thalweg_node::{Node, process};
use thalweg_settings::{Loaded, Service, Source};
use thalweg_text::{Malformed, ReadError};
use tokio::runtime;

use self::addresses::Addresses;
use self::arguments::Dev;
use self::stop::Stop;
use self::temporary_dir::TemporaryDir;
use super::apply;
use crate::client::{self, Failure};

/// A file is copied into a container in pieces, so only its last line shows that it is whole.
const CONFIG_END: &str = "# end";
const CONFIG_BYTES_MAX: u64 = 16 << 20;
const CONFIG_POLL: Duration = Duration::from_millis(10);

/// How long a start that was interrupted may still write to the directory.
const BLOCKING_WORK_TIME_MAX: Duration = Duration::from_secs(5);

#[derive(Debug, thiserror::Error)]
enum Error {
    #[error(transparent)]
    Server(#[from] process::Error),
    #[error(transparent)]
    Command(#[from] Failure),
}

pub(crate) fn run(arguments: &Dev) -> ExitCode {
    let mut directory = TemporaryDir::choose();
    let runtime = runtime::Builder::new_multi_thread().enable_all().build();
    let outcome = runtime.map_err(Error::from).and_then(|runtime| {
        let outcome = runtime.block_on(Box::pin(live(arguments, &mut directory)));
        runtime.shutdown_timeout(BLOCKING_WORK_TIME_MAX);
        outcome
    });
    match outcome {
        Ok(code) => code,
        Err(Error::Server(error)) => error.report(),
        Err(Error::Command(failure)) => client::report(&failure),
    }
}

async fn live(arguments: &Dev, directory: &mut TemporaryDir) -> Result<ExitCode, Error> {
    let mut stop = Stop::listen(arguments.until_stdin_closes)?;
    let (node, loaded) = tokio::select! {
        started = start(arguments, directory) => match started? {
            Some(started) => started,
            None => return Ok(ExitCode::SUCCESS),
        },
        signal = stop.requested() => return Ok(stopped_early(arguments, signal)),
    };
    let addresses = Addresses::of(&node, &loaded.settings);
    let outcome = tokio::select! {
        outcome = serve(arguments, &addresses, &mut stop) => outcome,
        failure = node.failed() => Err(process::Error::Failed(failure).into()),
    };
    let stopped = process::shut_down(node, &loaded).await;
    let code = outcome?;
    stopped?;
    Ok(code)
}

/// `None` if the settings were only to be printed.
async fn start(
    arguments: &Dev,
    directory: &mut TemporaryDir,
) -> Result<Option<(Node, Loaded)>, Error> {
    if let Some(file) = &arguments.wait_for_config {
        wait_for_config(file).await?;
    }
    let layers = arguments.layers(&directory.data_dir());
    let print_config = arguments.standalone.common.print_config;
    let Some(loaded) = process::load(Service::Standalone, layers, print_config)? else {
        return Ok(None);
    };
    let grpc = loaded.settings.gateway.grpc.protocol;
    if !arguments.apply.is_empty() && (grpc.has_tls() || grpc.has_sasl()) {
        let reason = "--apply needs gateway.grpc.protocol PLAINTEXT; run `thalweg apply` with credentials once the server is ready";
        return Err(Failure::Usage(reason.to_owned()).into());
    }
    let is_temporary = loaded.source("standalone.data_dir") == Some(&Source::Dev);
    if is_temporary {
        directory.create()?;
    }
    let is_quiet = arguments.free_ports || !arguments.command.is_empty();
    let announce =
        |name: &str, address| if is_quiet { Ok(()) } else { process::announce(name, address) };
    let node =
        Node::start_dev(&loaded, is_temporary, &announce).await.map_err(process::Error::from)?;
    Ok(Some((node, loaded)))
}

async fn serve(arguments: &Dev, addresses: &Addresses, stop: &mut Stop) -> Result<ExitCode, Error> {
    let bootstrap = addresses.grpc.parse().map_err(Failure::Usage)?;
    if !arguments.apply.is_empty() {
        tokio::select! {
            applied = Box::pin(apply::quietly(&bootstrap, arguments.apply.clone())) => applied?,
            signal = stop.requested() => return Ok(stopped_early(arguments, signal)),
        }
    }
    if arguments.free_ports {
        process::say(&serde_json::json!(addresses).to_string())?;
    }
    if let [program, program_arguments @ ..] = &arguments.command[..] {
        return Ok(child::run(program, program_arguments, addresses, stop).await?);
    }
    if !arguments.free_ports {
        process::say("thalweg dev is ready")?;
    }
    stop.requested().await;
    Ok(ExitCode::SUCCESS)
}

/// A command that has not run must not look like one that has passed.
fn stopped_early(arguments: &Dev, signal: rustix::process::Signal) -> ExitCode {
    if arguments.command.is_empty() { ExitCode::SUCCESS } else { child::killed_by(signal.as_raw()) }
}

async fn wait_for_config(file: &Path) -> Result<(), Failure> {
    eprintln!("thalweg: waiting until {} ends with the line \"{CONFIG_END}\"", file.display());
    let is_whole = |text: &str| {
        text.trim_end()
            .lines()
            .next_back()
            .is_some_and(|line| line.trim().eq_ignore_ascii_case(CONFIG_END))
    };
    loop {
        match thalweg_text::read(file, CONFIG_BYTES_MAX) {
            Ok(text) if is_whole(&text) => return Ok(()),
            // A part of a file may end within a character.
            Ok(_) | Err(ReadError::Malformed(Malformed::Bytes { is_at_end: true, .. })) => {}
            Err(ReadError::Io(error)) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(Failure::Usage(format!("{}: {error}", file.display()))),
        }
        tokio::time::sleep(CONFIG_POLL).await;
    }
}

impl From<io::Error> for Error {
    fn from(error: io::Error) -> Self {
        Self::Server(error.into())
    }
}
