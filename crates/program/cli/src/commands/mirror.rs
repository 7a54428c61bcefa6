//! `thalweg mirror`. The crate `mirror` does the work; this module reads the file, connects both sides, and prints.

pub(crate) mod arguments;
mod file;
mod plan;
mod setup;
mod status;
mod target;

use std::cell::Cell;
use std::io::Write as _;
use std::sync::Arc;
use std::time::{Duration, Instant};

use thalweg_env::{Clock as _, OsRandom, Random as _, SystemClock};
use thalweg_metadata_core::MirrorState;
use thalweg_mirror::{Chosen, Clusters, Forced, Kafka, Patience, Setup as _};
use thalweg_mirror_core::Direction;
use thalweg_node::signals::{StopSignal, StopSignals};
use thalweg_notation::hidden;
use thalweg_types::TopicName;

use crate::arguments::values::Bootstrap;
use crate::client::{Failure, Server};
use crate::output;
use crate::pipes::Stdout;
use arguments::{LogFormat, Mirror, Topics};
use file::MirrorFile;
use setup::Setup;
use target::Target;

/// A command says this often what it waits for.
const TELL_INTERVAL: Duration = Duration::from_secs(10);

/// How long `verify` tries a read again.
const READ_PATIENCE: Duration = Duration::from_secs(60);

/// Both sides of one file.
struct Sides {
    clusters: Clusters,
    source: Arc<Kafka>,
    setup: Arc<Setup>,
    replication_factor: Option<u16>,
}

pub(crate) async fn run(bootstrap: &Bootstrap, command: Mirror) -> Result<(), Failure> {
    let (server, told_at) = (Server::at(bootstrap)?, Cell::new(Instant::now()));
    let tell = |obstacles: &str| {
        if told_at.get().elapsed() >= TELL_INTERVAL {
            told_at.set(Instant::now());
            warn(&format!("waiting: {obstacles}"));
        }
    };
    let connect = |file: &arguments::File| Sides::of(&server, MirrorFile::read(&file.path)?);
    match command {
        Mirror::Status { topics, output } => status::run(&server, &topics, output.format).await,
        Mirror::Plan { file, output } => plan::run(&server, &connect(&file)?, output.format).await,
        Mirror::Run { file, log_format } => copy(connect(&file)?.clusters, log_format).await,
        Mirror::Verify { file, topics } => {
            let all = topics.is_empty();
            verify(&connect(&file)?.clusters, &Topics { names: topics, all }.chosen()).await
        }
        Mirror::Sync { file, groups, back, timeout } => {
            let (direction, side) = if back {
                (Direction::Back, "at the source")
            } else {
                (Direction::Forward, "here")
            };
            let (groups, patience) =
                (groups.into_iter().collect(), Patience::new(timeout.span.0, &tell));
            let notes = connect(&file)?.clusters.sync(&groups, direction, &patience).await?;
            done(&format!("synced; start {side}: {}", Vec::from_iter(groups).join(", ")), &notes)
        }
        Mirror::Promote { file, topics, force: true, accept_data_loss, timeout, .. } => {
            let (file, patience) =
                (MirrorFile::read(&file.path)?, Patience::new(timeout.span.0, &tell));
            force(&server, &file, &topics.chosen(), accept_data_loss, &patience).await
        }
        Mirror::Promote { file, topics, back, timeout, .. } => {
            let (clusters, patience) =
                (connect(&file)?.clusters, Patience::new(timeout.span.0, &tell));
            let (names, mut notes) =
                clusters.promote(&topics.chosen(), back, &patience, stop_requested()?).await?;
            notes.push("if the source still takes writes to these topics, remove their producers' Write ACLs there".to_owned());
            done(
                &format!(
                    "promoted{}: {}",
                    if back { ", with a way back" } else { "" },
                    listed(&names)
                ),
                &notes,
            )
        }
        Mirror::Demote { file, topics, timeout } => {
            let patience = Patience::new(timeout.span.0, &tell);
            let (names, notes) =
                connect(&file)?.clusters.demote(&topics.chosen(), &patience).await?;
            done(&format!("demoted, and read-only here: {}", listed(&names)), &notes)
        }
        Mirror::Finish { file, topics } => {
            let names = connect(&file)?.clusters.finish(&topics.chosen()).await?;
            done(&format!("no longer written back: {}", listed(&names)), &[])
        }
        Mirror::Recopy { file, topics, accept_data_loss } => {
            let names = listed(
                &connect(&file)?.clusters.recopy(&topics.chosen(), !accept_data_loss).await?,
            );
            if !accept_data_loss {
                return Err(Failure::Usage(format!(
                    "this deletes {names}, with any records that only this cluster has; add --accept-data-loss"
                )));
            }
            done(&format!("deleted, and copied again from the beginning: {names}"), &[])
        }
    }
}

impl Sides {
    /// Opens no connection yet.
    fn of(server: &Server, file: MirrorFile) -> Result<Self, Failure> {
        let source = Arc::new(Kafka::new(file.client()?));
        let target = Arc::new(Target::new(server.clone(), file.replication_factor));
        let selection = Arc::new(file.selection());
        let setup = Arc::new(Setup::new(server.clone(), Some(Arc::clone(&source)), &file)?);
        let clock = Arc::new(SystemClock::new());
        let clusters =
            Clusters { source: source.clone(), target, setup: setup.clone(), selection, clock };
        Ok(Self { clusters, source, setup, replication_factor: file.replication_factor })
    }
}

