//! The logs on the brokers' disks: damage, and compaction that has stopped.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_notation::amounts;
use thalweg_proto::admin::v1::{DamageState, ReplicaStatus};
use thalweg_proto::compaction::{has_failed, is_off};

use super::{ids, named};
use crate::advice;
use crate::facts::Facts;
use crate::finding::{Finding, Severity};

pub(super) fn judge(facts: &Facts, findings: &mut Vec<Finding>) {
    let brokers = &facts.storage.brokers;
    let replicas: Vec<_> = brokers.iter().flat_map(|broker| &broker.troubled_replicas).collect();
    let mut report = |found: Vec<Finding>, check, fine| {
        if found.is_empty() {
            findings.push(Finding::ok(check, fine));
        } else {
            findings.extend(found);
        }
    };
    report(
        replicas.iter().copied().flat_map(damage).collect(),
        "damage",
        "no broker reports damaged records",
    );
    let stopped =
        replicas.iter().copied().filter_map(failed_compaction).chain(compaction_off(&replicas));
    report(stopped.collect(), "compaction", "no broker reports a problem");
    for broker in brokers.iter().filter(|broker| broker.troubled_replicas_left_out > 0) {
        let more = amounts::counted(broker.troubled_replicas_left_out, "more replica");
        findings.push(Finding::note(
            "disk",
            format!("broker {} has {more} with damage or stopped compaction", broker.node_id),
            "fix the listed ones, then run `thalweg doctor` again",
        ));
    }
}

fn place(replica: &ReplicaStatus) -> String {
    format!("{}-{} on broker {}", replica.topic, replica.partition, replica.node_id)
}

fn damage(replica: &ReplicaStatus) -> Vec<Finding> {
    let (place, mut findings) = (place(replica), Vec::new());
    for range in &replica.damage {
        let (severity, verb) = match range.state() {
            _ if range.resolution > 0 => (Severity::Note, "was"),
            DamageState::Repairing => (Severity::Warning, "is"),
            _ => (Severity::Error, "is"),
        };
        let (offsets, fate) = (advice::offsets(range, replica), advice::fate(range));
        let what = format!("{place} {verb} damaged at {offsets}; {fate}");
        let advice = advice::for_damage(range.state(), replica);
        findings.push(Finding::new(severity, "damage", what, advice).naming([&replica.topic]));
    }
    if replica.damage_left_out > 0 {
        let more = amounts::counted(replica.damage_left_out, "more damaged range");
        findings.push(
            Finding::note(
                "damage",
                format!("{place} has or had {more}"),
                format!("`thalweg topic scrub {}` lists the current ones", replica.topic),
            )
            .naming([&replica.topic]),
        );
    }
    findings
}

fn failed_compaction(replica: &ReplicaStatus) -> Option<Finding> {
    let compaction = replica.compaction.as_ref().filter(|it| has_failed(it.state()))?;
    Some(
        Finding::error(
            "compaction",
            format!("cannot compact {}: {}", place(replica), compaction.reason),
            advice::for_compaction(compaction.state(), &replica.topic)?,
        )
        .naming([&replica.topic]),
    )
}

/// One finding for each cause, because it concerns whole brokers.
fn compaction_off(replicas: &[&ReplicaStatus]) -> Vec<Finding> {
    let mut causes = BTreeMap::<_, (BTreeSet<_>, BTreeSet<_>)>::new();
    for replica in replicas {
        if let Some(compaction) = replica.compaction.as_ref().filter(|it| is_off(it.state())) {
            let advice = advice::for_compaction(compaction.state(), &replica.topic);
            let (topics, brokers) = causes.entry((&compaction.reason, advice)).or_default();
            topics.insert(&replica.topic);
            brokers.insert(replica.node_id);
        }
    }
    let findings = causes.into_iter().map(|((reason, advice), (topics, brokers))| {
        let (topics, brokers) = (Vec::from_iter(topics), ids("broker", &Vec::from_iter(brokers)));
        let what = format!("{brokers} cannot compact {}: {reason}", named(&topics));
        Finding::warning("compaction", what, advice.unwrap_or_default()).naming(topics)
    });
    findings.collect()
}
