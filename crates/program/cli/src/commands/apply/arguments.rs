//! The arguments of `thalweg apply`.

use std::path::PathBuf;

use clap::{Args, ValueEnum};

use crate::arguments::Output;

#[derive(Debug, Default, Args)]
#[command(after_help = "Examples:
  thalweg apply cluster.toml --dry-run
  thalweg apply cluster.toml --only rules --prune
  thalweg apply cluster.toml teams/*.toml
  thalweg apply cluster.toml --prune --dry-run --exit-code

Nothing changes unless every file is valid. The steps then run in the order of
the plan, and the command stops at the first step that fails.

Exit code: 0 if done, 1 if not, 2 for a usage error or a file that cannot be
applied, 3 with --exit-code if the cluster differs from the files.")]
pub(crate) struct Apply {
    /// Several files count as one, also for --prune, and must not contradict each other.
    #[arg(value_name = "FILE", required = true)]
    pub(crate) files: Vec<PathBuf>,
    #[command(flatten)]
    pub(crate) sections: Sections,
    /// Check the file and show the plan, but change nothing.
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// With --dry-run, exit with 3 if the plan has a step.
    #[arg(long, requires = "dry_run")]
    pub(crate) exit_code: bool,
    /// Also remove the topics, configs, role members, ACLs, quotas and compatibility levels that
    /// are not in the file.
    #[arg(long)]
    pub(crate) prune: bool,
    /// Allow configs that remove stored records, and more partitions for compacted topics. Also let
    /// --prune delete topics and remote logs, and unset configs that retain records or backups.
    /// Records can be lost permanently.
    #[arg(long)]
    pub(crate) accept_data_loss: bool,
    #[command(flatten)]
    pub(crate) output: Output,
}

#[derive(Debug, Default, Args)]
pub(crate) struct Sections {
    /// Only these sections, separated by commas [default: all].
    #[arg(long, value_enum, value_delimiter = ',', ignore_case = true, value_name = "SECTIONS")]
    only: Vec<Section>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Section {
    /// The configs for all brokers.
    Configs,
    /// Topics, with their configs.
    Topics,
    /// The configs of groups, including queues.
    Groups,
    Roles,
    Rules,
    Quotas,
    /// The compatibility levels of the schema registry.
    Compatibility,
}

impl Sections {
    pub(crate) fn names(&self, section: Section) -> bool {
        self.only.contains(&section)
    }

    pub(crate) fn chosen(&self) -> Vec<Section> {
        let all = Section::value_variants().iter().copied();
        all.filter(|section| self.only.is_empty() || self.only.contains(section)).collect()
    }
}
