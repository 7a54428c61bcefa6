//! The call behind each step of a plan.

use std::iter::repeat;
use std::time::Duration;

use backon::Retryable as _;
use thalweg_metadata_core::access::{Membership, QuotaEntity};
use thalweg_metadata_feed::rights::from_rule;
use thalweg_proto::admin::v1 as admin;
use thalweg_proto::admin::v1::config_change::{Change, Unset};
use thalweg_proto::common::v1::ErrorDetail;
use thalweg_proto::registry::v1::{AlterSettingsRequest, DescribeSettingsRequest};
use thalweg_proto::security::v1 as security;
use thalweg_registry_core::Mode;
use thalweg_types::ErrorCode;

use super::ENTITY_PARTS;
use super::plan::{Difference, Step};
use crate::client::{Failure, Server};
use crate::commands::config;
use crate::commands::config::arguments::Resource;

const THROTTLED_PAUSE: Duration = Duration::from_millis(500);

/// Alterations in one call.
const ALTERATIONS_MAX: usize = 1_000;

#[derive(Clone, Copy)]
struct Terms {
    validate_only: bool,
    accept_data_loss: bool,
}

/// Asks the cluster whether it would take the step now, whatever it removes.
pub(super) async fn check(server: &Server, step: &Step) -> Result<(), Failure> {
    patiently(server, step, Terms { validate_only: true, accept_data_loss: true }).await
}

/// The stored records that a valid step would remove after the `earlier` ones. A compacted topic that grows needs consent too, but the
/// cluster counts nothing for it.
pub(super) async fn data_loss(
    server: &Server,
    step: &Step,
    earlier: &[Step],
) -> Result<Option<admin::DataLoss>, Failure> {
    if matches!(step, Step::AddPartitions { .. }) {
        let terms = Terms { validate_only: true, accept_data_loss: false };
        return match patiently(server, step, terms).await {
            Err(failure) if failure.is(ErrorCode::PolicyViolation) => Ok(Some(Default::default())),
            checked => checked.map(|()| None),
        };
    }
    // Topics' own configs can protect them from a new default.
    let shields = match step {
        Step::AlterConfigs(Resource::Topic(_), _) => &[],
        Step::AlterConfigs(Resource::AllBrokers, _) => earlier,
        _ => return Ok(None),
    };
    let alterations = [step].into_iter().chain(shields).filter_map(alteration);
    let alterations = alterations.take(ALTERATIONS_MAX).collect();
    let request =
        admin::AlterConfigsRequest { alterations, validate_only: true, accept_data_loss: false };
    let altered = server.answer(server.admin().alter_configs(request).await)?.resources;
    Ok(altered.first().and_then(|it| it.data_loss))
}

pub(super) async fn take(
    server: &Server,
    step: &Step,
    accept_data_loss: bool,
) -> Result<(), Failure> {
    patiently(server, step, Terms { validate_only: false, accept_data_loss }).await
}

/// A quota slows the run, but must not end it. A throttled call has changed nothing.
async fn patiently(server: &Server, step: &Step, terms: Terms) -> Result<(), Failure> {
    let is_throttled = |failure: &Failure| failure.is(ErrorCode::ThrottlingQuotaExceeded);
    (|| call(server, step, terms)).retry(repeat(THROTTLED_PAUSE)).when(is_throttled).await
}

