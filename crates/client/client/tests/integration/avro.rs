//! Avro against a mock of the schema registry on loopback.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use thalweg_client::codec::{Avro, SchemaRegistry, Utf8};
use thalweg_client::{Bytes, BytesMut, Codec, Error, ErrorKind, Topic};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};

const ORDER_SCHEMA: &str = r#"{"type": "record", "name": "Order", "fields": [
    {"name": "item", "type": "string"}, {"name": "count", "type": "int"}]}"#;

/// An earlier version: no count, and a field that is gone, whose type is another schema.
const OLD_SCHEMA: &str = r#"{"type": "record", "name": "Order", "fields": [
    {"name": "price", "type": "Price"}, {"name": "item", "type": "string"}]}"#;
const PRICE_SCHEMA: &str =
    r#"{"type": "record", "name": "Price", "fields": [{"name": "cents", "type": "long"}]}"#;

/// An order of tea for 1 cent, in the old schema with id 3.
const OLD_RECORD: &[u8] = b"\0\0\0\0\x03\x02\x06tea";

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Order {
    item: String,
    #[serde(default)]
    count: i32,
}

#[derive(Default)]
struct Mock {
    /// By method and path. The last response is repeated.
    responses: HashMap<String, Vec<(u16, Value)>>,
    /// Method and path, authorization, body.
    requests: Vec<(String, String, String)>,
}

async fn serve(responses: Vec<(&str, u16, Value)>) -> (String, Arc<Mutex<Mock>>) {
    let mock = Arc::new(Mutex::new(Mock::default()));
    for (request, status, body) in responses {
        mock.lock().responses.entry(request.to_owned()).or_default().push((status, body));
    }
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let url = format!("http://{}/registry/", listener.local_addr().expect("bound"));
    let served = Arc::clone(&mock);
    tokio::spawn(async move {
        while let Ok((socket, _)) = listener.accept().await {
            answer(BufReader::new(socket), &served).await.expect("the client speaks HTTP");
        }
    });
    (url, mock)
}

async fn answer(mut socket: BufReader<TcpStream>, mock: &Mutex<Mock>) -> std::io::Result<()> {
    let mut head = String::new();
    while socket.read_line(&mut head).await? > 2 {}
    let header = |name| head.lines().find_map(|line| line.strip_prefix(name)).unwrap_or_default();
    let mut body = vec![0; header("content-length: ").parse().unwrap_or(0)];
    socket.read_exact(&mut body).await?;
    let request = head.split(" HTTP/").next().unwrap_or_default().replace(" /registry/", " /");
    let (status, response) = match mock.lock().responses.get_mut(&request) {
        Some(queue) if queue.len() > 1 => queue.remove(0),
        Some(queue) => queue[0].clone(),
        None => (404, json!({"error_code": 40403, "message": "Schema not found"})),
    };
    let seen =
        (request, header("authorization: ").to_owned(), String::from_utf8_lossy(&body).into());
    mock.lock().requests.push(seen);
    let body = response.to_string();
    let response = format!("HTTP/1.1 {status} X\r\ncontent-length: {}\r\n\r\n{body}", body.len());
    socket.write_all(response.as_bytes()).await
}

async fn read(avro: &Avro<Order>, bytes: &'static [u8]) -> Result<Order, String> {
    let bytes = Bytes::from_static(bytes);
    if let Some(preparation) = avro.prepare(&bytes) {
        preparation.await.map_err(|error| error.to_string())?;
    }
    avro.decode(&bytes).map_err(|error| error.to_string())
}

fn old_schema() -> Vec<(&'static str, u16, Value)> {
    let references = json!([{"name": "Price", "subject": "shop/price", "version": 2}]);
    vec![
        ("GET /schemas/ids/3", 200, json!({"schema": OLD_SCHEMA, "references": references})),
        (
            "GET /subjects/shop%2Fprice/versions/2?deleted=true",
            200,
            json!({"schema": PRICE_SCHEMA}),
        ),
    ]
}

