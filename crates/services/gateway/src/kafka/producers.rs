//! DescribeProducers: each leader is asked for its partitions.

use thalweg_kafka::messages::{DescribeProducersRequest, DescribeProducersResponse};
use thalweg_routes::{BrokerPort as _, ProducerFilter, kafka};
use thalweg_rpc::Error;

use super::KafkaBackend;
use super::errors::read_code;

pub(super) async fn describe_producers(
    backend: &KafkaBackend,
    request: DescribeProducersRequest,
) -> DescribeProducersResponse {
    let describe = |partitions| async {
        let found = backend.parts.brokers.describe_producers(partitions, ProducerFilter::All).await;
        let for_client = |error: Error| Error { code: read_code(&error), ..error };
        found.into_iter().map(|one| one.map_err(for_client)).collect()
    };
    kafka::describe_producers(request, describe).await
}
