//! The leaders of a topic's partitions.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use super::Connection;
use super::calls::Metadata;
use crate::error::Error;

/// Each broker that leads, with its partitions. Never empty.
#[derive(Debug)]
pub(crate) struct Leaders(Vec<(SocketAddr, Vec<i32>)>);

impl Leaders {
    /// Fails unless every partition is in sync on all brokers, and as many brokers as possible lead.
    pub(crate) fn checked(
        topic: &str,
        metadata: &Metadata,
        broker_count: usize,
    ) -> Result<Self, Error> {
        let topic = topic.to_owned();
        let mut leaders = BTreeMap::<_, Vec<_>>::new();
        for (&partition, replicas) in &metadata.partitions {
            let count = replicas.in_sync_count;
            if count != broker_count {
                return Err(Error::NotInSync { topic, partition, count, expected: broker_count });
            }
            leaders.entry(metadata.leader(partition)?).or_default().push(partition);
        }
        let (count, expected) = (leaders.len(), metadata.partitions.len().clamp(1, broker_count));
        if count != expected {
            return Err(Error::NotSpread { topic, count, expected });
        }
        Ok(Self(leaders.into_iter().collect()))
    }

    /// Waits until the leaders serve their partitions.
    pub(crate) fn await_serving(&self, topic: &str) -> Result<(), Error> {
        for (address, partitions) in &self.0 {
            let mut connection = Connection::open(*address)?;
            for partition in partitions {
                connection.end_of(topic, *partition)?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kafka::calls::Replicas;

    /// From each partition's leader and number of in-sync replicas. A broker's port is its id.
    fn checked(partitions: &[(i32, usize)]) -> Result<Leaders, Error> {
        let brokers = (1..=3).map(|id: u16| (id.into(), ([127, 0, 0, 1], id).into())).collect();
        let replicas = |&(leader, in_sync_count)| Replicas { leader, in_sync_count };
        let partitions = (0..).zip(partitions.iter().map(replicas)).collect();
        Leaders::checked("t", &Metadata { brokers, partitions }, 3)
    }

    #[test]
    fn partitions_are_grouped_by_their_leader() {
        let Leaders(leaders) = checked(&[(2, 3), (3, 3), (1, 3), (2, 3)]).unwrap();
        let led: Vec<_> = leaders.into_iter().map(|(address, led)| (address.port(), led)).collect();
        assert_eq!(led, [(1, vec![2]), (2, vec![0, 3]), (3, vec![1])]);
    }

    #[test]
    fn a_replica_out_of_sync_is_an_error() {
        let error = checked(&[(1, 3), (2, 2)]).unwrap_err();
        assert_eq!(error.to_string(), "partition 1 of t has 2 in-sync replicas, expected 3");
    }

    #[test]
    fn a_broker_that_could_lead_and_does_not_is_an_error() {
        let error = checked(&[(1, 3), (2, 3), (1, 3)]).unwrap_err();
        assert_eq!(error.to_string(), "topic t has leaders on 2 brokers, expected 3");
        assert!(checked(&[]).is_err());
    }
}
