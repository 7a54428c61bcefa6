//! The test broker over its sockets, with a client that is not ours.

use thalweg_client::{Timestamp, Topic};
use thalweg_test_broker::TestBroker;
use thalweg_testkit::{finish, kcat};

#[tokio::test(flavor = "multi_thread")]
async fn kcat_writes_in_a_transaction_and_reads_in_a_group_what_both_clients_wrote() {
    let broker = TestBroker::start().await;
    let address = broker.address().split(',').next().unwrap().parse().unwrap();
    let [Some(mut writer), Some(mut reader)] = [(); 2].map(|()| kcat(address, "the test broker"))
    else {
        return;
    };
    let (producer, topic) =
        (broker.client().await.producer().build().await.unwrap(), Topic::new("t").unwrap());
    let before_1970 = topic.encoded(None, Some(b"ours")).timestamp(Timestamp(-5));
    producer.send(before_1970).await.unwrap().await.unwrap();

    finish(writer.args(["-P", "-t", "t", "-X", "transactional.id=kcat"]), b"theirs\n")
        .expect_success();
    let read =
        finish(reader.args(["-G", "g", "-X", "auto.offset.reset=earliest", "-c", "2", "t"]), b"");
    assert_eq!(read.expect_success(), "ours\ntheirs\n");
    assert_eq!(broker.records("t")[0].timestamp, Timestamp(-5));
    assert!(broker.committed("g", "t", 0).is_some());
}
