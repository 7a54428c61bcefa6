//! One node behind Thalweg's Kafka listener.

use std::sync::Arc;

use thalweg_kafka::{ApiKey, ApiTable, Backend, Features, Reply, Request, RequestContext};
use thalweg_share::Sessions;
use thalweg_types::NodeId;

use crate::call::Call;
use crate::calls::Asked;
use crate::network::Way;
use crate::shared::Shared;

const GROUP_VERSION: &str = "group.version";
const SHARE_VERSION: &str = "share.version";
const TRANSACTION_VERSION: &str = "transaction.version";

pub(crate) struct Node {
    pub(crate) shared: Arc<Shared>,
    pub(crate) id: NodeId,
    /// How clients reach this node. They reach all other nodes in the same way.
    pub(crate) way: Way,
    /// The same for both ways.
    pub(crate) sessions: Sessions,
    apis: ApiTable,
}

impl Node {
    pub(crate) fn new(shared: Arc<Shared>, id: NodeId, way: Way, sessions: Sessions) -> Arc<Self> {
        let mut keys = Call::KEYS.to_vec();
        if !shared.options.has_consumer_protocol {
            keys.retain(|key| {
                !matches!(key, ApiKey::ConsumerGroupHeartbeat | ApiKey::ConsumerGroupDescribe)
            });
        }
        for (call, max) in &shared.versions_max {
            keys.retain(|key| *key != call.key() || key.versions().min <= *max);
        }
        let mut apis = ApiTable::of(&keys);
        for (call, max) in &shared.versions_max {
            if let Some(mut versions) = apis.get(call.key()) {
                versions.max = versions.max.min(*max);
                apis = apis.with(call.key(), versions);
            }
        }
        Arc::new(Self { shared, id, way, sessions, apis })
    }
}

impl Backend for Node {
    fn apis(&self) -> &ApiTable {
        &self.apis
    }

    fn features(&self) -> Features {
        let options = &self.shared.options;
        let levels = [
            (GROUP_VERSION, i16::from(options.has_consumer_protocol)),
            (SHARE_VERSION, 2),
            (TRANSACTION_VERSION, options.transaction_version),
        ];
        let finalized = levels.into_iter().filter(|(_, level)| *level > 0);
        Features {
            supported: vec![
                (GROUP_VERSION, 0, 1),
                (SHARE_VERSION, 0, 2),
                (TRANSACTION_VERSION, 0, 2),
            ],
            epoch: 0,
            finalized: finalized.map(|(name, level)| (name.to_owned(), level)).collect(),
        }
    }

    async fn handle(self: &Arc<Self>, context: RequestContext, request: Request) -> Reply {
        Asked { node: self, context: &context }.answer(request).await
    }
}
