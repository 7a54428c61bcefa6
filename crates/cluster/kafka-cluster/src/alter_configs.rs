//! AlterConfigs and IncrementalAlterConfigs: forwarded to the controller, with one result for each resource in request order.
//!
//! The controller applies list operations to the newest image, so two concurrent appends both take effect. Success is reported only after
//! this node has applied the change, so the next batch that it receives is checked against the new config.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_kafka::KafkaString;
use thalweg_kafka::messages::{
    AlterConfigsRequest, AlterConfigsResponse, IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse, alter_configs as whole, incremental_alter_configs as single,
};
use thalweg_metadata_core::ConfigTarget;
use thalweg_metadata_core::config::{InvalidConfig, Scope};
use thalweg_rpc::Error;
use thalweg_types::ErrorCode;

use crate::broker_configs::definition;
use crate::configs::{BROKER_LOGGER, target};
use crate::{Call, Refusal, admin_code, loggers};
use thalweg_controller_client::{Alteration, ConfigEdit};

/// Numbers of the operations of IncrementalAlterConfigs (KIP-339).
const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;

/// A resource as the client named it, and the result of altering it.
struct Altered {
    resource_type: i8,
    resource_name: KafkaString,
    result: Result<(), Refusal>,
}

/// A resource as the client named it, and the change that it asks for.
struct Wanted {
    resource_type: i8,
    resource_name: KafkaString,
    /// The change to send to the controller, or the reason why it is refused here.
    alteration: Result<Alteration, Refusal>,
}

pub(crate) async fn alter_configs(
    call: &Call<'_>,
    request: AlterConfigsRequest,
) -> AlterConfigsResponse {
    let wanted = request.resources.into_iter().map(Wanted::whole).collect();
    let altered = alter(call, wanted, request.validate_only).await;
    let response = |altered: Altered| {
        let (error_code, error_message) = told(altered.result);
        whole::AlterConfigsResourceResponse {
            error_code,
            error_message,
            resource_type: altered.resource_type,
            resource_name: altered.resource_name,
        }
    };
    AlterConfigsResponse {
        responses: altered.into_iter().map(response).collect(),
        ..Default::default()
    }
}

pub(crate) async fn incremental_alter_configs(
    call: &Call<'_>,
    request: IncrementalAlterConfigsRequest,
) -> IncrementalAlterConfigsResponse {
    let (local, stored): (Vec<_>, Vec<_>) = request
        .resources
        .into_iter()
        .enumerate()
        .partition(|(_, resource)| resource.resource_type == BROKER_LOGGER);
    let (places, wanted): (Vec<_>, _) =
        stored.into_iter().map(|(at, resource)| (at, Wanted::single(resource))).unzip();
    let altered = alter(call, wanted, request.validate_only).await;
    let mut altered: BTreeMap<_, _> = places.into_iter().zip(altered).collect();
    for (at, single::AlterConfigsResource { resource_type, resource_name, configs }) in local {
        let result = edits(configs)
            .and_then(|edits| loggers::alter(call, &resource_name, edits, request.validate_only));
        altered.insert(at, Altered { resource_type, resource_name, result });
    }
    let response = |altered: Altered| {
        let (error_code, error_message) = told(altered.result);
        single::AlterConfigsResourceResponse {
            error_code,
            error_message,
            resource_type: altered.resource_type,
            resource_name: altered.resource_name,
        }
    };
    IncrementalAlterConfigsResponse {
        responses: altered.into_values().map(response).collect(),
        ..Default::default()
    }
}

/// Sends all valid changes to the controller in one call.
async fn alter(call: &Call<'_>, wanted: Vec<Wanted>, validate_only: bool) -> Vec<Altered> {
    let mut asked: Vec<_> =
        wanted.iter().filter_map(|one| one.alteration.as_ref().ok()).cloned().collect();
    for alteration in &mut asked {
        if let ConfigTarget::Broker(id) = &mut alteration.owner {
            *id = call.view(&call.member.image()).registered_id(*id);
        }
    }
    let asked_count = asked.len();
    let results: Vec<Result<(), Error>> = match asked_count {
        0 => Vec::new(),
        _ => match call.member.controller().alter_configs(asked, validate_only).await {
            Ok(answer) => {
                call.member.served(answer.index).await;
                answer.items
            }
            Err(error) => vec![Err(error); asked_count],
        },
    };
    merge(wanted, results)
}

