"""What log shippers and the clients of Confluent's REST Proxy send, and the warnings about what has no effect."""

import base64
import gzip
import json
import time
import unittest
from typing import Any

from api import JSON, LINES, Answer, Case, call, send

GZIP = {"Content-Encoding": "gzip"}
PRICE = {"type": "record", "name": "Price", "fields": [{"name": "cents", "type": ["null", "long"]}]}


class Batches(Case):
    def test_each_event_of_a_batch_is_a_record(self) -> None:
        self.create()
        batches = [
            ("application/json", '[{"n":1}, {"n":2}]'),
            ("application/json", '{"n":1}{"n":2}\n'),
            ("application/json-seq", '\x1e{"n":\n1}\n\x1e{"n":2}\n'),
            ("application/stream+json", '{"n":1}\r{"n":2}\r'),
        ]
        for kind, body in batches:
            self.assertNotIn("warnings", self.ok(self.post(body, {"Content-Type": kind}, "as=value")))
        self.assertEqual(self.values(), [{"n": 1}, {"n": 2}] * len(batches))
        self.refused(self.post("[1]\n[2]", JSON, "as=value"), 400, "x-ndjson")

    def test_a_list_can_be_one_record_and_lines_need_not_be_text(self) -> None:
        self.create()
        self.ok(self.post("[1, 2]\n", JSON, "as=whole"))
        self.ok(self.post(b"  a\rb\r\n\r\n\xe9", query="as=lines"))
        stored = [base64.b64decode(record["value_base64"]) for record in self.ok(self.get("values=base64"))["records"]]
        self.assertEqual(stored, [b"[1, 2]\n", b"  a\rb", b"\xe9"])

    def test_gzip_is_unpacked_within_the_limit(self) -> None:
        self.create()
        packed = gzip.compress(b'{"value": "a"}\n')
        self.refused(self.post(packed[:-4], LINES | GZIP), 400, "not valid gzip")
        self.refused(self.post(packed, LINES), 415, "Content-Encoding: gzip")
        self.refused(self.post(packed, LINES | {"Content-Encoding": "gzip, gzip"}), 415, "gzip, gzip")
        self.refused(self.post(gzip.compress(bytes(1 << 20)) * 200, GZIP), 413, "when it is unpacked")
        self.ok(self.post(packed * 2, LINES | GZIP))
        self.assertEqual(self.values(), ["a", "a"])
        self.ok(send("POST", "/thalweg.admin.v1.Admin/ListTopics", gzip.compress(b"{}"), JSON | GZIP))


class Heeding(Case):
    def warned(self, answer: Answer, words: str) -> None:
        self.assertEqual(answer.status, 200, answer.body)
        self.assertIn(words, answer.headers["Thalweg-Warning"] or "")

    def test_a_member_that_would_be_lost_is_refused(self) -> None:
        self.create()
        self.refused(self.post_records({"station": "north", "records": [{"value": 1}]}), 400, "`station`")
        self.refused(self.post_records({"value": "v", "records": [{"value": 1}]}), 400, "`value`")
        self.refused(self.post_records({"value_schema_id": 7, "records": [{"value": 1}]}), 400, "`value_schema_id`")
        self.refused(self.post('{"value": 1, "value": 2}', JSON), 400, "twice")
        self.refused(self.post('{"value": 1}', query="as=record"), 415, "as=record")
        self.assertEqual(self.values(), [])

    def test_what_has_no_effect_is_named(self) -> None:
        self.create(configs={"message.timestamp.type": "LogAppendTime"})
        for answer, words in [
            (self.post_records({"value": 1, "timestamp_ms": int(time.time())}), "in seconds"),
            (self.post_records({"value": 1, "timestamp_ms": int(time.time() * 1000)}), "LogAppendTime"),
            (self.post_records({"value": 1, "partition": 0}), "`partition` is ignored"),
            (self.post("a\nb"), "as=lines"),
            (self.post("[1, 2]", query="as=value"), "a JSON list"),
            (self.post("a", {"Content-Type": "multipart/form-data; boundary=b"}), "a form"),
            (self.post("a", {"Ce-Id": "1"}), "ce-id"),
            (self.post("a", {"Thalweg-Producer-Tokn": "1"}), "thalweg-producer-tokn"),
        ]:
            self.warned(answer, words)
            self.assertIn(words, answer.json["warnings"][0])
        topics = "/thalweg.admin.v1.Admin/ListTopics"
        self.warned(send("POST", f"{topics}?prefix=a", "{}", JSON), "parameter prefix")
        self.warned(send("POST", topics, "{}", JSON | {"Idempotency-Key": "1"}), "idempotency-key")
        self.warned(send("POST", topics, b"\xf8\x07\x01", {"Content-Type": "application/proto"}), "field 127")
        self.warned(self.get(headers={"Last-Event-ID": "0:1"}), "last-event-id")
        self.warned(self.get("where=value.absent==1"), "no result")
        self.warned(send("GET", self.path, "from=latest"), "body")
        plain = {"Connect-Protocol-Version": "1", "Connect-Timeout-Ms": "60000", "Thalweg-Client-Id": "a", "X-Request-Id": "1"}
        self.assertIsNone(send("POST", topics, "{}", JSON | plain).headers["Thalweg-Warning"])


