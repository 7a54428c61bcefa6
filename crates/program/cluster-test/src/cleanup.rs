//! Removes what a run has created. A name that is gone already counts as removed, so every step can be repeated.

use thalweg_proto::admin::v1::{
    AbortTransactionRequest, DeleteGroupsRequest, DeleteTopicsRequest, DescribeGroupsRequest,
    DescribeTransactionsRequest, RemoveGroupMembersRequest, TransactionState,
};
use thalweg_proto::registry::v1::{DeleteVersionsRequest, ListSubjectsRequest};
use thalweg_types::ErrorCode;

use crate::log::{Timed, timed};
use crate::run::Run;
use crate::step::{BROKER, CONTROLLER, COORDINATOR, Fault, GATEWAY, Problem};

pub(crate) const SERVICES: [&str; 4] = [GATEWAY, CONTROLLER, COORDINATOR, BROKER];

/// The names of one run that may exist in the cluster.
#[derive(Debug, Default)]
pub(crate) struct Remains {
    pub(crate) topics: Vec<String>,
    pub(crate) groups: Vec<String>,
    pub(crate) subjects: Vec<String>,
    pub(crate) transactional_ids: Vec<String>,
}

/// Removes this run's own names, also after the signal that has ended its checks.
pub(crate) async fn check(run: &Run<'_>) -> Timed<()> {
    let run = Run { steps: run.steps.for_cleanup(), ..run.clone() };
    let remains = run.remains.take();
    let removal = async {
        Box::pin(remove(&run, &remains)).await.map_err(|problem| Problem::Failed {
            text: format!("{problem}. A later run removes what is left"),
            service: match problem {
                Problem::Failed { service, .. } => service,
                _ => None,
            },
        })
    };
    timed("cleanup", SERVICES, removal).await
}

/// A service that is down does not keep the others' names from being removed.
pub(crate) async fn remove(run: &Run<'_>, remains: &Remains) -> Result<(), Problem> {
    let Remains { topics, groups, subjects, transactional_ids } = remains;
    let steps = &run.steps;
    let (aborted, ungrouped, unregistered) = tokio::join!(
        steps.retried(COORDINATOR, "abort the transactions", async || {
            abort_transactions(run, transactional_ids).await
        }),
        steps.retried(COORDINATOR, "delete the groups", async || delete_groups(run, groups).await),
        steps.retried(BROKER, "delete the schema", async || delete_subjects(run, subjects).await),
    );
    let erase = async || erase_topics(run, topics).await;
    let erased = steps.retried(CONTROLLER, "delete the topics", erase).await;
    erased.and(aborted).and(ungrouped).and(unregistered)
}

async fn abort_transactions(run: &Run<'_>, ids: &[String]) -> Result<(), Fault> {
    for id in ids {
        let request = DescribeTransactionsRequest { transactional_ids: vec![id.clone()] };
        let mut response = run.gateway.admin().describe_transactions(request).await?.into_inner();
        let mut described = response.transactions.pop().unwrap_or_default();
        unless(ErrorCode::TransactionalIdNotFound, Fault::check(described.error.take()))?;
        if described.state() == TransactionState::Ongoing {
            let request = AbortTransactionRequest {
                transactional_id: id.clone(),
                validate_only: false,
                accept_data_loss: true,
            };
            // The producer may end it at the same time, which the next attempt sees.
            let aborted = run.gateway.admin().abort_transaction(request).await;
            aborted.map_err(|status| Fault::from(status).retriable())?;
        }
    }
    Ok(())
}

async fn delete_groups(run: &Run<'_>, groups: &[String]) -> Result<(), Fault> {
    for group in groups {
        let request = DeleteGroupsRequest { group_ids: vec![group.clone()] };
        let mut response = run.gateway.admin().delete_groups(request).await?.into_inner();
        match Fault::check(response.groups.pop().unwrap_or_default().error) {
            Err(fault) if fault.is(ErrorCode::NonEmptyGroup) => {
                remove_members(run, group).await.map_err(Fault::retriable)?;
                return Err(fault.retriable());
            }
            deleted => unless(ErrorCode::GroupIdNotFound, deleted)?,
        }
    }
    Ok(())
}

/// The member of a killed run would stay until its session ends.
async fn remove_members(run: &Run<'_>, group: &str) -> Result<(), Fault> {
    let request = DescribeGroupsRequest { group_ids: vec![group.to_owned()] };
    let described = run.gateway.admin().describe_groups(request).await?.into_inner().groups;
    let members = described.into_iter().flat_map(|group| group.members);
    let member_ids: Vec<_> = members.map(|member| member.member_id).collect();
    if !member_ids.is_empty() {
        let (group_id, instance_ids) = (group.to_owned(), Vec::new());
        let request = RemoveGroupMembersRequest { group_id, instance_ids, member_ids };
        run.gateway.admin().remove_group_members(request).await?;
    }
    Ok(())
}

async fn delete_subjects(run: &Run<'_>, subjects: &[String]) -> Result<(), Fault> {
    for subject in subjects {
        let request = ListSubjectsRequest { prefix: subject.clone(), include_deleted: true };
        let listed = run.gateway.registry().list_subjects(request).await?.into_inner().subjects;
        let Some(found) = listed.iter().find(|it| it.name == *subject) else { continue };
        // A permanent delete must follow a soft one.
        for permanent in [false, true].into_iter().skip(found.deleted.into()) {
            let request = DeleteVersionsRequest { subject: subject.clone(), version: 0, permanent };
            // Another run may delete it at the same time, which the next attempt sees.
            let deleted = run.gateway.registry().delete_versions(request).await;
            deleted.map_err(|status| Fault::from(status).retriable())?;
        }
    }
    Ok(())
}

/// With `now`, the topics do not wait in the trash, where they would keep their disk space.
async fn erase_topics(run: &Run<'_>, topics: &[String]) -> Result<(), Fault> {
    let request = DeleteTopicsRequest { names: topics.to_vec(), topic_ids: Vec::new(), now: true };
    if !topics.is_empty() {
        for topic in run.gateway.admin().delete_topics(request).await?.into_inner().topics {
            unless(ErrorCode::UnknownTopicOrPartition, Fault::check(topic.error))?;
        }
    }
    Ok(())
}

fn unless(harmless: ErrorCode, result: Result<(), Fault>) -> Result<(), Fault> {
    result.or_else(|fault| if fault.is(harmless) { Ok(()) } else { Err(fault) })
}