async fn call(server: &Server, step: &Step, terms: Terms) -> Result<(), Failure> {
    let Terms { validate_only, accept_data_loss } = terms;
    let (mut admin, mut security) = (server.admin(), server.security());
    match step {
        Step::CreateTopic(name, topic) => {
            let topics = vec![admin::NewTopic {
                name: name.to_string(),
                partition_count: topic.partitions.unwrap_or(0),
                replication_factor: topic.replication_factor.unwrap_or(0),
                assignments: Vec::new(),
                configs: topic.configs.clone().into_iter().collect(),
            }];
            let request = admin::CreateTopicsRequest { topics, validate_only };
            only(server.answer(admin.create_topics(request).await)?.topics, |it| it.error)
        }
        Step::AddPartitions { topic, to, .. } => {
            let (topic, assignments) = (topic.to_string(), Vec::new());
            let topics = vec![admin::NewPartitions { topic, partition_count: *to, assignments }];
            let request =
                admin::CreatePartitionsRequest { topics, validate_only, accept_data_loss };
            only(server.answer(admin.create_partitions(request).await)?.topics, |it| it.error)
        }
        Step::AlterConfigs(..) => {
            let alterations = Vec::from_iter(alteration(step));
            let request =
                admin::AlterConfigsRequest { alterations, validate_only, accept_data_loss };
            only(server.answer(admin.alter_configs(request).await)?.resources, |it| it.error)
        }
        Step::AlterQuota(Difference { key: (entity, kind), to, .. }) => {
            let request = security::AlterQuotasRequest {
                entity: Some(on_the_wire(entity)),
                set: to.iter().map(|rate| (kind.to_string(), *rate)).collect(),
                remove: to.is_none().then(|| kind.to_string()).into_iter().collect(),
                validate_only,
            };
            server.answer(security.alter_quotas(request).await).map(drop)
        }
        // The calls below have no validate-only mode.
        Step::AlterLevel(level) if validate_only => {
            server.check_right(step.right()).await?;
            check_writable(server, &level.key).await
        }
        _ if validate_only => server.check_right(step.right()).await,
        Step::AlterLevel(Difference { key, to, .. }) => {
            let (subject, level) = (key.clone(), Some(to.clone().unwrap_or_default()));
            let request = AlterSettingsRequest { subject, level, ..Default::default() };
            server.answer(server.registry().alter_settings(request).await).map(drop)
        }
        Step::AddRule(rule) => {
            let request = security::AddRulesRequest { rules: vec![from_rule(rule)] };
            only(server.answer(security.add_rules(request).await)?.results, |it| it.error)
        }
        Step::RemoveRule(rule) => {
            let request = security::RemoveRulesRequest { rules: vec![from_rule(rule)] };
            only(server.answer(security.remove_rules(request).await)?.results, |it| it.error)
        }
        Step::AddMember(Membership { member, role })
        | Step::RemoveMember(Membership { member, role }) => {
            let mut request =
                security::AlterRoleRequest { name: role.clone(), ..Default::default() };
            let is_added = matches!(step, Step::AddMember(_));
            if is_added { &mut request.add } else { &mut request.remove }.push(member.clone());
            only(server.answer(security.alter_role(request).await)?.results, |it| it.error)
        }
        Step::DeleteTopic(name) => {
            let (names, topic_ids) = (vec![name.to_string()], Vec::new());
            let request = admin::DeleteTopicsRequest { names, topic_ids, now: false };
            only(server.answer(admin.delete_topics(request).await)?.topics, |it| it.error)
        }
    }
}

fn alteration(step: &Step) -> Option<admin::ConfigAlteration> {
    let Step::AlterConfigs(resource, differences) = step else { return None };
    let changes = differences.iter().map(|Difference { key, to, .. }| admin::ConfigChange {
        name: key.clone(),
        change: Some(to.clone().map_or(Change::Unset(Unset {}), Change::Set)),
    });
    Some(admin::ConfigAlteration {
        resource: Some(config::wire(resource)),
        changes: changes.collect(),
    })
}

async fn check_writable(server: &Server, subject: &str) -> Result<(), Failure> {
    let request = DescribeSettingsRequest { subject: subject.to_owned(), with_all: false };
    let settings = server.answer(server.registry().describe_settings(request).await)?.effective;
    match settings.and_then(|it| it.mode.parse().ok()) {
        Some(mode @ Mode::ReadOnly) => Err(Failure::Incomplete(format!("its mode is {mode}"))),
        _ => Ok(()),
    }
}

fn only<T>(results: Vec<T>, error: fn(T) -> Option<ErrorDetail>) -> Result<(), Failure> {
    let result = results.into_iter().next();
    let result = result.ok_or_else(|| Failure::Protocol("it has no result".to_owned()))?;
    error(result).map_or(Ok(()), |detail| Err(Failure::refused("", detail)))
}

fn on_the_wire(entity: &QuotaEntity) -> security::QuotaEntity {
    let [user, client_id, ip] = ENTITY_PARTS.map(|wanted| {
        let part = entity.parts().into_iter().find(|(part, _)| *part == wanted);
        part.map(|(_, name)| security::QuotaName { name })
    });
    security::QuotaEntity { user, client_id, ip }
}
