//! Configs of topics, brokers and groups. The brokers describe them, and the controller changes them.

use thalweg_access::Rights;
use thalweg_controller_client::{Alteration, ConfigEdit};
use thalweg_metadata_core::ConfigTarget;
use thalweg_metadata_core::config::{Entry, Kind, Source, SourcedValue};
use thalweg_proto::admin::v1 as proto;
use thalweg_rpc::Error;
use thalweg_types::NodeId;
use thalweg_types::access::Operation::{self, AlterConfigs, DescribeConfigs};

use super::losses::{self, Refusal};
use crate::call::Call;
use crate::convert;

/// Resources in one call, and changes of each.
const ITEMS_MAX: usize = 1_000;

type Wanted = Result<Alteration, Refusal>;

pub(super) async fn describe(
    call: &Call,
    request: proto::DescribeConfigsRequest,
) -> Result<proto::DescribeConfigsResponse, Error> {
    convert::some_but_at_most("resources", request.resources.len(), ITEMS_MAX)?;
    let rights = call.rights()?;
    let mut resources = Vec::with_capacity(request.resources.len());
    for resource in request.resources {
        let entries = match allowed_target(rights, DescribeConfigs, Some(&resource)) {
            Ok(target) => call.shared.broker.describe_configs(target).await,
            Err(error) => Err(error),
        };
        let (configs, error) = match entries {
            Ok(entries) => (entries.into_iter().map(described).collect(), None),
            Err(error) => (Vec::new(), Some(error.to_detail())),
        };
        resources.push(proto::DescribedResource { resource: Some(resource), configs, error });
    }
    Ok(proto::DescribeConfigsResponse { resources })
}

pub(crate) async fn alter(
    call: &Call,
    request: proto::AlterConfigsRequest,
) -> Result<proto::AlterConfigsResponse, Error> {
    convert::some_but_at_most("alterations", request.alterations.len(), ITEMS_MAX)?;
    let rights = call.rights()?;
    let (resources, mut wanted): (Vec<_>, Vec<Wanted>) = request
        .alterations
        .into_iter()
        .map(|one| (one.resource.clone(), alteration(rights, one).map_err(Refusal::from)))
        .unzip();
    if !request.accept_data_loss && wanted.iter().flatten().any(losses::may_remove_records) {
        // An invalid change gets its own error, and the count starts from the controller's metadata.
        let valid = ask(call, &wanted, true).await?;
        refuse(&mut wanted, valid);
        let harmless = losses::check(call, rights, &Vec::from_iter(wanted.iter().flatten())).await;
        refuse(&mut wanted, harmless);
    }
    let answers = ask(call, &wanted, request.validate_only).await?;
    refuse(&mut wanted, answers);
    let altered = resources.into_iter().zip(wanted).map(|(resource, one)| {
        let data_loss = one.as_ref().err().and_then(|it| it.data_loss);
        proto::AlteredResource {
            resource,
            error: one.err().map(|it| it.error.to_detail()),
            data_loss,
        }
    });
    Ok(proto::AlterConfigsResponse { resources: altered.collect() })
}

/// `results` has one for each alteration that is not refused yet.
fn refuse(wanted: &mut [Wanted], results: Vec<Result<(), impl Into<Refusal>>>) {
    for (one, result) in wanted.iter_mut().filter(|one| one.is_ok()).zip(results) {
        if let Err(refusal) = result {
            *one = Err(refusal.into());
        }
    }
}

/// Sends the changes that are not refused to the controller, and waits until they are in force on this node.
async fn ask(
    call: &Call,
    wanted: &[Wanted],
    validate_only: bool,
) -> Result<Vec<Result<(), Error>>, Error> {
    let alterations = Vec::from_iter(wanted.iter().flatten().cloned());
    if alterations.is_empty() {
        return Ok(Vec::new());
    }
    let answer = call.controller().alter_configs(alterations, validate_only).await?;
    call.see(answer.index).await;
    call.shared.broker.served(answer.index).await;
    Ok(answer.items)
}

