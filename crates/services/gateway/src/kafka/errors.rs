//! Converts the errors of calls to brokers to the codes that Kafka clients get.

use thalweg_metadata_core::Image;
use thalweg_rpc::Error;
use thalweg_types::{ErrorCode, Outcome, PartitionIndex, TopicId, TopicName, TopicPartition, Uuid};

/// A topic as the version of the request names it.
#[derive(Debug, Clone, Copy)]
pub(super) enum TopicRef<'a> {
    Name(&'a str),
    Id(Uuid),
}

impl TopicRef<'_> {
    /// The topic id, if the request names the topic by id.
    pub(super) fn id(self) -> Option<TopicId> {
        match self {
            Self::Name(_) => None,
            Self::Id(id) => Some(TopicId(id)),
        }
    }

    /// Its name, if it exists.
    pub(super) fn find(self, image: &Image) -> Result<TopicName, ErrorCode> {
        let (found, unknown) = match self {
            Self::Name(name) => (image.topic(name), ErrorCode::UnknownTopicOrPartition),
            Self::Id(id) => (image.topic_by_id(TopicId(id)), ErrorCode::UnknownTopicId),
        };
        found.map(|topic| topic.name.clone()).ok_or(unknown)
    }

    /// One of its partitions, if that exists.
    pub(super) fn partition(
        self,
        image: &Image,
        partition: PartitionIndex,
    ) -> Result<TopicPartition, ErrorCode> {
        let topic = self.find(image)?;
        image.partition(topic.as_str(), partition).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        Ok(TopicPartition { topic, partition })
    }
}

/// The code for a write that failed, or may have.
///
/// Clients differ in what they retry: librdkafka and Sarama give up on NETWORK_EXCEPTION, and Sarama also on BROKER_NOT_AVAILABLE. So
/// a failure between gateway and broker becomes a code that all of them retry, and that is true about the outcome.
pub(super) fn write_code(error: &Error) -> ErrorCode {
    use ErrorCode as Code;
    match (error.outcome, error.code) {
        (Outcome::Unknown, code @ Code::NotEnoughReplicasAfterAppend) => code,
        (Outcome::Unknown, _) => Code::RequestTimedOut,
        // Overload. Clients back off after this code, and keep their metadata.
        (_, Code::ThrottlingQuotaExceeded) => Code::NotEnoughReplicas,
        // A broker answers its own clients with these.
        (
            _,
            code @ (Code::CorruptMessage
            | Code::UnknownTopicOrPartition
            | Code::UnknownTopicId
            | Code::NotEnoughReplicas
            | Code::KafkaStorageError
            | Code::ConcurrentTransactions
            | Code::RequestTimedOut),
        ) => code,
        (_, code) => look_again_if_passing(code),
    }
}

/// The code for a read that failed. Java's consumer throws on any code that it does not expect, even a retriable one.
pub(super) fn read_code(error: &Error) -> ErrorCode {
    use ErrorCode as Code;
    match error.code {
        // A broker answers its own clients with these.
        code @ (Code::CorruptMessage
        | Code::UnknownTopicOrPartition
        | Code::UnknownTopicId
        | Code::InconsistentTopicId
        | Code::ReplicaNotAvailable
        | Code::KafkaStorageError
        | Code::FencedLeaderEpoch
        | Code::UnknownLeaderEpoch
        | Code::OffsetNotAvailable) => code,
        code => look_again_if_passing(code),
    }
}

/// After NOT_LEADER_OR_FOLLOWER every client refreshes its metadata and tries again.
fn look_again_if_passing(code: ErrorCode) -> ErrorCode {
    if code.is_retriable() || code == ErrorCode::BrokerNotAvailable {
        ErrorCode::NotLeaderOrFollower
    } else {
        code
    }
}

#[cfg(test)]
mod tests {
    use ErrorCode as Code;

    use super::*;

    /// Retried after Produce by Java, librdkafka, Sarama and franz-go alike.
    const ALL_PRODUCERS_RETRY: [Code; 7] = [
        Code::CorruptMessage,
        Code::UnknownTopicOrPartition,
        Code::LeaderNotAvailable,
        Code::NotLeaderOrFollower,
        Code::RequestTimedOut,
        Code::NotEnoughReplicas,
        Code::NotEnoughReplicasAfterAppend,
    ];

    /// Retried after Fetch by the same four, without a word to the application.
    const ALL_CONSUMERS_RETRY: [Code; 5] = [
        Code::UnknownTopicOrPartition,
        Code::NotLeaderOrFollower,
        Code::ReplicaNotAvailable,
        Code::FencedLeaderEpoch,
        Code::UnknownLeaderEpoch,
    ];

    /// What `routes` and `rpc` make of a broker that is gone, slow, overloaded or no longer the leader.
    const ON_THE_WAY: [Code; 6] = [
        Code::NetworkException,
        Code::BrokerNotAvailable,
        Code::LeaderNotAvailable,
        Code::NotLeaderOrFollower,
        Code::RequestTimedOut,
        Code::ThrottlingQuotaExceeded,
    ];

    #[test]
    fn a_write_that_may_have_happened_says_so_in_a_code_that_every_client_retries() {
        for code in Code::ALL.iter().copied() {
            let told = write_code(&Error::new(code, "").outcome_unknown());
            assert_eq!(told.outcome(), Outcome::Unknown, "{code:?}");
            assert!(ALL_PRODUCERS_RETRY.contains(&told), "{code:?} became {told:?}");
        }
    }

    #[test]
    fn every_client_retries_what_failed_on_the_way() {
        let refused = |code| Error::new(code, "").not_applied();
        for code in ON_THE_WAY.into_iter().chain([Code::FencedLeaderEpoch]) {
            let (write, read) = (write_code(&refused(code)), read_code(&refused(code)));
            assert!(ALL_PRODUCERS_RETRY.contains(&write), "{code:?} became {write:?}");
            assert!(code == Code::RequestTimedOut || write.outcome() == Outcome::NotApplied);
            assert!(ALL_CONSUMERS_RETRY.contains(&read), "{code:?} became {read:?}");
        }
    }

    #[test]
    fn a_final_refusal_keeps_its_code() {
        for code in [Code::MessageTooLarge, Code::OffsetOutOfRange, Code::InvalidProducerEpoch] {
            let refused = Error::new(code, "").not_applied();
            assert_eq!((write_code(&refused), read_code(&refused)), (code, code));
        }
    }
}
