//! Which requests the clients make, seen by a mock of the network. No socket is opened.

use std::sync::Mutex;

use async_trait::async_trait;
use object_store::ObjectStoreExt as _;
use object_store::client::{HttpError, HttpRequest, HttpResponse, HttpService};
use tempfile::NamedTempFile;

use super::*;
use crate::error::Failure;
use crate::location::Location;

const AWS_KEYS: &str =
    "aws_access_key_id=ID\naws_secret_access_key=hunter2\naws_session_token=T0KEN";

/// Gives every request the same answer.
#[derive(Debug, Clone)]
struct StandIn {
    status: u16,
    body: &'static str,
    asked: Arc<Mutex<Vec<String>>>,
}

#[async_trait]
impl HttpService for StandIn {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        self.asked.lock().unwrap().push(format!("{} {}", request.method(), request.uri()));
        let answer = http::Response::builder().status(self.status);
        let answer = answer.header("x-amz-bucket-region", "eu-west-3");
        Ok(answer.body(self.body.to_owned().into()).unwrap())
    }
}

fn file(text: &str) -> NamedTempFile {
    let file = NamedTempFile::new().unwrap();
    std::fs::write(&file, text).unwrap();
    file
}

fn options(url: &str, credentials: Credentials) -> BucketOptions {
    let endpoint = Some("http://127.0.0.1:1/".to_owned());
    BucketOptions { endpoint, credentials, ..BucketOptions::for_tests(url) }
}

fn in_file(file: &NamedTempFile) -> Credentials {
    Credentials::File(Some(file.path().to_owned()))
}