class RestProxy(Case):
    def proxy(self, kind: str, body: Any, path: str = "") -> Answer:
        headers = {"Content-Type": f"application/vnd.kafka.{kind}.v2+json"}
        return send("POST", path or f"/topics/{self.topic}", json.dumps(body), headers)

    def stored(self, query: str = "values=text") -> list[tuple[Any, Any]]:
        return [(record["key"], record["value"]) for record in self.ok(self.get(query))["records"]]

    def test_json_and_binary_have_the_bytes_that_the_proxy_writes(self) -> None:
        self.create()
        answer = self.ok(self.proxy("json", {"records": [{"key": "ü k", "value": {"a b": [1, '"\\']}}, {"key": 1}]}))
        offsets = [{"partition": 0, "offset": offset, "error_code": None, "error": None} for offset in (0, 1)]
        self.assertEqual(answer, {"offsets": offsets, "key_schema_id": None, "value_schema_id": None})
        self.ok(self.proxy("binary", {"records": [{"key": "aw==", "value": "dg"}]}, self.path))
        self.assertEqual(self.stored(), [('"ü k"', r'{"a b":[1,"\"\\"]}'), ("1", None), ("k", "v")])

    def test_records_go_to_the_partitions_that_they_name_in_their_order(self) -> None:
        self.create(3, {"max.message.bytes": "1000"})
        home = self.ok(self.proxy("json", {"records": [{"key": "k", "value": 0}]}))["offsets"][0]["partition"]
        other = (home + 1) % 3
        records = [{"partition": home, "value": 1}, {"key": "k", "value": 2}, {"partition": other, "value": 3}]
        offsets = self.ok(self.proxy("json", {"records": records}))["offsets"]
        self.assertEqual([(it["partition"], it["offset"]) for it in offsets], [(home, 1), (home, 2), (other, 0)])
        self.ok(self.proxy("json", {"records": [{"value": 4}]}, f"/topics/{self.topic}/partitions/{other}"))
        self.assertEqual(self.values(f"partition={other}"), ["3", "4"])
        large = self.proxy("json", {"records": [{"partition": home, "value": "x" * 2000}, {"partition": other, "value": 5}]})
        self.assertEqual((large.status, large.json["outcome"]), (413, "not_applied"))
        self.assertEqual(self.values(f"partition={other}"), ["3", "4"])

    def test_a_schema_is_registered_or_named_by_its_id(self) -> None:
        self.create()
        body = {"key_schema": '"string"', "value_schema": json.dumps(PRICE), "records": [{"key": "k", "value": {"cents": {"long": 1}}}]}
        first = self.ok(self.proxy("avro", body))
        by_id = {"value_schema_id": first["value_schema_id"], "key_schema": None, "records": [{"value": {"cents": None}}]}
        self.ok(self.proxy("avro", by_id))
        self.refused(self.proxy("protobuf", by_id), 400, "is AVRO")
        self.refused(self.proxy("avro", by_id | {"records": [{"value": {"cents": 1}}, {"value": {"cent": 1}}]}), 400, "record 2")
        self.assertEqual(self.stored("decode=true"), [("k", {"cents": 1}), (None, {"cents": None})])
        for kind, schema in [("protobuf", 'syntax = "proto3"; message P { int32 n = 1; }'), ("jsonschema", '{"type": "object"}')]:
            self.ok(self.proxy(kind, {"value_schema": schema, "records": [{"value": {"n": 1}}]}, f"/topics/{kind}?create_topic=true"))
            self.assertEqual(self.ok(send("GET", f"/v1/topics/{kind}/records?decode=true"))["records"][0]["value"], {"n": 1})

    def test_what_is_not_honoured_is_refused_by_name(self) -> None:
        self.assertEqual(self.proxy("json", {"records": [{"value": 1}]}).json["error_code"], 40401)
        self.create()
        one = {"records": [{"value": "YQ=="}]}
        blob = {"text": json.dumps({"type": "fixed", "name": "Blob", "size": 1})}
        self.ok(call("Registry/RegisterSchema", {"subject": "blob", "schema": blob}))
        holder = {"text": '["null", "Blob"]', "references": [{"name": "Blob", "subject": "blob", "version": 1}]}
        holder_id = self.ok(call("Registry/RegisterSchema", {"subject": "holder", "schema": holder}))["version"]["id"]
        for kind, body, status, words in [
            ("json", one | {"acks": 0}, 400, "`acks`"),
            ("json", {"records": [{"value": 1, "headers": []}]}, 400, "`headers`"),
            ("json", {"records": [["k", "v", 0]]}, 400, "object"),
            ("json", {"records": []}, 400, "no record"),
            ("json", {"records": [{"value": 1}, {"value": 1, "partition": 1}]}, 404, "no partition 1"),
            ("json", one | {"value_schema_id": 1}, 400, "`value_schema_id`"),
            ("binary", {"records": [{"value": "not base64"}]}, 400, "base64"),
            ("avro", one, 400, "`value_schema`"),
            ("avro", one | {"value_schema": '"bytes"'}, 400, "bytes or fixed"),
            ("avro", one | {"value_schema_id": holder_id}, 400, "bytes or fixed"),
            ("avro", one | {"value_schema_id": 999}, 404, "999"),
            ("xml", one, 415, "jsonschema"),
        ]:
            self.refused(self.proxy(kind, body), status, words)
        self.refused(send("GET", f"/topics/{self.topic}"), 404, "only POST")
        self.assertEqual(self.values(), [])


if __name__ == "__main__":
    unittest.main()
