//! The bucket and the backups, once a topic is archived.

use thalweg_notation::amounts;
use thalweg_proto::admin::v1::{BackupStatus, TopicDescription};

use super::named;
use crate::facts::Facts;
use crate::finding::Finding;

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
        let what = "the bucket is a directory, so backups are as safe as its disk";
        let advice = "keep it on another disk than the logs, or set bucket.url to an object store";
        found.push(Finding::note("bucket", what, advice));
    }
    found.extend(unarchived(&facts.topics));
    if let Some(status) = &described.backups {
        found.push(recovery_point(status));
        found.extend(sweep(status));
        found.extend(status.holds.iter().map(|holder| hold(holder, &facts.cluster.cluster_id)));
    }
    findings.extend(found);
}

fn unarchived(topics: &[TopicDescription]) -> Option<Finding> {
    let lacks = |it: &&TopicDescription| {
        !it.internal && it.partitions.iter().any(|it| it.archive.is_none())
    };
    let names: Vec<_> = topics.iter().filter(lacks).map(|topic| topic.name.clone()).collect();
    let what = format!("a restore brings topics without an archive back empty: {}", named(&names));
    let advice = "run `thalweg config set topic NAME remote.storage.enable=true`";
    (!names.is_empty()).then(|| Finding::note("backups", what, advice))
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

fn sweep(status: &BackupStatus) -> impl Iterator<Item = Finding> {
    let missing = status.missing.first().map(|path| {
        let count = amounts::counted(status.missing_count, "object");
        let advice = "get them back from the bucket's versions or a copy, and remove any rule of \
                      the bucket that expires objects";
        Finding::error("objects", format!("the last sweep missed {count}, such as {path}"), advice)
    });
    let failed = status.sweep_problems.first().map(|problem| {
        let advice = "nothing is deleted there until this is fixed; check the bucket";
        Finding::warning("objects", format!("the last sweep left something out: {problem}"), advice)
    });
    missing.into_iter().chain(failed)
}

fn hold(holder: &str, own: &str) -> Finding {
    let release = format!("`thalweg bucket release {holder}`");
    if holder == own {
        let what = "a clone of this cluster has written to the bucket, so nothing is deleted there";
        let advice =
            format!("stop the cluster that runs on copies of these disks, then run {release}");
        return Finding::error("holds", what, advice);
    }
    let what = format!(
        "cluster {holder} was restored from this one, so no backup or garbage is deleted from the \
         bucket"
    );
    Finding::warning("holds", what, format!("once that cluster is gone for good, run {release}"))
}
