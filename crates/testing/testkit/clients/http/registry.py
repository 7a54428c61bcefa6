"""The schema registry's REST API, with good and bad input."""

import base64
import json
import socket
import time
import unittest

from api import send
from subjects import MEDIA_TYPE, Subjects, ask, register


class Routes(Subjects):
    def test_a_schema_is_found_by_id_guid_version_and_text(self) -> None:
        first, second = self.add("a"), self.add("a", "b?")
        self.assertEqual((first["version"], second["version"], second["id"]), (1, 2, first["id"] + 1))
        self.assertEqual(self.add("a"), first)
        self.assertEqual(self.ok(register("an/other subject", self.schema("a")))["id"], first["id"])
        by_id = f"/schemas/ids/{first['id']}"
        self.assertEqual(json.loads(self.read(by_id)["schema"]), json.loads(self.schema("a")))
        self.assertEqual(self.read(f"/schemas/guids/{first['guid'].upper()}"), self.read(by_id))
        self.assertEqual(self.read(f"{by_id}?fetchMaxId=True&subject=any")["maxId"], second["id"])
        self.assertEqual(self.read(f"{by_id}/schema"), self.read(f"{self.versions}/1/schema"))
        self.assertEqual(self.read(f"{by_id}/subjects"), ["an/other subject", self.subject])
        self.assertEqual(self.read(f"{by_id}/versions?offset=1"), [{"subject": self.subject, "version": 1}])
        self.assertEqual([self.read(f"{self.versions}/{it}") for it in ("1", "latest", "-1")], [first, second, second])
        self.assertEqual(self.read(self.versions), [1, 2])
        self.assertEqual(self.read(f"/subjects?subjectPrefix={self.topic}"), [self.subject])
        self.assertEqual(self.read(f"/schemas?subjectPrefix={self.topic}&latestOnly=true"), [second])
        self.assertEqual(self.read(f"/schemas?subjectPrefix={self.topic}&limit=1"), [first])
        self.assertEqual(self.ok(ask("POST", f"/subjects/{self.subject}", {"schema": self.schema("a")})), first)
        self.assertEqual((self.read("/contexts"), self.read("/associations/resources/-/a?resourceType=topic")), (["."], []))

    def test_a_client_may_drop_the_path_of_its_url(self) -> None:
        added = self.ok(send("POST", self.versions, json.dumps({"schema": self.schema("a")}), MEDIA_TYPE))
        for path in ("/subjects", "/subjects/", "/config", "/mode", "/schemas/types", f"/schemas/ids/{added['id']}"):
            self.assertEqual(self.ok(send("GET", path)), self.read(path))
        self.fails(send("GET", "/subjects/absent/versions"), 40401)

    def test_an_id_names_one_of_its_versions_and_the_default_context_may_be_spelt_out(self) -> None:
        added = self.add("a")
        other = self.ok(register(f":.:{self.topic}-key", self.schema("a")))
        self.assertEqual(other["subject"], f"{self.topic}-key")
        for version in (added, other):
            self.assertEqual(self.read(f"/schemas/ids/{added['id']}?subject=:.:{version['subject']}"), version)
        self.assertEqual(self.read(f"/contexts/.{self.versions}/1"), added)
        self.assertEqual(self.read("/config/:.:"), self.read("/config"))
        self.assertEqual(self.read(f"/schemas/guids/{added['guid']}/ids"), [{"context": ".", "id": added["id"]}])
        self.assertEqual(len(self.read("/v1/metadata/id")["scope"]["clusters"]["kafka-cluster"]), 22)

    def test_a_registration_may_name_the_next_version(self) -> None:
        self.fails(register(self.subject, self.schema("a"), version=2), 42201, "last version is 0")
        self.ok(register(self.subject, self.schema("a"), version=1))
        self.ok(register(self.subject, self.schema("a", "b?"), version=2))
        self.ok(ask("DELETE", f"{self.versions}/1"))
        self.assertEqual(self.read(f"{self.versions}?deletedAsNegative=true"), [-1, 2])

    def test_a_subject_can_normalize_for_all_its_clients(self) -> None:
        config = f"/config/{self.subject}"
        one, other = (f'syntax = "proto3"; message M {{ {it} }}' for it in ("int32 a = 1; int32 b = 2;", "int32 b = 2; int32 a = 1;"))
        added, question = self.ok(register(self.subject, one, schemaType="PROTOBUF")), {"schema": other, "schemaType": "PROTOBUF"}
        self.fails(ask("POST", f"/subjects/{self.subject}", question), 40403)
        self.assertEqual(self.ok(ask("PUT", config, {"normalize": True})), {"normalize": True})
        self.assertEqual([self.ok(ask("POST", path, question)) for path in (f"/subjects/{self.subject}", self.versions)], [added] * 2)
        self.ok(ask("PUT", config, {"compatibility": "FULL"}))
        self.assertEqual(self.read(config), {"compatibilityLevel": "FULL", "normalize": True})
        self.ok(ask("PUT", config, {"compatibility": None}))
        self.assertEqual(self.ok(ask("DELETE", config)), {"normalize": True})

    def test_what_is_missing_has_its_code(self) -> None:
        self.fails(ask("GET", self.versions), 40401)
        self.add("a")
        self.fails(ask("GET", f"{self.versions}/2"), 40402)
        for path in ("/schemas/ids/999999", "/schemas/ids/x", "/schemas/guids/x"):
            self.fails(ask("GET", path), 40403)
        self.fails(ask("POST", f"/subjects/{self.subject}", {"schema": self.schema("z")}), 40403)
        for version in ("0", "x", "-2", "9999999999"):
            self.fails(ask("GET", f"{self.versions}/{version}"), 42202)
        self.fails(ask("GET", f"/config/{self.subject}"), 40408)
        self.fails(ask("GET", f"/mode/{self.subject}"), 40409)
        self.fails(ask("GET", "/exporters"), 404)

    def test_a_refusal_names_the_field_the_rule_and_a_cure(self) -> None:
        self.add("a")
        refusal = register(self.subject, self.schema("a", "total"))
        for words in ("version 1", "total", "READER_FIELD_MISSING_DEFAULT_VALUE", "default"):
            self.fails(refusal, 409, words)
        checked = self.ok(ask("POST", f"/compatibility{self.versions}/latest?verbose=true", {"schema": self.schema("a", "total")}))
        self.assertEqual((checked["is_compatible"], len(checked["messages"])), (False, 1))
        self.fails(register(self.subject, "{}", schemaType="JSON"), 409, "SCHEMA_TYPE_CHANGED")
        self.assertEqual(self.add("a", "total?")["version"], 2)

    def test_each_level_checks_its_versions_in_its_directions(self) -> None:
        self.ok(ask("PUT", f"/config/{self.subject}", {"compatibility": "none"}))
        self.add("a")
        self.add("b")
        candidates = [self.schema("b", "x?"), self.schema("b", "x"), self.schema(), self.schema("a", "b"), self.schema("a?", "b?")]
        verdicts = {
            "NONE": "yyyyy",
            "BACKWARD": "ynyny",
            "BACKWARD_TRANSITIVE": "nnyny",
            "FORWARD": "yynyy",
            "FORWARD_TRANSITIVE": "nnnyy",
            "FULL": "ynnny",
            "FULL_TRANSITIVE": "nnnny",
        }
        for level, expected in verdicts.items():
            self.assertEqual(self.ok(ask("PUT", f"/config/{self.subject}", {"compatibility": level})), {"compatibility": level})
            found = [self.ok(ask("POST", f"/compatibility{self.versions}", {"schema": it}))["is_compatible"] for it in candidates]
            self.assertEqual("".join("ny"[it] for it in found), expected, level)
        self.assertEqual(self.ok(ask("DELETE", f"/config/{self.subject}")), {"compatibilityLevel": "FULL_TRANSITIVE"})
        self.assertEqual(self.read(f"/config/{self.subject}?defaultToGlobal=true"), {"compatibilityLevel": "BACKWARD"})
        self.fails(ask("PUT", "/config", {"compatibility": "SIDEWAYS"}), 42203)

    def test_deletes_are_soft_first_and_spare_what_is_referenced(self) -> None:
        part = self.add("a")
        whole = json.dumps({"type": "record", "name": "Whole", "fields": [{"name": "part", "type": self.topic}]})
        references = [{"name": self.topic, "subject": self.subject, "version": 1}]
        self.fails(register("whole", whole), 42201, self.topic)
        added = self.ok(register("whole", whole, references=[references[0] | {"version": -1}]))
        self.assertEqual((added["references"], self.read(f"{self.versions}/1/referencedby")), (references, [added["id"]]))
        self.fails(ask("DELETE", "/subjects/whole?permanent=true"), 40405)
        self.assertEqual(self.ok(ask("DELETE", "/subjects/whole")), [1])
        self.fails(ask("DELETE", f"{self.versions}/1"), 42206)
        self.assertEqual(self.read(f"/schemas/ids/{added['id']}")["schema"], added["schema"])
        self.assertEqual([("whole" in self.read(f"/subjects?deleted={it}")) for it in ("False", "True")], [False, True])
        self.assertEqual(self.ok(ask("DELETE", "/subjects/whole/versions/1?permanent=true")), 1)
        self.fails(ask("GET", f"/schemas/ids/{added['id']}"), 40403)
        self.assertEqual(self.ok(ask("DELETE", f"{self.versions}/latest")), 1)
        self.assertEqual((self.add("a")["version"], self.add("a")["id"]), (2, part["id"]))
        self.assertGreater(self.add("a", "b?")["id"], added["id"])

    def test_modes(self) -> None:
        mode = f"/mode/{self.subject}"
        self.fails(register(self.subject, self.schema("a"), id=7000), 42205, "IMPORT")
        self.ok(ask("PUT", mode, {"mode": "IMPORT"}))
        bad_default = self.schema("a?").replace(": 0", ': "zero"')
        imported = self.ok(register(self.subject, bad_default, id=7000, version=5))
        self.assertEqual((imported["id"], imported["version"]), (7000, 5))
        self.fails(register(self.subject, self.schema("b"), id=7000), 42205, "another schema")
        self.ok(ask("PUT", mode, {"mode": "READONLY"}))
        self.fails(register(self.subject, self.schema()), 42205, "READONLY")
        self.assertEqual(self.ok(register(self.subject, bad_default)), imported, "its producers go on")
        self.assertEqual(self.ok(ask("DELETE", mode)), {"mode": "READONLY"})
        self.ok(register("elsewhere", bad_default))
        self.assertEqual(self.add()["id"], 7001)
        self.fails(ask("PUT", mode, {"mode": "IMPORT"}), 42205, "force")
        self.fails(ask("PUT", mode, {"mode": "OFF"}), 42204)

    def test_protobuf_has_one_id_as_text_and_as_a_descriptor(self) -> None:
        text = 'syntax = "proto3"; package shop; message Order { int32 id = 1; map<string, string> tags = 2; }'
        added = self.ok(register(self.subject, text, schemaType="PROTOBUF"))
        descriptor = self.read(f"/schemas/ids/{added['id']}?format=serialized")["schema"]
        self.assertIn(b"TagsEntry", base64.b64decode(descriptor, validate=True))
        self.assertEqual(self.ok(register(self.subject, descriptor, schemaType="PROTOBUF")), added)


