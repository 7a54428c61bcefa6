//! The bucket in memory and its faults, and what all buckets share: deadlines, pages and metrics.

use std::time::Duration;

use bytes::Bytes;
use prometheus_client::registry::Registry;
use thalweg_bucket::{Bucket, BucketError, Fault, Operation};
use tokio::time::{Instant, sleep};

use crate::conformance::{self, errors, names, text};

#[tokio::test]
async fn it_conforms() {
    conformance::check(&Bucket::in_memory().0).await;
}

#[tokio::test(start_paused = true)]
async fn a_call_that_hangs_ends_at_its_deadline_or_with_the_fault() {
    let (bucket, faults) = Bucket::in_memory();
    faults.set(Some(Fault::Hang));
    let began = Instant::now();
    let after = Duration::from_secs(30);
    let timed_out = Some(BucketError::TimedOut { path: "a".to_owned(), after });
    assert_eq!(errors(&bucket).await.to_vec(), vec![timed_out; 6]);
    assert_eq!(began.elapsed(), after);

    let heal = async {
        sleep(Duration::from_secs(1)).await;
        faults.set(None);
    };
    assert_eq!(tokio::join!(bucket.exists("a"), heal).0, Ok(false));
}

#[tokio::test(start_paused = true)]
async fn each_fault_has_its_effect() {
    let (bucket, faults) = Bucket::in_memory();
    for (fault, path) in [(Fault::Refuse, "refused"), (Fault::LoseAnswers, "lost")] {
        faults.set(Some(fault));
        assert!(matches!(bucket.put(path, text("222")).await, Err(BucketError::Failed { .. })));
    }
    faults.set(Some(Fault::FlipBits));
    assert_eq!(bucket.get("lost").await.unwrap(), "232");

    faults.set(Some(Fault::Delay(Duration::from_secs(2))));
    let began = Instant::now();
    assert_eq!(bucket.get("lost").await.unwrap(), "222");
    assert_eq!(began.elapsed(), Duration::from_secs(2));
    assert_eq!(names(&bucket, "").await.unwrap(), ["lost 3"]);
}

#[tokio::test]
async fn a_long_listing_comes_in_pages() {
    let (bucket, faults) = Bucket::in_memory();
    for number in 0..2001 {
        bucket.put(&format!("t/{number:04}"), vec![Bytes::new()]).await.unwrap();
    }
    let expected: Vec<_> = (0..2001).map(|number| format!("{number:04} 0")).collect();
    assert_eq!(names(&bucket, "t").await.unwrap(), expected);
    assert_eq!(faults.requests(Operation::List), 3);
}

#[tokio::test]
async fn calls_are_counted_and_a_missing_object_is_no_error() {
    let (bucket, faults) = Bucket::in_memory();
    let mut registry = Registry::default();
    bucket.register(&mut registry);
    bucket.put("a", text("12345")).await.unwrap();
    bucket.get_range("a", 1..3).await.unwrap();
    assert!(bucket.get("b").await.unwrap_err().is_not_found());
    faults.set(Some(Fault::Refuse));
    bucket.put("a", text("12345")).await.unwrap_err();

    let mut figures = String::new();
    prometheus_client::encoding::text::encode(&mut figures, &registry).unwrap();
    for expected in [
        "bucket_requests_total{operation=\"put\"} 2",
        "bucket_errors_total{operation=\"put\"} 1",
        "bucket_errors_total{operation=\"get\"} 0",
        "bucket_bytes_total{operation=\"put\"} 5",
        "bucket_bytes_total{operation=\"get\"} 2",
        "bucket_request_seconds_count{operation=\"get\"} 2",
    ] {
        assert!(figures.lines().any(|line| line == expected), "no {expected} in {figures}");
    }
}