#[tokio::test]
async fn a_record_carries_the_id_that_the_registry_gave_to_its_schema() -> Result<(), Error> {
    let (url, mock) =
        serve(vec![("POST /subjects/orders-value/versions", 200, json!({"id": 258}))]).await;
    let registry =
        SchemaRegistry::builder(&url).set("basic.auth.user.info", "me:secret")?.build()?;
    let avro = Avro::<Order>::register(&registry, "orders-value", ORDER_SCHEMA).await?;

    let (order, mut bytes) = (Order { item: "tea".into(), count: -2 }, BytesMut::new());
    avro.encode(&order, &mut bytes).unwrap();
    assert_eq!(&bytes[..], b"\0\0\0\x01\x02\x06tea\x03");
    assert_eq!(read(&avro, b"\0\0\0\x01\x02\x06tea\x03").await, Ok(order));
    let orders = Topic::new("orders")?.keys(Utf8).values(avro);
    assert_eq!(orders.name().as_str(), "orders");

    let [(_, authorization, body)] = &mock.lock().requests[..] else {
        panic!("one request is enough")
    };
    assert_eq!(authorization, "Basic bWU6c2VjcmV0");
    assert_eq!(serde_json::from_str::<Value>(body).unwrap(), json!({"schema": ORDER_SCHEMA}));
    Ok(())
}

/// serde would take a `Vec<u8>` for an array.
#[derive(Debug, PartialEq)]
struct Blob(Vec<u8>);

impl Serialize for Blob {
    fn serialize<S: serde::Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_bytes(&self.0)
    }
}

impl<'de> Deserialize<'de> for Blob {
    fn deserialize<D: serde::Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        <&[u8]>::deserialize(from).map(|bytes| Self(bytes.to_vec()))
    }
}

/// Checks that `value` is stored as `stored` behind the id 1, and is read back.
#[track_caller]
fn assert_stored<T: PartialEq + std::fmt::Debug>(avro: &impl Codec<T>, value: &T, stored: &[u8]) {
    let mut bytes = BytesMut::from("key");
    avro.encode(value, &mut bytes).unwrap();
    assert_eq!(bytes, [b"key\0\0\0\0\x01", stored].concat());
    assert_eq!(avro.decode(&bytes.freeze().slice(3..)).unwrap(), *value);
}

