//! `thalweg apply`, and the file of topics, configs, ACLs and quotas that it shares with `thalweg export`.
//!
//! ```text
//!   gateway, kafka ──► Manifest ──► write ──► files ──► read ──► Manifest ─┐
//!                          └──────────────────────────────────────────────┴─► plan ──► check ──► steps
//! ```

pub(crate) mod arguments;
mod catalogue;
mod check;
mod defaults;
mod files;
pub(super) mod gateway;
pub(super) mod kafka;
mod loss;
pub(super) mod mirrored;
mod plan;
mod read;
mod rights;
mod steps;
pub(super) mod write;

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write as _;
use std::path::PathBuf;

use serde_json::json;
use thalweg_metadata_core::access::{Membership, QuotaEntity, QuotaKind, Rule};
use thalweg_notation::hidden;
use thalweg_types::{ErrorCode, TopicName};

use self::plan::Step;
use crate::arguments::OutputFormat;
use crate::arguments::values::Bootstrap;
use crate::client::{Failure, Server};
use crate::output;
use crate::pipes::Stdout;
use arguments::{Apply, Section};

/// Values are spelled as the cluster stores them, so equal means unchanged.
type Configs = BTreeMap<String, String>;

#[derive(Debug, Default, PartialEq)]
pub(super) struct Manifest {
    /// For all brokers.
    configs: Configs,
    topics: BTreeMap<TopicName, Topic>,
    /// Only those that have configs.
    groups: BTreeMap<String, Configs>,
    members: BTreeSet<Membership>,
    rules: BTreeSet<Rule>,
    pub(super) quotas: BTreeMap<(QuotaEntity, QuotaKind), f64>,
    /// The compatibility levels by subject. The global level has an empty name.
    levels: BTreeMap<String, String>,
}

/// A count that a file leaves out is the cluster's default for a new topic, and stays as it is for others.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
struct Topic {
    partitions: Option<u32>,
    replication_factor: Option<u32>,
    /// The factor is a default that follows the number of brokers. A file that named it would fix it, or be out of date soon.
    follows_broker_count: bool,
    configs: Configs,
}

pub(crate) async fn run(bootstrap: &Bootstrap, arguments: Apply) -> Result<(), Failure> {
    let format = Some(arguments.output.format);
    apply(bootstrap, arguments, format, |_| {}).await
}

/// Applies whole files to a single node, and prints only warnings.
pub(super) async fn quietly(bootstrap: &Bootstrap, files: Vec<PathBuf>) -> Result<(), Failure> {
    apply(bootstrap, Apply { files, ..Apply::default() }, None, with_one_replica).await
}

/// Lets tests use production's file. `min.insync.replicas` can stay, because it is capped at the replication factor.
fn with_one_replica(manifest: &mut Manifest) {
    let factors = manifest.topics.values_mut().map(|topic| &mut topic.replication_factor);
    let mut count = 0_usize;
    for factor in factors.flatten().filter(|factor| **factor > 1) {
        (*factor, count) = (1, count + 1);
    }
    if count > 0 {
        let topics = output::counted(count, "topic");
        warn(&format!("there is one broker, so replication_factor is lowered to 1 for {topics}"));
    }
}