class BadInput(Subjects):
    def test_schemas_as_people_save_them_have_the_id_of_clean_ones(self) -> None:
        spellings = {
            "AVRO": ('{"type":"enum","name":"a.Saved","symbols":["A"]}', '{"symbols": ["A"],\n"name": "Saved", "namespace": "a", "type": "enum"}'),
            "JSON": ('{"type":"object","title":"Saved"}', '{"title": "Saved",\n "type": "object"}'),
            "PROTOBUF": ('syntax="proto3";message Saved{int32 a=1;}', "syntax = 'proto3';\nmessage Saved {\n  int32 a = 1;\n}"),
        }
        for kind, (clean, other) in spellings.items():
            saved = "\ufeff// A comment\n/* another */ " + other + "\n\n"
            first = self.ok(register(kind, clean, schemaType=kind))
            self.assertEqual(self.ok(register(kind, saved.replace("\n", "\r\n"), schemaType=kind.lower())), first)
            body = json.dumps({"schema": clean, "schemaType": kind}).encode("utf-16")
            self.assertEqual(self.ok(send("POST", f"/registry/subjects/{kind}", body, MEDIA_TYPE)), first)

    def test_deep_huge_and_foreign_schemas_are_refused_at_once_and_nothing_is_fetched(self) -> None:
        with socket.create_server(("127.0.0.1", 0)) as listener:
            url = f"http://127.0.0.1:{listener.getsockname()[1]}/schema"
            cases = [
                ("AVRO", '{"type":"array","items":' * 20_000 + '"int"' + "}" * 20_000, "deep"),
                ("AVRO", json.dumps({"type": "string", "doc": "x" * 1_000_000}), "limit"),
                ("JSON", '{"not":' * 20_000 + "{}" + "}" * 20_000, "deep"),
                ("JSON", json.dumps({"$ref": url}), url),
                ("JSON", json.dumps({"$ref": "file:///etc/passwd"}), "/etc/passwd"),
                ("PROTOBUF", "message A {" * 20_000 + "}" * 20_000, ""),
                ("PROTOBUF", f'import "{url}";', "nothing is fetched"),
                ("PROTOBUF", 'import "etc/passwd";', "no reference"),
                ("XML", "<a/>", "XML"),
                ("AVRO", "", ""),
            ]
            for kind, text, words in cases:
                began = time.monotonic()
                self.fails(register(self.subject, text, schemaType=kind), 42201, words)
                self.assertLess(time.monotonic() - began, 10)
            listener.setblocking(False)
            self.assertRaises(BlockingIOError, listener.accept)
        self.fails(ask("GET", self.versions), 40401)

    def test_what_would_be_dropped_is_refused_by_name(self) -> None:
        self.fails(register(self.subject, '"int"', ruleSet={"domainRules": [{"type": "ENCRYPT"}]}), 42205, "ruleSet")
        self.fails(register(self.subject, '"int"', metadata={"tags": {"a": ["PII"]}}), 42205, "metadata")
        self.assertEqual(ask("PUT", "/config", {"validateFields": False}).status, 200)
        self.fails(ask("PUT", "/config", {"compatibilty": "FULL"}), 42203)
        for name, value in {"alias": "a", "compatibilityPolicy": "LENIENT", "validateNewSchemas": False}.items():
            self.fails(ask("PUT", "/config", {"compatibility": "NONE", name: value}), 42205, name)
        self.fails(ask("GET", "/schemas?ruleType=ENCRYPT"), 42205, "ruleType")
        self.fails(ask("GET", "/schemas/ids/1?subject=:.context:a"), 42208, "contexts")
        for subject in (":.context:a", "a\nb", "x" * 2000):
            self.fails(register(subject, '"int"'), 42208)

    def test_what_is_unknown_is_named_in_a_warning(self) -> None:
        empty = register(self.subject, '"int"', ruleSet=None, metadata={"tags": {}}, references=None, id=-1, version=0)
        self.assertEqual((empty.status, empty.headers["Thalweg-Warning"]), (200, None))
        for answer, names in [
            (register(self.subject, '"int"', later=1, version=-1), ["member later", "member version"]),
            (ask("GET", f"{self.versions}?deleted=yes&limt=1&limit=-1&offset=0"), ["parameter deleted=yes", "parameter limt=1"]),
            (ask("GET", "/subjects?a%0A=%C3%BC"), ["parameter a?=?"]),
        ]:
            self.assertEqual((answer.status, answer.headers.get_all("Thalweg-Warning")), (200, [f"{it} is ignored" for it in names]))

    def test_no_web_page_can_write(self) -> None:
        path, body = "/registry" + self.versions, json.dumps({"schema": '"int"'})
        self.fails(send("POST", path, body, {"Content-Type": "text/plain"}), 415)
        self.fails(send("POST", path, body, MEDIA_TYPE | {"Origin": "https://other.example"}), 40301)
        self.fails(send("POST", path, "{", MEDIA_TYPE), 400)
        self.fails(send("POST", path, json.dumps({"schema": {"type": "int"}}), MEDIA_TYPE), 42201, "string")
        self.fails(ask("GET", self.versions), 40401)

    def test_records_are_decoded_and_one_that_lies_stays_as_its_bytes(self) -> None:
        self.create()
        added = self.add("a")
        front = b"\0" + added["id"].to_bytes(4, "big")
        nulls = b"\0" + self.ok(register("nulls", '{"type":"array","items":"null"}'))["id"].to_bytes(4, "big")
        for value in (front + b"\x0e", front + b"\x0e and more", b"\0\x7f\0\0\0\x0e", nulls + b"\xfe" * 8 + b"\x01\0", b"text"):
            self.ok(self.post(value))
        header = base64.b64encode(b"\1" + bytes.fromhex(added["guid"].replace("-", ""))).decode()
        self.ok(self.post_records({"value": "B", "headers": [{"key": "__value_schema_id", "value_base64": header}]}))
        records = self.ok(self.get("decode=true"))["records"]
        self.assertEqual([it.get("value") for it in records], [{"a": 7}, None, None, None, "text", {"a": 33}])
        self.assertEqual([("value_problem" in it, "value_base64" in it) for it in records[1:4]], [(True, True)] * 3)
        self.assertIn("not in the registry", records[2]["value_problem"])
        self.assertEqual(self.stream("decode=true").values(1), [{"a": 7}])
        self.assertEqual(self.values("limit=1")[0], (front + b"\x0e").decode(), "without the parameter")


if __name__ == "__main__":
    unittest.main()