#[tokio::test]
async fn top_level_bytes_have_no_length_and_those_with_one_are_still_read() -> Result<(), Error> {
    let (url, _) = serve(vec![
        ("POST /subjects/s/versions", 200, json!({"id": 1})),
        ("GET /schemas/ids/1", 200, json!({"schema": r#""bytes""#})),
    ])
    .await;
    let registry = SchemaRegistry::builder(&url).build()?;
    let avro = Avro::<Blob>::register(&registry, "s", r#"{"type": "bytes"}"#).await?;
    let long = [7; 300];
    for value in [&b""[..], b"tea", &long] {
        assert_stored(&avro, &Blob(value.to_vec()), value);
    }
    let reader = Avro::<Blob>::reader(&registry);
    let long_with_length = [&b"\xd8\x04"[..], &long].concat();
    for (stored, value) in
        [(&b"tea"[..], &b"tea"[..]), (b"\x06tea", b"tea"), (b"\0", b""), (&long_with_length, &long)]
    {
        let record = Bytes::from([b"\0\0\0\0\x01", stored].concat());
        if let Some(preparation) = reader.prepare(&record) {
            preparation.await.unwrap();
        }
        assert_eq!(reader.decode(&record).unwrap().0, value);
    }

    let ambiguous = Blob(b"\x06tea".to_vec());
    assert_stored(&avro, &ambiguous, b"\x08\x06tea");
    assert_stored(&avro.exact_bytes(), &ambiguous, b"\x06tea");

    let decimal = r#"{"type": "bytes", "logicalType": "decimal", "precision": 4, "scale": 2}"#;
    let decimal = Avro::<String>::register(&registry, "s", decimal).await?;
    assert_stored(&decimal, &"1.27".to_owned(), b"\x7f");
    let text = Avro::<String>::register(&registry, "s", r#""string""#).await?;
    assert_stored(&text, &"tea".to_owned(), b"\x06tea");
    Ok(())
}

#[tokio::test]
async fn an_older_schema_is_fetched_once_and_an_outage_is_waited_out() {
    let outage = [(503, json!("down")), (404, json!("a proxy")), (401, json!({}))];
    let outage = outage.map(|(status, body)| ("GET /schemas/ids/3", status, body));
    let (url, mock) = serve(outage.into_iter().chain(old_schema()).collect()).await;
    let avro = Avro::<Order>::reader(&SchemaRegistry::builder(&url).build().unwrap());

    let unprepared = avro.decode(&Bytes::from_static(OLD_RECORD)).unwrap_err();
    assert!(unprepared.to_string().contains("not fetched yet"), "{unprepared}");
    let (first, second) = tokio::join!(read(&avro, OLD_RECORD), read(&avro, OLD_RECORD));
    assert_eq!(first, Ok(Order { item: "tea".into(), count: 0 }));
    assert_eq!(second, first);
    assert_eq!(mock.lock().requests.len(), 3 + 2);
}

#[tokio::test]
async fn records_that_cannot_be_read_say_why() {
    let mut responses = old_schema();
    responses.push(("GET /schemas/ids/4", 200, json!({"schema": "", "schemaType": "PROTOBUF"})));
    responses.push((
        "GET /schemas/ids/5",
        200,
        json!({"schema": r#"{"type": "array", "items": "null"}"#}),
    ));
    let (url, _) = serve(responses).await;
    let registry = SchemaRegistry::builder(&url).build().unwrap();
    let avro = Avro::<Order>::reader(&registry);
    for (bytes, reason) in [
        (&b"{\"item\": 1}"[..], "does not begin with a zero byte"),
        (b"\0\0\0", "does not begin with a zero byte"),
        (b"\0\0\0\0\x09", "Schema not found"),
        (b"\0\0\0\0\x04", "its type is PROTOBUF"),
    ] {
        let error = read(&avro, bytes).await.unwrap_err();
        assert!(error.contains(reason), "{error}");
    }
    assert!(read(&avro, &OLD_RECORD[..8]).await.is_err());

    let nulls = Avro::<Vec<()>>::reader(&registry);
    let (few, millions) =
        (Bytes::from("\0\0\0\0\x05\x06\0"), Bytes::from(&b"\0\0\0\0\x05\xfe\xff\xff\x0f\0"[..]));
    nulls.prepare(&few).unwrap().await.unwrap();
    assert_eq!(nulls.decode(&few).unwrap().len(), 3);
    assert!(nulls.decode(&millions).is_err());
}

#[tokio::test]
async fn a_refused_schema_and_bad_settings_are_named() {
    let refusal = json!({"error_code": 409, "message": "incompatible with an earlier schema"});
    let (url, _) = serve(vec![("POST /subjects/s/versions", 409, refusal)]).await;
    let registry = SchemaRegistry::builder(&url).build().unwrap();
    let refused = Avro::<Order>::register(&registry, "s", ORDER_SCHEMA).await.unwrap_err();
    assert!(
        refused.message().ends_with("incompatible with an earlier schema") && !refused.retriable
    );
    let missing = Avro::<Order>::look_up(&registry, "s", ORDER_SCHEMA).await.unwrap_err();
    assert!(missing.message().ends_with("Schema not found"), "{missing}");
    let malformed = Avro::<Order>::register(&registry, "s", "{").await.unwrap_err();
    assert_eq!(malformed.kind, ErrorKind::InvalidArgument);

    for url in [
        "",
        "registry:8081",
        "ftp://registry",
        "http://registry:99999",
        "http://me:secret@registry",
    ] {
        let error = SchemaRegistry::builder(url).build().unwrap_err();
        assert!(
            error.kind == ErrorKind::InvalidSetting && !error.message().contains("secret"),
            "{url}"
        );
    }
}
