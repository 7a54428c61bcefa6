"""Writing, reading and following records, and calls as JSON, on a server without users. https://shop.example is a named origin."""

import base64
import json
import threading
import time
import unittest
from urllib.parse import quote

from api import EVENTS, JSON, LINES, Answer, Case, call, send


class Writing(Case):
    def test_a_value_is_stored_byte_for_byte(self) -> None:
        self.refused(self.post("a"), 404, "no topic")
        body = b"\xef\xbb\xbf\xff\r\n"
        written = self.ok(self.post(body, query="create_topic=true&key=k+1&header=a=b=c"))
        self.assertEqual((written["stored"], written["records"]), (1, [{"partition": 0, "offset": 0}]))
        [record] = self.ok(self.get())["records"]
        self.assertEqual(base64.b64decode(record["value_base64"]), body)
        self.assertEqual((record["key"], record["headers"]), ("k 1", [{"key": "a", "value": "b=c"}]))

    def test_json_stays_json_with_all_its_digits(self) -> None:
        self.create()
        self.ok(self.post('{"value": {"id": 9007199254740993123456}}', JSON))
        self.ok(self.post('[{"value": "404"}, {"key": "k", "value": null}]', JSON))
        self.refused(self.post('{"id": 1}', JSON), 400, "as=value")
        self.ok(self.post('{\n "id": 1\n}\n', JSON, "as=value"))
        self.ok(self.post('{"id": 2}\n[3]', LINES, "as=value"))
        self.assertEqual(self.values(), [{"id": 9007199254740993123456}, "404", None, {"id": 1}, {"id": 2}, [3]])
        self.assertEqual(self.values("from=3&limit=1&values=text"), ['{\n "id": 1\n}'])

    def test_what_is_read_can_be_written_again(self) -> None:
        self.create()
        self.ok(self.post_records([{"key_base64": "/w==", "value": [1], "timestamp_ms": int(time.time() * 1000) - 5}]))
        page, lines = self.get().body, self.get(headers={"Accept": "application/x-ndjson"})
        self.assertEqual(lines.headers["Thalweg-Next"], self.ok(self.get())["next"])
        self.ok(self.post(page, JSON))
        self.ok(self.post(lines.body, LINES))
        records = [record | {"offset": 0} for record in self.ok(self.get())["records"]]
        self.assertEqual(records, records[:1] * 3)

    def test_files_as_people_save_them_give_the_same_records(self) -> None:
        self.create()
        text = '{"value": "é"}\r\n\r\n  {"value": "b"}  \r\n'
        saved = [("utf-8", ""), ("utf-8-sig", ""), ("utf-16", ""), ("utf-16", "; charset=utf-8"), ("utf-8", " ; charset=us-ascii")]
        saved += [("utf-16-be", "; charset=utf-16be"), ("latin1", '; Charset="ISO-8859-1"'), ("cp1252", ";charset=windows-1252")]
        for encoding, charset in saved:
            self.ok(self.post(text.encode(encoding), {"Content-Type": "Application/JSONL" + charset}))
        self.refused(self.post(text.encode("latin1"), LINES), 400, "line 1: not UTF-8")
        self.refused(self.post(text.encode("utf-32"), LINES), 400, "UTF-32")
        self.refused(self.post(text.encode("utf-32"), query="as=lines"), 400, "UTF-32")
        self.refused(self.post('{"value": "a"}'.encode("utf-16-be"), LINES), 400, "line 1: a zero byte")
        self.refused(self.post(text, {"Content-Type": "application/jsonl; charset=utf-7"}), 415, "utf-7")
        self.assertEqual(self.values(), ["é", "b"] * len(saved))

    def test_bad_input_stores_nothing_and_says_why(self) -> None:
        self.create()
        lines = ['{"value": "a"}'] * 1000
        lines[899] = '{"value": "a'
        self.refused(self.post("\n".join(lines), LINES), 400, "line 900")
        self.refused(self.post("\n".join(lines[:2]), JSON), 400, "x-ndjson")
        self.refused(self.post("\n", LINES), 400, "no record")
        self.refused(self.post("1\n" * 100_001, LINES, "as=value"), 413, "100000")
        self.refused(self.post("1\n" * 100_000, LINES, "as=value&key=" + "k" * 1000), 413, "too large")
        self.refused(self.post("[" * 100_000, JSON), 400, "cannot read")
        self.refused(self.post("x" * 2_000_000), 413, "limit")
        self.refused(self.post("", {"Content-Length": str(17 << 20)}), 413, "more than")
        self.refused(self.post("a", {"Content-Encoding": "br"}), 415, "compressed")
        self.refused(self.post("a", {"Idempotency-Key": '""'}), 400, "not empty")
        self.refused(self.post("a", {"Idempotency-Key": "k" * 257}), 400, "256")
        self.refused(self.post("a", query="partiton=0"), 400, "unknown parameter partiton")
        self.refused(self.post("a", query="key=%ff"), 400, "not UTF-8")
        self.refused(self.post("a", query="partition=0&expected_offset=5"), 409, "5")
        self.refused(send("DELETE", self.path), 405, "GET, POST")
        self.assertEqual(self.values(), [])

    def test_a_post_with_an_idempotency_key_is_stored_once(self) -> None:
        self.create()
        first = self.ok(self.post("a", {"Idempotency-Key": "1"}))
        for key in ["1", '"1"']:
            self.assertEqual(self.ok(self.post("a", {"Idempotency-Key": key})), first | {"duplicates": 1})
        self.refused(self.post("b", {"Idempotency-Key": "1"}), 400, "other records")
        for name in ["X-Idempotency-Key", "Nats-Msg-Id"]:
            self.assertEqual(self.ok(self.post("a", {name: "1"})), first | {"duplicates": 1})
        self.assertEqual(len(self.values()), 1)

    def test_a_large_body_is_split_in_order(self) -> None:
        self.create()
        written = self.ok(self.post_records([{"value": f"{n:01000}"} for n in range(3000)]))
        self.assertEqual([record["offset"] for record in written["records"]], list(range(3000)))
        self.assertEqual(self.values("from=2999"), [f"{2999:01000}"])

    def test_a_body_with_a_record_that_is_too_large_stores_nothing(self) -> None:
        self.create(2, {"max.message.bytes": "1000"})
        self.refused(self.post_records([{"key": str(n), "value": "x" * (2000 if n == 0 else 1)} for n in range(10)]), 413, "1000")
        self.assertEqual(self.values(), [])

    def test_a_body_that_is_stored_in_part_says_which_part(self) -> None:
        self.create(2)
        used = {"Idempotency-Key": "1"}
        self.ok(self.post_records([{"key": "0", "value": "x"}], "", used))
        answer = self.post_records([{"key": str(n), "value": "y"} for n in range(10)], "", used)
        self.assertEqual((answer.status, answer.json["outcome"], answer.json["retriable"]), (409, "partly_applied", False))
        self.assertEqual(answer.json["records"][0]["error"], "DUPLICATE_RESOURCE")
        stored = {str(n) for n, record in enumerate(answer.json["records"]) if record["offset"] is not None}
        self.assertEqual({record["key"] for record in self.ok(self.get())["records"]}, stored | {"0"})
        self.assertEqual(answer.json["stored"], len(stored))

    def test_a_call_as_json_takes_an_idempotency_key(self) -> None:
        self.create()
        request = {"topic": self.topic, "records": {"records": [{"value": "dGVh"}]}}
        answers = [self.ok(call("Producer/Produce", request, {"Idempotency-Key": "17"})) for _ in range(2)]
        self.assertEqual([answer["partitions"][0]["duplicate"] for answer in answers], [False, True])

    def test_a_numbered_post_is_stored_once(self) -> None:
        self.create(3)
        token = self.ok(call("Producer/InitProducer", {"topics": [self.topic]}))["producerToken"]
        for number in (1, 2):
            headers = {"Thalweg-Producer-Token": token, "Thalweg-Request-Number": str(number)}
            first, again = (self.ok(self.post_records([{"key": k, "value": k} for k in "abcde"], headers=headers)) for _ in range(2))
            self.assertIn(f"request {number} was stored before", again.pop("warnings")[0])
            self.assertEqual(again.pop("duplicates"), 5)
            self.assertEqual(first, again)
            token = first["producer_token"]
        self.assertEqual(sorted(self.values()), sorted("abcde" * 2))


