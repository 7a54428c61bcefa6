//! What every kind of bucket does alike.

use bytes::Bytes;
use futures_util::TryStreamExt as _;
use thalweg_bucket::{Bucket, BucketError};

pub(crate) fn text(text: &'static str) -> Vec<Bytes> {
    vec![Bytes::from(text)]
}

pub(crate) async fn names(bucket: &Bucket, folder: &str) -> Result<Vec<String>, BucketError> {
    let listed = bucket.list(folder).map_ok(|it| format!("{} {}", it.name, it.bytes));
    let mut names: Vec<_> = listed.try_collect().await?;
    names.sort();
    Ok(names)
}

/// What each of the six calls says against it.
pub(crate) async fn errors(bucket: &Bucket) -> [Option<BucketError>; 6] {
    let (put, get, range, exists, delete, list) = tokio::join!(
        bucket.put("a", text("1")),
        bucket.get("a"),
        bucket.get_range("a", 0..1),
        bucket.exists("a"),
        bucket.delete("a"),
        names(bucket, "a"),
    );
    [put.err(), get.err(), range.err(), exists.err(), delete.err(), list.err()]
}

/// `bucket` must be empty.
pub(crate) async fn check(bucket: &Bucket) {
    assert_eq!(names(bucket, "").await, Ok(vec![]));
    what_is_missing_is_not_found(bucket, "t/0/a").await;
    what_is_put_is_read(bucket).await;
    a_listing_has_one_folder(bucket).await;
    no_path_leaves_the_prefix(bucket).await;
    assert_eq!(bucket.delete("t/0/a").await, Ok(()));
    what_is_missing_is_not_found(bucket, "t/0/a").await;
    assert_eq!(names(bucket, "t/0").await, Ok(vec![]));
}

async fn what_is_missing_is_not_found(bucket: &Bucket, path: &str) {
    let missing = Err(BucketError::NotFound { path: path.to_owned() });
    assert_eq!(bucket.get(path).await, missing);
    assert_eq!(bucket.get_range(path, 0..1).await, missing);
    assert_eq!(bucket.exists(path).await, Ok(false));
}

async fn what_is_put_is_read(bucket: &Bucket) {
    assert_eq!(bucket.delete("t/0/a").await, Ok(()));
    assert_eq!(bucket.put("t/0/a", text("replaced")).await, Ok(()));
    assert_eq!(bucket.put("t/0/a", ["012", "", "3456"].map(Bytes::from).into()).await, Ok(()));
    assert_eq!(bucket.get("t/0/a").await, Ok("0123456".into()));
    assert_eq!(bucket.get_range("t/0/a", 2..7).await, Ok("23456".into()));
    for range in [2..8, 7..8, 3..3] {
        let read = bucket.get_range("t/0/a", range).await;
        assert!(matches!(read, Err(BucketError::Failed { .. })), "{read:?}");
    }

    assert_eq!(bucket.put("t/1/empty", vec![]).await, Ok(()));
    assert_eq!(bucket.exists("t/1/empty").await, Ok(true));
    assert_eq!(bucket.get("t/1/empty").await, Ok(Bytes::new()));

    // Across two of the pieces in which a server may keep it.
    let large: Bytes = (0..251).collect::<Vec<u8>>().repeat(20_000).into();
    assert_eq!(bucket.put("t/10/large", vec![large.clone()]).await, Ok(()));
    let read = bucket.get_range("t/10/large", 4_000_000..4_500_000).await;
    assert!(read == Ok(large.slice(4_000_000..4_500_000)));
}

async fn a_listing_has_one_folder(bucket: &Bucket) {
    let all = ["0/a 7", "1/empty 0", "10/large 5020000"].map(String::from);
    assert_eq!(names(bucket, "t").await, Ok(all.to_vec()));
    assert_eq!(names(bucket, "").await, Ok(all.map(|name| format!("t/{name}")).to_vec()));
    for folder in ["t/1", "t/1/"] {
        assert_eq!(names(bucket, folder).await, Ok(vec!["empty 0".to_owned()]));
    }
    assert_eq!(names(bucket, "t/2").await, Ok(vec![]));
}

async fn no_path_leaves_the_prefix(bucket: &Bucket) {
    for path in ["../a", "t/../../a", "t//a", "/"] {
        let cause = "this is not a valid path".to_owned();
        let refused = Err(BucketError::Failed { path: path.to_owned(), cause });
        assert_eq!(bucket.put(path, text("1")).await, refused);
        assert_eq!(bucket.delete(path).await, refused);
    }
}
