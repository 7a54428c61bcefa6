"""Calls of the schema registry's REST API, for its tests."""

import json
from typing import Any
from urllib.parse import quote

from api import Answer, Case, send

MEDIA_TYPE = {"Content-Type": "application/vnd.schemaregistry.v1+json"}


def record(name: str, *fields: str) -> str:
    """An Avro record. A field that ends in `?` has a default."""
    described = [{"name": field.rstrip("?"), "type": "int"} | ({"default": 0} if "?" in field else {}) for field in fields]
    return json.dumps({"type": "record", "name": name, "fields": described})


def ask(method: str, path: str, body: Any = None, login: dict[str, str] | None = None) -> Answer:
    return send(method, "/registry" + path, None if body is None else json.dumps(body), MEDIA_TYPE | (login or {}))


def register(subject: str, schema: str, login: dict[str, str] | None = None, **more: Any) -> Answer:
    return ask("POST", f"/subjects/{quote(subject, safe='')}/versions", {"schema": schema} | more, login)


class Subjects(Case):
    """Each test has a subject of its own, and record names that give it ids of its own."""

    def setUp(self) -> None:
        super().setUp()
        self.subject = f"{self.topic}-value"
        self.versions = f"/subjects/{self.subject}/versions"

    def schema(self, *fields: str) -> str:
        return record(self.topic, *fields)

    def read(self, path: str) -> Any:
        return self.ok(ask("GET", path, login=self.login))

    def add(self, *fields: str) -> Any:
        return self.ok(register(self.subject, self.schema(*fields), self.login))

    def fails(self, answer: Answer, code: int, words: str = "") -> None:
        self.assertEqual((answer.status, answer.json["error_code"]), (int(str(code)[:3]), code), answer.body[:500])
        self.assertIn(words, answer.json["message"])
