//! DrainLeaders: lets the writes under way finish before the controller ends their leader epochs (R15.1).

use std::time::Duration;

use thalweg_proto::internal::broker::v1 as proto;
use thalweg_rpc::Error;
use thalweg_types::LeaderEpoch;
use tokio::time::{Instant, sleep};

use super::replicas;
use crate::broker::Broker;
use crate::shutdown::DRAIN_INTERVAL;

/// After this the change goes ahead anyway. It may be the very change that removes a replica which does not answer.
const DRAIN_TIME_MAX: Duration = Duration::from_secs(1);

pub(super) async fn drain(
    broker: &Broker,
    request: proto::DrainLeadersRequest,
) -> Result<proto::DrainLeadersResponse, Error> {
    let mut draining = Vec::new();
    for proto::EndingEpoch { replica, leader_epoch } in request.epochs {
        let partition = broker.hosted.get(replicas::read(&replica.unwrap_or_default())?);
        draining.extend(partition.map(|partition| (partition, LeaderEpoch(leader_epoch))));
    }
    let until = Instant::now() + DRAIN_TIME_MAX;
    loop {
        draining.retain(|(partition, ending)| !partition.drain(*ending));
        if draining.is_empty() || Instant::now() >= until {
            return Ok(proto::DrainLeadersResponse { undrained: draining.len() as u64 });
        }
        sleep(DRAIN_INTERVAL).await;
    }
}
