//! Transactions, each case in both versions of the protocol.

use thalweg_client::{ErrorCode, ErrorKind, Outcome, Transaction};
use thalweg_test_broker::Options;

use super::*;

const ID: (&str, &str) = ("transactional.id", "id");

async fn start(version: i16, more: &[(&str, &str)]) -> (TestBroker, Producer) {
    let options = Options { transaction_version: version, ..Options::default() };
    let broker = TestBroker::start_with(options).await;
    broker.create_topic("t", 2);
    let producer =
        builder(&broker, &[&[ID], more].concat()).await.build().await.expect("a producer");
    (broker, producer)
}

/// A transaction with one acknowledged record.
async fn written<'a>(producer: &'a Producer, value: &str) -> Transaction<'a> {
    let transaction = producer.begin().await.expect("a transaction");
    add(&transaction, 0, value).await.await.expect("a receipt");
    transaction
}

async fn add(transaction: &Transaction<'_>, partition: i32, value: &str) -> Delivery {
    let topic = topic();
    transaction
        .send(topic.encoded(None, Some(value.as_bytes())).partition(partition))
        .await
        .expect("room")
}

#[tokio::test(start_paused = true)]
async fn only_committed_records_count() {
    for version in [1, 2] {
        let (broker, producer) = start(version, &[]).await;
        let outside = producer.try_send(topic().encoded(None, None)).unwrap_err();
        assert_eq!(outside.kind, ErrorKind::InvalidState);

        let transaction = written(&producer, "a").await;
        add(&transaction, 1, "z").await;
        assert!(values(&broker).is_empty());
        transaction.commit().await.unwrap();

        let transaction = written(&producer, "aborted").await;
        let unsent = add(&transaction, 0, "never sent").await;
        transaction.abort().await.unwrap();
        assert_eq!(unsent.await.unwrap_err().kind, ErrorKind::Aborted);
        drop(written(&producer, "dropped").await);
        producer.begin().await.unwrap().commit().await.unwrap();
        let transaction = producer.begin().await.unwrap();
        add(&transaction, 0, "unknown to the coordinator").await;
        drop(transaction);

        broker.move_coordinator();
        let clone = producer.clone();
        tokio::spawn(async move { written(&clone, "b").await.commit().await })
            .await
            .unwrap()
            .unwrap();
        producer.close(SECOND).await.unwrap();
        assert_eq!(values(&broker), ["a", "b", "z"]);
        assert_eq!(broker.calls(Call::AddPartitionsToTxn) > 0, version == 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_failed_record_turns_the_commit_into_an_abort() {
    let faults = [Fault::Error(ErrorCode::InvalidRecord), Fault::SilentAfterApplying];
    for (version, fault) in [1, 2].into_iter().flat_map(|it| faults.map(|fault| (it, fault))) {
        let (broker, producer) = start(version, &[("delivery.timeout.ms", "2000")]).await;
        let transaction = written(&producer, "a").await;
        broker.once(Call::Produce, fault);
        add(&transaction, 0, "b").await.await.unwrap_err();
        let late = transaction.send(topic().encoded(None, None)).await.unwrap_err();
        assert_eq!(late.kind, ErrorKind::Aborted);

        let error = transaction.commit().await.unwrap_err();
        assert_eq!((error.kind, error.outcome), (ErrorKind::Aborted, Outcome::NotApplied));
        written(&producer, "c").await.commit().await.unwrap();
        assert_eq!(values(&broker), ["c"], "{version} {fault:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_fenced_producer_stays_fenced_and_leaves_its_successor_alone() {
    for version in [1, 2] {
        let (broker, old) = start(version, &[]).await;
        let transaction = written(&old, "old").await;
        let new = builder(&broker, &[ID]).await.build().await.unwrap();
        let successor = written(&new, "new").await;
        let (inits, ends) = (broker.calls(Call::InitProducerId), broker.calls(Call::EndTxn));

        let error = transaction.commit().await.unwrap_err();
        assert_eq!(
            (error.kind, error.outcome),
            (ErrorKind::Fenced, Outcome::NotApplied),
            "{error}"
        );
        assert_eq!(old.begin().await.unwrap_err().kind, ErrorKind::Fenced);
        assert_eq!(broker.calls(Call::InitProducerId), inits);
        assert_eq!(broker.calls(Call::EndTxn), ends + 1);
        successor.commit().await.unwrap();
        assert_eq!(values(&broker), ["new"]);
    }
}

/// On Apache Kafka, InitProducerId would abort the successor's transaction.
#[tokio::test(start_paused = true)]
async fn a_producer_that_may_be_replaced_asks_for_no_epoch() {
    use ErrorCode as Code;
    let refusals = [
        (Code::ProducerFenced, ErrorKind::Fenced),
        (Code::InvalidProducerEpoch, ErrorKind::Fenced),
        (Code::InvalidProducerIdMapping, ErrorKind::Fenced),
        (Code::TransactionalIdAuthorizationFailed, ErrorKind::Authorization),
        (Code::UnknownServerError, ErrorKind::Refused),
    ];
    for (version, (code, kind)) in [1, 2].into_iter().flat_map(|it| refusals.map(|one| (it, one))) {
        for age in [SECOND, 100 * SECOND] {
            let (broker, producer) = start(version, &[]).await;
            let transaction = written(&producer, "a").await;
            tokio::time::sleep(age).await;
            broker.from_now(Call::EndTxn, Fault::Error(code));
            transaction.commit().await.unwrap_err();
            assert_eq!(producer.begin().await.unwrap_err().kind, kind, "{version} {code}");
            assert_eq!(broker.calls(Call::InitProducerId), 1, "{version} {code}");

            broker.heal();
            assert_eq!(producer.begin().await.is_ok(), kind != ErrorKind::Fenced);
        }
    }
}

/// On Apache Kafka, an abort could take the epoch that a starting successor has just raised.
#[tokio::test(start_paused = true)]
async fn a_young_transaction_that_something_else_ended_is_not_aborted_again() {
    for (call, code) in [
        (Call::Produce, ErrorCode::InvalidProducerEpoch),
        (Call::EndTxn, ErrorCode::InvalidTxnState),
    ] {
        let (broker, producer) = start(2, &[]).await;
        let transaction = written(&producer, "a").await;
        broker.once(call, Fault::Error(code));
        add(&transaction, 0, "b").await;
        assert_eq!(transaction.commit().await.unwrap_err().kind, ErrorKind::Fenced, "{code}");
        assert_eq!(broker.calls(Call::EndTxn), u64::from(call == Call::EndTxn));
    }
}

#[tokio::test(start_paused = true)]
async fn a_successor_that_comes_while_an_abort_writes_its_markers_is_noticed() {
    let (broker, old) = start(1, &[]).await;
    let transaction = written(&old, "old").await;
    broker.once(Call::EndTxn, Fault::Delay(Duration::ZERO));
    broker.times(8, Call::EndTxn, Fault::Error(ErrorCode::ConcurrentTransactions));
    let (aborted, _new) = tokio::join!(transaction.abort(), async {
        tokio::time::sleep(SECOND / 10).await;
        builder(&broker, &[ID]).await.build().await.unwrap()
    });
    assert_eq!(aborted.unwrap_err().kind, ErrorKind::Fenced);
    assert_eq!(broker.calls(Call::InitProducerId), 2);
}

#[tokio::test(start_paused = true)]
async fn a_commit_without_an_answer_is_repeated_and_else_ended_by_the_next_begin() {
    for version in [1, 2] {
        let (broker, producer) = start(version, &[("transaction.timeout.ms", "600000")]).await;
        broker.once(Call::EndTxn, Fault::CloseAfterApplying);
        written(&producer, "a").await.commit().await.unwrap();

        broker.from_now(Call::EndTxn, Fault::Close);
        let error = written(&producer, "b").await.commit().await.unwrap_err();
        assert_eq!(error.outcome, Outcome::Unknown);
        assert_eq!(producer.begin().await.unwrap_err().outcome, Outcome::NotApplied);
        broker.heal();
        written(&producer, "c").await.commit().await.unwrap();
        assert_eq!(values(&broker), ["a", "b", "c"]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_transaction_that_timed_out_is_aborted_and_the_producer_goes_on() {
    for version in [1, 2] {
        let (broker, producer) = start(version, &[("transaction.timeout.ms", "1000")]).await;
        let transaction = written(&producer, "slow").await;
        tokio::time::sleep(30 * SECOND).await;

        let error = transaction.commit().await.unwrap_err();
        assert_eq!(
            (error.kind, error.outcome),
            (ErrorKind::Aborted, Outcome::NotApplied),
            "{error}"
        );
        written(&producer, "quick").await.commit().await.unwrap();
        assert_eq!(values(&broker), ["quick"]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_consumers_offsets_count_only_with_the_commit() {
    for version in [1, 2] {
        let (broker, producer) = start(version, &[]).await;
        broker.create_topic("input", 1);
        broker.append("input", 0, None, Some(b"x"));
        let consumer = broker.client().await.consumer("g").topics(&["input"]);
        let consumer = consumer.set("enable.auto.commit", "false").unwrap();
        let mut consumer =
            consumer.set("auto.offset.reset", "earliest").unwrap().build().await.unwrap();
        consumer.poll().await.unwrap();
        let (progress, committed) = (consumer.progress(), || broker.committed("g", "input", 0));

        let transaction = producer.begin().await.unwrap();
        transaction.add_offsets(&progress).await.unwrap();
        transaction.abort().await.unwrap();
        assert_eq!(committed(), None);

        broker.once(Call::TxnOffsetCommit, Fault::Error(ErrorCode::NotCoordinator));
        let transaction = written(&producer, "a").await;
        transaction.add_offsets(&progress).await.unwrap();
        transaction.commit().await.unwrap();
        tokio::time::sleep(SECOND).await;
        assert_eq!(committed(), Some(Offset(1)));
        assert_eq!(broker.calls(Call::AddOffsetsToTxn) > 0, version == 1);

        // A member that has left cannot commit, and the records of its transaction fall with its offsets.
        consumer.close(SECOND).await.unwrap();
        let transaction = written(&producer, "late").await;
        transaction.add_offsets(&progress).await.unwrap_err();
        assert_eq!(transaction.commit().await.unwrap_err().kind, ErrorKind::Aborted);
        assert_eq!(values(&broker), ["a"]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_deleted_topics_offsets_do_not_reach_its_successor() {
    for version in [1, 2] {
        let (broker, producer) = start(version, &[]).await;
        broker.create_topic("input", 1);
        broker.append("input", 0, None, Some(b"x"));
        let client = broker.client().await;
        let consumer = client.consumer("g").topics(&["input"]).set("enable.auto.commit", "false");
        let mut consumer = consumer.unwrap().build().await.unwrap();
        consumer.poll().await.unwrap();
        let (progress, transaction) = (consumer.progress(), written(&producer, "a").await);

        client.admin().delete_topics(&["input"]).await.all().unwrap();
        broker.create_topic("input", 1);
        let error = transaction.add_offsets(&progress).await.unwrap_err();
        assert_eq!(error.kind, ErrorKind::NotAssigned, "{error}");
        assert_eq!(transaction.commit().await.unwrap_err().kind, ErrorKind::Aborted);
        assert_eq!(broker.committed("g", "input", 0), None);
    }
}
