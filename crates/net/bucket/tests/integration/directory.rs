//! A directory as a bucket.

use std::fs::{self, File};
use std::os::unix::fs::PermissionsExt as _;

use tempfile::TempDir;
use thalweg_bucket::{Bucket, BucketError, BucketOptions, READ_BYTES_MAX};

use crate::conformance::{self, errors, names, text};

fn open(place: &TempDir, name: &str) -> Bucket {
    let url = format!("file://{}/{name}", place.path().display());
    Bucket::open(BucketOptions::for_tests(url)).expect("a valid URL")
}

#[tokio::test]
async fn it_conforms() {
    let place = TempDir::new().unwrap();
    conformance::check(&open(&place, "my%20bucket")).await;
    assert_eq!(fs::read(place.path().join("my bucket/t/1/empty")).unwrap(), b"");
}

#[tokio::test]
async fn only_a_put_creates_it_and_deletes_leave_no_folders() {
    let place = TempDir::new().unwrap();
    let (bucket, path) = (open(&place, "bucket"), place.path().join("bucket"));
    assert_eq!(names(&bucket, "").await, Ok(vec![]));
    assert_eq!(bucket.delete("a").await, Ok(()));
    assert!(!path.exists());

    bucket.put("t/0/a", text("1")).await.unwrap();
    assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o700);
    bucket.delete("t/0/a").await.unwrap();
    assert_eq!(path.read_dir().unwrap().count(), 0);
}

#[tokio::test]
async fn without_its_parent_it_is_missing_and_not_empty() {
    let place = TempDir::new().unwrap();
    let bucket = open(&place, "unmounted/bucket");
    let missing = Some(BucketError::NoBucket { bucket: bucket.describe().to_owned() });
    assert_eq!(errors(&bucket).await.to_vec(), vec![missing; 6]);
}

#[tokio::test]
async fn a_huge_object_is_read_only_in_ranges() {
    let place = TempDir::new().unwrap();
    let (bucket, bytes) = (open(&place, ""), READ_BYTES_MAX + 1);
    File::create(place.path().join("huge")).unwrap().set_len(bytes).unwrap();
    assert_eq!(bucket.get("huge").await, Err(BucketError::TooLarge { path: "huge".into(), bytes }));
    assert_eq!(bucket.get_range("huge", bytes - 1..bytes).await.unwrap(), "\0");
}

#[test]
fn the_callers_runtime_needs_no_timer_and_may_end() {
    let place = TempDir::new().unwrap();
    let bucket = open(&place, "");
    let runtime = || tokio::runtime::Builder::new_current_thread().build().unwrap();
    runtime().block_on(bucket.put("a", text("1"))).unwrap();
    assert_eq!(runtime().block_on(bucket.get("a")).unwrap(), "1");
}
