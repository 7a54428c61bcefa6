//! `thalweg mirror`. The crate `mirror` does the work; this module reads the file, connects both sides, and prints.

pub(crate) mod arguments;
mod logins;
mod plan;
mod setup;
mod status;

use std::cell::Cell;
use std::io::Write as _;
use std::sync::Arc;
use std::time::{Duration, Instant};

use thalweg_env::{OsRandom, Random as _};
use thalweg_metadata_core::MirrorState;
use thalweg_mirror::file::MirrorFile;
use thalweg_mirror::{
    Chosen, Clusters, Conflict, Done, Forced, Gateway, Kafka, Loss, Patience, Promote, Repeats,
    Run, SourceWriter, Target,
};
use thalweg_mirror_core::Direction;
use thalweg_node::signals::{StopSignal, StopSignals};
use thalweg_notation::hidden;
use thalweg_types::TopicName;
use thalweg_types::access::Operation::{Alter, Write};

use crate::arguments::values::Bootstrap;
use crate::client::{Channel, Failure, Server};
use crate::output;
use crate::pipes::Stdout;
use arguments::{LogFormat, Manner, Mirror, Topics};
use setup::Setup;

/// A command says this often what it waits for.
const TELL_INTERVAL: Duration = Duration::from_secs(10);

/// How long `verify` tries a read again.
const READ_PATIENCE: Duration = Duration::from_secs(60);

/// Both sides of one file.
struct Sides {
    clusters: Clusters,
    source: Arc<Kafka>,
    target: Arc<Gateway<Channel>>,
}

pub(crate) async fn run(bootstrap: &Bootstrap, command: Mirror) -> Result<(), Failure> {
    let (server, told_at) = (Server::at(bootstrap)?, Cell::new(Instant::now()));
    let tell = |obstacles: &str| {
        if told_at.get().elapsed() >= TELL_INTERVAL {
            told_at.set(Instant::now());
            warn(&format!("waiting: {obstacles}"));
        }
    };
    let read = |file: &arguments::File| MirrorFile::read(&file.path).map_err(Failure::Usage);
    let connect = |file| Sides::of(&server, &read(&file)?, warn).map(|it| it.clusters);
    let run = |it: &Manner| Run {
        is_dry: it.dry_run,
        patience: Patience::new(it.span.0, &tell),
        tell: &warn,
    };
    // Otherwise a dry run would pass, and `sync` would fail after moving the offsets. If this cluster is down, the command says what to do.
    if command.alters_cluster()
        && let Ok(Some(why)) = server.refusal(Alter.on_cluster()).await
    {
        return Err(Failure::Incomplete(format!("{why}; nothing was changed")));
    }
    match command {
        Mirror::Status { topics, output } => status::run(&server, &topics, output.format).await,
        Mirror::Plan { file, output } => {
            let Sides { clusters, source, target } = Sides::of(&server, &read(&file)?, warn)?;
            plan::show(&clusters.plan(&source, &target).await?, output.format)
        }
        Mirror::Run { file, log_format } => {
            copy(
                Sides::of(&server, &read(&file)?, |change| tracing::info!("{change}"))?.clusters,
                log_format,
            )
            .await
        }
        Mirror::Verify { file, topics } => {
            let all = topics.is_empty();
            verify(&connect(file)?, &Topics { names: topics, all }.chosen()).await
        }
        Mirror::Sync {
            file,
            groups,
            back,
            keep_offsets,
            replace_offsets,
            accept_data_loss,
            manner,
        } => {
            let direction = if back { Direction::Back } else { Direction::Forward };
            let conflict = match (keep_offsets, replace_offsets) {
                (true, _) => Conflict::Keep,
                (_, true) if accept_data_loss => Conflict::Skip,
                (_, true) => Conflict::Replace,
                _ => Conflict::Refuse,
            };
            let groups = groups.into_iter().collect();
            let notes = connect(file)?.sync(&groups, direction, conflict, &run(&manner)).await?;
            let result = if manner.dry_run {
                "would be synced".to_owned()
            } else {
                format!("synced; start {}", direction.places().1)
            };
            done(&format!("{result}: {}", Vec::from_iter(groups).join(", ")), &notes)
        }
        Mirror::Promote { file, topics, force: true, accept_data_loss, manner, .. } => {
            let forced =
                force(&server, &read(&file)?, &topics.chosen(), accept_data_loss, &run(&manner))
                    .await?;
            manner.report("promoted", &forced)
        }
        Mirror::Promote { file, topics, back, producers_stopped, manner, .. } => {
            let options = Promote { writes_back: back, producers_stopped };
            let promoted = connect(file)?
                .promote(&topics.chosen(), options, &run(&manner), stop_requested())
                .await?;
            manner.report(if back { "promoted, with a way back" } else { "promoted" }, &promoted)
        }
        Mirror::Demote { file, topics, force: true, accept_data_loss, manner, .. } => {
            let run = Run { is_dry: manner.dry_run || !accept_data_loss, ..run(&manner) };
            let returned = connect(file)?.give_back(&topics.chosen(), &run).await?;
            if run.is_dry && !manner.dry_run {
                returned.notes.iter().for_each(|note| warn(note));
                return Err(Failure::Usage(
                    "nothing was changed; add --accept-data-loss".to_owned(),
                ));
            }
            manner.report("marked at the source, and no longer written back", &returned)
        }
        Mirror::Demote { file, topics, drop_history, accept_data_loss, manner, .. } => {
            let loss = match (drop_history, accept_data_loss) {
                (true, _) => Loss::History,
                (false, true) => Loss::Unsent,
                (false, false) => Loss::None,
            };
            let demoted = connect(file)?.demote(&topics.chosen(), loss, &run(&manner)).await?;
            manner.report("demoted, and read-only here", &demoted)
        }
        Mirror::Rescue { file, topics, accept_repeats, leave, manner } => {
            let repeats = match (accept_repeats, leave) {
                (true, _) => Repeats::Accept,
                (_, true) => Repeats::Leave,
                _ => Repeats::Ask,
            };
            let (chosen, id) = (topics.chosen(), OsRandom.next_u64());
            let rescued = connect(file)?.rescue(&chosen, repeats, id, &run(&manner)).await?;
            for topic in rescued.topics.iter().filter(|_| manner.dry_run && !leave) {
                server.check_right(Write.on_topic(topic.as_str())).await?;
            }
            let result = if leave { "left without their late records" } else { "complete here" };
            manner.report(result, &rescued)
        }
        Mirror::Finish { file, topics, force, manner } => {
            let finished = connect(file)?.finish(&topics.chosen(), force, &run(&manner)).await?;
            manner.report("no longer written back", &finished)
        }
        Mirror::Recopy { file, topics, accept_data_loss } => {
            let Done { topics, notes } =
                connect(file)?.recopy(&topics.chosen(), !accept_data_loss).await?;
            let names = listed(&topics);
            if !accept_data_loss {
                notes.iter().for_each(|note| warn(note));
                return Err(Failure::Usage(format!(
                    "this deletes {names}, with any records that only this cluster has; add --accept-data-loss"
                )));
            }
            done(
                &format!("deleted, and `thalweg mirror run` copies from the beginning: {names}"),
                &notes,
            )
        }
    }
}