fn alteration(
    rights: Rights<'_>,
    alteration: proto::ConfigAlteration,
) -> Result<Alteration, Error> {
    let owner = allowed_target(rights, AlterConfigs, alteration.resource.as_ref())?;
    convert::some_but_at_most("changes", alteration.changes.len(), ITEMS_MAX)?;
    let edits: Vec<_> = alteration.changes.into_iter().map(edit).collect::<Result<_, _>>()?;
    if let ConfigTarget::Group(group) = &owner {
        let settings = edits.iter().filter_map(|(name, edit)| match edit {
            ConfigEdit::Set(value) => Some((name.as_str(), value.as_str())),
            ConfigEdit::Delete | ConfigEdit::Append(_) | ConfigEdit::Subtract(_) => None,
        });
        rights.check_group_settings(group.as_str(), settings)?;
    }
    Ok(Alteration { owner, edits, replace: false })
}

fn allowed_target(
    rights: Rights<'_>,
    operation: Operation,
    resource: Option<&proto::ConfigResource>,
) -> Result<ConfigTarget, Error> {
    let target = target(resource)?;
    rights.check(match &target {
        ConfigTarget::Topic(name) => operation.on_topic(name),
        ConfigTarget::Group(group) => operation.on_group(group.as_str()),
        ConfigTarget::Broker(_) | ConfigTarget::Cluster => operation.on_cluster(),
    })?;
    Ok(target)
}

fn target(resource: Option<&proto::ConfigResource>) -> Result<ConfigTarget, Error> {
    use proto::config_resource::Resource;
    match resource.and_then(|resource| resource.resource.as_ref()) {
        Some(Resource::Topic(name)) => {
            Ok(ConfigTarget::Topic(convert::topic_name(name)?.to_string()))
        }
        Some(Resource::Broker(id)) => Ok(ConfigTarget::Broker(NodeId(*id))),
        Some(Resource::AllBrokers(_)) => Ok(ConfigTarget::Cluster),
        Some(Resource::Group(group)) => Ok(ConfigTarget::Group(group.as_str().into())),
        None => Err(Error::invalid_request(
            "a resource must be a topic, a broker, all_brokers or a group".to_owned(),
        )),
    }
}

fn edit(change: proto::ConfigChange) -> Result<(String, ConfigEdit), Error> {
    use proto::config_change::Change;
    let name = change.name;
    let edit = match change.change {
        Some(Change::Set(value)) => ConfigEdit::Set(value),
        Some(Change::Unset(_)) => ConfigEdit::Delete,
        Some(Change::Append(items)) => ConfigEdit::Append(items),
        Some(Change::Subtract(items)) => ConfigEdit::Subtract(items),
        None => {
            let message = format!(
                "the change to config {:?} needs one of set, unset, append or subtract",
                convert::shown(&name)
            );
            return Err(Error::invalid_request(message));
        }
    };
    Ok((name, edit))
}

fn described(entry: Entry) -> proto::DescribedConfig {
    proto::DescribedConfig {
        name: entry.name.to_owned(),
        value: entry.value,
        source: source(entry.source).into(),
        values: entry.synonyms.into_iter().map(value).collect(),
        read_only: entry.read_only,
        r#type: kind(entry.kind).to_owned(),
        documentation: entry.documentation.to_owned(),
    }
}

fn value(found: SourcedValue) -> proto::ConfigValue {
    proto::ConfigValue {
        name: found.name.to_owned(),
        value: found.value.unwrap_or_default(),
        source: source(found.source).into(),
    }
}

fn source(source: Source) -> proto::ConfigSource {
    match source {
        Source::Topic => proto::ConfigSource::Topic,
        Source::Group => proto::ConfigSource::Group,
        Source::DynamicBroker => proto::ConfigSource::Broker,
        Source::DynamicDefaultBroker => proto::ConfigSource::AllBrokers,
        Source::StaticBroker => proto::ConfigSource::Settings,
        Source::Default => proto::ConfigSource::Default,
    }
}

fn kind(kind: Kind) -> &'static str {
    match kind {
        Kind::Boolean => "boolean",
        Kind::String => "string",
        Kind::Int => "int",
        Kind::Short => "short",
        Kind::Long => "long",
        Kind::Double => "double",
        Kind::List => "list",
    }
}
