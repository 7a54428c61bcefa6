"""Requests as Java's clients make them, and producers whose text is not the stored one. The server comes from the environment: HTTP_API."""

import base64
import itertools
import json
import os
import unittest
from typing import Any
from urllib.error import HTTPError
from urllib.parse import quote
from urllib.request import Request, urlopen

from google.protobuf import descriptor_pb2

REGISTRY = f"http://{os.environ['HTTP_API']}/registry"
# Each leaves room for the ids that follow it.
imported_ids = itertools.count(1000, 1000)


def call(method: str, path: str, **body: object) -> Any:
    request = Request(REGISTRY + path, json.dumps(body).encode() if body else None, {"Content-Type": "application/vnd.schemaregistry.v1+json"}, method=method)
    try:
        with urlopen(request) as response:
            return json.load(response)
    except HTTPError as error:
        return json.load(error)


def register(subject: str, schema: str, format: str = "AVRO", normalize: str = "false", **more: object) -> Any:
    return call("POST", f"/subjects/{quote(subject, safe='')}/versions?normalize={normalize}", schema=schema, schemaType=format, **more)


def look_up(subject: str, schema: str, format: str = "AVRO", normalize: str = "false") -> Any:
    return call("POST", f"/subjects/{quote(subject, safe='')}?normalize={normalize}&deleted=false", schema=schema, schemaType=format)


def imported(subject: str, schema: str, format: str = "AVRO", then: str = "READONLY") -> int:
    call("PUT", f"/mode/{subject}", mode="IMPORT")
    id: int = register(subject, schema, format, id=next(imported_ids), version=1)["id"]
    call("PUT", f"/mode/{subject}", mode=then)
    return id


def record(name: str, *fields: dict[str, object]) -> str:
    return json.dumps({"type": "record", "name": name, "fields": fields})


def descriptor(text: str) -> str:
    """What Python and JavaScript send for this file."""
    call("PUT", "/config/descriptors", compatibility="NONE")
    serialized: str = call("GET", f"/schemas/ids/{register('descriptors', text, 'PROTOBUF')['id']}?format=serialized")["schema"]
    return serialized