/// Merges the controller's results, which cover only the valid changes, with the local refusals.
fn merge(wanted: Vec<Wanted>, results: Vec<Result<(), Error>>) -> Vec<Altered> {
    let mut results = results.into_iter();
    let mut result_of = |alteration: Result<Alteration, Refusal>| {
        alteration?;
        let missing = || {
            Err(Error::new(
                ErrorCode::UnknownServerError,
                "the controller returned no result for this resource",
            ))
        };
        results
            .next()
            .unwrap_or_else(missing)
            .map_err(|error| (admin_code(error.code), error.message))
    };
    let altered = |one: Wanted| Altered {
        resource_type: one.resource_type,
        resource_name: one.resource_name,
        result: result_of(one.alteration),
    };
    wanted.into_iter().map(altered).collect()
}

impl Wanted {
    fn whole(resource: whole::AlterConfigsResource) -> Self {
        let edit = |config: whole::AlterableConfig| edit(SET, config.name, config.value);
        let edits = resource.configs.into_iter().map(edit).collect();
        Self::new(resource.resource_type, resource.resource_name, edits, true)
    }

    fn single(resource: single::AlterConfigsResource) -> Self {
        Self::new(resource.resource_type, resource.resource_name, edits(resource.configs), false)
    }

    fn new(
        resource_type: i8,
        resource_name: KafkaString,
        edits: Result<Vec<(String, ConfigEdit)>, Refusal>,
        replace: bool,
    ) -> Self {
        let alteration = target(resource_type, &resource_name).and_then(|owner| {
            let mut edits = edits?;
            // MirrorMaker deletes every config that has its default at the source, whether or not the target knows it.
            edits.retain(|(name, edit)| {
                *edit != ConfigEdit::Delete || definition(&owner, name).is_some()
            });
            check_names(&owner, &edits)?;
            Ok(Alteration { owner, edits, replace })
        });
        Self { resource_type, resource_name, alteration }
    }
}

/// The controller refuses these too, but with INVALID_CONFIG, which gRPC clients expect and Kafka clients do not.
fn check_names(owner: &ConfigTarget, edits: &[(String, ConfigEdit)]) -> Result<(), Refusal> {
    let mut seen = BTreeSet::new();
    for (name, edit) in edits {
        let Some(config) = definition(owner, name) else { continue };
        let refusal = if !seen.insert(name) {
            thalweg_metadata_core::Error::DuplicateConfig(name.clone())
        } else if config.scope == Scope::ReadOnly && *edit != ConfigEdit::Delete {
            InvalidConfig::ReadOnly { name: config.name }.into()
        } else {
            continue;
        };
        return Err((ErrorCode::InvalidRequest, refusal.to_string()));
    }
    Ok(())
}

fn edits(configs: Vec<single::AlterableConfig>) -> Result<Vec<(String, ConfigEdit)>, Refusal> {
    configs
        .into_iter()
        .map(|config| edit(config.config_operation, config.name, config.value))
        .collect()
}

fn edit(
    operation: i8,
    name: KafkaString,
    value: Option<KafkaString>,
) -> Result<(String, ConfigEdit), Refusal> {
    let edit = match (operation, value) {
        (DELETE, _) => ConfigEdit::Delete,
        (SET, Some(value)) => ConfigEdit::Set(value.to_string()),
        (APPEND, Some(items)) => ConfigEdit::Append(items.to_string()),
        (SUBTRACT, Some(items)) => ConfigEdit::Subtract(items.to_string()),
        (SET | APPEND | SUBTRACT, None) => {
            return Err((ErrorCode::InvalidRequest, format!("config {name} has no value")));
        }
        (other, _) => {
            let message = format!("config {name}: unknown operation {other}");
            return Err((ErrorCode::InvalidRequest, message));
        }
    };
    Ok((name.to_string(), edit))
}

