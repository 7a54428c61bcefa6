//! A topic as a table: `Get`, `latest_per_key`, and writes if a key is unchanged.

mod counters;
mod features;
mod meetings;
mod model;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use bytes::Bytes;
use thalweg_proto::consumer::v1::consumer_client::ConsumerClient;
use thalweg_proto::consumer::v1::{GetRequest, KeyEntry, ReadRequest, Record};
use thalweg_proto::producer::v1::produce_request::Payload;
use thalweg_proto::producer::v1::producer_client::ProducerClient;
use thalweg_proto::producer::v1::{self as producer, ProduceRequest, ProducedPartition};
use thalweg_rpc::Error;
use thalweg_testkit::{Operator, finish};
use tonic::transport::Channel;

const TOPIC: &str = "stock";
const PATIENCE: Duration = Duration::from_secs(60);

#[derive(Clone)]
struct Keys(Channel);

impl Keys {
    fn at(gateway: SocketAddr) -> Self {
        Self(thalweg_rpc::channel(&gateway.to_string()).expect("an address"))
    }

    async fn try_get(&self, keys: &[&str]) -> Result<Vec<KeyEntry>, Error> {
        let keys = keys.iter().map(|it| Bytes::from(it.to_string())).collect();
        let request = with!(GetRequest { topic: TOPIC.into(), keys });
        Ok(ConsumerClient::new(self.0.clone()).get(request).await?.into_inner().entries)
    }

    async fn get(&self, key: &str) -> KeyEntry {
        patiently(async || self.try_get(&[key]).await).await.expect("it is answered").remove(0)
    }

    async fn value(&self, key: &str) -> Option<String> {
        self.get(key).await.record.map(|it| text(it.value))
    }

    async fn produce(&self, request: ProduceRequest) -> Result<ProducedPartition, Error> {
        Ok(ProducerClient::new(self.0.clone())
            .produce(request)
            .await?
            .into_inner()
            .partitions
            .remove(0))
    }

    async fn read(&self, request: ReadRequest) -> Result<Vec<Record>, Error> {
        let mut responses = ConsumerClient::new(self.0.clone()).read(request).await?.into_inner();
        let mut records = Vec::new();
        while let Some(response) = responses.message().await? {
            records.extend(response.records);
        }
        Ok(records)
    }

    /// Of a topic that nobody writes to, so that each key comes once.
    async fn table(&self) -> BTreeMap<String, String> {
        let rows = patiently(async || self.read(table_request()).await).await.expect("it is read");
        let row = |it: &Record| (text(it.key.clone()), text(it.value.clone()));
        let table: BTreeMap<_, _> = rows.iter().map(row).collect();
        assert_eq!(table.len(), rows.len(), "{rows:?}");
        table
    }
}

fn table_request() -> ReadRequest {
    with!(ReadRequest { topic: TOPIC.into(), latest_per_key: true })
}

fn write(key: &str, value: Option<&str>, expected_key_offset: Option<i64>) -> ProduceRequest {
    let (key, value) = (Some(key.to_owned().into()), value.map(|it| it.to_owned().into()));
    let records = vec![with!(producer::Record { key, value })];
    let payload = Some(Payload::Records(producer::Records { records }));
    with!(ProduceRequest { topic: TOPIC.into(), payload, expected_key_offset })
}

fn text(bytes: Option<Bytes>) -> String {
    String::from_utf8(bytes.expect("it is not null").into()).expect("it is text")
}

fn load(at: &impl Operator, options: &str, lines: impl AsRef<[u8]>) {
    let mut command = at.command_of(format!("produce {TOPIC} -K = {options}").trim_end());
    finish(&mut command, lines.as_ref()).expect_success();
}

async fn patiently<T>(mut call: impl AsyncFnMut() -> Result<T, Error>) -> Result<T, Error> {
    let began = Instant::now();
    loop {
        match call().await {
            Err(error) if error.retriable && began.elapsed() < PATIENCE => {
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
            result => return result,
        }
    }
}
