//! The examples of earlier releases, unchanged: a program written against that client and test broker still compiles and works.

use thalweg_client::Offset;
use thalweg_test_broker::{Call, TestBroker};

#[rustfmt::skip]
#[allow(warnings, clippy::all, reason = "released files are never changed, whatever later compilers think of them")]
#[path = "../../../../testing/testkit/releases/0.6.0/client-examples"]
mod examples {
    pub(super) mod consume;
    pub(super) mod key_order;
    pub(super) mod produce;
    pub(super) mod queue_worker;
    pub(super) mod sqlite;
    mod test_broker;
    pub(super) mod transaction;
    pub(super) mod worker;
}

#[tokio::test]
async fn the_examples_of_0_6_0_do_what_they_did() {
    let broker = TestBroker::start().await;
    let address = broker.address();
    examples::produce::run(&address).await.unwrap();
    examples::consume::run(&address).await.unwrap();
    assert_eq!(broker.committed("printer", "orders", 0), Some(Offset(3)));
    examples::transaction::run(&address).await.unwrap();
    assert_eq!((broker.records("debits").len(), broker.records("credits").len()), (1, 1));
    examples::worker::run(&address).await.unwrap();
    assert_eq!(broker.committed("mailer", "mails", 0), Some(Offset(3)));
    examples::key_order::run(&address).await.unwrap();
    assert_eq!(broker.committed("bank", "steps", 0), Some(Offset(24)));
    assert_eq!(examples::sqlite::run(&address).await.unwrap(), 1_000);

    broker.create_topic("jobs", 1);
    broker.set_group_config("resizers", "share.auto.offset.reset", "earliest");
    broker.append("jobs", 0, None, Some(b"a.png"));
    let acknowledged =
        crate::consumer::until("work has ended", || broker.calls(Call::ShareAcknowledge) > 0);
    assert_eq!(examples::queue_worker::run(&address, acknowledged).await.unwrap(), 1);
}