impl Topics {
    fn chosen(self) -> Chosen {
        if self.all { Chosen::All } else { Chosen::Named(self.names.into_iter().collect()) }
    }
}

impl From<thalweg_mirror::Error> for Failure {
    fn from(error: thalweg_mirror::Error) -> Self {
        Self::Incomplete(error.message)
    }
}

async fn copy(clusters: Clusters, log_format: LogFormat) -> Result<(), Failure> {
    let format = match log_format {
        LogFormat::Text => thalweg_telemetry::LogFormat::Text,
        LogFormat::Json => thalweg_telemetry::LogFormat::Json,
    };
    thalweg_telemetry::init_logs(format, "info")
        .map_err(|error| Failure::Usage(error.to_string()))?;
    let mut signals = StopSignals::listen()?;
    tracing::info!("copier started");
    tokio::select! {
        never = thalweg_mirror::run_copier(clusters, OsRandom.next_u64()) => match never {},
        signal = signals.recv() => match signal {
            StopSignal::Hangup => Err(Failure::Hangup),
            StopSignal::Terminate | StopSignal::Interrupt => Ok(()),
        },
    }
}

async fn verify(clusters: &Clusters, chosen: &Chosen) -> Result<(), Failure> {
    let mut differing = 0;
    let patience = || Patience::new(READ_PATIENCE, &|_| {});
    clusters
        .verify(chosen, patience, |topic, found| {
            let verdict = if found.differences.is_empty() { "equal" } else { "DIFFERENT" };
            let mut line = format!(
                "{topic}: {verdict}; {} records and markers match",
                output::count(found.matched)
            );
            if found.uncompared > 0 {
                line += &format!(
                    "; {} offsets are only on one side yet",
                    output::count(found.uncompared)
                );
            }
            if found.is_sample {
                line += "; last values were compared for a sample of the keys";
            }
            differing += usize::from(!found.differences.is_empty());
            let lines = found.differences.iter().fold(line, |lines, it| format!("{lines}\n  {it}"));
            // The exit code still tells the result.
            writeln!(Stdout, "{lines}").ok();
        })
        .await?;
    match differing {
        0 => Ok(()),
        count => Err(Failure::Found(format!(
            "the two sides differ in {}",
            output::counted(count, "topic")
        ))),
    }
}

/// Reads no secret of the file, because they may have been lost with the source.
async fn force(
    server: &Server,
    file: &MirrorFile,
    chosen: &Chosen,
    accept_data_loss: bool,
    patience: &Patience<'_>,
) -> Result<(), Failure> {
    let target = Target::new(server.clone(), None);
    let topics = thalweg_mirror::forcible(&target, &file.selection(), chosen).await?;
    let now = SystemClock::new().now();
    let due: Vec<_> = topics.iter().filter(|it| it.mirror.state != MirrorState::Promoted).collect();
    for Forced { name, mirror, .. } in &due {
        let risk = match mirror.recovery_point {
            _ if mirror.state == MirrorState::Demoted => {
                "whatever the source has taken since the demotion stays there".to_owned()
            }
            Some(point) => format!(
                "its recovery point is {}, {} ago; later records may be lost, later work repeats, and later transactions can be torn",
                jiff::Timestamp::from_millisecond(point.0).unwrap_or_default(),
                output::age(Some(now.ms_since(point)))
            ),
            None => {
                "it has no recovery point; any record may be lost, and groups may have no offsets"
                    .to_owned()
            }
        };
        let halted: usize = mirror.halts.values().map(|halt| halt.partitions.len()).sum();
        let halted = (halted > 0)
            .then(|| format!("; {} halted earlier", output::counted(halted, "partition")));
        writeln!(Stdout, "{name}: {risk}{}", halted.unwrap_or_default())?;
    }
    if !due.is_empty() && !accept_data_loss {
        return Err(Failure::Usage("nothing was promoted; add --accept-data-loss".to_owned()));
    }
    let promoted = thalweg_mirror::force(&target, &topics, patience).await;
    // A way back that goes on still needs the source's registry. A wait that has timed out has promoted the topics all the same.
    let mut present =
        thalweg_mirror::forcible(&target, &file.selection(), chosen).await?.into_iter();
    if present.any(|it| it.mirror.is_forced) {
        Setup::new(server.clone(), None, file)?.open_registry(true).await?;
    }
    promoted?;
    let names: Vec<_> = topics.into_iter().map(|topic| topic.name).collect();
    let note = "if the source returns, keep its clients away; to make it a mirror of this cluster, run `thalweg mirror demote` there";
    done(&format!("promoted: {}", listed(&names)), &[note.to_owned()])
}

/// From now on SIGINT, SIGTERM and SIGHUP complete the future, and no longer end the process.
fn stop_requested() -> Result<impl Future<Output = ()>, Failure> {
    let mut signals = StopSignals::listen()?;
    Ok(async move {
        signals.recv().await;
    })
}

fn done(result: &str, notes: &[String]) -> Result<(), Failure> {
    writeln!(Stdout, "{}", hidden::escaped(result, &[]))?;
    notes.iter().for_each(|note| warn(note));
    Ok(())
}

fn warn(text: &str) {
    eprintln!("thalweg: {}", hidden::escaped(text, &[]));
}

fn listed(names: &[TopicName]) -> String {
    Vec::from_iter(names.iter().map(TopicName::as_str)).join(", ")
}
