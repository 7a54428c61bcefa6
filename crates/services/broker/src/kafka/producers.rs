//! DescribeProducers: the producers and open transactions of the replicas on this broker (KIP-664).

use std::future::ready;

use thalweg_kafka::messages::{DescribeProducersRequest, DescribeProducersResponse};
use thalweg_metadata_core::Endpoint;
use thalweg_routes::kafka;

use crate::broker::Broker;

pub(super) async fn describe_producers(
    broker: &Broker,
    request: DescribeProducersRequest,
) -> DescribeProducersResponse {
    kafka::describe_producers(request, |partitions| {
        ready(broker.describe_producers_of_replicas(&partitions, Endpoint::PUBLIC))
    })
    .await
}