class Reading(Case):
    def test_positions_are_those_of_the_command_line(self) -> None:
        self.create(configs={"retention.ms": "-1"})
        now = int(time.time() * 1000)
        self.ok(self.post_records([{"value": "old", "timestamp_ms": 1_600_000_000_000}, {"value": "b", "timestamp_ms": now}, {"value": "c"}]))
        for position, values in [
            ("earliest", ["old", "b", "c"]),
            ("Latest", []),
            ("2", ["c"]),
            ("-2", ["b", "c"]),
            ("1h", ["b", "c"]),
            ("2021-01-31T12:00:00+01:00", ["b", "c"]),
            (f"@{now + 3_600_000}", []),
        ]:
            self.assertEqual(self.values(f"from={position}"), values, position)
        self.refused(self.get("from=yesterday"), 400, "not a position")
        self.refused(self.get("from=9"), 400, "partition 0")
        self.refused(self.get("partition=1"), 404, "no partition 1")
        self.refused(self.get("limit=0"), 400, "limit")

    def test_pages_give_every_record_once_also_of_added_partitions(self) -> None:
        self.create(3)
        self.ok(self.post_records([{"key": str(n), "value": [n]} for n in range(40)]))
        page = self.ok(self.get("limit=7"))
        self.ok(call("Admin/CreatePartitions", {"topics": [{"topic": self.topic, "partitionCount": 5}]}))
        self.ok(self.post_records([{"key": str(n), "value": [n]} for n in range(40, 80)]))
        seen = page["records"]
        while not page["at_end"]:
            page = self.ok(self.get(f"limit=7&from={page['next']}"))
            seen += page["records"]
        self.assertEqual(sorted(record["value"][0] for record in seen), list(range(80)))

    def test_a_page_is_in_the_order_of_its_timestamps(self) -> None:
        self.create(3)
        now = int(time.time() * 1000)
        for partition in range(3):
            self.ok(self.post_records([{"value": [n], "timestamp_ms": now - 99 + n} for n in range(partition, 30, 3)], f"partition={partition}"))
        first = self.ok(self.get("limit=7"))
        seen = [record["value"] for record in first["records"]] + self.values(f"from={first['next']}")
        self.assertEqual(seen, [[n] for n in range(30)])

    def test_a_page_waits_for_its_first_record(self) -> None:
        self.create()
        threading.Timer(0.3, self.post, ["late"]).start()
        self.assertEqual(self.values("from=0&wait=50s"), ["late"])

    def test_a_record_is_never_served_as_a_page(self) -> None:
        self.create()
        self.ok(self.post("<script>alert(1)</script>", {"Content-Type": "text/html"}))
        headers = self.get(headers={"Accept": "text/html"}).headers
        self.assertEqual((headers["Content-Type"], headers["X-Content-Type-Options"]), ("application/json", "nosniff"))
        self.assertIn("sandbox", headers["Content-Security-Policy"])


