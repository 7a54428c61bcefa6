//! Settings that cannot work. Opening makes no request.

use thalweg_bucket::{Bucket, BucketOptions};

#[test]
fn a_url_that_cannot_work_is_refused_and_not_repeated() {
    for (url, told) in [
        ("", "write s3://BUCKET/PREFIX"),
        ("s3:/hunter2", "write s3://BUCKET/PREFIX"),
        ("ftp://hunter2", "write s3://BUCKET/PREFIX"),
        ("https://127.0.0.1/hunter2", "A server's address is bucket.endpoint"),
        ("s3://id:hunter2@logs", "no keys or parameters"),
        ("az://logs?sig=hunter2", "no keys or parameters"),
        ("s3://", "a bucket's name"),
        ("s3://127.0.0.1:9000/logs", "a bucket's name"),
        ("gs://logs/../other", "the prefix"),
        ("file://logs", "three slashes"),
        ("~/logs", "not expanded"),
    ] {
        let error = Bucket::open(BucketOptions::for_tests(url)).unwrap_err();
        assert_eq!(error.setting, "bucket.url");
        assert!(error.problem.contains(told) && !error.problem.contains("hunter2"), "{error}");
    }
}

#[test]
fn an_endpoint_that_cannot_work_is_refused_and_not_repeated() {
    for (url, endpoint, told) in [
        ("s3://logs", "localhost:9000", "write https://"),
        ("s3://logs", "http://id:hunter2@127.0.0.1", "no keys or parameters"),
        ("logs", "http://127.0.0.1", "is a directory"),
    ] {
        let endpoint = Some(endpoint.to_owned());
        let options = BucketOptions { endpoint, ..BucketOptions::for_tests(url) };
        let error = Bucket::open(options).unwrap_err();
        assert_eq!(error.setting, "bucket.endpoint");
        assert!(error.problem.contains(told) && !error.problem.contains("hunter2"), "{error}");
    }
}
