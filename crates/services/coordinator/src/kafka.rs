//! The coordinator behind a Kafka listener.

use std::cell::RefCell;
use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;

use thalweg_kafka::{ApiKey, ApiTable, Backend, Features, Reply, Request, RequestContext};
use thalweg_kafka_cluster as kafka_cluster;
use thalweg_routes::ClientRef;

use crate::coordinator::Coordinator;

/// Size of each thread's cache of host names: a few hundred KiB.
const KNOWN_HOSTS_MAX: usize = 4_096;

/// A [`Coordinator`] as the Kafka listener sees it.
#[derive(derive_more::Debug)]
#[debug("KafkaBackend")]
pub struct KafkaBackend {
    coordinator: Arc<Coordinator>,
    apis: ApiTable,
}

impl KafkaBackend {
    pub fn new(coordinator: Arc<Coordinator>) -> Self {
        Self { coordinator, apis: ApiTable::of(ApiKey::ALL) }
    }
}

impl Backend for KafkaBackend {
    fn apis(&self) -> &ApiTable {
        &self.apis
    }

    fn features(&self) -> Features {
        kafka_cluster::features(&kafka_cluster::Member::image(&*self.coordinator))
    }

    async fn handle(self: &Arc<Self>, context: RequestContext, request: Request) -> Reply {
        if request.served_by().is_coordinator() {
            let client = client_of(&context);
            return match self.coordinator.answer(&client, context.api_version, request).await {
                Some(response) => Reply::Response(response),
                None => Reply::Close,
            };
        }
        // If this node is cut off, its metadata may be stale. It closes the connection, so that the client asks another node.
        tokio::select! {
            biased;
            () = self.coordinator.cut_off() => Reply::Close,
            reply = kafka_cluster::answer(&*self.coordinator, &context, request) => reply,
        }
    }
}

fn client_of(context: &RequestContext) -> ClientRef {
    ClientRef {
        id: context.client_id.clone().unwrap_or_default(),
        host: host_of(context.peer.ip()).into(),
        caller: Arc::clone(&context.caller),
        claim: None,
    }
}

/// Formats an address as Kafka does. Recent results are cached, because heartbeats keep coming from the same clients.
fn host_of(address: IpAddr) -> Arc<str> {
    thread_local! {
        static KNOWN: RefCell<HashMap<IpAddr, Arc<str>>> = RefCell::default();
    }
    KNOWN.with_borrow_mut(|known| {
        if known.len() >= KNOWN_HOSTS_MAX {
            known.clear();
        }
        let written = || format!("/{}", address.to_canonical()).into();
        Arc::clone(known.entry(address).or_insert_with(written))
    })
}

#[cfg(test)]
mod tests {
    use thalweg_kafka::Response;
    use thalweg_kafka::messages::offset_fetch::OffsetFetchRequestGroup;
    use thalweg_kafka::messages::{
        HeartbeatRequest, JoinGroupRequest, OffsetFetchRequest, SyncGroupRequest,
    };
    use thalweg_metadata_core::Image;
    use thalweg_types::{Caller, ErrorCode};

    use super::*;
    use crate::testing;

    async fn code(coordinator: &Coordinator, version: i16, request: Request) -> ErrorCode {
        let client = ClientRef::new("c", "/127.0.0.1", Caller::local().into());
        let code = match coordinator.answer(&client, version, request).await {
            Some(Response::JoinGroup(answer)) => answer.error_code,
            Some(Response::SyncGroup(answer)) => answer.error_code,
            Some(Response::Heartbeat(answer)) => answer.error_code,
            Some(Response::OffsetFetch(answer)) => answer.groups[0].error_code,
            Some(Response::EndTxn(answer)) => answer.error_code,
            other => panic!("{other:?}"),
        };
        ErrorCode::from_code(code).unwrap()
    }

    fn offset_fetch() -> Request {
        let group = OffsetFetchRequestGroup { group_id: "g".into(), ..Default::default() };
        OffsetFetchRequest { groups: vec![group], ..Default::default() }.into()
    }

    #[tokio::test]
    async fn members_hear_of_a_load_in_words_that_they_know() {
        let coordinator = testing::coordinator(testing::image());
        let join = JoinGroupRequest { group_id: "g".into(), ..Default::default() };
        let sync = SyncGroupRequest {
            group_id: "g".into(),
            protocol_type: Some("consumer".into()),
            protocol_name: Some("range".into()),
            ..Default::default()
        };
        let heartbeat = HeartbeatRequest { group_id: "g".into(), ..Default::default() };
        let loading = ErrorCode::CoordinatorLoadInProgress;
        assert_eq!(code(&coordinator, 9, join.into()).await, loading);
        assert_eq!(code(&coordinator, 5, sync.into()).await, ErrorCode::RebalanceInProgress);
        assert_eq!(code(&coordinator, 4, heartbeat.into()).await, ErrorCode::None);
        assert_eq!(code(&coordinator, 8, offset_fetch()).await, loading);
    }

    #[tokio::test]
    async fn who_fetches_offsets_from_nobody_is_sent_to_look_for_the_coordinator() {
        let coordinator = testing::coordinator(Image::default());
        assert_eq!(code(&coordinator, 8, offset_fetch()).await, ErrorCode::NotCoordinator);
    }
}
