//! Writing and reading at the edges: old versions, readers with another history, and the limit on decompressed records.

use std::time::Duration;

use thalweg_kafka::messages::create_topics::{CreatableTopic, CreatableTopicConfig};
use thalweg_kafka::messages::{
    CreateTopicsRequest, CreateTopicsResponse, FetchResponse, ListOffsetsRequest,
    ListOffsetsResponse, ProduceResponse,
};
use thalweg_record::BatchBuilder;
use thalweg_types::{CompressionType, ErrorCode, Timestamp};

use crate::hostile::words::{
    create_request, end_offset_request, fetch_request, new_topic, produce_request,
};
use crate::likeness::talk::Talk;

const TOPIC: &str = "records";

pub(crate) async fn talk(talk: &mut Talk) {
    let limit = CreatableTopicConfig {
        name: "max.decompressed.message.bytes".into(),
        value: Some("1000".into()),
    };
    let topic = CreatableTopic { configs: vec![limit], ..new_topic(TOPIC) };
    create(talk, topic).await;
    while list_offset(talk, 7, -1).await != 0 {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    produce(talk).await;
    fetch(talk).await;
    talk.scene("special timestamps");
    for (timestamp, since) in [(-3, 7), (-4, 8), (-5, 9), (-6, 11), (-7, 11)] {
        for version in [since - 1, since] {
            let code = list_offset(talk, version, timestamp).await;
            talk.write(format!("ListOffsets v{version}, {timestamp}: error_code: {code}"));
        }
    }
}

/// There is a talk with each of two brokers.
pub(crate) async fn ask_replicas(mut talks: Vec<Talk>) {
    let topic = CreatableTopic { replication_factor: 2, ..new_topic(TOPIC) };
    create(&mut talks[0], topic).await;
    let request = ListOffsetsRequest { replica_id: -2, ..end_offset_request(TOPIC) };
    let mut codes = Vec::new();
    for talk in &mut talks {
        for attempt in 0.. {
            let answer: ListOffsetsResponse = talk.ask(7, request.clone()).await;
            if answer.topics[0].partitions[0].offset == 0 {
                break;
            }
            assert!(attempt < 1_000, "{answer:?}");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        codes.push(list_offset(talk, 7, -1).await);
    }
    codes.sort_unstable();
    assert_eq!(codes, [0, ErrorCode::NotLeaderOrFollower.code()]);
}

async fn create(talk: &mut Talk, topic: CreatableTopic) {
    let request = CreateTopicsRequest { validate_only: false, ..create_request(vec![topic]) };
    let answer: CreateTopicsResponse = talk.ask(7, request).await;
    assert_eq!(answer.topics[0].error_code, 0, "{answer:?}");
}

/// Leaves three records.
async fn produce(talk: &mut Talk) {
    talk.scene("the limit on decompressed records");
    for (codec, sizes) in [
        (CompressionType::Zstd, &[900, 900][..]),
        (CompressionType::Gzip, &[100_000]),
        (CompressionType::Lz4, &[1, 1_001, 1]),
        (CompressionType::None, &[2_000]),
    ] {
        let mut batch = BatchBuilder::new(codec);
        for &size in sizes {
            let now = std::time::UNIX_EPOCH.elapsed().expect("it is after 1970").as_millis() as i64;
            batch.push(Timestamp(now), None, Some(&vec![0; size]), &[]).expect("it fits");
        }
        let request = produce_request(TOPIC, &[&batch.finish().expect("it has records")]);
        let answer: ProduceResponse = talk.ask(9, request).await;
        let code = answer.responses[0].partition_responses[0].error_code;
        talk.write(format!("Produce, {codec} {sizes:?}: error_code: {code}"));
    }
}

async fn fetch(talk: &mut Talk) {
    talk.scene("fetching");
    let mut session = (0, 0);
    for (what, version, offset, last_fetched_epoch) in [
        ("zstd", 4, 0, -1),
        ("zstd", 9, 0, -1),
        ("within its last fetched epoch", 12, 2, 0),
        ("beyond that epoch", 12, 50, 0),
        ("beyond it again", 12, 51, 0),
        ("after an unknown epoch", 12, 2, 7),
        ("without an epoch again", 12, 2, -1),
    ] {
        let mut request = fetch_request(TOPIC, offset);
        request.topics[0].partitions[0].last_fetched_epoch = last_fetched_epoch;
        if version == 12 {
            (request.session_id, request.session_epoch) = session;
        }
        let next_epoch = request.session_epoch + 1;
        let answer: FetchResponse = talk.ask(version, request).await;
        session = (answer.session_id, next_epoch);
        let found = &answer.responses[0].partitions[0];
        talk.write(format!(
            "Fetch v{version}, {what}: error_code: {}, records {}, diverging {:?}",
            found.error_code,
            found.records.iter().any(|batches| !batches.is_empty()),
            found.diverging_epoch
        ));
    }
}

async fn list_offset(talk: &mut Talk, version: i16, timestamp: i64) -> i16 {
    let mut request = end_offset_request(TOPIC);
    request.topics[0].partitions[0].timestamp = timestamp;
    let answer: ListOffsetsResponse = talk.ask(version, request).await;
    answer.topics[0].partitions[0].error_code
}
