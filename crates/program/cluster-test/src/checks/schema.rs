//! A schema is registered, and a value is encoded with it. Kafka's protocol writes the value, and gRPC reads and decodes it.

use bytes::Bytes;
use serde_json::Value;
use thalweg_proto::consumer::v1::Record;
use thalweg_proto::registry::v1::{
    DecodeRecordsRequest, DescribeSettingsRequest, EncodeJsonRequest, RegisterSchemaRequest, Schema,
};

use crate::names::Part;
use crate::records::write::Writer;
use crate::records::{Protocol, read};
use crate::run::Run;
use crate::step::{BROKER, Fault, GATEWAY, Problem};

/// The same in every run. The registry remembers the id of a deleted schema, so a new schema in each run would slowly fill it.
const SCHEMA: &str = r#"{"type":"record","name":"ClusterTest","namespace":"thalweg","fields":[{"name":"text","type":"string"},{"name":"number","type":"long"}]}"#;

const JSON: &str = r#"{"text":"a record of thalweg cluster test","number":42}"#;

pub(super) async fn check(run: &Run<'_>) -> Result<(), Problem> {
    let (subject, place) = (run.names.subject(), run.names.place(Part::Schema, 0));
    let look_up = async || mode(run, &subject).await;
    let mode = run.steps.retried(BROKER, "read the registry", look_up).await?;
    if mode != "READWRITE" {
        return Err(Problem::Skipped(format!("the schema registry is in the mode {mode}")));
    }
    run.remains.borrow_mut().subjects.push(subject.clone());
    run.steps
        .retried(BROKER, "register the schema", async || register(run, &subject).await)
        .await?;
    let encode = async || encode(run, &subject).await;
    let encoded = run.steps.retried(GATEWAY, "encode a value", encode).await?;

    Writer::open(run, Protocol::Kafka).await?.write(run, BROKER, &place, &[encoded]).await?;
    let fetched = read::all(run, Protocol::Grpc, BROKER, &place).await?;
    let [record] = fetched.as_slice() else {
        return Err(Problem::of(BROKER, format!("{} records were read, not 1", fetched.len())));
    };
    let decode = async || expect_decoded(run, record.value.clone()).await;
    run.steps.retried(GATEWAY, "decode the value", decode).await
}

async fn mode(run: &Run<'_>, subject: &str) -> Result<String, Fault> {
    let request = DescribeSettingsRequest { subject: subject.to_owned(), with_all: false };
    let settings = run.gateway.registry().describe_settings(request).await?.into_inner();
    Ok(settings.effective.unwrap_or_default().mode)
}

async fn register(run: &Run<'_>, subject: &str) -> Result<(), Fault> {
    let request = RegisterSchemaRequest {
        subject: subject.to_owned(),
        schema: Some(Schema { text: SCHEMA.to_owned(), ..Schema::default() }),
        ..RegisterSchemaRequest::default()
    };
    run.gateway.registry().register_schema(request).await?;
    Ok(())
}

async fn encode(run: &Run<'_>, subject: &str) -> Result<Bytes, Fault> {
    let request = EncodeJsonRequest {
        subject: subject.to_owned(),
        json: vec![JSON.to_owned()],
        ..EncodeJsonRequest::default()
    };
    let mut encoded = run.gateway.registry().encode_json(request).await?.into_inner();
    encoded.data.pop().ok_or_else(|| Fault::wrong(encoded.problem))
}

async fn expect_decoded(run: &Run<'_>, value: Bytes) -> Result<(), Fault> {
    let records = vec![Record { value: Some(value), ..Record::default() }];
    let request = DecodeRecordsRequest { records, topic: String::new() };
    let mut response = run.gateway.registry().decode_records(request).await?.into_inner();
    let decoded = response.records.pop().and_then(|record| record.value).unwrap_or_default();
    let parsed = |json| serde_json::from_str::<Value>(json).ok();
    if !decoded.problem.is_empty() {
        // Another gateway may not know the schema yet.
        Err(Fault::not_yet(decoded.problem.clone()))
    } else if parsed(&decoded.json) == parsed(JSON) {
        Ok(())
    } else {
        Err(Fault::wrong(format!("it reads {:?}, not {JSON}", decoded.json)))
    }
}
