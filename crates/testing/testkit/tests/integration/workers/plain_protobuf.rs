//! Protobuf without a schema id, whose schema the topic's config names.

use serde_json::{Value, json};
use thalweg_testkit::cluster::{get, post};
use thalweg_testkit::{Operator as _, Server};

use super::run;

const SHOP: &str = r#"syntax = "proto3";
message Customer { string name = 1; }
message Order { int32 id = 1; int32 total = 2; }"#;

fn start(test: &str) -> Option<Server> {
    let server = Server::start(test)?;
    run(&server, "schema add shop - --type protobuf", SHOP).expect_success();
    Some(server)
}

#[test]
fn records_are_decoded_filtered_and_encoded_without_a_prefix() {
    let Some(server) = start("workers::plain_protobuf") else { return };
    let configs = "--config thalweg.protobuf.key=shop --config thalweg.protobuf.value=shop#Order";
    server.ok(&format!("topic create orders --partitions 1 {configs}"));
    // The first record is as a program with generated code writes it.
    let raw = json!({ "key": "\n\x03ann", "value": "\x08\x01\x10\x05" });
    run(&server, "produce orders --input json", raw.to_string()).expect_success();
    let line = r#"{"name":"bob"}={"id":2,"total":120}"#;
    run(&server, "produce orders --encode --encode-key -K =", line).expect_success();
    let third = json!({ "key": { "name": "cyd" }, "value": { "id": 3, "total": 7 } });
    let path = "/v1/topics/orders/records";
    let query = "encode=true&encode_key=true";
    let posted = post(server.http(), &format!("{path}?{query}"), &third.to_string()).unwrap();
    assert_eq!(posted.0, 200, "{posted:?}");

    assert_eq!(
        server.ok("consume orders -K ="),
        "\n\x03ann=\x08\x01\x10\x05\n\n\x03bob=\x08\x02\x10\x78\n\n\x03cyd=\x08\x03\x10\x07\n"
    );
    let decoded = server.ok("consume orders --decode -K =");
    assert_eq!(decoded.lines().next(), Some(r#"{"name":"ann"}={"id":1,"total":5}"#));
    for filter in ["value.total>100", "key.name=='bob'", "value.id==2 --follow --count 1"] {
        let found = server.ok(&format!("consume orders --decode -K = --where {filter}"));
        assert_eq!(found.trim_end(), line, "{filter}");
    }
    let page = get(server.http(), &format!("{path}?decode=true&where=value.id%3D%3D3")).unwrap();
    let page: Value = serde_json::from_str(&page).unwrap();
    let found = &page["records"][0];
    assert_eq!((&found["key"], &found["value"]), (&third["key"], &third["value"]), "{page}");
}

#[test]
fn a_config_that_names_no_protobuf_message_is_explained() {
    let Some(server) = start("workers::wrong_protobuf") else { return };
    run(&server, "schema add numbers - --type avro", r#""int""#).expect_success();
    for (topic, config, why) in [
        ("missing", "absent", "absent"),
        ("avro", "numbers", "the schema is not Protobuf"),
        ("misspelt", "shop#Odrer", "the schema has no message Odrer"),
    ] {
        server.ok(&format!("topic create {topic} --config thalweg.protobuf.value={config}"));
        run(&server, &format!("produce {topic}"), "\x08\x01").expect_success();
        let shown = run(&server, &format!("consume {topic} --decode"), "");
        let refusal = run(&server, &format!("produce {topic} --encode"), "{}").expect_failure();
        assert!(shown.stderr.contains(why) && refusal.contains(why), "{shown:?} {refusal}");
        assert_eq!(shown.expect_success(), "\x08\x01\n");
    }
}