async fn apply(
    bootstrap: &Bootstrap,
    arguments: Apply,
    format: Option<OutputFormat>,
    adapt: fn(&mut Manifest),
) -> Result<(), Failure> {
    let Apply { files, sections: only, dry_run, exit_code, prune, accept_data_loss, output: _ } =
        arguments;
    let files::Merged { manifest: mut wanted, places } =
        files::merged(&files, prune).map_err(Failure::Usage)?;
    adapt(&mut wanted);
    // Reading a section needs a permission, which the caller may lack if the file does not use that section.
    let mut sections = only.chosen();
    // A file of release 0.3.0 has no groups, and must not take the queues' configs away.
    let is_pruned = |section| section != Section::Groups || only.names(section);
    sections.retain(|section| prune && is_pruned(*section) || wanted.has(*section));
    let server = Server::at(bootstrap)?;
    let (present, gaps) = gateway::manifest_with_gaps(&server, &sections).await?;
    // Only pruning speaks of what the files do not name. Teams that share a cluster rely on it to leave the others' topics alone.
    for gap in gaps.iter().filter(|_| prune) {
        warn(&format!("not everything is compared or pruned: {gap}"));
    }
    let of_topic = |name: &TopicName, reason: String| {
        Failure::Usage(format!("{}: topic {name}: {reason}; nothing was changed", places[name]))
    };
    let tiers = prune && tiers_by_default(&server, &sections, &wanted).await?;
    let mut steps = plan::steps(&present, &wanted, prune, tiers)
        .map_err(|(name, reason)| of_topic(&name, reason))?;
    steps.retain(|step| sections.contains(&step.section()));
    let check::Verdict { refused, mut forbidden, losses } =
        check::plan(&server, &present, &mut steps, accept_data_loss).await?;
    // A reviewer needs to see the plan, but often lacks the permissions to carry it out.
    if let Some((step, failure)) = forbidden.first().filter(|_| dry_run) {
        let count = output::counted(forbidden.len(), "step");
        warn(&format!(
            "the plan is not fully checked: you may not take {count}, such as \"{step}\": {failure}"
        ));
        for gap in check::gaps(&server, &steps, &forbidden).await? {
            warn(&format!("not validated: {gap}"));
        }
        forbidden.clear();
    }
    if let Some((step @ Step::CreateTopic(name, _), _)) = forbidden.first()
        && let Some(right) = check::lacking_to_see(&server, step).await?
    {
        let reason = format!(
            "you cannot see whether it exists, because you lack {right}. To create it, you also \
             need {}",
            step.right()
        );
        return Err(of_topic(name, reason));
    }
    if let Some((step, failure)) = forbidden.into_iter().next().or(refused) {
        return Err(match (failure, step.topic()) {
            (Failure::Refused { error, .. }, Some(name)) => of_topic(name, error.to_string()),
            (failure, _) => Failure::Incomplete(format!("{step}: {failure}; nothing was changed")),
        });
    }
    let objection = loss::objection(&steps, &losses).filter(|_| !accept_data_loss);
    let is_plan = dry_run || objection.is_some();
    run_steps(&server, &steps, is_plan, accept_data_loss, format).await?;
    if let Some(reason) = objection {
        if !dry_run {
            return Err(Failure::Incomplete(format!("nothing was changed: {reason}")));
        }
        warn(&reason);
    }
    if !dry_run && steps.iter().any(|step| matches!(step, Step::AddRule(_))) {
        super::acl::warn_if_unenforced(&server).await;
    }
    if exit_code && !steps.is_empty() { Err(Failure::Drift) } else { Ok(()) }
}

/// Whether new topics are tiered once `--prune` is done.
async fn tiers_by_default(
    server: &Server,
    sections: &[Section],
    wanted: &Manifest,
) -> Result<bool, Failure> {
    let is_on = |manifest: &Manifest| {
        manifest.configs.get(defaults::TIERING_DEFAULT).is_some_and(|it| it == "true")
    };
    if sections.contains(&Section::Configs) || !sections.contains(&Section::Topics) {
        return Ok(is_on(wanted));
    }
    match gateway::manifest(server, &[Section::Configs]).await {
        // In doubt, a topic stays tiered.
        Err(failure) if failure.is(ErrorCode::ClusterAuthorizationFailed) => Ok(true),
        present => Ok(is_on(&present?)),
    }
}

fn warn(text: &str) {
    eprintln!("thalweg: {}", hidden::escaped(text, &[]));
}

/// Text output names each step as it ends, so an interrupted run has reported what it did.
async fn run_steps(
    server: &Server,
    steps: &[Step],
    is_plan: bool,
    accept_data_loss: bool,
    format: Option<OutputFormat>,
) -> Result<(), Failure> {
    let (mut facts, mut failure) = (Vec::new(), None);
    for (done, step) in steps.iter().enumerate() {
        let result = match (is_plan, &failure) {
            (true, _) => "planned",
            (false, Some(_)) => "skipped",
            (false, None) => match steps::take(server, step, accept_data_loss).await {
                Ok(()) => "done",
                Err(cause) => {
                    let progress = format!("{done} of {} steps are done", steps.len());
                    failure = Some(Failure::Incomplete(format!("{step}: {cause}; {progress}")));
                    "failed"
                }
            },
        };
        if format == Some(OutputFormat::Table) {
            let line = hidden::escaped(&step.to_string(), &[]);
            // A full disk under the output must not stop the run half way.
            writeln!(Stdout, "{result:<8} {line}").ok();
        }
        facts.push(json!({ "step": step.to_string(), "result": result }));
    }
    let written = match format {
        Some(OutputFormat::Json) => output::write_json(&facts),
        Some(OutputFormat::Table) if steps.is_empty() => writeln!(Stdout, "nothing to change"),
        Some(OutputFormat::Table) | None => Ok(()),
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
