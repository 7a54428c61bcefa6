//! AlterPartitionReassignments and ListPartitionReassignments: moves of partitions to other replicas (KIP-455).

use std::collections::BTreeSet;

use thalweg_controller_client::Answer;
use thalweg_kafka::KafkaString;
use thalweg_kafka::messages::alter_partition_reassignments::{
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use thalweg_kafka::messages::list_partition_reassignments::{
    ListPartitionReassignmentsTopics, OngoingPartitionReassignment, OngoingTopicReassignment,
};
use thalweg_kafka::messages::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse,
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse,
};
use thalweg_metadata_core::{Image, OngoingReassignment, Reassign};
use thalweg_rpc::Error;
use thalweg_types::{ErrorCode, LogIndex, NodeId, PartitionIndex};

use crate::metadata::node_numbers;
use crate::{Call, admin_code};

/// Moves of one call to the controller.
const MOVES_PER_CALL: usize = 5_000;

pub(crate) async fn alter(
    call: &Call<'_>,
    request: AlterPartitionReassignmentsRequest,
) -> AlterPartitionReassignmentsResponse {
    let image = call.member.image();
    let keeps_factor = !request.allow_replication_factor_change;
    let mut steps = Vec::new();
    let mut refused = Vec::new();
    for topic in &request.topics {
        for partition in &topic.partitions {
            let step = Reassign {
                topic: topic.name.to_string(),
                partition: PartitionIndex(partition.partition_index),
                target: partition
                    .replicas
                    .as_ref()
                    .map(|ids| ids.iter().copied().map(NodeId).collect()),
            };
            let refusal = keeps_factor.then(|| check_factor(&image, &step)).flatten();
            if refusal.is_none() {
                steps.push(step);
            }
            refused.push(refusal);
        }
    }
    let mut results = match in_calls(&steps, |some| call.member.controller().reassign(some)).await {
        Ok(answer) => {
            call.member.served(answer.index).await;
            answer.items.into_iter()
        }
        Err(error) => {
            return AlterPartitionReassignmentsResponse {
                error_code: admin_code(error.code).code(),
                error_message: Some(error.message.into()),
                ..Default::default()
            };
        }
    };

    let mut refused = refused.into_iter();
    let responses = request.topics.into_iter().map(|topic| {
        let answer = |partition_index| match refused
            .next()
            .flatten()
            .map_or_else(|| results.next(), |refusal| Some(Err(refusal)))
        {
            Some(Err(error)) => ReassignablePartitionResponse {
                partition_index,
                error_code: admin_code(error.code).code(),
                error_message: Some(error.message.into()),
            },
            _ => ReassignablePartitionResponse {
                partition_index,
                error_code: ErrorCode::None.code(),
                error_message: None,
            },
        };
        let partitions =
            topic.partitions.iter().map(|one| one.partition_index).map(answer).collect();
        ReassignableTopicResponse { name: topic.name, partitions }
    });
    AlterPartitionReassignmentsResponse {
        error_message: None,
        responses: responses.collect(),
        ..Default::default()
    }
}

/// Sends the moves in several calls. After an error, the moves of earlier calls are under way, and requesting them again is harmless.
async fn in_calls<F>(
    steps: &[Reassign],
    ask: impl Fn(Vec<Reassign>) -> F,
) -> Result<Answer<()>, Error>
where
    F: Future<Output = Result<Answer<()>, Error>>,
{
    let mut whole = Answer { index: LogIndex::ZERO, items: Vec::with_capacity(steps.len()) };
    for some in steps.chunks(MOVES_PER_CALL) {
        let answer = ask(some.to_vec()).await?;
        whole.index = whole.index.max(answer.index);
        whole.items.extend(answer.items);
    }
    Ok(whole)
}

/// A caller may forbid moves that would change the number of replicas (KIP-860).
fn check_factor(image: &Image, step: &Reassign) -> Option<Error> {
    let target = step.target.as_ref()?;
    let factor = image.partition(&step.topic, step.partition)?.replication_factor();
    (target.len() != factor).then(|| {
        let message =
            format!("the replication factor would change from {factor} to {}", target.len());
        Error::new(ErrorCode::InvalidReplicationFactor, message).not_applied()
    })
}

