//! Mirror topics: halts, the copiers' problems, and recovery points.

use thalweg_notation::{amounts, mirror};
use thalweg_proto::mirror::v1::{Link, State};

use super::named;
use crate::facts::Facts;
use crate::finding::Finding;

const CHECK: &str = "mirrors";

/// A new active controller knows only the stored point, which can be ten minutes old.
const RECOVERY_POINT_AGE_MS_MAX: i64 = 900_000;

/// Longer than a promotion waits by default.
const DRAINING_MS_MAX: i64 = 600_000;

pub(super) fn judge(facts: &Facts, findings: &mut Vec<Finding>) {
    let described = match &facts.mirrors {
        Ok(described) => described,
        Err(why) => {
            let what = format!("mirror topics were not checked: {why}");
            return findings.push(Finding::note(CHECK, what, "run `thalweg mirror status`"));
        }
    };
    let links = || described.topics.iter().filter_map(|it| Some((&it.name, it.link.as_ref()?)));
    let matching = |is_wanted: &dyn Fn(&Link) -> bool| {
        Vec::from_iter(links().filter(|(_, link)| is_wanted(link)).map(|(name, _)| name))
    };
    let age_ms = |since_ms: i64| facts.storage.now_ms - since_ms;

    let mut found = Vec::new();
    for (name, link) in links() {
        let halts = link.halts.iter().map(|halt| mirror::halt(name, link, halt));
        found.extend(halts.map(|(what, cure)| Finding::error(CHECK, what, cure).naming([name])));
    }
    for topic in &described.topics {
        found.extend(
            mirror::late(topic)
                .map(|(what, cure)| Finding::error(CHECK, what, cure).naming([&topic.name])),
        );
    }
    found.extend(described.problems.iter().map(|problem| {
        Finding::warning(CHECK, problem, "remove the cause; the copier tries again by itself")
    }));
    let draining =
        matching(&|it| it.state() == State::Draining && age_ms(it.since_ms) > DRAINING_MS_MAX);
    if !draining.is_empty() {
        let what = format!(
            "a promotion has not ended, so these topics take no writes: {}",
            named(&draining)
        );
        found.push(
            Finding::warning(
                CHECK,
                what,
                "repeat `thalweg mirror promote`, or call it off with `thalweg mirror demote`",
            )
            .naming(draining),
        );
    }
    let late = matching(&|it| {
        mirror::is_copied(it)
            && age_ms(it.recovery_point_ms.unwrap_or(it.since_ms)) > RECOVERY_POINT_AGE_MS_MAX
    });
    if !late.is_empty() {
        let limit = amounts::age(Some(RECOVERY_POINT_AGE_MS_MAX));
        let what = format!(
            "these mirror topics have no recovery point within the last {limit}: {}",
            named(&late)
        );
        let advice =
            "`thalweg mirror status` shows whether a copier runs, and how long it still needs";
        found.push(Finding::warning(CHECK, what, advice).naming(late));
    }
    let copied = matching(&mirror::is_copied);
    if found.is_empty() && !copied.is_empty() {
        let what =
            format!("nothing holds up the copying of {}", amounts::counted(copied.len(), "topic"));
        found.push(Finding::ok(CHECK, what));
    }
    findings.extend(found);
}
