//! The examples, run against the test broker over sockets.

use thalweg_test_broker::TestBroker;

#[expect(dead_code, reason = "the test calls `run` instead of `main`")]
#[path = "../../examples/produce.rs"]
mod produce;
#[expect(dead_code, reason = "the test calls `run` instead of `main`")]
#[path = "../../examples/transaction.rs"]
mod transaction;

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
