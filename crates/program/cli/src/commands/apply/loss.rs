//! Finds the steps that can lose records: because the file omits something, or because the cluster has counted records that they remove.

use thalweg_metadata_core::config::broker_config;
use thalweg_notation::amounts;
use thalweg_proto::admin::v1::DataLoss;

use super::plan::{Difference, Step};

pub(super) const TIERING: &str = "remote.storage.enable";

/// Why the plan needs `--accept-data-loss`, if it does. `losses` are the cluster's counts.
pub(super) fn objection(plan: &[Step], losses: &[(Step, DataLoss)]) -> Option<String> {
    let (growths, losses): (Vec<_>, Vec<_>) =
        losses.iter().partition(|(step, _)| matches!(step, Step::AddPartitions { .. }));
    let growth = growths.first().map(|(step, _)| {
        let count = amounts::counted(growths.len(), "compacted topic");
        format!("the keys of {count} would move and keep their old values, as after \"{step}\"")
    });
    let reasons = Vec::from_iter(deletion(plan, &losses).into_iter().chain(growth));
    (!reasons.is_empty()).then(|| format!("{}; add --accept-data-loss", reasons.join("; ")))
}

fn deletion(plan: &[Step], losses: &[&(Step, DataLoss)]) -> Option<String> {
    let is_counted = |step: &Step| losses.iter().any(|(counted, _)| counted == step);
    let losing = Vec::from_iter(plan.iter().filter(|it| it.may_lose_records() || is_counted(it)));
    let example = match losses.iter().max_by_key(|(_, loss)| loss.record_count) {
        Some((step, loss)) => {
            let removed = amounts::data_loss(loss.record_count, loss.uncounted_partition_count);
            format!("\"{step}\", which removes {removed}")
        }
        None => format!("\"{}\"", losing.first()?),
    };
    let count = amounts::counted(losing.len(), "step");
    Some(format!("{count} can delete records, such as {example}"))
}

impl Step {
    fn may_lose_records(&self) -> bool {
        match self {
            Self::DeleteTopic(_) => true,
            Self::AlterConfigs(_, all) => all.iter().any(|Difference { key, from, to }| {
                to.is_none() && from.as_ref().is_some_and(|from| keeps_records(key, from))
            }),
            Self::CreateTopic(..)
            | Self::AddPartitions { .. }
            | Self::AlterQuota(_)
            | Self::AlterLevel(_)
            | Self::AddRule(_)
            | Self::AddMember(_)
            | Self::RemoveMember(_)
            | Self::RemoveRule(_) => false,
        }
    }
}

/// Whether the default of a config may keep less than `value` does.
pub(super) fn keeps_records(name: &str, value: &str) -> bool {
    let is_above = |limit: &str| value.parse::<i64>().ok() > limit.parse().ok();
    match name {
        TIERING => value == "true",
        "min.compaction.lag.ms" | "log.cleaner.min.compaction.lag.ms" => is_above("0"),
        "thalweg.backup.keep.ms" | "thalweg.delete.grace.ms" => {
            broker_config(name).and_then(|it| it.default).is_some_and(is_above)
        }
        // A queue without it drops what it gives up.
        "errors.deadletterqueue.topic.name" => true,
        // The brokers' settings may give these any default.
        _ => name.contains("retention.") || name.ends_with("cleanup.policy"),
    }
}

#[cfg(test)]
mod tests {
    use thalweg_metadata_core::config::{
        Kind, Scope, broker_configs, group_configs, topic_configs,
    };

    use super::*;

    #[test]
    fn every_config_that_speaks_of_keeping_or_deleting_is_judged() {
        let harmless = [
            "file.delete.delay.ms",
            "log.segment.delete.delay.ms",
            // Its default refuses the deletion.
            "remote.log.delete.on.disable",
            // These keep replicas away, and a codec.
            "cordoned.log.dirs",
            "compression.type",
            // The index is made from the records.
            "thalweg.key.index",
            // These have no effect.
            "remote.copy.lag.bytes",
            "remote.copy.lag.ms",
            "log.remote.copy.lag.bytes",
            "log.remote.copy.lag.ms",
        ];
        let all = [topic_configs(), broker_configs(), group_configs()].into_iter().flatten();
        for config in all.filter(|it| it.scope != Scope::ReadOnly && !harmless.contains(&it.name)) {
            let words = ["keep", "Keep", "kept", "delet", "drop", "retention", "restore"];
            let most = if config.kind == Kind::Boolean { "true" } else { "999999999999" };
            let speaks = words.iter().any(|word| config.doc.contains(word));
            assert!(!speaks || keeps_records(config.name, most), "{}", config.name);
        }
        assert!(
            !keeps_records("thalweg.backup.keep.ms", "1000") && !keeps_records(TIERING, "false")
        );
    }
}
