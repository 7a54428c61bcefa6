//! A transactional gRPC producer, with calls that block.

use std::net::SocketAddr;

use thalweg_proto::consumer::v1::OffsetToCommit;
use thalweg_proto::producer::v1 as proto;
use thalweg_proto::producer::v1::producer_client::ProducerClient;
use thalweg_rpc::Error;
use tokio::runtime::Runtime;
use tonic::transport::Channel;

pub(crate) struct Producer {
    runtime: Runtime,
    client: ProducerClient<Channel>,
    /// For the next batch of the topic `t`, which has one partition.
    pub(super) next: proto::ProducerSequence,
}

impl Producer {
    pub(crate) fn start(address: SocketAddr, id: &str, timeout_ms: u32) -> Self {
        let runtime = Runtime::new().expect("a runtime");
        let request = proto::InitProducerRequest {
            transactional_id: id.to_owned(),
            transaction_timeout_ms: timeout_ms,
            ..Default::default()
        };
        let (client, given) = runtime.block_on(async {
            let channel = thalweg_rpc::channel(&address.to_string()).expect("an address");
            let mut client = ProducerClient::new(channel);
            let given = client.init_producer(request).await.expect("an id").into_inner();
            (client, given)
        });
        let next = proto::ProducerSequence {
            producer_id: given.producer_id,
            producer_epoch: given.producer_epoch,
            base_sequence: 0,
            transactional_id: id.to_owned(),
        };
        Self { runtime, client, next }
    }

    pub(crate) fn send(&mut self, value: &'static str) -> Result<(), Error> {
        let records = vec![proto::Record { value: Some(value.into()), ..Default::default() }];
        let request = proto::ProduceRequest {
            topic: "t".to_owned(),
            partition: Some(0),
            producer: Some(self.next.clone()),
            payload: Some(proto::produce_request::Payload::Records(proto::Records { records })),
            ..Default::default()
        };
        self.runtime.block_on(self.client.produce(request))?;
        self.next.base_sequence += 1;
        Ok(())
    }

    pub(super) fn add_offset(&mut self, group: &str, offset: i64) -> Result<(), Error> {
        let request = proto::AddOffsetsRequest {
            transactional_id: self.next.transactional_id.clone(),
            producer_id: self.next.producer_id,
            producer_epoch: self.next.producer_epoch,
            group_id: group.to_owned(),
            member: None,
            offsets: vec![OffsetToCommit { topic: "t".to_owned(), offset, ..Default::default() }],
            ..Default::default()
        };
        self.runtime.block_on(self.client.add_offsets(request))?;
        Ok(())
    }

    pub(crate) fn end(&mut self, result: proto::TransactionResult) -> Result<(), Error> {
        let request = proto::EndTransactionRequest {
            transactional_id: self.next.transactional_id.clone(),
            producer_id: self.next.producer_id,
            producer_epoch: self.next.producer_epoch,
            result: result.into(),
            ..Default::default()
        };
        let given = self.runtime.block_on(self.client.end_transaction(request))?.into_inner();
        (self.next.producer_id, self.next.producer_epoch) =
            (given.producer_id, given.producer_epoch);
        self.next.base_sequence = 0;
        Ok(())
    }

    pub(super) fn transact(&mut self, values: &[&'static str], result: proto::TransactionResult) {
        values.iter().for_each(|value| self.send(value).expect("it is written"));
        self.end(result).expect("it ends");
    }
}
