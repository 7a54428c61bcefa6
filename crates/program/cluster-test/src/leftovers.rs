//! Removes what killed runs have left, and spares the runs that are still going.
//!
//! A run counts as killed if its heartbeat is old, and if no new one comes while this run watches. The second condition spares a run
//! that has waited for the cluster to come back. This runs only after all checks have passed, so the cluster works at that time.

use std::collections::BTreeMap;

use thalweg_notation::amounts::counted;
use thalweg_proto::admin::v1::{ListGroupsRequest, ListTopicsRequest};
use thalweg_proto::registry::v1::ListSubjectsRequest;
use tokio::time::sleep;

use crate::cleanup::{self, Remains};
use crate::heartbeat;
use crate::log::{Log, timed};
use crate::names::{Names, PREFIX, Part};
use crate::run::Run;
use crate::step::{BROKER, Fault, GATEWAY, Problem};

/// Longer than a failover, or the restart of an edge.
const SILENCE_MS_MIN: i64 = 30_000;

const PAGE_SIZE: u32 = 10_000;

/// A failure here is only a warning, because this run has not caused it.
pub(crate) async fn remove(run: &Run<'_>, log: &Log<'_>) {
    let list = async || other_runs(run).await;
    let others = match run.steps.retried(GATEWAY, "list what other runs have left", list).await {
        Ok(others) if others.is_empty() => return,
        Ok(others) => others,
        Err(problem) => return log.warn(format!("other runs were not looked for: {problem}")),
    };
    let removal = async {
        remove_killed(run, others).await.map_err(|problem| {
            log.warn(format!("what other runs have left was not removed: {problem}"));
            Problem::Skipped("a later run tries again".to_owned())
        })
    };
    log.add(timed("other runs", cleanup::SERVICES, removal).await);
}

async fn remove_killed(run: &Run<'_>, others: BTreeMap<Names, Remains>) -> Result<String, Problem> {
    let last_ms = async |names: &Names| {
        let look_up = async || heartbeat::last_ms(run, names).await;
        run.steps.retried(BROKER, "read a heartbeat", look_up).await
    };
    let (other_count, now_ms) = (others.len(), last_ms(run.names).await?);
    let mut silent = Vec::new();
    for (names, remains) in others {
        let heard_ms = last_ms(&names).await?;
        if now_ms.saturating_sub(heard_ms) >= SILENCE_MS_MIN {
            silent.push((names, remains, heard_ms));
        }
    }
    if !silent.is_empty() {
        tokio::select! {
            () = sleep(heartbeat::GAP_MAX) => {}
            () = run.steps.interruption() => return Err(Problem::Interrupted),
        }
    }
    let mut removed_count = 0;
    for (names, mut remains, heard_ms) in silent {
        if last_ms(&names).await? <= heard_ms {
            remains.transactional_ids = vec![names.of(Part::Committed), names.of(Part::Aborted)];
            cleanup::remove(run, &remains).await?;
            removed_count += 1;
        }
    }
    Ok(summary(removed_count, other_count - removed_count))
}

fn summary(removed_count: usize, spared_count: usize) -> String {
    let seconds = SILENCE_MS_MIN / 1000;
    let removed = format!("removed the remains of {}", counted(removed_count, "killed run"));
    let spared = counted(spared_count, "run");
    let spared = format!("spared {spared} with a heartbeat in the last {seconds} s");
    match (removed_count, spared_count) {
        (0, _) => spared,
        (_, 0) => removed,
        _ => format!("{removed}, and {spared}"),
    }
}

/// All topics, groups and subjects that belong to another run, by that run.
async fn other_runs(run: &Run<'_>) -> Result<BTreeMap<Names, Remains>, Fault> {
    let mut others = BTreeMap::<Names, Remains>::new();
    let mut note = |names: Vec<String>, list: fn(&mut Remains) -> &mut Vec<String>| {
        for name in names {
            if let Some(owner) = Names::owning(&run.cluster.id, &name).filter(|it| it != run.names)
            {
                list(others.entry(owner).or_default()).push(name);
            }
        }
    };
    let mut next = Some(String::new());
    while let Some(page_token) = next {
        let request = ListTopicsRequest { page_size: PAGE_SIZE, page_token, ..Default::default() };
        let page = run.gateway.admin().list_topics(request).await?.into_inner();
        note(page.topics.into_iter().map(|it| it.name).collect(), |it| &mut it.topics);
        next = Some(page.next_page_token).filter(|token| !token.is_empty());
    }
    let mut next = Some(String::new());
    while let Some(page_token) = next {
        let request = ListGroupsRequest { page_size: PAGE_SIZE, page_token, ..Default::default() };
        let page = run.gateway.admin().list_groups(request).await?.into_inner();
        note(page.groups.into_iter().map(|it| it.group_id).collect(), |it| &mut it.groups);
        next = Some(page.next_page_token).filter(|token| !token.is_empty());
    }
    let request = ListSubjectsRequest { prefix: PREFIX.to_owned(), include_deleted: true };
    let subjects = run.gateway.registry().list_subjects(request).await?.into_inner().subjects;
    note(subjects.into_iter().map(|it| it.name).collect(), |it| &mut it.subjects);
    Ok(others)
}
