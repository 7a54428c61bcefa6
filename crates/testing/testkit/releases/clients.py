"""Clients of the running nodes: Kafka, HTTP, kcat and the command line. In a secured archive they log in as the first user."""

import base64
import hashlib
import json
import subprocess
import time
from collections import defaultdict
from collections.abc import Callable
from contextlib import closing
from functools import partial
from http.client import HTTPConnection
from typing import Any

from calls import GROUP, TRANSACTION, Metadata, Refused, Server
from nodes import PATIENCE_S, POLL_S, Nodes, environment
from wire import Failure, Login

# Errors that pass: a leader or coordinator is not chosen or not loaded yet, or the markers of a transaction are being written.
PASSING = {5, 6, 14, 15, 16, 51, 78}
RECORD_END = b"\x1e\n"
RECORD_FORM = r"%o|%T|%K|%k|%S|%s|%h"


class CallRefused(Failure):
    """The refusal of a call over HTTP, with Kafka's name for the error."""

    def __init__(self, error: dict[str, Any], path: str) -> None:
        super().__init__(f"{path}: {error}")
        self.name = error.get("name")


def again[T](attempt: Callable[[], T]) -> T:
    """What `attempt` gives, repeated while it meets an error that passes."""
    deadline = time.monotonic() + PATIENCE_S
    while True:
        try:
            return attempt()
        except Refused as refusal:
            if refusal.code not in PASSING or time.monotonic() > deadline:
                raise
        time.sleep(POLL_S)


