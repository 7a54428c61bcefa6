//! The verifier against a coordinator that answers as each test says.

use std::future::pending;

use futures_util::future::join_all;
use thalweg_kafka::Request;
use thalweg_types::{NodeId, Outcome, PartitionIndex, TopicName};

use super::*;

/// Answers by the transactional id, which is an error code or `silent`. Keeps the requests.
#[derive(Default)]
struct Scripted(Mutex<Vec<AddPartitionsToTxnTransaction>>);

impl CoordinatorPort for Scripted {
    fn call(
        &self,
        key: CoordinatorKey<'_>,
        _: ClientRef,
        request: Request,
        version: i16,
    ) -> BoxFuture<'_, Result<Response, Error>> {
        let Request::AddPartitionsToTxn(asked) = &request else { panic!("{request:?}") };
        self.0.lock().extend(asked.transactions.clone());
        let Some(code) = key.id().parse().ok().and_then(ErrorCode::from_code) else {
            return pending().boxed();
        };
        let response = request.refuse(code, version).unwrap();
        async { Ok(response) }.boxed()
    }

    fn call_each(
        &self,
        _: ClientRef,
        _: Request,
        _: i16,
    ) -> BoxFuture<'_, Vec<(NodeId, Result<Response, Error>)>> {
        unreachable!("a question is for one coordinator")
    }
}

fn rig() -> (Arc<Scripted>, RoutedVerifier) {
    let coordinator = Arc::new(Scripted::default());
    (Arc::clone(&coordinator), RoutedVerifier::new(coordinator))
}

fn verify(
    verifier: &RoutedVerifier,
    id: &str,
    (topic, partition): (&str, i32),
    protocol: TransactionProtocol,
) -> BoxFuture<'static, Result<(), Error>> {
    let at = TopicPartition {
        topic: TopicName::new(topic).unwrap(),
        partition: PartitionIndex(partition),
    };
    verifier.verify(id.into(), ProducerId(7), ProducerEpoch(1), at, protocol)
}

#[tokio::test]
async fn questions_of_one_transaction_share_a_call_that_names_each_partition_once() {
    let (coordinator, verifier) = rig();
    let asked = [("b", 1), ("a", 0), ("b", 0), ("b", 1)]
        .map(|at| verify(&verifier, "0", at, TransactionProtocol::V2));
    assert_eq!(join_all(asked).await, vec![Ok(()); 4]);
    verify(&verifier, "0", ("a", 0), TransactionProtocol::V1).await.unwrap();

    let calls = coordinator.0.lock();
    let topics = calls[0].topics.iter().map(|topic| (topic.name.as_str(), &topic.partitions[..]));
    assert_eq!(topics.collect::<Vec<_>>(), [("a", &[0][..]), ("b", &[0, 1])]);
    assert_eq!(calls.iter().map(|call| call.verify_only).collect::<Vec<_>>(), [false, true]);
    assert!(verifier.0.unsent.lock().is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_transaction_that_waits_delays_no_other_and_ends_in_a_retriable_error() {
    let (_, verifier) = rig();
    let start = tokio::time::Instant::now();
    let waiting = verify(&verifier, "silent", ("a", 0), TransactionProtocol::V2);
    verify(&verifier, "0", ("a", 0), TransactionProtocol::V2).await.unwrap();
    assert_eq!(start.elapsed(), Duration::ZERO);
    let error = waiting.await.unwrap_err();
    assert!(error.retriable && error.outcome == Outcome::NotApplied, "{error}");
}

#[tokio::test]
async fn a_refusal_keeps_its_code_and_is_definite_for_the_batch() {
    let (_, verifier) = rig();
    for (code, retriable) in [
        (ErrorCode::ProducerFenced, false),
        (ErrorCode::TransactionAbortable, false),
        (ErrorCode::ConcurrentTransactions, true),
        (ErrorCode::NotCoordinator, true),
        (ErrorCode::OperationNotAttempted, true),
    ] {
        let id = code.code().to_string();
        let error = verify(&verifier, &id, ("a", 0), TransactionProtocol::V2).await.unwrap_err();
        assert_eq!(
            (error.code, error.retriable, error.outcome),
            (code, retriable, Outcome::NotApplied)
        );
    }
}

#[test]
fn a_runtime_that_ends_takes_no_later_question_with_it() {
    let (_, verifier) = rig();
    let runtime = || tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
    let ask = || verify(&verifier, "0", ("a", 0), TransactionProtocol::V2);
    let ending = runtime();
    let lost = {
        let _within = ending.enter();
        ask()
    };
    drop(ending);
    runtime().block_on(async {
        assert!(lost.await.unwrap_err().retriable);
        ask().await.unwrap();
    });
}
