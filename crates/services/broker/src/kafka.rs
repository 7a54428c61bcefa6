//! The broker behind the Kafka listener. Each call is decoded, passed to the broker, and its result encoded.

mod delete_records;
mod fetch;
mod hints;
mod leader_epochs;
mod list_offsets;
mod log_dirs;
mod member;
mod produce;
mod producers;

use std::sync::Arc;

use thalweg_env::Random;
use thalweg_kafka::{
    ApiKey, ApiTable, Backend, Features, Recalls, Reply, Request, RequestContext, served_by,
};
use thalweg_kafka_cluster as kafka_cluster;
use thalweg_routes::{CoordinatorPort, Relay};
use thalweg_types::{TopicId, Uuid};

use crate::broker::{Broker, TopicRef};
use crate::fetch::FetchMemory;
use fetch::Sessions;

/// A [`Broker`] as the Kafka listener sees it.
#[derive(Debug)]
pub struct KafkaBackend {
    broker: Arc<Broker>,
    apis: ApiTable,
    readers: Readers,
    share_sessions: thalweg_share::Sessions,
    relay: Relay,
}

/// State shared by all fetches.
#[derive(Debug)]
struct Readers {
    sessions: Sessions,
    memory: FetchMemory,
}

impl KafkaBackend {
    pub fn new(
        broker: Arc<Broker>,
        coordinators: Arc<dyn CoordinatorPort>,
        random: Arc<dyn Random>,
    ) -> Self {
        let options = broker.options();
        let readers = Readers {
            sessions: fetch::new_sessions(options.fetch_sessions_max, random),
            memory: FetchMemory::new(options.fetch_memory_bytes_max),
        };
        let share_sessions =
            thalweg_share::Sessions::new(Arc::new(broker.share_partitions.clone()));
        Self {
            broker,
            apis: ApiTable::of(ApiKey::ALL),
            readers,
            share_sessions,
            relay: Relay::new(coordinators),
        }
    }

    pub fn share_session_count(&self) -> impl Fn() -> usize + Send + Sync + use<> {
        self.share_sessions.counter()
    }
}

impl Backend for KafkaBackend {
    fn apis(&self) -> &ApiTable {
        &self.apis
    }

    fn features(&self) -> Features {
        kafka_cluster::features(&self.broker.image())
    }

    fn is_short_of_memory(&self) -> bool {
        self.readers.memory.is_short()
    }

    fn recalls(&self) -> Option<&Recalls> {
        Some(&self.broker.recalls)
    }

    async fn handle(self: &Arc<Self>, context: RequestContext, request: Request) -> Reply {
        let (broker, context) = (&*self.broker, &context);
        match request {
            Request::Produce(request) => produce::produce(broker, context, request).await,
            Request::Fetch(request) => {
                fetch::fetch(broker, &self.readers, context, request).await.into()
            }
            // Boxed, so that the future of every other request stays small.
            Request::ShareFetch(request) => {
                Box::pin(self.share_sessions.fetch(context, request, &self.readers.memory))
                    .await
                    .into()
            }
            Request::ShareAcknowledge(request) => {
                Box::pin(self.share_sessions.acknowledge(context, request)).await.into()
            }
            Request::ListOffsets(request) => {
                list_offsets::list_offsets(broker, context, request).await.into()
            }
            Request::DeleteRecords(request) => {
                delete_records::delete_records(broker, request).await.into()
            }
            Request::OffsetForLeaderEpoch(request) => {
                leader_epochs::offset_for_leader_epoch(broker, request).into()
            }
            Request::DescribeLogDirs(request) => {
                log_dirs::describe_log_dirs(broker, request).await.into()
            }
            Request::DescribeProducers(request) => {
                producers::describe_producers(broker, request).await.into()
            }
            // Stale metadata would name this broker as the leader. Clients ask another broker only when this one closes the connection.
            Request::Metadata(_) if broker.is_left_behind() => Reply::Close,
            _ if request.served_by().is_coordinator() => {
                self.relay.answer(broker, context, request).await
            }
            served_by!(not Leader) => kafka_cluster::answer(broker, context, request).await,
        }
    }
}

/// A topic as the version of the request names it.
fn topic_ref(by_id: bool, name: &str, id: Uuid) -> TopicRef<'_> {
    if by_id { TopicRef::Id(TopicId(id)) } else { TopicRef::Name(name) }
}
