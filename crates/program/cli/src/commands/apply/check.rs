//! Checks whether a plan can be carried out, before its first step runs.
//!
//! The cluster validates a call against its present state. This module accounts for the changes that earlier steps will have made.

use thalweg_proto::admin::v1::DataLoss;
use thalweg_types::ErrorCode;
use thalweg_types::access::Operation::{Describe, DescribeConfigs};
use thalweg_types::access::Right;

use super::loss::TIERING;
use super::plan::{Difference, Step};
use super::rights::Rehearsal;
use super::{Configs, Manifest, defaults, steps};
use crate::client::{Failure, Server};
use crate::commands::config;
use crate::commands::config::arguments::Resource;

#[derive(Default)]
pub(super) struct Verdict {
    /// The first step that would be refused for any caller, or that would be refused after the earlier steps.
    pub(super) refused: Option<(Step, Failure)>,
    /// The steps for which the caller lacks permission. The cluster does not validate them any further.
    pub(super) forbidden: Vec<(Step, Failure)>,
    /// The steps that would remove stored records without the caller's consent.
    pub(super) losses: Vec<(Step, DataLoss)>,
}

/// Also moves the steps that remove the caller's own permissions to the end.
pub(super) async fn plan(
    server: &Server,
    present: &Manifest,
    plan: &mut Vec<Step>,
    accept_data_loss: bool,
) -> Result<Verdict, Failure> {
    let mut verdict = Verdict::default();
    if plan.is_empty() {
        return Ok(verdict);
    }
    let mut inherited = Configs::new();
    for (at, step) in plan.iter().enumerate() {
        let in_effect = inheriting(step, present, &inherited);
        match steps::check(server, &in_effect).await {
            Ok(()) if accept_data_loss => {}
            Ok(()) if grows_once_compacted(step, present, &inherited) => {
                verdict.losses.push((step.clone(), DataLoss::default()));
            }
            Ok(()) => {
                let loss = steps::data_loss(server, &in_effect, &plan[..at]).await?;
                verdict.losses.extend(loss.map(|loss| (step.clone(), loss)));
            }
            Err(failure) if is_forbidden(&failure) => {
                verdict.forbidden.push((step.clone(), failure))
            }
            Err(failure) => {
                return Ok(Verdict { refused: Some((step.clone(), failure)), ..verdict });
            }
        }
        if let Step::AlterConfigs(Resource::AllBrokers, changes) = step {
            inherited = defaults::inherited(changes);
        }
    }
    if verdict.forbidden.is_empty() && plan.iter().any(Step::changes_rights) {
        verdict.refused = Rehearsal::of(server).await?.run(plan).err().map(|it| *it);
    }
    Ok(verdict)
}

/// What could not be validated in a plan that has `forbidden` steps, a line for each thing.
pub(super) async fn gaps(
    server: &Server,
    plan: &[Step],
    forbidden: &[(Step, Failure)],
) -> Result<Vec<String>, Failure> {
    let mut gaps = Vec::new();
    for (step, _) in forbidden {
        let mut gap = format!("\"{step}\" needs {}", step.right());
        if let Some(right) = lacking_to_see(server, step).await? {
            gap += &format!(", and may be done already: you also lack {right}");
        }
        gaps.push(gap);
    }
    if plan.iter().any(Step::changes_rights) {
        gaps.push("whether the changes of ACLs and roles leave an admin, and the permissions that later steps need".to_owned());
    }
    Ok(gaps)
}

/// Lists leave out what the caller may not see, so the plan takes it for missing. This is the permission that would show it.
pub(super) async fn lacking_to_see<'a>(
    server: &Server,
    step: &'a Step,
) -> Result<Option<Right<'a>>, Failure> {
    let right = match step {
        Step::CreateTopic(name, _) => Describe.on_topic(name.as_str()),
        Step::AlterConfigs(Resource::Group(name), _) => DescribeConfigs.on_group(name),
        _ => return Ok(None),
    };
    Ok(server.refusal(right).await?.map(|_| right))
}

/// The step, with the defaults that earlier steps will have changed added as the topic's own configs.
fn inheriting(step: &Step, present: &Manifest, inherited: &Configs) -> Step {
    let mut step = step.clone();
    match &mut step {
        Step::CreateTopic(_, topic) => {
            topic.configs = inherited.clone().into_iter().chain(topic.configs.clone()).collect();
        }
        Step::AlterConfigs(Resource::Topic(name), changes) => {
            let own = present.topics.get(name).map(|topic| &topic.configs);
            for (key, value) in inherited.iter().filter(|(key, _)| *key != TIERING) {
                let to = Some(value.clone());
                match changes.iter_mut().find(|change| change.key == *key) {
                    Some(change) => change.to = change.to.take().or(to),
                    None if own.is_some_and(|own| own.contains_key(key)) => {}
                    None => changes.push(Difference { key: key.clone(), from: None, to }),
                }
            }
        }
        _ => {}
    }
    step
}

/// Whether the step adds partitions to a topic that a new default will have made a compacted one.
fn grows_once_compacted(step: &Step, present: &Manifest, inherited: &Configs) -> bool {
    let Step::AddPartitions { topic, .. } = step else { return false };
    config::is_compacted(inherited)
        && present.topics.get(topic).is_some_and(|it| !it.configs.contains_key("cleanup.policy"))
}

fn is_forbidden(failure: &Failure) -> bool {
    use ErrorCode::{
        ClusterAuthorizationFailed, GroupAuthorizationFailed, TopicAuthorizationFailed,
    };
    [ClusterAuthorizationFailed, GroupAuthorizationFailed, TopicAuthorizationFailed]
        .into_iter()
        .any(|code| failure.is(code))
}
