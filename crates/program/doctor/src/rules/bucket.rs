//! The bucket and the backups, once a topic is tiered.

use thalweg_notation::amounts;
use thalweg_proto::admin::v1::{BackupStatus, BrokerBucket, TopicDescription};

use super::named;
use crate::advice::{FOR_LOSSES, lost_offsets};
use crate::facts::Facts;
use crate::finding::{Finding, Severity};

/// One interval until a backup begins, one for it to finish, and one to spare.
const INTERVALS_MAX: i64 = 3;
/// A backup's steps may take this long however short the interval is.
const AGE_ALLOWED_MS: i64 = 60_000;

pub(super) fn judge(facts: &Facts, findings: &mut Vec<Finding>) {
    let described = match &facts.bucket {
        Ok(described) if described.brokers.is_empty() => return,
        Ok(described) => described,
        Err(why) => {
            let what = format!("the bucket was not checked: {why}");
            return findings.push(Finding::note("bucket", what, "run `thalweg bucket check`"));
        }
    };
    let troubled = described.brokers.iter().filter(|broker| !broker.problem.is_empty());
    let mut found: Vec<_> = troubled
        .map(|broker| {
            let advice = "run `thalweg bucket check`; all brokers need the same bucket.url, and \
                          keys that may write. Until then, uploads stop and disks fill";
            Finding::error(
                "bucket",
                format!("broker {} {}", broker.node_id, broker.problem),
                advice,
            )
        })
        .collect();
    if found.is_empty() {
        let what = format!("all live brokers reach {}", described.brokers[0].url);
        found.push(Finding::ok("bucket", what));
    }
    if !described.brokers[0].url.contains("://") || described.brokers[0].url.starts_with("file:") {
        let what = "the bucket is a directory, so backups are only as safe as its disk";
        let advice = "keep it on another disk than the logs, or set bucket.url to an object store";
        found.push(Finding::note("bucket", what, advice));
    }
    found.extend(untiered(&facts.topics));
    found.extend(mended(&described.brokers));
    if let Some(status) = &described.backups {
        // A backup that lacks objects is not in order, however young it is.
        let point = recovery_point(status);
        found
            .extend((point.severity != Severity::Ok || status.missing.is_empty()).then_some(point));
        found.extend(objects(status));
        found.extend(source(status));
        found.extend(status.holds.iter().map(|holder| hold(holder, &facts.cluster.cluster_id)));
    }
    findings.extend(found);
}

fn untiered(topics: &[TopicDescription]) -> Option<Finding> {
    let lacks = |it: &&TopicDescription| {
        !it.internal && it.partitions.iter().any(|it| it.archive.is_none())
    };
    let names: Vec<_> = topics.iter().filter(lacks).map(|topic| topic.name.clone()).collect();
    let what =
        format!("topics without tiered storage would be empty after a restore: {}", named(&names));
    let advice = "run `thalweg config set topic NAME remote.storage.enable=true`";
    (!names.is_empty()).then(|| Finding::note("backups", what, advice).naming(&names))
}

fn recovery_point(status: &BackupStatus) -> Finding {
    let allowed_ms = status.interval_ms.saturating_mul(INTERVALS_MAX).max(AGE_ALLOWED_MS);
    let what = match status.recovery_point_age_ms {
        age @ Some(_) => format!("the newest complete backup began {} ago", amounts::age(age)),
        None => "there is no complete backup yet".to_owned(),
    };
    let advice = "remove the cause, then run `thalweg backup now`";
    match (status.recovery_point_age_ms, status.gaps.as_slice()) {
        (Some(age_ms), _) if age_ms <= allowed_ms => Finding::ok("backups", what),
        (None, []) => Finding::note("backups", what, "`thalweg backup now` takes one"),
        (Some(_), []) => Finding::warning("backups", what, "`thalweg backup now` shows the cause"),
        (_, gaps) => Finding::warning(
            "backups",
            format!("{what}; the last attempt: {}", named(gaps)),
            advice,
        ),
    }
}

fn mended(brokers: &[BrokerBucket]) -> Option<Finding> {
    let paths: Vec<_> = brokers.iter().flat_map(|broker| broker.mended.clone()).collect();
    let what = format!(
        "within the last day, a check found these objects missing or damaged, and they were \
         written again: {}",
        named(&paths)
    );
    let advice = "find out what changes the bucket, such as a lifecycle rule that expires objects";
    (!paths.is_empty()).then(|| Finding::warning("objects", what, advice))
}

fn objects(status: &BackupStatus) -> impl Iterator<Item = Finding> {
    let missing = status.missing.first().map(|path| {
        let count = amounts::counted(status.missing_count, "object");
        let what = format!("a check found {count} missing or damaged, such as {path}");
        match Vec::from_iter(status.losses.iter().map(lost_offsets)).as_slice() {
            [] if path.contains("/backups/") => Finding::error(
                "backups",
                format!("the newest complete backup cannot be restored whole: {path}"),
                "run `thalweg backup now`, and find out what changes the bucket",
            ),
            [] => Finding::error("objects", what, "`thalweg backup verify` rebuilds what was lost"),
            lost => Finding::error(
                "objects",
                format!("{what}. These records are lost: {}", named(lost)),
                FOR_LOSSES,
            )
            .naming(status.losses.iter().map(|loss| &loss.topic)),
        }
    });
    let older = (status.older_broken_count > 0).then(|| {
        let count = amounts::counted(status.older_broken_count, "broken object");
        let what = format!("some older backups refer to {count}; the topics do not");
        Finding::note("objects", what, "`thalweg backup list` shows them until they expire")
    });
    let failed = status.sweep_problems.first().map(|problem| {
        let what = format!("the last garbage collection or check was incomplete: {problem}");
        Finding::warning("objects", what, "remove the cause, then run `thalweg backup verify`")
    });
    missing.into_iter().chain(older).chain(failed)
}

fn source(status: &BackupStatus) -> Option<Finding> {
    let source = Some(&status.source_cluster_id).filter(|id| !id.is_empty())?;
    let need = if status.holds_source { "still needs it" } else { "no longer needs it" };
    let what = format!(
        "the folder of the source, cluster {source}, still holds its backups and records, \
         including those that were erased here. This cluster {need}"
    );
    let advice = format!(
        "if the source is permanently gone, `thalweg bucket remove {source}` lists what would be \
         lost, and deletes the folder only with --accept-data-loss"
    );
    Some(Finding::note("source", what, advice))
}

fn hold(holder: &str, own: &str) -> Finding {
    if holder == own {
        let what = "another copy of this cluster has written backups, so nothing is deleted from \
                    the bucket. Either a clone of its disks runs elsewhere, or it runs on older disks";
        let advice = format!(
            "if this cluster runs on older disks, the newest records are in those backups: \
             restore them into a new cluster. If there is a clone, stop it; `thalweg bucket \
             release {holder}` then lists the backups that it would delete with \
             --accept-data-loss"
        );
        return Finding::error("holds", what, advice);
    }
    let what = format!(
        "cluster {holder} was restored from this cluster's records, and has not released its \
         deletion hold, so no backup or garbage is deleted from the bucket"
    );
    let advice = format!(
        "that cluster releases the hold automatically, at most a day after it has copied the \
         records. If it is permanently gone, `thalweg bucket remove {holder}` lists what would \
         be lost, and deletes its folder only with --accept-data-loss"
    );
    Finding::warning("holds", what, advice)
}
