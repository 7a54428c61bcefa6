//! `thalweg queue`: create, list, describe.

pub(crate) mod arguments;
pub(super) mod create;

use std::collections::BTreeSet;
use std::io::Write as _;

use serde::Serialize;
use serde_json::json;
use thalweg_doctor::View;
use thalweg_proto::admin::v1 as proto;
use thalweg_queue_admin::{Jobs, LETTERS_COUNTED_MAX, Tally, is_queue_config};

use crate::arguments::OutputFormat;
use crate::arguments::values::Bootstrap;
use crate::client::{Failure, Server, all_coordinators_listed};
use crate::commands::config::arguments::Resource;
use crate::commands::group::arguments::Type;
use crate::commands::group::{lag, names};
use crate::commands::{config, group};
use crate::output;
use crate::pipes::Stdout;
use arguments::Queue;

#[derive(Serialize)]
struct Summary<'a> {
    queue: &'a str,
    topics: BTreeSet<&'a str>,
    workers: usize,
    #[serde(flatten)]
    jobs: Jobs,
    /// Letters that were neither sent back nor discarded. `None` without a dead-letter topic, or if it cannot be read.
    dead: Option<u64>,
    /// Whether the counts omit a topic that the caller may not describe.
    filtered: Option<bool>,
}

pub(crate) async fn run(bootstrap: &Bootstrap, command: Queue) -> Result<(), Failure> {
    let server = Server::at(bootstrap)?;
    match command {
        Queue::Create(arguments) => create::run(&server, &arguments).await,
        Queue::List(output) => list(&server, output.format).await,
        Queue::Describe { name, output } => describe(&server, name, output.format).await,
    }
}

async fn list(server: &Server, format: OutputFormat) -> Result<(), Failure> {
    let listed = group::listed(server, &[], &[Type::Share]).await?;
    server.tell_gap(View::of(listed.filtered), "groups");
    let ids: Vec<_> = listed.groups.into_iter().map(|group| group.group_id).collect();
    let lags = lag::of(server, &ids, false).await?;
    lag::tell_gaps(&lags);
    let (mut summaries, mut failed) = (Vec::new(), 0);
    for lag in &lags {
        match Summary::of(server, lag).await {
            Ok(summary) => summaries.push(summary),
            Err(failure) => {
                failed += 1;
                eprintln!("thalweg: {failure}");
            }
        }
    }
    let rows = summaries.iter().map(Summary::row).collect();
    output::write(format, &summaries, &Summary::HEADING, rows)?;
    all_coordinators_listed("queues", &listed.unreached)?;
    if failed == 0 { Ok(()) } else { Err(Failure::Partly { failed, asked: lags.len() }) }
}

async fn describe(server: &Server, name: String, format: OutputFormat) -> Result<(), Failure> {
    let lag = lag::of(server, std::slice::from_ref(&name), false).await?.pop().unwrap_or_default();
    let summary = Summary::of(server, &lag).await?;
    lag::tell_gaps(std::slice::from_ref(&lag));
    let mut configs = configs(server, Resource::Group(name)).await?;
    configs.retain(|it| is_queue_config(&it.name));
    let partitions = lag.partitions.iter().map(|row| (row, Jobs::of([row])));
    if format == OutputFormat::Json {
        let mut facts = json!(summary);
        facts["configs"] = configs.iter().map(|it| (&it.name, it.value())).collect();
        facts["partitions"] = partitions
            .map(|(row, jobs)| {
                let mut facts = json!(jobs);
                (facts["topic"], facts["partition"]) = (json!(row.topic), json!(row.partition));
                facts["oldest_ms"] = json!(row.lag_ms);
                facts
            })
            .collect();
        return Ok(output::write_json(&facts)?);
    }
    let partitions = partitions.map(|(row, jobs)| {
        let place = [row.topic.clone(), row.partition.to_string()];
        [&place[..], &jobs.counts().map(|it| it.to_string()), &[output::age(row.lag_ms)]].concat()
    });
    let configs = configs.iter().map(|it| vec![it.name.clone(), names::shown(it.value())]);
    let tables = [
        output::table(&Summary::HEADING, vec![summary.row()]),
        output::table(
            &["topic", "partition", "waiting", "held", "delayed", "blocked", "dying", "oldest"],
            partitions.collect(),
        ),
        output::table(&["config", "value"], configs.collect()),
    ];
    Ok(writeln!(Stdout, "{}", tables.join("\n\n"))?)
}

pub(super) async fn configs(
    server: &Server,
    of: Resource,
) -> Result<Vec<proto::DescribedConfig>, Failure> {
    let described = config::described(server, std::slice::from_ref(&of)).await?.remove(0);
    described.map_err(|error| Failure::Refused { what: of.to_string(), error })
}

impl<'a> Summary<'a> {
    const HEADING: [&'static str; 9] =
        ["queue", "topics", "workers", "waiting", "held", "delayed", "blocked", "dying", "dead"];

    async fn of(server: &Server, lag: &'a proto::GroupLag) -> Result<Self, Failure> {
        let what = format!("queue {}", names::shown(&lag.group_id));
        let mut errors = lag.error.iter().chain(lag.partitions.iter().flat_map(|row| &row.error));
        if let Some(error) = errors.next().cloned() {
            return Err(Failure::refused(what, error));
        }
        if lag.r#type() != proto::GroupType::Share {
            return Err(Failure::Usage(format!("{what} is a consumer group")));
        }
        let mut dead = None;
        if !lag.dead_letter_topic.is_empty() {
            match Tally::default().renewed(server, &lag.group_id, usize::MAX).await {
                Ok(tally) => dead = tally.count(),
                Err(failure) => eprintln!("thalweg: {what}: cannot count its dead jobs: {failure}"),
            }
        }
        Ok(Self {
            queue: &lag.group_id,
            topics: lag.partitions.iter().map(|row| row.topic.as_str()).collect(),
            workers: lag.members.len(),
            jobs: Jobs::of(&lag.partitions),
            dead,
            filtered: lag.filtered,
        })
    }

    fn row(&self) -> Vec<String> {
        let topics: Vec<_> = self.topics.iter().map(|topic| (*topic).to_owned()).collect();
        let more = if self.dead == Some(LETTERS_COUNTED_MAX) { "+" } else { "" };
        let names = [names::shown(self.queue), output::listed(&topics), self.workers.to_string()];
        let counts = self.jobs.counts().map(|count| count.to_string());
        [&names[..], &counts, &[output::known(self.dead) + more]].concat()
    }
}