def until(wanted: str, condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + PATIENCE_S
    while not condition():
        if time.monotonic() > deadline:
            raise Failure(f"waited {PATIENCE_S} s until {wanted}")
        time.sleep(POLL_S)


def summary(records: list[bytes]) -> str:
    return f"records {len(records)} sha256 {hashlib.sha256(b''.join(record + RECORD_END for record in records)).hexdigest()}"


class Clients:
    def __init__(self, nodes: Nodes) -> None:
        self.nodes, secrets = nodes, nodes.folder / "secrets"
        self.password_file = secrets / "admin.password"
        self.admin = Login("admin", self.password_file.read_text().strip()) if nodes.is_secured else None
        # A secured cluster has SASL_SSL, and a secured standalone server SASL_PLAINTEXT.
        self.roots = secrets / "ca.pem" if nodes.is_secured and nodes.is_cluster else None
        self.connections: dict[tuple[str, Login | None], Server] = {}

    def server(self, address: str | None = None, login: Login | None = None) -> Server:
        key = address or self.nodes.kafka, login or self.admin
        if key not in self.connections:
            self.connections[key] = Server(*key, self.roots)
        return self.connections[key]

    def metadata(self) -> Metadata:
        return self.server().metadata()

    def at_leader[T](self, topic: str, partition: int, call: Callable[[Server], T], login: Login | None = None) -> T:
        def attempt() -> T:
            brokers, _, topics = self.metadata()
            leaders = [p.leader for t in topics if t.name == topic for p in t.partitions if p.number == partition]
            if not leaders or leaders[0] not in brokers:
                raise Refused(5 if leaders else 3, f"the leader of {topic} {partition}")
            return call(self.server(brokers[leaders[0]], login))

        return again(attempt)

    def at_group[T](self, group: str, call: Callable[[Server], T]) -> T:
        return again(lambda: call(self.server(self.server().coordinator(GROUP, group))))

    def at_transaction[T](self, name: str, call: Callable[[Server], T]) -> T:
        return again(lambda: call(self.server(self.server().coordinator(TRANSACTION, name))))

    def offset(self, topic: str, partition: int, at: int, read_committed: bool = False) -> int:
        return self.at_leader(topic, partition, lambda leader: leader.offset(topic, partition, at, read_committed))

    def await_end_of_transaction(self, name: str) -> str:
        """Waits until all markers are written, and gives the state then."""

        def state() -> str:
            return str(self.at_transaction(name, partial(Server.transaction, name=name))[0])

        until(f"the markers of {name} are written", lambda: not state().startswith("Prepare"))
        return state()

    def properties(self) -> dict[str, str]:
        """For librdkafka."""
        found = {"bootstrap.servers": self.nodes.kafka}
        if self.admin:
            found["security.protocol"] = "SASL_SSL" if self.roots else "SASL_PLAINTEXT"
            found |= {"sasl.mechanism": self.admin.mechanism, "sasl.username": self.admin.user, "sasl.password": self.admin.password}
        if self.roots:
            found["ssl.ca.location"] = str(self.roots)
        return found

    def kcat(self, *arguments: str, given: str = "") -> bytes:
        properties = [word for name, value in self.properties().items() for word in ("-X", f"{name}={value}")]
        return run(["kcat", "-b", self.nodes.kafka, *properties, *arguments], given, f"kcat {' '.join(arguments[:5])}")

    def produce(self, topic: str, lines: list[str], *options: str) -> None:
        self.kcat("-P", "-t", topic, "-X", "acks=all", *options, given="".join(line + "\n" for line in lines))

    def records_by_partition(self, topic: str, isolation: str = "read_uncommitted", form: str = RECORD_FORM) -> dict[int, list[bytes]]:
        """All records, each written as kcat's `-f` says."""
        # kcat learns of the end from a fetch that finds nothing.
        options = ["-X", "fetch.wait.max.ms=10", "-X", "check.crcs=true", "-X", f"isolation.level={isolation}"]
        printed = self.kcat("-C", "-t", topic, "-o", "beginning", "-q", "-e", *options, "-f", rf"%p {form}\x1e\n")
        found = defaultdict(list)
        for line in printed.split(RECORD_END)[:-1]:
            partition, record = line.split(b" ", 1)
            found[int(partition)].append(record)
        return found

    def records(self, topic: str, partition: int, isolation: str = "read_uncommitted", form: str = RECORD_FORM) -> list[bytes]:
        return self.records_by_partition(topic, isolation, form)[partition]

    def authorization(self) -> dict[str, str]:
        if not self.admin:
            return {}
        return {"authorization": "Basic " + base64.b64encode(f"{self.admin.user}:{self.admin.password}".encode()).decode()}

    def post(self, path: str, request: dict[str, Any], headers: dict[str, str] | None = None) -> Any:
        return self.http("POST", path, json.dumps(request), {"Content-Type": "application/json", **(headers or {})})

    def http(self, method: str, path: str, body: str | None = None, headers: dict[str, str] | None = None) -> Any:
        with closing(HTTPConnection(self.nodes.http, timeout=PATIENCE_S)) as connection:
            connection.request(method, path, body, self.authorization() | (headers or {}))
            response = connection.getresponse()
            answer = json.load(response)
        if response.status != 200:
            raise CallRefused(answer, path)
        return answer

    def call(self, service: str, method: str, **request: Any) -> Any:
        """Makes a gRPC call as JSON."""
        return self.post(f"/thalweg.{service.lower()}.v1.{service}/{method}", request)

    def thalweg(self, *arguments: str, given: str = "") -> str:
        connection = [f"--bootstrap={'https://' if self.roots else ''}{self.nodes.grpc}"]
        if self.admin:
            connection += [f"--user={self.admin.user}", f"--password-file={self.password_file}"]
        if self.roots:
            connection.append(f"--ca={self.roots}")
        return run([str(self.nodes.program), *connection, *arguments], given, f"thalweg {' '.join(arguments)}").decode()

    def thalweg_json(self, *arguments: str) -> Any:
        return json.loads(self.thalweg(*arguments, "--output=json"))


def run(command: list[str], given: str, name: str) -> bytes:
    done = subprocess.run(command, input=given.encode(), capture_output=True, timeout=PATIENCE_S, env=environment(), check=False)
    if done.returncode:
        raise Failure(f"{name}: {(done.stdout + done.stderr)[-400:].decode(errors='replace').strip()}")
    return done.stdout
