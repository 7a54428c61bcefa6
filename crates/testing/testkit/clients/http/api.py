"""A client of the HTTP API. HTTP_API has its address, and HTTP_CA the roots if it uses TLS."""

import base64
import http.client
import json
import os
import socket
import ssl
import unittest
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

JSON = {"Content-Type": "application/json"}
LINES = {"Content-Type": "application/x-ndjson"}
EVENTS = {"Accept": "text/event-stream"}


@dataclass
class Answer:
    status: int
    headers: http.client.HTTPMessage
    body: bytes

    @property
    def json(self) -> Any:
        return json.loads(self.body)


def connect() -> http.client.HTTPConnection:
    if roots := os.environ.get("HTTP_CA"):
        context = ssl.create_default_context(cafile=roots)
        return http.client.HTTPSConnection(os.environ["HTTP_API"], timeout=60, context=context)
    return http.client.HTTPConnection(os.environ["HTTP_API"], timeout=60)


def raw_socket() -> socket.socket:
    host, _, port = os.environ["HTTP_API"].rpartition(":")
    return socket.create_connection((host, int(port)), timeout=60)


def basic(user: str, password: str) -> dict[str, str]:
    return {"Authorization": "Basic " + base64.b64encode(f"{user}:{password}".encode()).decode()}


def send(method: str, path: str, body: bytes | str | None = None, headers: dict[str, str] | None = None) -> Answer:
    connection = connect()
    connection.request(method, path, body.encode() if isinstance(body, str) else body, headers or {})
    response = connection.getresponse()
    answer = Answer(response.status, response.headers, response.read())
    connection.close()
    return answer


def call(method: str, request: Any, headers: dict[str, str] | None = None) -> Answer:
    """`method` is like Admin/ListTopics."""
    return send("POST", f"/thalweg.{method.split('/')[0].lower()}.v1.{method}", json.dumps(request), JSON | (headers or {}))


class Stream:
    def __init__(self, path: str, headers: dict[str, str] | None = None) -> None:
        self.connection = connect()
        self.connection.request("GET", path, headers=EVENTS | (headers or {}))
        self.response = self.connection.getresponse()
        self.last_id = ""

    def events(self) -> Iterator[tuple[str, Any]]:
        """Each event's type and data."""
        fields: dict[str, str] = {}
        for line in self.response:
            if name_and_value := line.decode().rstrip("\n"):
                name, _, value = name_and_value.partition(": ")
                fields[name] = value
                continue
            self.last_id = fields.get("id", self.last_id)
            event, fields = fields, {}
            if "data" in event:
                yield event.get("event", "message"), json.loads(event["data"])

    def values(self, count: int) -> list[Any]:
        events = self.events()
        return [next(events)[1]["value"] for _ in range(count)]


class Case(unittest.TestCase):
    """Each test has a topic of its own name."""

    login: dict[str, str] | None = None

    def setUp(self) -> None:
        self.topic = self._testMethodName
        self.path = f"/v1/topics/{self.topic}/records"

    def create(self, partitions: int = 1, configs: dict[str, str] | None = None) -> None:
        topic = {"name": self.topic, "partitionCount": partitions, "configs": configs or {}}
        self.assertNotIn("error", self.ok(call("Admin/CreateTopics", {"topics": [topic]}, self.login))["topics"][0])

    def post(self, body: bytes | str, headers: dict[str, str] | None = None, query: str = "") -> Answer:
        return send("POST", f"{self.path}?{query}", body, headers)

    def post_records(self, records: Any, query: str = "", headers: dict[str, str] | None = None) -> Answer:
        return self.post(json.dumps(records), JSON | (headers or {}), query)

    def get(self, query: str = "", headers: dict[str, str] | None = None) -> Answer:
        return send("GET", f"{self.path}?{query}", headers=headers)

    def values(self, query: str = "") -> list[Any]:
        return [record["value"] for record in self.ok(self.get(query, self.login))["records"]]

    def ok(self, answer: Answer) -> Any:
        self.assertEqual(answer.status, 200, answer.body[:1000])
        return answer.json

    def refused(self, answer: Answer, status: int, words: str) -> None:
        self.assertEqual((answer.status, answer.json["outcome"]), (status, "not_applied"), answer.body)
        self.assertIn(words, answer.json["message"])

    def stream(self, query: str = "", headers: dict[str, str] | None = None) -> Stream:
        stream = Stream(f"{self.path}?{query}", headers)
        self.addCleanup(stream.connection.close)
        return stream
