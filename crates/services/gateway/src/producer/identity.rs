//! InitProducer: a new identity, and a token if the client names its topics.

use std::collections::BTreeSet;

use thalweg_proto::producer::v1 as proto;
use thalweg_rpc::{CallContext, Error};
use thalweg_types::access::Operation::Write;

use super::token::Token;
use super::transactions;
use crate::convert;
use crate::shared::{Shared, unknown_topic};

const TOPICS_MAX: usize = 1_000;

pub(super) async fn init(
    shared: &Shared,
    mut request: proto::InitProducerRequest,
    context: &CallContext,
) -> Result<proto::InitProducerResponse, Error> {
    convert::at_most("the number of topics", request.topics.len(), TOPICS_MAX)?;
    let (rights, image) = (shared.rights(context)?, shared.feed.image());
    // Before the coordinator is asked: a call that fails must not fence the running producer.
    let names = BTreeSet::from_iter(std::mem::take(&mut request.topics));
    let topics = names.iter().map(|name| {
        rights.check(Write.on_topic(name))?;
        let checked = convert::topic_name(name)?;
        image.topic(name).map(|topic| &**topic).ok_or_else(|| unknown_topic(&checked))
    });
    let topics = topics.collect::<Result<Vec<_>, Error>>()?;
    let transactional_id = request.transactional_id.clone();
    let producer = if request == proto::InitProducerRequest::default() {
        rights.check_idempotence()?;
        shared.broker.init_producer().await?
    } else {
        transactions::init(shared, request, context).await?
    };
    Ok(proto::InitProducerResponse {
        producer_id: producer.0.0,
        producer_epoch: producer.1.0.into(),
        producer_token: (!topics.is_empty())
            .then(|| Token::new(producer, transactional_id, topics).to_bytes()),
    })
}
