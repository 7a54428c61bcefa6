//! Aborts a transaction: by its id, or in one partition if no coordinator knows it.

use maud::html;
use thalweg_proto::admin::v1 as proto;

use super::{Confirmation, Field, Next, Plan};
use crate::command::Command;
use crate::html::text;
use crate::pages::preview::Basis;
use crate::problem::Problem;
use crate::route::Route;
use crate::visit::Visit;

pub(super) const ABORT: &[Field] = &[
    Field::Given("id"),
    Field::Given("topic"),
    Field::Given("partition"),
    Field::Given("producer"),
];

pub(super) async fn abort(visit: &Visit) -> Result<Plan<'_>, Problem> {
    match visit.number("partition")?.zip(visit.number("producer")?) {
        Some((partition, producer_id)) => abort_hanging(visit, partition, producer_id).await,
        None => abort_by_id(visit, visit.required("id")?).await,
    }
}

async fn abort_by_id<'a>(visit: &'a Visit, id: &'a str) -> Result<Plan<'a>, Problem> {
    let call = move |validate_only: bool| async move {
        let (transactional_id, accept_data_loss) = (id.to_owned(), !validate_only);
        let request =
            proto::AbortTransactionRequest { transactional_id, validate_only, accept_data_loss };
        visit.gateway.admin().abort_transaction(request).await
    };
    let open = call(true).await?.into_inner().transaction.unwrap_or_default();
    Ok(Plan {
        effect: html! { p {
            "All that " strong { (text::name(id)) } " has written to " (text::counted(open.partitions.len(), "partition"))
            " in its open transaction is lost, and its producer is fenced."
        } },
        basis: Basis::of(&(open.producer_id, open.producer_epoch, &open.partitions)),
        confirmation: Confirmation::Name(id.to_owned()),
        command: Command::new("txn abort").operand(id).flag("--accept-data-loss"),
        done: "The transaction is aborted.".to_owned(),
        next: Next::Back(Route::Transactions.address()),
        apply: Box::pin(async move { call(false).await.map(drop).map_err(Problem::of_change) }),
    })
}

async fn abort_hanging(
    visit: &Visit,
    partition: i32,
    producer_id: i64,
) -> Result<Plan<'_>, Problem> {
    let topic = visit.required("topic")?;
    let call = move |validate_only: bool| async move {
        let request = proto::AbortHangingTransactionRequest {
            partition: Some(proto::TopicPartition { topic: topic.to_owned(), partition }),
            producer_id,
            validate_only,
            accept_data_loss: !validate_only,
        };
        visit.gateway.admin().abort_hanging_transaction(request).await
    };
    let open = call(true).await?.into_inner().transaction.unwrap_or_default();
    Ok(Plan {
        effect: html! { p {
            "The records of producer " (producer_id) " in " strong { (text::name(topic)) } " / " (partition) " from offset "
            (open.first_offset) " on are lost, even if it has committed in other partitions."
        } },
        basis: Basis::of(&open.first_offset),
        confirmation: Confirmation::Name(topic.to_owned()),
        command: Command::new("txn abort")
            .option("--topic", topic)
            .option("--partition", partition)
            .option("--producer", producer_id)
            .flag("--accept-data-loss"),
        done: "The transaction is aborted.".to_owned(),
        next: Next::Back(Route::Transactions.address()),
        apply: Box::pin(async move { call(false).await.map(drop).map_err(Problem::of_change) }),
    })
}
