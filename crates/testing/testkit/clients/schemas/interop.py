"""Confluent's serializers in Python, Go and JavaScript, and the `thalweg` program, read each other's records.

The server comes from the environment: HTTP_API, KAFKA, THALWEG_BOOTSTRAP and THALWEG_PROGRAM.
"""

import json
import os
import re
import subprocess
import sys
import unittest
from pathlib import Path
from typing import Any

from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.serialization import MessageField, SerializationContext

HERE, BUILT = Path(__file__).parent, Path(sys.prefix).parent
REGISTRY = f"http://{os.environ['HTTP_API']}/registry"
KAFKA: dict[str, Any] = {"bootstrap.servers": os.environ["KAFKA"]}
HEADER = "__value_schema_id"
PROGRAMS = {"python": [sys.executable, "-B", f"{HERE}/serde.py"], "go": [f"{BUILT}/go/serde"], "node": ["node", f"{BUILT}/node/serde.js"]}

# For each format: the ending of its files, and what its schemas call those of money and of a line.
FORMATS = {
    "AVRO": ("avsc", "shop.Money", "shop.Line"),
    "JSON": ("json", "money.json", "line.json"),
    "PROTOBUF": ("proto", "shop/money.proto", "shop/line.proto"),
}

running: dict[str, subprocess.Popen[str]] = {}


