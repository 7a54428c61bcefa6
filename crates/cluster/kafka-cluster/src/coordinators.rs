//! FindCoordinator: looks up the coordinator of a group or a transactional id in the metadata image.
//!
//! The internal topic is created by the first request. A client gets a retriable error until the topic exists, while the key's partition
//! has no coordinator, and while its coordinator is shutting down.

use thalweg_controller_client::NewTopic;
use thalweg_kafka::KafkaString;
use thalweg_kafka::messages::find_coordinator::Coordinator;
use thalweg_kafka::messages::{FindCoordinatorRequest, FindCoordinatorResponse};
use thalweg_types::{CoordinatorKey, ErrorCode, NodeId, OFFSETS_TOPIC, TRANSACTIONS_TOPIC};

use crate::{Call, View};

/// First version that asks for several coordinators at once (KIP-699).
pub(crate) const MANY_KEYS_SINCE: i16 = 4;

/// The kinds of keys.
pub(crate) const GROUP: i8 = 0;
pub(crate) const TRANSACTION: i8 = 1;
const SHARE: i8 = 2;

/// The message that goes with the retriable error.
const NO_COORDINATOR: &str = "no coordinator is currently available for this key";

/// Clients retry endlessly after most codes. On this one, librdkafka and Java both give up and show the message.
const FINAL: ErrorCode = ErrorCode::ClusterAuthorizationFailed;
const NO_SHARE_COORDINATOR: &str = "Thalweg has no share coordinator";

pub(crate) async fn find_coordinator(
    call: &Call<'_>,
    request: FindCoordinatorRequest,
) -> FindCoordinatorResponse {
    let version = call.context.api_version;
    let keys = match version {
        ..MANY_KEYS_SINCE => vec![request.key],
        _ => request.coordinator_keys,
    };
    match request.key_type {
        _ if keys.is_empty() => {}
        GROUP => make_topic(call, OFFSETS_TOPIC).await,
        TRANSACTION => make_topic(call, TRANSACTIONS_TOPIC).await,
        _ => {}
    }
    let image = call.member.image();
    let view = call.view(&image);
    let mut found = keys.into_iter().map(|key| find(&view, request.key_type, key));
    if version >= MANY_KEYS_SINCE {
        return FindCoordinatorResponse { coordinators: found.collect(), ..Default::default() };
    }
    let found = found.next().unwrap_or_default();
    FindCoordinatorResponse {
        error_code: found.error_code,
        // Kafka sends this message on success.
        error_message: if found.error_code == 0 {
            Some("NONE".into())
        } else {
            found.error_message
        },
        node_id: found.node_id,
        host: found.host,
        port: found.port,
        ..Default::default()
    }
}

/// Creates the internal topic once a coordinator is live. After a failure, the lookup finds no coordinator and reports that.
async fn make_topic(call: &Call<'_>, topic: &str) {
    let image = call.member.image();
    if image.topic(topic).is_some() || image.live_coordinators().next().is_none() {
        return;
    }
    let topics = vec![NewTopic::with_defaults(topic)];
    match call.member.controller().create_topics(topics, false).await {
        Ok(answer) => {
            // Another node may have created the topic first.
            let refused = answer.items.iter().filter_map(|item| item.as_ref().err());
            for error in refused.filter(|error| error.code != ErrorCode::TopicAlreadyExists) {
                tracing::warn!(%error, topic, "controller rejected the creation of an internal topic");
            }
            call.member.served(answer.index).await;
        }
        Err(error) => tracing::warn!(%error, topic, "request to create an internal topic failed"),
    }
}

fn find(view: &View<'_>, key_type: i8, key: KafkaString) -> Coordinator {
    let refused = |key, code: ErrorCode, message: &str| Coordinator {
        key,
        node_id: NodeId::NONE.0,
        port: -1,
        error_code: code.code(),
        error_message: Some(KafkaString::from(message)),
        ..Default::default()
    };
    let wanted = match key_type {
        GROUP => CoordinatorKey::Group(&key),
        TRANSACTION => CoordinatorKey::Transaction(&key),
        SHARE => return refused(key, FINAL, NO_SHARE_COORDINATOR),
        _ => return refused(key, ErrorCode::InvalidRequest, "unknown coordinator key type"),
    };
    let partition = view.image().partition_for(wanted);
    let Some(node) = partition.and_then(|partition| view.coordinator(partition)) else {
        return refused(key, ErrorCode::CoordinatorNotAvailable, NO_COORDINATOR);
    };
    Coordinator {
        key,
        node_id: node.id.0,
        host: (&*node.host).into(),
        port: i32::from(node.port),
        ..Default::default()
    }
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::Listed;
    use crate::sample::{self, coordinator, gateway};

    fn found(view: &View<'_>, group: &str) -> (i32, i16) {
        let found = find(view, GROUP, group.into());
        assert_eq!(&*found.key, group);
        (found.node_id, found.error_code)
    }

    #[test]
    fn a_group_is_sent_to_the_broker_that_leads_its_partition() {
        let image = sample::coordinated(50, &[coordinator(7, false), coordinator(8, false)]);
        let answer = find(&View::direct(&image, "kafka", NodeId(1)), GROUP, "g".into());
        assert_eq!((answer.node_id, &*answer.host, answer.port), (1, "host-1", 9092));
    }

    #[test]
    fn through_gateways_a_group_is_sent_to_one_of_them() {
        let nodes = [coordinator(7, false), gateway(8, false), gateway(9, false)];
        let image = sample::coordinated(50, &nodes);
        let me = Listed { id: NodeId(8), host: "me".into(), port: 1, rack: None, fenced: false };
        let view = View::through_gateways(&image, "kafka", me);
        let (node, code) = found(&view, "g");
        let node = view.registered_id(NodeId(node)).0;
        assert!([8, 9].contains(&node) && code == 0, "{node} {code}");
    }

    #[test]
    fn who_cannot_be_told_a_coordinator_may_ask_again() {
        let unavailable = ErrorCode::CoordinatorNotAvailable.code();
        let no_topic = sample::with_nodes(&[], &[coordinator(7, false)]);
        assert_eq!(found(&View::direct(&no_topic, "kafka", NodeId(1)), "g"), (-1, unavailable));
        let nobody = sample::coordinated(50, &[]);
        assert_eq!(found(&View::direct(&nobody, "kafka", NodeId(1)), "g"), (-1, unavailable));
        let stopping = sample::coordinated(50, &[coordinator(7, true)]);
        assert_eq!(found(&View::direct(&stopping, "kafka", NodeId(1)), "g"), (-1, unavailable));
        let view = View::direct(&nobody, "kafka", NodeId(1));
        assert_eq!(find(&view, 9, "t".into()).error_code, ErrorCode::InvalidRequest.code());
    }
}
