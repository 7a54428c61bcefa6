//! DescribeProducers: what a partition's leader remembers of its producers.

use thalweg_proto::admin::v1 as proto;
use thalweg_routes::ProducerFilter;
use thalweg_rpc::Error;
use thalweg_types::access::Operation::Read;

use crate::call::Call;
use crate::convert;
use crate::coordinators::unexpected;

pub(super) async fn describe(
    call: &Call,
    request: proto::DescribeProducersRequest,
) -> Result<proto::DescribeProducersResponse, Error> {
    call.require(Read.on_topic(&request.topic))?;
    let at = convert::named_partition(&request.topic, request.partition)?;
    let mut answers = call.shared.broker.describe_producers(vec![at], ProducerFilter::All).await;
    let found = answers.pop().ok_or_else(unexpected)??;
    let producers = found.producers.into_iter().map(|producer| proto::ActiveProducer {
        producer_id: producer.id.0,
        producer_epoch: producer.epoch.0.into(),
        last_sequence: producer.last_sequence.0,
        last_timestamp_ms: producer.last_timestamp.0,
        transaction_start_offset: producer.transaction_start.map(|offset| offset.0),
    });
    Ok(proto::DescribeProducersResponse { producers: producers.collect() })
}