class Spellings(unittest.TestCase):
    def finds(self, id: int, subject: str, schema: str, format: str = "AVRO", normalize: str = "false") -> None:
        for answer in (look_up(subject, schema, format, normalize), register(subject, schema, format, normalize)):
            self.assertEqual(answer.get("id"), id, answer)

    def test_a_oneof_that_the_old_registry_has_moved(self) -> None:
        oneof, field = "oneof pay { int32 card = 1; }", "optional int32 note = 2;"
        id = imported("moved", f"message M {{ {field} {oneof} }}", "PROTOBUF")
        self.finds(id, "moved", descriptor(f"message M {{ {oneof} {field} }}"), "PROTOBUF")

    def test_a_schema_that_the_old_registry_has_normalized(self) -> None:
        id = imported("sorted", "message M { optional int32 a = 1; map<int32, M> m = 2; message In {} } enum E { A = 1; B = 2; }", "PROTOBUF")
        sent = "enum E { B = 2; A = 1; } message M { message In {} map<int32, M> m = 2; optional int32 a = 1; }"
        self.finds(id, "sorted", descriptor(sent), "PROTOBUF", normalize="true")
        self.assertEqual(look_up("sorted", sent, "PROTOBUF")["error_code"], 40403)

    def test_custom_options_that_the_old_registry_has_lost_come_back_with_the_next_version(self) -> None:
        text = 'import "google/protobuf/descriptor.proto"; extend google.protobuf.FieldOptions { optional bool own = 5000; } message M { optional int32 a = 1 %s; }'
        id, sent = imported("options", text % "", "PROTOBUF"), descriptor(text % "[(own) = true]")
        self.finds(id, "options", sent, "PROTOBUF")
        call("PUT", "/mode/options", mode="READWRITE")
        self.assertIn("own) = true", register("options", sent, "PROTOBUF")["schema"])

    def test_an_import_of_a_file_that_the_old_registry_has_once_for_each_client(self) -> None:
        part, whole = "message Part { optional int32 a = 1 %s; }", 'import "part"; message Whole { optional Part part = 1; }'
        imported("part", part % "", "PROTOBUF", then="IMPORT")
        register("part", part % '[json_name = "a"]', "PROTOBUF", id=next(imported_ids), version=2)
        register("part", part % "[deprecated = true]", "PROTOBUF", id=next(imported_ids), version=3)

        def with_part(version: int, **more: object) -> Any:
            return register("whole", whole, "PROTOBUF", "false", references=[{"name": "part", "subject": "part", "version": version}], **more)

        call("PUT", "/mode/whole", mode="IMPORT")
        id = with_part(1, id=next(imported_ids))["id"]
        call("PUT", "/mode/whole", mode="READONLY")
        self.assertEqual(with_part(look_up("part", part % "", "PROTOBUF")["version"]).get("id"), id)
        self.assertEqual(with_part(3)["error_code"], 42205)

    def test_a_generated_avro_class_has_its_references_written_out(self) -> None:
        city = record("shop.City", {"name": "name", "type": "string"})
        register("city", city)
        references = [{"name": "shop.City", "subject": "city", "version": 1}]
        id = register("users", record("shop.User", {"name": "home", "type": "City"}), references=references)["id"]
        whole = record("shop.User", {"name": "home", "type": json.loads(city)})
        self.finds(id, "users", whole)
        call("DELETE", "/subjects/users")
        self.assertNotEqual(register("users", whole)["id"], id)

    def test_a_flaw_that_was_imported_can_be_passed_on(self) -> None:
        note: dict[str, object] = {"name": "note", "type": "int", "default": 0}
        loose: dict[str, object] = {"name": "city", "type": "string", "default": None}
        undeclared = "message M { optional int32 a = 1 [(old) = 1]; %s }"
        behind_map = "message M { map<int32, int32> m = 1; message Event { %s } }"
        for subject, format, first, second in (
            ("hyphen", "AVRO", record("shop-eu.Row"), record("shop-eu.Row", note)),
            ("default", "AVRO", record("Row", loose), record("Row", loose, note)),
            ("twice", "JSON", '{"title": "a", "title": "b", "maximum": 1}', '{"title": "a", "title": "b", "maximum": 2}'),
            ("undeclared", "PROTOBUF", undeclared % "", undeclared % "optional int32 b = 2;"),
            ("nested", "PROTOBUF", behind_map % "", behind_map % "optional int32 b = 2;"),
        ):
            with self.subTest(subject):
                self.assertEqual(register(subject, first, format)["error_code"], 42201)
                id = imported(subject, first, format, then="READWRITE")
                self.finds(id, subject, first, format)
                self.assertEqual(register(f"{subject}-too", first, format).get("id"), id)
                self.assertEqual(register(f"{subject}-new", second, format)["error_code"], 42201)
                self.assertEqual(register(subject, second, format).get("version"), 2)

    def test_connect_describes_a_decimal_without_importing_its_option(self) -> None:
        row = """syntax = "proto3"; import "confluent/type/decimal.proto";
            message Row { confluent.type.Decimal price = 1 [(confluent.field_meta) = { params: [{ value: "%s", key: "scale" }] }]; }"""
        for subject, id in (("rows", register("rows", row % 2, "PROTOBUF")["id"]), ("old-rows", imported("old-rows", row % 3, "PROTOBUF"))):
            text = call("GET", f"/schemas/ids/{id}?fetchMaxId=false&subject={subject}")["schema"]
            self.assertIn('import "confluent/meta.proto";', text)
            self.assertIn(f'key: "scale", value: "{2 if subject == "rows" else 3}"', text)
        self.assertEqual(register("rows", row % 4, "PROTOBUF")["version"], 2)

    def test_older_serializers_register_descriptor_proto(self) -> None:
        name, sent = descriptor_pb2.DESCRIPTOR.name, base64.b64encode(descriptor_pb2.DESCRIPTOR.serialized_pb).decode()
        self.finds(register(name, sent, "PROTOBUF")["id"], name, sent, "PROTOBUF")
        user = f'import "{name}"; extend google.protobuf.FileOptions {{ optional bool own = 5000; }} option (own) = true;'
        self.assertIn("id", register("marked", user, "PROTOBUF", references=[{"name": name, "subject": name, "version": 1}]))


if __name__ == "__main__":
    unittest.main()