class Following(Case):
    def test_a_stream_resumes_after_any_event(self) -> None:
        self.create(3)
        self.ok(self.post_records([{"key": str(n), "value": f"{n}\n\nid: 0:0"} for n in range(12)]))
        seen, headers = [], dict[str, str]()
        for _ in range(4):
            stream = self.stream(headers=headers)
            seen += stream.values(3)
            headers = {"Last-Event-ID": stream.last_id}
        self.assertEqual(sorted(seen), sorted(f"{n}\n\nid: 0:0" for n in range(12)))

    def test_a_stream_takes_up_added_partitions_and_ends_with_its_topic(self) -> None:
        self.create()
        self.ok(self.post("before"))
        stream = self.stream("from=latest")
        self.ok(call("Admin/CreatePartitions", {"topics": [{"topic": self.topic, "partitionCount": 2}]}))
        self.ok(self.post("new", query="partition=1"))
        self.assertEqual((stream.values(1), self.values(f"from={stream.last_id}")), (["new"], []))
        self.ok(call("Admin/DeleteTopics", {"names": [self.topic]}))
        self.assertEqual([kind for kind, _ in stream.events()], ["failure"])
        self.refused(self.get(headers=EVENTS | {"Last-Event-ID": stream.last_id}), 404, "no topic")

    def test_a_position_that_is_gone_is_an_error_and_no_gap(self) -> None:
        self.create()
        self.ok(self.post_records([{"value": "a"}, {"value": "b"}]))
        self.ok(call("Admin/DeleteRecords", {"topic": self.topic, "all": True}))
        self.refused(self.get(headers=EVENTS | {"Last-Event-ID": "0:1"}), 400, "partition 0")
        self.refused(self.get(headers=EVENTS | {"Last-Event-ID": "17"}), 400, "Last-Event-ID")