fn told(result: Result<(), Refusal>) -> (i16, Option<KafkaString>) {
    match result {
        Ok(()) => (ErrorCode::None.code(), None),
        Err((code, message)) => (code.code(), Some(KafkaString::from(message))),
    }
}

#[cfg(test)]
mod tests {
    use thalweg_metadata_core::ConfigTarget;
    use thalweg_types::NodeId;

    use super::*;
    use crate::configs::{BROKER, GROUP, TOPIC};

    fn resource(
        resource_type: i8,
        name: &str,
        configs: &[(i8, Option<&str>)],
    ) -> single::AlterConfigsResource {
        let config = |(operation, value): &(i8, Option<&str>)| single::AlterableConfig {
            name: "cleanup.policy".into(),
            config_operation: *operation,
            value: value.map(KafkaString::from),
        };
        single::AlterConfigsResource {
            resource_type,
            resource_name: name.into(),
            configs: configs.iter().map(config).collect(),
        }
    }

    #[test]
    fn operations_are_read_by_their_numbers_and_need_values() {
        let all = [(0, Some("a")), (1, None), (2, Some("b")), (3, Some("c"))];
        let wanted = Wanted::single(resource(TOPIC, "t", &all[..1])).alteration.unwrap();
        let read = edits(resource(TOPIC, "t", &all).configs).unwrap();
        let edits: Vec<_> = read.into_iter().map(|(_, edit)| edit).collect();
        assert_eq!(wanted.owner, ConfigTarget::Topic("t".to_owned()));
        assert!(!wanted.replace);
        let [a, b, c] = ["a", "b", "c"].map(str::to_owned);
        let expected = [
            ConfigEdit::Set(a),
            ConfigEdit::Delete,
            ConfigEdit::Append(b),
            ConfigEdit::Subtract(c),
        ];
        assert_eq!(edits, expected);
        for wrong in [(0, None), (2, None), (3, None), (4, Some("x")), (-1, Some("x"))] {
            let refused = Wanted::single(resource(TOPIC, "t", &[wrong]));
            assert_eq!(refused.alteration.unwrap_err().0, ErrorCode::InvalidRequest, "{wrong:?}");
        }
    }

    #[test]
    fn owners_are_topics_groups_brokers_and_all_brokers() {
        assert_eq!(target(BROKER, "3").unwrap(), ConfigTarget::Broker(NodeId(3)));
        assert_eq!(target(BROKER, "").unwrap(), ConfigTarget::Cluster);
        assert_eq!(target(GROUP, "g").unwrap(), ConfigTarget::Group("g".into()));
        for (kind, name) in [(BROKER, "three"), (8, "1"), (0, "t"), (16, "metrics")] {
            assert_eq!(target(kind, name).unwrap_err().0, ErrorCode::InvalidRequest, "{kind}");
        }
    }

    #[test]
    fn the_controllers_results_go_to_the_resources_it_was_asked_about() {
        let names = ["first", "nobody", "second", "third"];
        let kinds = [TOPIC, 9, TOPIC, TOPIC];
        let wanted =
            kinds.iter().zip(names).map(|(kind, name)| Wanted::single(resource(*kind, name, &[])));
        let refused = Error::new(ErrorCode::InvalidConfig, "no");
        let altered = merge(wanted.collect(), vec![Ok(()), Err(refused), Ok(())]);
        let codes: Vec<_> = altered
            .into_iter()
            .map(|one| (one.resource_name.to_string(), told(one.result).0))
            .collect();
        let expected =
            [ErrorCode::None, ErrorCode::InvalidRequest, ErrorCode::InvalidConfig, ErrorCode::None];
        let expected: Vec<_> = names
            .iter()
            .zip(expected)
            .map(|(name, code)| ((*name).to_owned(), code.code()))
            .collect();
        assert_eq!(codes, expected);
    }
}
