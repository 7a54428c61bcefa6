//! DescribeProducers: the producers and open transactions of partitions led here (KIP-664).

use std::future::ready;

use thalweg_kafka::messages::{DescribeProducersRequest, DescribeProducersResponse};
use thalweg_metadata_core::Endpoint;
use thalweg_routes::{ProducerFilter, kafka};

use crate::broker::Broker;

pub(super) async fn describe_producers(
    broker: &Broker,
    request: DescribeProducersRequest,
) -> DescribeProducersResponse {
    kafka::describe_producers(request, |partitions| {
        ready(broker.describe_producers(&partitions, ProducerFilter::All, Endpoint::PUBLIC))
    })
    .await
}
