//! The leaders of a topic's partitions, and the division of connections among them.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use super::Connection;
use super::calls::Metadata;
use crate::connections::share;
use crate::error::Error;
use crate::produce::Route;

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

    /// At least `count_min` routes, the same number to each leader. Consecutive routes go to different leaders.
    pub(crate) fn routes(&self, count_min: u32) -> Vec<Route> {
        let per_leader = count_min.div_ceil(self.0.len() as u32);
        let mut routes = Vec::new();
        for index in 0..per_leader {
            for (address, led) in &self.0 {
                let positions = share(led.len() as u32, index, per_leader);
                let partitions = positions.map(|position| led[position as usize]).collect();
                routes.push(Route { address: *address, partitions });
            }
        }
        routes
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

    fn routes(leaders: &Leaders, count_min: u32) -> Vec<(u16, Vec<i32>)> {
        let routes = leaders.routes(count_min).into_iter();
        routes.map(|route| (route.address.port(), route.partitions)).collect()
    }

    #[test]
    fn every_leader_gets_the_same_number_of_connections() {
        let leaders = checked(&[(2, 3), (3, 3), (1, 3), (2, 3)]).unwrap();
        assert_eq!(routes(&leaders, 1), [(1, vec![2]), (2, vec![0, 3]), (3, vec![1])]);
        let expected = [(1, 2), (2, 0), (3, 1), (1, 2), (2, 3), (3, 1)];
        assert_eq!(routes(&leaders, 5), expected.map(|(port, partition)| (port, vec![partition])));
        assert_eq!(routes(&checked(&[(2, 3)]).unwrap(), 8), vec![(2, vec![0]); 8]);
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
