//! Planned changes of leaders and replicas: the leaders finish their writes first (R15.1).
//!
//! ```text
//!  decide ─► ends no leader epoch ───────────────────────────────────────► commit
//!        └─► ends some: not committed ─► their leaders drain ─► decide again ─┘
//! ```
//!
//! Brokers are called outside the decision task, so other calls go on meanwhile. A leader that does not answer delays the change only briefly.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use thalweg_metadata_core::{Decision, Error as Refusal, Image, Record};
use thalweg_proto::internal::broker::v1::{DrainLeadersRequest, EndingEpoch};
use thalweg_rpc::Error as RpcError;
use thalweg_types::{LogIndex, NodeId, TopicIdPartition};

use crate::brokers::{self, Address, Brokers};
use crate::error::CallError;
use crate::task::DecisionQueue;

/// Longer than the one second that a leader waits for its writes to finish, and shorter than the time for which it refuses appends.
const ANSWER_TIME_MAX: Duration = Duration::from_millis(1_500);

/// By leader: where it is, and the epochs that a decision would end.
type Ending = BTreeMap<NodeId, (Address, Vec<EndingEpoch>)>;

enum FirstTry<R> {
    Decided(R),
    Postponed(Ending),
}

/// Like [`DecisionQueue::decide`], but the leaders whose epochs the decision ends are drained before it is committed.
pub(crate) async fn decide<R, F>(
    calls: &DecisionQueue,
    brokers: &Brokers,
    decide: F,
) -> Result<(LogIndex, R), CallError>
where
    R: Send + 'static,
    F: Fn(&Image) -> Result<Decision<R>, Refusal> + Send + Sync + 'static,
{
    let decide = Arc::new(decide);
    let again = Arc::clone(&decide);
    let first_try = move |image: &Image| {
        let Decision { records, response } = decide(image)?;
        let ending = ending(image, &records);
        Ok(if ending.is_empty() {
            Decision { records, response: FirstTry::Decided(response) }
        } else {
            Decision { records: Vec::new(), response: FirstTry::Postponed(ending) }
        })
    };
    match calls.decide(first_try).await? {
        (index, FirstTry::Decided(response)) => Ok((index, response)),
        (_, FirstTry::Postponed(ending)) => {
            drain_all(brokers, ending).await;
            calls.decide(move |image| again(image)).await
        }
    }
}

fn ending(image: &Image, records: &[Record]) -> Ending {
    let mut ending = Ending::new();
    for record in records {
        let Record::PartitionChanged { topic_id, partition, state } = record else { continue };
        let id = TopicIdPartition { topic_id: *topic_id, partition: *partition };
        if let Some(old) = image.partition_by_id(id)
            && let Some(leader) = old.leader
            && state.leader_epoch > old.leader_epoch
        {
            let (_, epochs) = ending
                .entry(leader)
                .or_insert_with(|| (brokers::address(image, leader), Vec::new()));
            let replica = Some(brokers::replica_name(id));
            epochs.push(EndingEpoch { replica, leader_epoch: old.leader_epoch.0 });
        }
    }
    ending
}

async fn drain_all(brokers: &Brokers, ending: Ending) {
    let each = ending.into_iter().map(|(node_id, (address, epochs))| async move {
        let reason = match drain(brokers, address, epochs).await {
            Ok(0) => return,
            Ok(count) => format!("{count} partitions still have uncommitted records"),
            Err(error) => error.to_string(),
        };
        tracing::warn!(
            %node_id, %reason,
            "partitions move before their leader has finished its writes; producers that are not \
             idempotent may see an unknown outcome"
        );
    });
    join_all(each).await;
}

/// Returns how many partitions were not drained in time.
async fn drain(
    brokers: &Brokers,
    address: Address,
    epochs: Vec<EndingEpoch>,
) -> Result<u64, RpcError> {
    let mut client = brokers.client(address)?;
    let call = client.drain_leaders(DrainLeadersRequest { epochs });
    let answered = tokio::time::timeout(ANSWER_TIME_MAX, call).await;
    Ok(answered.map_err(|_| RpcError::timed_out(ANSWER_TIME_MAX))??.into_inner().undrained)
}
