//! A node's reserve of producer ids, from blocks that the controller allots. It lets new producers start while there is no quorum.
//!
//! What is left of it is abandoned when the process ends, so no id is handed out twice.

use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

use thalweg_metadata_core::PRODUCER_ID_BLOCK_COUNT;
use thalweg_proto::internal::controller::v1 as proto;
use thalweg_rpc::Error;
use thalweg_types::{BrokerEpoch, NodeId};
use tokio::sync::{Mutex, Notify};
use tokio::time::sleep;

use crate::ControllerClient;

const RETRY_PAUSE: Duration = Duration::from_secs(1);

type NodeRun = (NodeId, BrokerEpoch);

#[derive(Debug, Default)]
pub(crate) struct Reserve {
    /// None is empty. Callers that find none wait here for the one that asks the controller.
    blocks: Mutex<VecDeque<Range<i64>>>,
    taken: Notify,
}

impl ControllerClient {
    /// At least one id that nobody else gets, and at most `count_max`.
    pub async fn take_producer_ids(
        &self,
        session: NodeRun,
        count_max: i64,
    ) -> Result<Range<i64>, Error> {
        let mut blocks = self.producer_ids.blocks.lock().await;
        let block = match blocks.pop_front() {
            Some(block) => block,
            None => self.allocate_producer_ids(session).await?,
        };
        let end = block.end.min(block.start.saturating_add(count_max));
        if end < block.end {
            blocks.push_front(end..block.end);
        }
        self.producer_ids.taken.notify_one();
        Ok(block.start..end)
    }

    /// Keeps half a block in reserve. A standalone node needs none.
    pub async fn keep_producer_ids(&self, session: NodeRun) -> ! {
        let Reserve { blocks, taken } = &*self.producer_ids;
        loop {
            let count: i64 = blocks.lock().await.iter().map(|it| it.end - it.start).sum();
            if count < PRODUCER_ID_BLOCK_COUNT / 2 && self.channel.can_be_lost() {
                let Ok(block) = self.allocate_producer_ids(session).await else {
                    sleep(RETRY_PAUSE).await;
                    continue;
                };
                blocks.lock().await.push_back(block);
            }
            taken.notified().await;
        }
    }

    async fn allocate_producer_ids(&self, session: NodeRun) -> Result<Range<i64>, Error> {
        let request =
            proto::AllocateProducerIdsRequest { node_id: session.0.0, broker_epoch: session.1.0 };
        let block =
            self.client.clone().allocate_producer_ids(self.timed(request)).await?.into_inner();
        Ok(block.first_producer_id..block.first_producer_id.saturating_add(block.count))
    }
}
