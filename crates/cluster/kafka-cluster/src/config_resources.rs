//! ListConfigResources: lists the resources that have or can have configs, by type (KIP-1142).
//!
//! Topics and nodes are listed whether or not something is set on them, groups only when it is. There are no client metrics.

use std::collections::BTreeSet;

use thalweg_kafka::KafkaString;
use thalweg_kafka::messages::list_config_resources::ConfigResource;
use thalweg_kafka::messages::{ListConfigResourcesRequest, ListConfigResourcesResponse};
use thalweg_types::ErrorCode;

use crate::View;
use crate::configs::{BROKER, BROKER_LOGGER, CLIENT_METRICS, GROUP, TOPIC};

/// First version that knows more than client metrics.
const ALL_KINDS_SINCE: i16 = 1;

pub(crate) fn list_config_resources(
    view: &View<'_>,
    version: i16,
    request: &ListConfigResourcesRequest,
) -> ListConfigResourcesResponse {
    let known: &[i8] = match version {
        ..ALL_KINDS_SINCE => &[CLIENT_METRICS],
        _ => &[TOPIC, BROKER, BROKER_LOGGER, CLIENT_METRICS, GROUP],
    };
    let kinds: BTreeSet<i8> = match &request.resource_types[..] {
        [] => known.iter().copied().collect(),
        named => named.iter().copied().collect(),
    };
    if !kinds.iter().all(|kind| known.contains(kind)) {
        let error_code = ErrorCode::UnsupportedVersion.code();
        return ListConfigResourcesResponse { error_code, ..Default::default() };
    }
    ListConfigResourcesResponse {
        config_resources: kinds.into_iter().flat_map(|kind| resources(view, kind)).collect(),
        ..Default::default()
    }
}

fn resources(view: &View<'_>, kind: i8) -> Vec<ConfigResource> {
    let image = view.image();
    let names: Vec<KafkaString> = match kind {
        TOPIC => image.topics().map(|topic| topic.name.as_str().into()).collect(),
        BROKER | BROKER_LOGGER => view.nodes().map(|node| node.id.to_string().into()).collect(),
        GROUP => image.configured_groups().map(|group| group.as_str().into()).collect(),
        _ => Vec::new(),
    };
    let resource = |resource_name| ConfigResource { resource_name, resource_type: kind };
    names.into_iter().map(resource).collect()
}

#[cfg(test)]
mod tests {
    use thalweg_metadata_core::{self as metadata, Position, Record};
    use thalweg_types::NodeId;

    use super::*;
    use crate::sample::{self, coordinator};

    fn listed(kinds: &[i8], version: i16) -> Result<Vec<(i8, String)>, i16> {
        let mut image = sample::coordinated(2, &[coordinator(7, false)]);
        let set = Record::ConfigSet {
            resource: metadata::ConfigResource::Group("g".into()),
            name: "consumer.session.timeout.ms".to_owned(),
            value: "50000".to_owned(),
        };
        image.apply(Position::START, &set);
        let view = View::direct(&image, "kafka", NodeId(1));
        let request = ListConfigResourcesRequest { resource_types: kinds.into() };
        let answer = list_config_resources(&view, version, &request);
        let resources = answer.config_resources.into_iter();
        match answer.error_code {
            0 => Ok(resources
                .map(|one| (one.resource_type, one.resource_name.to_string()))
                .collect()),
            code => Err(code),
        }
    }

    #[test]
    fn groups_are_listed_when_something_is_set_for_them() {
        assert_eq!(listed(&[GROUP], 1), Ok(vec![(GROUP, "g".to_owned())]));
        let all = listed(&[], 1).unwrap();
        assert!(all.contains(&(TOPIC, "__consumer_offsets".to_owned())), "{all:?}");
        assert!(all.contains(&(GROUP, "g".to_owned())), "{all:?}");
        assert_eq!(listed(&[CLIENT_METRICS], 1), Ok(vec![]));
    }

    #[test]
    fn a_kind_that_does_not_exist_refuses_the_whole_request() {
        assert_eq!(listed(&[GROUP, 3], 1), Err(ErrorCode::UnsupportedVersion.code()));
        assert_eq!(listed(&[], 0), Ok(vec![]), "old clients ask about client metrics only");
    }
}