/// The error of a get, and the requests that it made.
async fn get(
    options: &BucketOptions,
    (status, body): (u16, &'static str),
) -> Result<(String, Vec<String>), OpenError> {
    let Ok(Location::Cloud(remote)) = Location::parse(&options.url) else { panic!("no cloud") };
    let network = StandIn { status, body, asked: Arc::default() };
    let store = open(&remote, options, |_, _| Ok(HttpClient::new(network.clone())))?;
    let failure = Failure::from(store.get(&"a".into()).await.unwrap_err());
    Ok((failure.at("B", "a").to_string(), network.asked.lock().unwrap().clone()))
}

#[tokio::test]
async fn missing_keys_are_an_error_and_never_the_machines_identity() {
    let (empty, half) = (file(""), file("aws_access_key_id=ID\nAccountName=me\nsecret=hunter2"));
    let no_file = Credentials::File(Some(empty.path().join("missing")));
    let sources = [
        Credentials::File(None),
        no_file,
        in_file(&empty),
        in_file(&half),
        Credentials::Environment,
    ];
    for url in ["s3://b", "gs://b", "az://b"] {
        for credentials in &sources {
            let error = get(&options(url, credentials.clone()), (403, "")).await.unwrap_err();
            assert!(error.setting.starts_with("bucket.credentials"), "{error}");
            assert!(!error.problem.contains("hunter2"), "{error}");
        }
    }
}

#[tokio::test]
async fn with_keys_only_the_bucket_is_asked_even_if_it_denies_them() {
    let google = r#"{"private_key":"","private_key_id":"","client_email":"","disable_oauth":true}"#;
    for (url, keys, query) in [
        ("S3://b/p/", AWS_KEYS, ""),
        ("gs://b/p", &format!("\u{feff}{google}\r\n"), ""),
        ("az://b/p", "DefaultEndpointsProtocol=https;AccountName=me;AccountKey=aHVudGVyMg==;", ""),
        ("az://b/p", "AZURE_STORAGE_ACCOUNT_NAME=me\nAZURE_STORAGE_SAS_TOKEN=?sig=s", "?sig=s"),
    ] {
        let keys = file(keys);
        let (error, asked) = get(&options(url, in_file(&keys)), (403, "")).await.unwrap();
        assert_eq!(error, "the bucket denies access to a: 403 Forbidden");
        assert_eq!(
            asked.concat().replace("%2F", "/"),
            format!("GET http://127.0.0.1:1/b/p/a{query}")
        );
    }
}

#[tokio::test]
async fn only_instance_asks_the_metadata_service() {
    let environment = |name: &str| match name {
        "AWS_EC2_METADATA_SERVICE_ENDPOINT" => Some("http://127.0.0.1:2".to_owned()),
        "AWS_ACCESS_KEY_ID" | "AWS_SECRET_ACCESS_KEY" => Some("key\n".to_owned()),
        _ => (name == LOOPBACK_ONLY_VARIABLE).then(|| "1".to_owned()),
    };
    for (credentials, expected) in [
        (Credentials::Environment, "GET http://127.0.0.1:1/b/a"),
        (Credentials::Instance, "PUT http://127.0.0.1:2/latest/api/token"),
    ] {
        let options = BucketOptions { environment, ..options("s3://b", credentials) };
        assert_eq!(get(&options, (403, "")).await.unwrap().1, [expected]);
    }
}

#[tokio::test]
async fn in_tests_nothing_but_loopback_is_handed_to_the_network() {
    let keys = file(AWS_KEYS);
    for (host, requests) in [("127.0.0.1.invalid", 0), ("localhost", 0), ("[::1]", 1)] {
        let endpoint = Some(format!("http://{host}"));
        let options = BucketOptions { endpoint, ..options("s3://b", in_file(&keys)) };
        let (error, asked) = get(&options, (403, "")).await.unwrap();
        assert_eq!(asked.len(), requests, "{host}");
        assert_eq!(error.contains("is not a loopback address"), requests == 0, "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_refusal_names_its_cause_but_no_secret() {
    let keys = file(AWS_KEYS);
    let options = options("s3://b", in_file(&keys));
    for (answer, expected) in [
        ((404, "<Code>NoSuchKey</Code>"), "the bucket has no object a"),
        ((404, "<Code>ContainerNotFound</Code>"), "the bucket B does not exist"),
        ((404, "<html>some other server</html>"), "the bucket failed for a: 404 Not Found"),
        (
            (403, "<Code>InvalidObjectState</Code>"),
            "the bucket denies access to a: 403 Forbidden: InvalidObjectState: the object is in a storage \
             class that cannot be read at once; move it back, and remove the rule of the bucket that put it there",
        ),
        ((301, ""), "the bucket failed for a: 301 Moved Permanently: set bucket.region=eu-west-3"),
        (
            (400, "<Code>Old</Code><Message>T0KEN ended</Message><Token-0>T0KEN</Token-0>"),
            "the bucket failed for a: 400 Bad Request: Old: (the token) ended",
        ),
    ] {
        let (error, asked) = get(&options, answer).await.unwrap();
        assert_eq!((&*error, asked.len()), (expected, 1));
    }
    let (error, asked) = get(&options, (503, "<Code>SlowDown</Code>T0KEN")).await.unwrap();
    assert!(error.ends_with("503 Service Unavailable: SlowDown"), "{error}");
    assert_eq!(asked.len(), 6);
}

#[tokio::test]
async fn azures_connection_string_gives_its_endpoint_and_its_account() {
    for (keys, expected) in [
        (
            "BlobEndpoint=http://127.0.0.1:3/;SharedAccessSignature=sv=1&sig=s",
            "127.0.0.1:3/b/a?sv=1&sig=s",
        ),
        (
            "AccountName=me;AccountKey=aHVudGVyMg==;EndpointSuffix=example.invalid",
            "me.blob.example.invalid is",
        ),
    ] {
        let keys = file(keys);
        let options = BucketOptions { endpoint: None, ..options("az://b", in_file(&keys)) };
        let (error, asked) = get(&options, (403, "")).await.unwrap();
        assert!((error.clone() + &asked.concat()).contains(expected), "{error} {asked:?}");
    }
}

#[tokio::test]
async fn azure_with_a_signature_deletes_without_a_batch() {
    let keys =
        file("AccountName=me;BlobEndpoint=http://127.0.0.1:3/me;SharedAccessSignature=sig=s");
    let options = BucketOptions { endpoint: None, ..options("az://b", in_file(&keys)) };
    let Ok(Location::Cloud(remote)) = Location::parse(&options.url) else { panic!("no cloud") };
    for (status, body) in [(202, ""), (404, "<Code>BlobNotFound</Code>")] {
        let network = StandIn { status, body, asked: Arc::default() };
        let store = open(&remote, &options, |_, _| Ok(HttpClient::new(network.clone()))).unwrap();
        let deleted = store.delete(&"a".into()).await.map_err(Failure::from);
        assert!(matches!((status, deleted), (202, Ok(())) | (404, Err(Failure::NotFound))));
        assert_eq!(*network.asked.lock().unwrap(), ["DELETE http://127.0.0.1:3/me/b/a?sig=s"]);
    }
}

/// Answers like a store that has received these bytes, and notes the checksum that it was sent.
#[derive(Debug, Clone)]
struct Storing(&'static str, Arc<Mutex<Vec<Option<String>>>>);

#[async_trait]
impl HttpService for Storing {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let sent = request.headers().get("content-md5").map(|it| it.to_str().unwrap().to_owned());
        self.1.lock().unwrap().push(sent);
        let answer = http::Response::builder().header("etag", "1").header("content-md5", self.0);
        Ok(answer.body(String::new().into()).unwrap())
    }
}

#[tokio::test(start_paused = true)]
async fn an_upload_is_checked_by_the_store_or_by_its_answer() {
    const OF_ABC: &str = "kAFQmDzST7DWlj99KOF/cg==";
    let azure = "AccountName=me;AccountKey=aHVudGVyMg==";
    for (url, keys, stored, is_sent) in [
        ("s3://b", AWS_KEYS, OF_ABC, true),
        ("az://b", azure, OF_ABC, false),
        ("az://b", azure, "other", false),
    ] {
        let (keys, network) = (file(keys), Storing(stored, Arc::default()));
        let Ok(Location::Cloud(remote)) = Location::parse(url) else { panic!("no cloud") };
        let store = open(&remote, &options(url, in_file(&keys)), |_, _| {
            Ok(HttpClient::new(network.clone()))
        });
        let parts = ["a", "bc"].into_iter().map(bytes::Bytes::from).collect();
        assert_eq!(store.unwrap().put(&"a".into(), parts).await.is_ok(), stored == OF_ABC);
        assert_eq!(network.1.lock().unwrap()[0].as_deref(), is_sent.then_some(OF_ABC));
    }
}
