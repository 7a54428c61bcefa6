//! A real S3 server. It takes seconds to start, so one test does everything.

use std::time::{Duration, Instant};

use bytes::Bytes;
use thalweg_bucket::{Bucket, BucketError, BucketOptions, Credentials};
use thalweg_testkit::s3::{BUCKET, Keys, S3, Trouble};

use crate::conformance::{self, errors, names, text};

fn options(server: &S3, place: &str, keys: Keys) -> BucketOptions {
    BucketOptions {
        endpoint: Some(server.endpoint()),
        credentials: Credentials::File(Some(server.keys_file(keys))),
        ..BucketOptions::for_tests(format!("s3://{place}"))
    }
}

fn open(options: BucketOptions) -> Bucket {
    Bucket::open(options).expect("valid settings")
}

#[tokio::test]
async fn it_conforms_and_names_what_is_wrong() {
    let Some(server) = S3::start() else { return };
    let place = format!("{BUCKET}/some/prefix");
    let bucket = open(options(&server, &place, Keys::ReadWrite));
    assert_eq!(format!("{bucket:?}"), "Bucket(\"s3://thalweg/some/prefix\")");
    conformance::check(&bucket).await;

    let missing = Some(BucketError::NoBucket { bucket: "s3://mistyped".to_owned() });
    let [put, others @ ..] = errors(&open(options(&server, "mistyped", Keys::ReadWrite))).await;
    assert_eq!(others.to_vec(), vec![missing; 5]);
    assert!(put.is_some());

    for error in errors(&open(options(&server, &place, Keys::Wrong))).await {
        assert!(matches!(error, Some(BucketError::Denied { .. })), "{error:?}");
        assert!(!format!("{error:?}").contains("wrong-secret"));
    }

    let reader = open(options(&server, &place, Keys::ReadOnly));
    for written in [reader.put("t/1/b", text("1")).await, reader.delete("t/1/empty").await] {
        assert!(matches!(written, Err(BucketError::Denied { .. })), "{written:?}");
    }
    assert_eq!(names(&reader, "t/1").await.unwrap(), ["empty 0"]);

    let deadline = Duration::from_millis(300);
    let hasty = open(BucketOptions { deadline, ..options(&server, &place, Keys::ReadWrite) });
    new_keys_are_read(&server, &place).await;
    troubles_end_in_errors(&server, &hasty).await;
    a_lost_answer_is_asked_for_again(&server, &bucket).await;
    lag_does_not_grow_with_the_size(&server, &bucket).await;
}

async fn new_keys_are_read(server: &S3, place: &str) {
    let file = tempfile::NamedTempFile::new().expect("a file");
    let keys = |keys| std::fs::read(server.keys_file(keys)).expect("it is readable");
    std::fs::write(&file, keys(Keys::Wrong)).expect("it is writable");
    let credentials = Credentials::File(Some(file.path().to_owned()));
    let bucket = open(BucketOptions { credentials, ..options(server, place, Keys::Wrong) });
    assert!(bucket.put("rotated", text("1")).await.is_err());
    // A file that is half written leaves the last good keys in use.
    for content in [keys(Keys::ReadWrite), b"aws_access".to_vec()] {
        std::fs::write(&file, content).expect("it is writable");
        tokio::time::sleep(Duration::from_millis(1_100)).await;
        assert_eq!(bucket.put("rotated", text("1")).await, Ok(()));
    }
}

async fn troubles_end_in_errors(server: &S3, hasty: &Bucket) {
    server.set(Some(Trouble::Hang));
    for error in errors(hasty).await {
        assert!(matches!(error, Some(BucketError::TimedOut { .. })), "{error:?}");
    }
    server.set(Some(Trouble::Cut));
    for error in errors(hasty).await {
        let is_failure =
            matches!(error, Some(BucketError::Failed { .. } | BucketError::TimedOut { .. }));
        assert!(is_failure, "{error:?}");
    }
    server.set(None);
}

async fn a_lost_answer_is_asked_for_again(server: &S3, bucket: &Bucket) {
    server.set(Some(Trouble::LoseAnswers));
    let heal = async {
        tokio::time::sleep(Duration::from_millis(150)).await;
        server.set(None);
    };
    assert_eq!(tokio::join!(bucket.put("again", text("1")), heal).0, Ok(()));
    assert_eq!(bucket.get("again").await, Ok("1".into()));
}

async fn lag_does_not_grow_with_the_size(server: &S3, bucket: &Bucket) {
    let lag = Duration::from_millis(500);
    server.set(Some(Trouble::Lag(lag)));
    let began = Instant::now();
    // A lag for each of the proxy's 128 reads would pass the deadline.
    assert_eq!(bucket.put("late", vec![Bytes::from(vec![0; 8 << 20])]).await, Ok(()));
    assert!(began.elapsed() >= lag);
}
