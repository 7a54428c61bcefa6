//! Avro against the server's own schema registry, with Confluent's Python serializers on the other side.

use std::collections::BTreeMap;
use std::process::Command;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use thalweg_client::admin::NewTopic;
use thalweg_client::codec::{Avro, SchemaRegistry};
use thalweg_client::{Client, ErrorKind, Position, Topic};
use thalweg_testkit::documents::repository;
use thalweg_testkit::{Server, finish, skip};

const SOURCES: &str = "crates/testing/testkit/clients/schemas";

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Money {
    currency: String,
    cents: i32,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Line {
    item: String,
    price: Money,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Order {
    id: String,
    lines: Vec<Line>,
    total: Money,
    labels: BTreeMap<String, String>,
    note: Option<String>,
}

fn schema(name: &str) -> String {
    std::fs::read_to_string(repository().join(format!("{SOURCES}/shop/{name}.avsc"))).unwrap()
}

/// The answers to requests of the testkit's `clients/README.md`.
fn ask(python: &mut Command, requests: &[Value]) -> Vec<Value> {
    let lines: Vec<_> = requests.iter().map(Value::to_string).collect();
    let answers = finish(python, lines.join("\n").as_bytes()).expect_success();
    answers.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

fn unhex(text: &Value) -> Vec<u8> {
    let text = text.as_str().unwrap();
    (0..text.len())
        .step_by(2)
        .map(|at| u8::from_str_radix(&text[at..at + 2], 16).unwrap())
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn python_and_this_client_read_what_the_other_wrote() {
    let (test, home) = ("client registry", repository().join("target/clients/schemas/python"));
    if !home.join(".installed").exists() {
        return skip(test, "no serializers: run scripts/dev/install-test-clients");
    }
    let Some(server) = Server::start(test) else { return };
    let url = format!("http://{}/registry", server.http());
    let mut python = Command::new(home.join("bin/python"));
    python.arg(repository().join(SOURCES).join("serde.py")).arg(&url);
    let registry = SchemaRegistry::builder(&url).build().unwrap();
    let client = Client::connect(&server.kafka().to_string()).await.unwrap();
    let checked =
        |name: &str| NewTopic::new(name).partitions(1).config("thalweg.schema.check", "value");
    client.admin().create_topics(&["prices", "orders"].map(checked)).await.all().unwrap();
    let producer = client.producer().build().await.unwrap();
    let first_of = async |name: &str| {
        let from = [(Topic::new(name).unwrap().partition(0), Position::Earliest)];
        let mut reader = client.reader().partitions(&from).build().await.unwrap();
        reader.poll().await.unwrap().into_iter().next().unwrap()
    };

    let money = Avro::<Money>::register(&registry, "prices-value", &schema("money")).await.unwrap();
    let prices = Topic::new("prices").unwrap().values(money);
    let price = Money { currency: "YEN".into(), cents: -7 };
    producer.send(prices.keyless(&price)).await.unwrap().await.unwrap();
    let ours = first_of("prices").await.value.unwrap();

    // Python's order refers to our money, both directly and through a line.
    let order = json!({
        "id": "o-1", "lines": [{"item": "thé", "price": price}], "total": price, "labels": {"gift": "yes"}, "note": "soon",
    });
    let references = [("shop.Money", "prices-value"), ("shop.Line", "line")]
        .map(|(name, subject)| json!({"name": name, "subject": subject, "version": 1}));
    let data: Vec<_> = ours.iter().map(|byte| format!("{byte:02x}")).collect();
    let requests = [
        json!({"verb": "read", "format": "AVRO", "topic": "prices", "data": data.concat()}),
        json!({"verb": "write", "format": "AVRO", "topic": "costs", "schema": schema("money"), "value": price}),
        json!({"verb": "register", "format": "AVRO", "subject": "line", "schema": schema("line"), "references": references[..1]}),
        json!({"verb": "write", "format": "AVRO", "topic": "orders", "schema": schema("order"), "references": references, "value": order}),
    ];
    let answers = ask(&mut python, &requests);
    assert_eq!(answers[0], json!(price));
    assert_eq!(ours, unhex(&answers[1]["data"]), "the same id and the same datum");

    let orders = Topic::new("orders").unwrap().values(Avro::<Order>::reader(&registry));
    let theirs = unhex(&answers[3]["data"]);
    producer.send(orders.encoded(None, Some(&theirs))).await.unwrap().await.unwrap();
    assert_eq!(json!(orders.read(first_of("orders").await).await.unwrap().value), order);

    Avro::<Money>::look_up(&registry, "costs-value", &schema("money")).await.unwrap();
    let incompatible = Avro::<i32>::register(&registry, "prices-value", r#""int""#).await;
    assert_eq!(incompatible.unwrap_err().kind, ErrorKind::Refused);
}
