//! Invents the shop's orders, and the jobs that confirm some of them by email.

use std::hash::{BuildHasher as _, RandomState};
use std::io::Write as _;
use std::time::Duration;

use bytes::Bytes;
use serde_json::{Value, json};
use thalweg_proto::producer::v1::produce_request::Payload;
use thalweg_proto::producer::v1::{ProduceRequest, Record, Records};
use thalweg_proto::registry::v1::EncodeJsonRequest;
use tokio::time::timeout;

use super::ownership::{MARK, Thing};
use super::{JOBS, ORDERS, SUBJECT, Stopping, stopped};
use crate::client::{Failure, Server};
use crate::pipes::Stdout;

const ROUND_PAUSE: Duration = Duration::from_secs(1);

/// One job in this many has no valid address. That is the second one of a run, so that a dead letter is there at once.
const ROUNDS_PER_BAD_ADDRESS: u64 = 120;

const CUSTOMERS: [(&str, &str); 8] = [
    ("amara", "NG"),
    ("bruno", "BR"),
    ("chloe", "FR"),
    ("dev", "IN"),
    ("emil", "DE"),
    ("fumiko", "JP"),
    ("grace", "US"),
    ("hugo", "FR"),
];

/// Each has its price in cents.
const PRODUCTS: [(&str, usize); 5] =
    [("tea", 450), ("coffee", 890), ("mug", 1200), ("kettle", 3900), ("grinder", 12900)];

pub(super) fn schema() -> String {
    let fields = [
        ("id", "string"),
        ("customer", "string"),
        ("country", "string"),
        ("product", "string"),
        ("quantity", "int"),
        ("total", "double"),
    ];
    let fields = fields.map(|(name, kind)| json!({ "name": name, "type": kind }));
    json!({ "type": "record", "name": "Order", "namespace": "sample", "doc": MARK, "fields": fields })
        .to_string()
}

/// Writes two to four orders and one job each second.
pub(super) async fn write(
    server: &Server,
    version: i32,
    stopping: &Stopping,
) -> Result<(), Failure> {
    let random = RandomState::new();
    for round in 0_u64.. {
        let count = 2 + random.hash_one(round) % 3;
        let orders: Vec<_> = (0..count).map(|n| order(random.hash_one((round, n)))).collect();
        let request = EncodeJsonRequest {
            subject: SUBJECT.to_owned(),
            version,
            json: orders.iter().map(Value::to_string).collect(),
            ..Default::default()
        };
        let encoded = server.answer(server.registry().encode_json(request).await)?;
        if !encoded.problem.is_empty() {
            return Err(Failure::Records(format!("{}: {}", Thing::Subject, encoded.problem)));
        }
        let records = orders.iter().zip(encoded.data).map(|(order, data)| record(order, data));
        produce(server, ORDERS, records.collect()).await?;
        let email = email(&orders[0], round % ROUNDS_PER_BAD_ADDRESS != 1);
        produce(server, JOBS, vec![record(&orders[0], email.to_string().into())]).await?;
        if round == 0 {
            writeln!(Stdout, "writing to {ORDERS} and {JOBS}")?;
        }
        if timeout(ROUND_PAUSE, stopped(stopping.clone())).await.is_ok() {
            break;
        }
    }
    Ok(())
}

fn order(random: u64) -> Value {
    let [who, what, how_many, ..] = random.to_le_bytes().map(usize::from);
    let (customer, country) = CUSTOMERS[who % CUSTOMERS.len()];
    let (product, cents) = PRODUCTS[what % PRODUCTS.len()];
    let quantity = 1 + how_many % 4;
    json!({
        "id": format!("{:08x}", random >> 32),
        "customer": customer,
        "country": country,
        "product": product,
        "quantity": quantity,
        "total": (quantity * cents) as f64 / 100.0,
    })
}

fn email(order: &Value, has_domain: bool) -> Value {
    let domain = if has_domain { "@example.com" } else { "" };
    json!({ "to": format!("{}{domain}", customer(order)), "order": order["id"] })
}

fn customer(order: &Value) -> &str {
    order["customer"].as_str().unwrap_or_default()
}

fn record(order: &Value, value: Bytes) -> Record {
    let key = Bytes::from(customer(order).to_owned());
    Record { key: Some(key), value: Some(value), ..Default::default() }
}

/// A request that fails is not repeated, so the producer need not be idempotent.
async fn produce(
    server: &Server,
    topic: &'static str,
    records: Vec<Record>,
) -> Result<(), Failure> {
    // A user may have replaced the topic since the last round.
    Thing::Topic(topic).require_free_or_own(server).await?;
    let request = ProduceRequest {
        topic: topic.to_owned(),
        payload: Some(Payload::Records(Records { records })),
        ..Default::default()
    };
    server.answer(server.producer().produce(request).await)?;
    Ok(())
}