class Calls(Case):
    def test_every_described_call_is_served(self) -> None:
        paths = [path for path in self.ok(send("GET", "/v1/openapi.json"))["paths"] if path.startswith("/thalweg.")]
        self.assertGreater(len(paths), 60)
        for path in paths:
            self.refused(send("POST", path, '{"noSuchField": 1}', JSON), 400, "noSuchField")

    def test_errors_have_the_shape_of_the_connect_protocol(self) -> None:
        answer = call("Producer/Produce", {"topic": "absent", "records": {"records": [{}]}})
        self.assertEqual((answer.status, answer.json["code"]), (404, "not_found"))
        self.assertEqual(answer.headers["Thalweg-Error"], "UNKNOWN_TOPIC_OR_PARTITION")
        self.assertEqual(answer.headers["Thalweg-Retriable"], str(answer.json["retriable"]).lower())
        [detail] = answer.json["details"]
        self.assertIn(b"UNKNOWN_TOPIC_OR_PARTITION", base64.b64decode(detail["value"] + "=="))
        self.refused(call("Consumer/Subscribe", {}), 501, "stream")
        self.refused(send("POST", "/thalweg.internal.broker.v1.Broker/Fetch", "{}", JSON), 404, "no method")
        self.refused(send("POST", "/thalweg.admin.v1.Admin/ListTopics", "{}"), 415, "application/json")
        self.refused(call("Admin/ListTopics", {}, {"Connect-Timeout-Ms": "0"}), 504, "deadline")

    def test_protobuf_passes_as_it_is(self) -> None:
        self.create()
        answer = send("POST", "/thalweg.admin.v1.Admin/ListTopics", b"", {"Content-Type": "application/proto"})
        self.assertEqual((answer.status, answer.headers["Content-Type"]), (200, "application/proto"))
        self.assertIn(self.topic.encode(), answer.body)

    def test_only_named_sites_get_in(self) -> None:
        self.create()
        for headers in ({"Origin": "https://other.example"}, {"Origin": "null"}, {"Sec-Fetch-Site": "same-site"}):
            answer = self.post("a", headers)
            self.refused(answer, 403, "gateway.http.origins")
            self.assertNotIn("Access-Control-Allow-Origin", answer.headers)
        self.refused(self.post("a", {"Host": "rebound.example"}), 403, "host name")
        named = {"Origin": "https://shop.example", "Sec-Fetch-Site": "cross-site"}
        self.assertEqual(self.post("b", named).headers["Access-Control-Allow-Origin"], "https://shop.example")
        self.assertEqual(self.values(), ["b"])

    def test_a_quota_holds_for_the_client_id_that_it_names(self) -> None:
        self.create()
        self.ok(call("Security/AlterQuotas", {"entity": {"clientId": {"name": "greedy"}}, "set": {"producer_byte_rate": 1000}}))
        greedy = {"Thalweg-Client-Id": "greedy"}
        self.ok(self.post("x" * 100_000, greedy))
        self.refused(self.post("a", greedy), 429, "producer_byte_rate")
        self.ok(self.post("a", {"Thalweg-Client-Id": "modest"}))