/// Answers from the image, which already has every reassignment that was started through this node.
pub(crate) fn list(
    image: &Image,
    request: &ListPartitionReassignmentsRequest,
) -> ListPartitionReassignmentsResponse {
    let wanted = request.topics.as_ref().map(|topics| wanted(topics));
    let is_wanted = |ongoing: &OngoingReassignment| match &wanted {
        Some(wanted) => wanted.contains(&(ongoing.topic.as_str(), ongoing.partition.0)),
        None => true,
    };
    let mut topics: Vec<OngoingTopicReassignment> = Vec::new();
    let listed = image.reassignments().filter(|it| image.topic(it.topic.as_str()).is_some());
    for ongoing in listed.filter(is_wanted) {
        let name = KafkaString::from(&ongoing.topic);
        let partition = OngoingPartitionReassignment {
            partition_index: ongoing.partition.0,
            replicas: node_numbers(&ongoing.replicas),
            adding_replicas: node_numbers(&ongoing.adding),
            removing_replicas: node_numbers(&ongoing.removing),
        };
        match topics.last_mut() {
            Some(last) if last.name == name => last.partitions.push(partition),
            _ => topics.push(OngoingTopicReassignment { name, partitions: vec![partition] }),
        }
    }
    ListPartitionReassignmentsResponse { error_message: None, topics, ..Default::default() }
}

fn wanted(topics: &[ListPartitionReassignmentsTopics]) -> BTreeSet<(&str, i32)> {
    let partitions = |topic: &'_ ListPartitionReassignmentsTopics| topic.partition_indexes.clone();
    topics
        .iter()
        .flat_map(|topic| partitions(topic).into_iter().map(move |index| (&*topic.name, index)))
        .collect()
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use futures_util::FutureExt as _;
    use thalweg_metadata_core::{Partition, Position, Record};

    use super::*;
    use crate::sample;

    fn step(partition: i32, target: &[i32]) -> Reassign {
        let target = Some(target.iter().copied().map(NodeId).collect());
        Reassign { topic: "a".to_owned(), partition: PartitionIndex(partition), target }
    }

    #[test]
    fn a_plan_of_any_size_is_asked_for_in_calls_that_the_controller_takes() {
        let steps: Vec<_> = (0..12_000).map(|partition| step(partition, &[1])).collect();
        let refusal = |step: &Reassign| match step.partition.0 {
            11_000 => Err(Error::invalid_request("this one")),
            _ => Ok(()),
        };
        let ask = |some: Vec<Reassign>| {
            assert!(some.len() < 10_000, "its limit");
            let index = LogIndex(u64::from(some[0].partition.0.unsigned_abs()) + 1);
            ready(Ok(Answer { index, items: some.iter().map(refusal).collect() }))
        };
        let answer = in_calls(&steps, ask).now_or_never().unwrap().unwrap();
        assert_eq!(answer.items.len(), 12_000);
        assert_eq!(answer.items.iter().position(Result::is_err), Some(11_000));
        assert_eq!(answer.index, LogIndex(10_001), "the last one");
    }

    #[test]
    fn a_move_keeps_the_factor_that_the_partition_has_after_the_one_under_way() {
        let mut image = sample::image(&[("a", 1)]);
        let is_refused =
            |image: &Image, target: &[i32]| check_factor(image, &step(0, target)).is_some();
        assert!(!is_refused(&image, &[1, 3]) && is_refused(&image, &[1, 3, 4]));

        let topic = image.topic("a").unwrap();
        let (topic_id, partition) = (topic.id, PartitionIndex(0));
        let state = Partition {
            replicas: [1, 2, 3, 4].map(NodeId).to_vec(),
            adding: [3, 4].map(NodeId).to_vec(),
            removing: vec![NodeId(2)],
            ..topic.partitions[&partition].clone()
        };
        image.apply(Position::START, &Record::PartitionChanged { topic_id, partition, state });
        assert!(!is_refused(&image, &[1, 3, 5]) && is_refused(&image, &[1, 2]));
    }
}