impl Sides {
    /// Opens no connection yet. `log` hears of every change at the source.
    fn of(server: &Server, file: &MirrorFile, log: fn(&str)) -> Result<Self, Failure> {
        let source = Arc::new(Kafka::new(logins::client(file)?, file));
        let target = Arc::new(gateway(server.clone(), file.replication_factor));
        let clusters = Clusters {
            source: source.clone(),
            writer: SourceWriter::new(source.clone(), target.clock(), log),
            source_gateway: logins::grpc(file)?
                .map(|it| Arc::new(gateway(it, None)) as Arc<dyn Target>),
            target: target.clone(),
            setup: Arc::new(Setup::new(server.clone(), Some(Arc::clone(&source)), file)?),
            selection: Arc::new(file.selection()),
            clock: target.clock(),
        };
        Ok(Self { clusters, source, target })
    }
}

fn gateway(server: Server, replication_factor: Option<u16>) -> Gateway<Channel> {
    Gateway::new(
        server.channel(),
        move |status| setup::error_of(server.failed(status)),
        replication_factor,
    )
}

impl Manner {
    fn report(&self, result: &str, Done { topics, notes }: &Done) -> Result<(), Failure> {
        done(
            &format!("{}{result}: {}", if self.dry_run { "would be " } else { "" }, listed(topics)),
            notes,
        )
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
        never = thalweg_mirror::run_copier(clusters, OsRandom.next_u64()) => never,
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
    run: &Run<'_>,
) -> Result<Done, Failure> {
    let target = gateway(server.clone(), None);
    let topics = thalweg_mirror::forcible(&target, &file.selection(), chosen).await?;
    let now = target.clock().now();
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
        let halted = (halted > 0).then(|| {
            format!(
                "; {} halted earlier, and a group that was moved since may skip work",
                output::counted(halted, "partition")
            )
        });
        writeln!(Stdout, "{name}: {risk}{}", halted.unwrap_or_default())?;
    }
    let mut done =
        Done { topics: topics.iter().map(|it| it.name.clone()).collect(), notes: Vec::new() };
    if run.is_dry {
        return Ok(done);
    } else if !due.is_empty() && !accept_data_loss {
        return Err(Failure::Usage("nothing was promoted; add --accept-data-loss".to_owned()));
    }
    let setup = Setup::new(server.clone(), None, file)?;
    done.notes =
        thalweg_mirror::force(&target, &setup, &file.selection(), &topics, &run.patience).await?;
    Ok(done)
}

/// Once it is polled, SIGINT, SIGTERM and SIGHUP complete it, and no longer end the process.
async fn stop_requested() {
    match StopSignals::listen() {
        Ok(mut signals) => drop(signals.recv().await),
        Err(_) => std::future::pending().await,
    }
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