def setUpModule() -> None:
    for name, command in PROGRAMS.items():
        process = subprocess.Popen([*command, REGISTRY], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        running[name] = unittest.enterModuleContext(process)


def ask(program: str, verb: str, **request: object) -> Any:
    process = running[program]
    assert process.stdin and process.stdout
    print(json.dumps({"verb": verb, **request}), file=process.stdin, flush=True)
    answer = process.stdout.readline()
    assert answer, f"{program} ended at {verb} {request}"
    return json.loads(answer)


def thalweg(*arguments: str, given: str = "") -> str:
    return subprocess.run([os.environ["THALWEG_PROGRAM"], *arguments], input=given, stdout=subprocess.PIPE, text=True, check=True).stdout


def order(format: str, note: str) -> dict[str, Any]:
    lines = [{"item": "thé", "price": {"currency": "EUR", "cents": 250}}, {"item": "茶", "price": {"currency": "YEN", "cents": -7}}]
    common = {"id": "o-1", "lines": lines, "total": {"currency": "EUR", "cents": 243}, "labels": {"gift": "yes"}, "note": note}
    return common | ({"placed": "2026-01-31T12:00:00Z", "locker": {"box_number": 4}} if format == "PROTOBUF" else {})


def schemas(format: str, topic: str) -> list[tuple[str, Path, list[str]]]:
    """Subject, file and references. The subject of a reference is its name."""
    ending, money, line = FORMATS[format]
    return [
        (money, HERE / f"shop/money.{ending}", []),
        (line, HERE / f"shop/line.{ending}", [] if format == "PROTOBUF" else [money]),
        (f"{topic}-value", HERE / f"shop/order.{ending}", [money, line]),
    ]


def create(topics: list[str], check: str = "value") -> None:
    admin = AdminClient(KAFKA)
    for created in admin.create_topics([NewTopic(topic, 1, config={"thalweg.schema.check": check}) for topic in topics]).values():
        created.result()


class Interop(unittest.TestCase):
    maxDiff = None

    def setUp(self) -> None:
        self.producer = Producer(KAFKA | {"linger.ms": 0})

    def send(self, topic: str, value: bytes | None, key: bytes | None = None, header: bytes = b"") -> int | None:
        """Returns the code of the error, if there is one."""
        errors: list[KafkaError | None] = []
        headers: dict[str, Any] = {HEADER: header} if header else {}
        self.producer.produce(topic, value, key, headers=headers, on_delivery=lambda error, _: errors.append(error))
        self.assertEqual(self.producer.flush(30), 0)
        return errors[0].code() if errors[0] else None

    def write(self, program: str, **request: Any) -> bytes:
        """Returns the id as the record carries it."""
        written = ask(program, "write", **request)
        data, header = bytes.fromhex(written["data"]), bytes.fromhex(written["header"])
        self.assertIsNone(self.send(request["topic"], data, header=header))
        return header[:17] or data[:5]

    def all_read(self, format: str, expected: dict[str, list[dict[str, Any]]]) -> None:
        """Every program reads the records of these topics."""
        consumer = Consumer(KAFKA | {"group.id": "unused", "enable.auto.commit": False, "fetch.wait.max.ms": 10})
        self.addCleanup(consumer.close)
        consumer.assign([TopicPartition(topic, 0, 0) for topic in expected])
        count = sum(map(len, expected.values()))
        records = consumer.consume(count, 30)
        self.assertEqual(len(records), count)
        for record in records:
            topic, offset, data, header = record.topic(), record.offset(), record.value(), dict(record.headers() or []).get(HEADER, b"")
            assert topic and offset is not None and data and isinstance(header, bytes)
            for reader in PROGRAMS:
                read = ask(reader, "read", format=format, topic=topic, data=data.hex(), header=header.hex())
                self.assertEqual(read, expected[topic][offset], f"{reader} reads {topic} at {offset}")
        decoded: dict[str, list[object]] = {topic: [] for topic in expected}
        for line in map(json.loads, thalweg("consume", *expected, "--decode", "--output", "json").splitlines()):
            decoded[line["topic"]].append(line.get("value", line))
        self.assertEqual(decoded, expected)

    def exchange(self, format: str) -> None:
        """Each program registers the same schemas for a topic of its own, and writes to it."""
        topics = {writer: f"{format.lower()}-{writer}" for writer in [*PROGRAMS, "thalweg"]}
        create(list(topics.values()))
        ids, guids, expected = {}, {}, {}
        for indent, writer in enumerate(PROGRAMS):
            topic, schema = topics[writer], {}
            # Protobuf's serializers register the imports themselves.
            for subject, file, names in schemas(format, topic) if format != "PROTOBUF" else []:
                references = [{"name": name, "subject": name, "version": 1} for name in names]
                schema = {"schema": json.dumps(json.loads(file.read_text()), indent=indent), "references": references}
                ask(writer, "register", format=format, subject=subject, **schema)
            expected[topic] = first, second = [order(format, f"{writer}, id in {place}") for place in ("front", "a header")]
            ids[writer] = self.write(writer, format=format, topic=topic, value=first, **schema)
            guids[writer] = self.write(writer, format=format, topic=topic, value=second, in_header=True, **schema)

        topic = topics["thalweg"]
        for subject, file, names in schemas(format, topic):
            thalweg("schema", "add", subject, str(file), *(f"--reference={name}={name}" for name in names))
        expected[topic] = [order(format, "thalweg")]
        thalweg("produce", topic, "--encode", *(["--message", "shop.Order"] * (format == "PROTOBUF")), given=json.dumps(expected[topic][0]))
        self.all_read(format, expected)

        with SchemaRegistryClient({"url": REGISTRY}) as registry:
            added = registry.get_latest_version(f"{topic}-value")
            self.assertEqual([registry.get_versions(name) for name in FORMATS[format][1:]], [[1], [1]])
        assert added.schema_id and added.guid
        self.assertEqual(ids, dict.fromkeys(PROGRAMS, b"\0" + added.schema_id.to_bytes(4)))
        self.assertEqual(guids, dict.fromkeys(PROGRAMS, b"\1" + bytes.fromhex(added.guid.replace("-", ""))))

    def test_avro(self) -> None:
        self.exchange("AVRO")

    def test_json_schema(self) -> None:
        self.exchange("JSON")

    def test_protobuf(self) -> None:
        self.exchange("PROTOBUF")

    def test_protobuf_as_java_sends_it(self) -> None:
        """Java writes a map as a nested message. It numbers by the `message` statements of its own text, and reads by those of the registry's."""
        topic = "protobuf-java"
        create([topic])
        entry = "message LabelsEntry { option map_entry = true; string key = 1; string value = 2; }"
        for subject, file, names in schemas("PROTOBUF", topic):
            sent = file.read_text().replace("map<string, string> labels = 4;", f"repeated .shop.Order.LabelsEntry labels = 4; {entry}")
            # Another id than that of the other tests, so that this text is the stored one.
            sent = sent.replace("5 to 7", "5 to 8")
            references = [{"name": name, "subject": name, "version": 1} for name in names]
            ask("python", "register", format="PROTOBUF", subject=subject, schema=sent, references=references)
        with SchemaRegistryClient({"url": REGISTRY}) as registry:
            served = registry.get_latest_version(f"{topic}-value").schema.schema_str
        places = [re.findall(r"^ *message (\w+)", text or "", re.MULTILINE).index("Locker") for text in (sent.replace(entry, f"\n{entry}"), served)]
        self.assertEqual(places, [3, 3])
        value = order("PROTOBUF", "java")
        thalweg("produce", topic, "--encode", "--message", "Order", given=json.dumps(value))
        self.all_read("PROTOBUF", {topic: [value]})

    def test_schemas_that_go_and_javascript_derive_from_a_value(self) -> None:
        for format in ("AVRO", "JSON"):
            topics = {writer: f"derived-{format.lower()}-{writer}" for writer in ("go", "node")}
            create(list(topics.values()))
            for writer, topic in topics.items():
                self.write(writer, format=format, topic=topic, value=order(format, writer))
            self.all_read(format, {topic: [order(format, writer)] for writer, topic in topics.items()})

    def test_a_record_passes_the_check_right_after_its_schema_is_registered(self) -> None:
        create(["checked"], "key,value")
        registry = self.enterContext(SchemaRegistryClient({"url": REGISTRY}))

        def serialized(part: MessageField, version: int) -> bytes | None:
            fields = [{"name": f"field{number}", "type": "int", "default": 0} for number in range(version)]
            serializer = AvroSerializer(registry, json.dumps({"type": "record", "name": part.value, "fields": fields}))
            data: bytes | None = serializer({}, SerializationContext("checked", part))
            return data

        # This also connects the producer, so that nothing delays the records below.
        self.assertEqual(self.send("checked", b"no id"), KafkaError.INVALID_RECORD)
        for version in range(1, 11):
            key, value = serialized(MessageField.KEY, version), serialized(MessageField.VALUE, version)
            self.assertIsNone(self.send("checked", value, key))
        self.assertEqual(len(registry.get_versions("checked-value")), 10)
        self.assertEqual(self.send("checked", value, key=value), KafkaError.INVALID_RECORD)

    def test_franz_go_manages_a_subject(self) -> None:
        steps = {"found again": True, "compatible": False, "explained": True, "level": "FORWARD", "second version": 2}
        codes = {"incompatible": 409, "read-only": 42205, "referenced": 42206, "gone": 40401}
        self.assertEqual(ask("go", "franz-go", subject="sizes/eu"), steps | codes | {"referrer": "sizes/eu-user", "deleted": [1, 2]})


if __name__ == "__main__":
    unittest.main()