class Meaning(Case):
    def test_where_returns_only_matches_and_moves_past_the_others(self) -> None:
        self.create(3)
        self.ok(self.post_records([{"key": str(n), "value": {"n": n}} for n in range(30)]))
        where = "where=" + quote("value.n % 10 == 7")
        first = self.ok(self.get(f"{where}&limit=2"))
        rest = self.ok(self.get(f"{where}&from={first['next']}"))
        self.assertEqual((len(first["records"]), sorted(it["value"]["n"] for it in first["records"] + rest["records"])), (2, [7, 17, 27]))
        self.assertEqual((rest["at_end"], rest["next"]), (True, self.ok(self.get())["next"]))
        stream = self.stream(f"{where}&from={rest['next']}")
        self.ok(self.post_records([{"value": {"n": n}} for n in range(30, 50)]))
        self.assertEqual(stream.values(2), [{"n": 37}, {"n": 47}])
        comments = (line for line in self.stream("where=value.absent==1").response if line.startswith(b":"))
        self.assertIn(b"no result", next(comments))
        for headers in ({}, EVENTS):
            self.refused(self.get("where=value.n%3E", headers), 400, "expression")

    def test_a_long_is_not_taken_for_the_data_of_a_schema(self) -> None:
        self.create()

        def register(subject: str) -> int:
            schema = {"text": '{"type": "record", "name": "K", "fields": [{"name": "id", "type": "int"}]}'}
            return int(self.ok(call("Registry/RegisterSchema", {"subject": subject, "schema": schema}))["version"]["id"])

        fitting = register("customers-key") << 24 | 0x808001
        keys = [base64.b64encode(number.to_bytes(8, "big")).decode() for number in (100_000, fitting)]
        self.ok(self.post_records([{"key_base64": key, "value": "x"} for key in keys]))
        self.assertEqual([record["key_base64"] for record in self.ok(self.get("decode=true"))["records"]], keys)
        self.assertNotIn(b"key_problem", self.get("decode=true").body)
        self.assertEqual(self.values(f"where=key+in+[100000,{fitting}]"), ["x", "x"])
        by_key = {"key": base64.b64encode(b"100000").decode(), "orDecodedKey": True}
        self.assertEqual(len(self.ok(call("Consumer/Search", {"topic": self.topic, "filter": by_key}))["records"]), 1)
        register(f"{self.topic}-key")
        self.assertEqual(self.ok(self.get("decode=true&from=1"))["records"][0]["key"], {"id": 8192})

    def test_encode_stores_the_data_of_a_schema_or_nothing(self) -> None:
        self.create()
        self.refused(self.post('{"n": 1}', query="encode"), 404, f"{self.topic}-value")
        schema = {"text": '{"type": "record", "name": "N", "fields": [{"name": "n", "type": "int"}]}'}
        self.ok(call("Registry/RegisterSchema", {"subject": f"{self.topic}-value", "schema": schema}))
        self.refused(self.post_records([{"value": {"n": 1}}, {"value": None}, {"value": {"n": "x"}}], "encode=true"), 400, "record 3")
        self.refused(self.post("a", query="message=M"), 400, "encode")
        self.ok(self.post_records([{"value": {"n": 1}}, {"value": None}], "encode=true"))
        self.ok(self.post('{"n": 2}\n' * 30_000, LINES, f"as=value&encode={self.topic}-value:1"))
        self.assertEqual(self.values("decode=true&limit=3"), [{"n": 1}, None, {"n": 2}])
        self.assertEqual(self.values("from=-1&where=value.n==2&decode=true"), [{"n": 2}])
        self.assertRegex(self.values("from=-1")[0], "^\0\0\0\0.\4$")

    def test_an_encoded_post_is_stored_once_although_its_schemas_change(self) -> None:
        self.create(6)

        def add_field(part: str, count: int) -> None:
            fields = [{"name": "n", "type": "int"}] + [{"name": f"f{n}", "type": "int", "default": 0} for n in range(count)]
            schema = {"text": json.dumps({"type": "record", "name": part, "fields": fields})}
            self.ok(call("Registry/RegisterSchema", {"subject": f"{self.topic}-{part}", "schema": schema}))

        def post(name: int, change: int = 0) -> Answer:
            records = [{"key": {"n": n}, "value": {"n": name + change}} for n in range(12)]
            return self.post_records(records, "encode=true&encode_key=true", {"Idempotency-Key": str(name)})

        add_field("key", 0)
        firsts: list[dict[str, object]] = []
        for part, count in [("value", 0), ("value", 1), ("key", 1), ("value", 2), ("key", 2)]:
            add_field(part, count)
            for name, first in enumerate(firsts):
                self.assertEqual(self.ok(post(name)), first | {"duplicates": 12})
            firsts.append(self.ok(post(len(firsts))))
        self.refused(post(4, change=1), 400, "other records")
        self.assertEqual(len(self.values()), 5 * 12)


if __name__ == "__main__":
    unittest.main()
