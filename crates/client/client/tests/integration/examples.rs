//! The examples, run against the test broker over sockets.

use thalweg_client::Offset;
use thalweg_test_broker::{Call, TestBroker};

#[expect(dead_code, reason = "the test calls `run` instead of `main`")]
#[path = "../../examples/consume.rs"]
mod consume;
#[expect(dead_code, reason = "the test calls `run` instead of `main`")]
#[path = "../../examples/key_order.rs"]
mod key_order;
#[expect(dead_code, reason = "the test calls `run` instead of `main`")]
#[path = "../../examples/produce.rs"]
mod produce;
#[expect(dead_code, reason = "the test calls `run` instead of `main`")]
#[path = "../../examples/queue_worker.rs"]
mod queue_worker;
#[expect(dead_code, reason = "the test calls `run` instead of `main`")]
#[path = "../../examples/sqlite.rs"]
mod sqlite;
#[expect(dead_code, reason = "the test calls `run` instead of `main`")]
#[path = "../../examples/transaction.rs"]
mod transaction;
#[expect(dead_code, reason = "the test calls `run` instead of `main`")]
#[path = "../../examples/worker.rs"]
mod worker;

#[tokio::test]
async fn produce_stores_three_orders() {
    let broker = TestBroker::start().await;
    produce::run(&broker.address()).await.unwrap();
    let orders = broker.records("orders");
    assert_eq!(orders.len(), 3);
    assert_eq!(orders[1].value, Some(r#"{"customer":"grace","cents":990}"#.into()));
}

#[tokio::test]
async fn transaction_commits_both_entries() {
    let broker = TestBroker::start().await;
    transaction::run(&broker.address()).await.unwrap();
    assert_eq!((broker.records("debits").len(), broker.records("credits").len()), (1, 1));
}

#[tokio::test]
async fn consume_commits_what_produce_has_sent() {
    let broker = TestBroker::start().await;
    produce::run(&broker.address()).await.unwrap();
    consume::run(&broker.address()).await.unwrap();
    assert_eq!(broker.committed("printer", "orders", 0), Some(Offset(3)));
}

#[tokio::test]
async fn worker_gives_up_one_of_three_mails() {
    let broker = TestBroker::start().await;
    worker::run(&broker.address()).await.unwrap();
    assert_eq!(broker.committed("mailer", "mails", 0), Some(Offset(3)));
    assert_eq!(broker.records("mails.dead")[0].value, Some("nobody".into()));
}

#[tokio::test]
async fn queue_worker_finishes_its_jobs() {
    let broker = TestBroker::start().await;
    broker.create_topic("jobs", 1);
    broker.set_group_config("resizers", "share.auto.offset.reset", "earliest");
    for job in ["a.png", "b.png"] {
        broker.append("jobs", 0, None, Some(job.as_bytes()));
    }
    let acknowledged =
        crate::consumer::until("work has ended", || broker.calls(Call::ShareAcknowledge) > 0);
    assert_eq!(queue_worker::run(&broker.address(), acknowledged).await.unwrap(), 2);
}

#[tokio::test]
async fn key_order_finishes_every_step() {
    let broker = TestBroker::start().await;
    key_order::run(&broker.address()).await.unwrap();
    assert_eq!(broker.committed("bank", "steps", 0), Some(Offset(24)));
}

#[tokio::test]
async fn sqlite_adds_up_the_payments() {
    let broker = TestBroker::start().await;
    assert_eq!(sqlite::run(&broker.address()).await.unwrap(), 1_000);
}
