//! `thalweg export` and `thalweg apply`: what is set up in a cluster, as a file.
//!
//! ```text
//!   gateway, kafka ──► Manifest ──► write ──► file ──► read ──► Manifest ─┐
//!                          └─────────────────────────────────────────────┴─► plan ──► steps
//! ```

mod gateway;
mod kafka;
mod plan;
mod read;
mod steps;
mod write;

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write as _};

use serde_json::json;
use thalweg_metadata_core::access::{Membership, QuotaEntity, QuotaKind, Rule};
use thalweg_types::TopicName;

use self::plan::Step;
use crate::arguments::OutputFormat;
use crate::arguments::manifest::{Apply, Export, Section};
use crate::arguments::quota::DEFAULT;
use crate::arguments::values::Bootstrap;
use crate::client::{Failure, Server, output};

const FILE_BYTES_MAX: u64 = 64 << 20;

/// Values are spelled as the cluster stores them, so equal means unchanged.
type Configs = BTreeMap<String, String>;

#[derive(Debug, Default, PartialEq)]
struct Manifest {
    /// For all brokers.
    configs: Configs,
    topics: BTreeMap<TopicName, Topic>,
    /// Only those that have configs.
    groups: BTreeMap<String, Configs>,
    members: BTreeSet<Membership>,
    rules: BTreeSet<Rule>,
    quotas: BTreeMap<(QuotaEntity, QuotaKind), f64>,
    /// By subject; the global one has an empty name.
    levels: BTreeMap<String, String>,
}

/// A count that a file leaves out is the cluster's default for a new topic, and stays as it is for others.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
struct Topic {
    partitions: Option<u32>,
    replication_factor: Option<u32>,
    configs: Configs,
}

pub(crate) async fn export(bootstrap: &Bootstrap, arguments: Export) -> Result<(), Failure> {
    let sections = arguments.sections.chosen();
    let (mut manifest, mut left_out) = match &arguments.kafka.addresses {
        Some(addresses) => {
            let mechanism = arguments.kafka.mechanism.as_deref();
            kafka::manifest(bootstrap, addresses, mechanism, &sections).await?
        }
        None => (gateway::manifest(&Server::at(bootstrap)?, &sections).await?, Vec::new()),
    };
    manifest.quotas.retain(|(entity, kind), _| {
        let is_ambiguous = entity.parts().iter().any(|(_, name)| name.as_deref() == Some(DEFAULT));
        if is_ambiguous {
            left_out.push(format!("{kind} of {entity}: in a file, {DEFAULT} is the default"));
        }
        !is_ambiguous
    });
    let mut out = io::stdout().lock();
    for reason in left_out {
        let reason = thalweg_notation::hidden::escaped(&reason, &[]);
        eprintln!("thalweg: left out: {reason}");
        writeln!(out, "# Left out: {reason}")?;
    }
    out.write_all(write::text(&manifest).as_bytes())?;
    Ok(out.flush()?)
}

pub(crate) async fn apply(bootstrap: &Bootstrap, arguments: Apply) -> Result<(), Failure> {
    let in_file = |reason| Failure::Usage(format!("{}: {reason}", arguments.file.display()));
    let text = thalweg_settings::text::read(&arguments.file, FILE_BYTES_MAX)
        .map_err(|error| in_file(error.to_string()))?;
    let (wanted, lines) = read::manifest(&text).map_err(in_file)?;
    if arguments.prune && wanted == Manifest::default() {
        return Err(in_file("it is empty, so --prune would remove everything".to_owned()));
    }
    // Reading a section takes a right, which the owner of a file without it need not have.
    let mut sections = arguments.sections.chosen();
    // A file of release 0.3.0 has no groups, and must not take the queues' configs away.
    let is_pruned = |section| section != Section::Groups || arguments.sections.names(section);
    sections.retain(|section| arguments.prune && is_pruned(*section) || wanted.has(*section));
    let server = Server::at(bootstrap)?;
    let present = gateway::manifest(&server, &sections).await?;
    let of_topic = |name: &TopicName, reason: String| {
        in_file(format!("line {}: topic {name}: {reason}; nothing was changed", lines[name]))
    };
    let mut steps = plan::steps(&present, &wanted, arguments.prune)
        .map_err(|(name, reason)| of_topic(&name, reason))?;
    steps.retain(|step| sections.contains(&step.section()));
    for step in &steps {
        match (steps::check(&server, step).await, step.topic()) {
            (Ok(()), _) => {}
            (Err(Failure::Refused { error, .. }), Some(name)) => {
                return Err(of_topic(name, error.to_string()));
            }
            (Err(failure), _) => {
                return Err(Failure::Incomplete(format!("{step}: {failure}; nothing was changed")));
            }
        }
    }
    let losing = steps.iter().filter(|step| step.may_lose_records());
    let mut held = losing.filter(|_| !arguments.accept_data_loss && !arguments.dry_run);
    let first_held = held.next();
    run(&server, &steps, arguments.dry_run || first_held.is_some(), arguments.output.format)
        .await?;
    first_held.map_or(Ok(()), |step| {
        Err(Failure::Incomplete(format!(
            "nothing was changed: {} can delete records, such as \"{step}\"; add --accept-data-loss",
            output::counted(1 + held.count(), "step")
        )))
    })
}

/// Text names each step as it ends, so an interrupted run has told what it did.
async fn run(
    server: &Server,
    steps: &[Step],
    is_plan: bool,
    format: OutputFormat,
) -> Result<(), Failure> {
    let (mut facts, mut failure) = (Vec::new(), None);
    for (done, step) in steps.iter().enumerate() {
        let result = match (is_plan, &failure) {
            (true, _) => "planned",
            (false, Some(_)) => "skipped",
            (false, None) => match steps::take(server, step).await {
                Ok(()) => "done",
                Err(cause) => {
                    let progress = format!("{done} of {} steps are done", steps.len());
                    failure = Some(Failure::Incomplete(format!("{step}: {cause}; {progress}")));
                    "failed"
                }
            },
        };
        if format == OutputFormat::Table {
            let line = thalweg_notation::hidden::escaped(&step.to_string(), &[]);
            // Whoever stops reading must not stop the run half way, with exit code 0.
            writeln!(io::stdout(), "{result:<8} {line}").ok();
        }
        facts.push(json!({ "step": step.to_string(), "result": result }));
    }
    let written = match format {
        OutputFormat::Json => output::write_json(&facts),
        OutputFormat::Table if steps.is_empty() => writeln!(io::stdout(), "nothing to change"),
        OutputFormat::Table => Ok(()),
    };
    failure.map_or_else(|| Ok(written?), Err)
}

impl Manifest {
    fn has(&self, section: Section) -> bool {
        match section {
            Section::Configs => !self.configs.is_empty(),
            Section::Topics => !self.topics.is_empty(),
            Section::Groups => !self.groups.is_empty(),
            Section::Roles => !self.members.is_empty(),
            Section::Rules => !self.rules.is_empty(),
            Section::Quotas => !self.quotas.is_empty(),
            Section::Compatibility => !self.levels.is_empty(),
        }
    }
}

/// In the order of the parts of a quota's entity on the wire. The inner `None` is the default.
fn entity_of(names: [Option<Option<&str>>; 3]) -> Result<QuotaEntity, String> {
    let parts = ENTITY_PARTS.into_iter().zip(names).filter_map(|(part, name)| Some((part, name?)));
    QuotaEntity::from_parts(parts).map_err(|refusal| refusal.to_string())
}

const ENTITY_PARTS: [&str; 3] = [QuotaEntity::USER, QuotaEntity::CLIENT_ID, QuotaEntity::ADDRESS];
