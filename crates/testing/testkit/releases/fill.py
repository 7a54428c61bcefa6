"""Fills a server with topics of all kinds, groups of both protocols and an idempotent producer."""

import time
from collections.abc import Mapping
from typing import Any

from confluent_kafka import Consumer, ConsumerGroupTopicPartitions, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, ResourceType  # type: ignore[attr-defined]
from confluent_kafka.cimpl import NewPartitions, NewTopic

from clients import Clients, until
from trials import ANSWERED, TIMESTAMP
from wire import batch

CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]
# Longer than the `segment.ms` of 1000 that some topics have.
SEGMENT_END_S = 1.1


def wait(futures: Mapping[Any, Any]) -> None:
    for future in futures.values():
        future.result(30)


class Filler:
    def __init__(self, clients: Clients, trials: list[str]) -> None:
        self.clients, self.trials = clients, trials
        self.replicas = 3 if clients.nodes.is_cluster else 1
        self.admin = AdminClient(self.properties({}))
        # Consumers that stay in their groups.
        self.members: list[Consumer] = []

    def properties(self, further: Mapping[str, object]) -> dict[str, Any]:
        # The clients that stay would log the end of the server.
        return {**self.clients.properties(), "log_level": 0, **further}

    def trial(self, question: str, answer: str) -> None:
        """Adds a trial to the archive, with the beginning of the right answer."""
        self.trials.append(question + ANSWERED + answer)

    def partitions(self, topic: str) -> int:
        return sum(len(one.partitions) for one in self.clients.metadata().topics if one.name == topic)

    def create(self, name: str, partitions: int, **config: object) -> None:
        named = {key.replace("_", "."): str(value) for key, value in config.items()}
        wait(self.admin.create_topics([NewTopic(name, partitions, self.replicas, config=named)]))
        until(f"{name} exists", lambda: self.partitions(name) == partitions)

    def grow(self, name: str, partitions: int) -> None:
        wait(self.admin.create_partitions([NewPartitions(name, partitions)]))
        until(f"{name} has grown", lambda: self.partitions(name) == partitions)

    def delete(self, name: str) -> None:
        wait(self.admin.delete_topics([name]))
        until(f"{name} is gone", lambda: self.partitions(name) == 0)

    def alter(self, kind: str, name: str, **config: object) -> None:
        entries = [
            ConfigEntry(key.replace("_", "."), None, incremental_operation=AlterConfigOpType.DELETE)
            if value is None
            else ConfigEntry(key.replace("_", "."), str(value), incremental_operation=AlterConfigOpType.SET)
            for key, value in config.items()
        ]
        wait(self.admin.incremental_alter_configs([ConfigResource(ResourceType[kind.upper()], name, incremental_configs=entries)]))

    def commit(self, group: str, topic: str, partition: int, offset: int) -> None:
        wait(self.admin.alter_consumer_group_offsets([ConsumerGroupTopicPartitions(group, [TopicPartition(topic, partition, offset)])]))

    def consume(
        self, group: str, protocol: str, topics: list[str], count: int, text: str = "", stay: bool = False, instance: str = ""
    ) -> None:
        config: dict[str, object] = {"group.id": group, "group.protocol": protocol, "auto.offset.reset": "earliest"}
        config |= {"enable.auto.commit": False, "topic.metadata.refresh.interval.ms": 1000}
        if instance:
            config["group.instance.id"] = instance
        consumer = Consumer(self.properties(config))
        consumer.subscribe(topics)
        messages = consumer.consume(count, 60)
        assert len(messages) == count and not any(message.error() for message in messages), group
        read = [one for one in consumer.position(consumer.assignment()) if one.offset >= 0]
        offsets = [TopicPartition(one.topic, one.partition, one.offset, text) for one in read] if text else read
        consumer.commit(offsets=offsets, asynchronous=False)
        if stay:
            self.members.append(consumer)
        else:
            consumer.close()


def codecs(filler: Filler, word: str, count: int) -> None:
    for codec in CODECS:
        lines = [f"{word}-{codec}-key-{n % 37}:{word} {codec} value {n} " + "x" * (n % 50) for n in range(count)]
        filler.clients.produce("orders", lines, "-z", codec, "-K:", "-H", f"codec={codec}", "-H", "empty=")
        filler.clients.produce("orders", [f"{word}-{codec}-key-{n}:" for n in range(5)], "-z", codec, "-K:", "-Z")


def unusual(filler: Filler, word: str, count: int, idempotent: bool = True) -> None:
    """Records that kcat cannot make: chosen timestamps, binary keys, null keys, empty and null values, repeated and null headers."""
    producer = Producer(filler.properties({"enable.idempotence": idempotent, "linger.ms": 5, "compression.type": "zstd"}))
    errors = []
    for n in range(count):
        producer.produce(
            "payments",
            key=None if n % 5 == 0 else bytes([n % 256, 0, 255]),
            value=None if n % 11 == 0 else b"" if n % 13 == 0 else f"{word} {n} \u00fc\u6f22".encode(),
            partition=n % 2,
            timestamp=TIMESTAMP + n * 60_000,
            headers=[("trace", bytes([n % 256, 1])), ("trace", None), ("", b"x")] if n % 3 else [],
            on_delivery=lambda error, _: errors.append(error),
        )
    assert producer.flush(30) == 0 and not any(errors), errors


def duplicates(filler: Filler, partition: int, word: str) -> None:
    """Batches of an idempotent producer, of which two will be sent again."""
    producer, epoch = filler.clients.at_leader("payments", partition, lambda leader: leader.init_producer(None))

    def send(made: bytes) -> int:
        return filler.clients.at_leader("payments", partition, lambda leader: leader.produce("payments", partition, made))

    for n in range(6):
        made = batch(producer, epoch, n * 2, [f"{word} {n} a".encode(), f"{word} {n} b".encode()], TIMESTAMP + n)
        offset = send(made)
        if n in (2, 5):
            filler.trial(f"duplicate payments {partition} {made.hex()}", f"error 0 offset {offset}")


def large(filler: Filler, word: str, count: int) -> None:
    filler.clients.produce("large", [f"{word} {n} " + "thalweg " * 120 for n in range(count)], "-z", "none", "-X", "batch.size=60000")


def topics(filler: Filler) -> None:
    create, produce = filler.create, filler.clients.produce
    filler.clients.thalweg("config", "set", "cluster", "producer.id.expiration.ms=2147483647", "log.cleaner.delete.retention.ms=90000000")

    create("orders", 3, retention_ms=-1)
    codecs(filler, "first", 40)
    create("payments", 2, retention_ms=-1)
    unusual(filler, "first", 200)
    duplicates(filler, 0, "first")

    create("reborn", 1)
    produce("reborn", [f"a life before {n}" for n in range(50)])
    filler.delete("reborn")
    create("reborn", 3, retention_ms=-1)
    for p in range(3):
        produce("reborn", [f"reborn {n}" for n in range(p * 4 + 1)], "-p", str(p))

    create("configured", 1, retention_ms=-1, max_message_bytes=100000, message_timestamp_type="LogAppendTime", cleanup_policy="delete")
    filler.alter("topic", "configured", max_message_bytes=200000, segment_ms=1000, cleanup_policy=None)
    filler.alter("topic", "configured", compression_type="lz4", min_insync_replicas=1)
    create("trimmed", 2, retention_ms=-1, segment_ms=1000)
    for _ in range(4):
        produce("configured", [f"configured {n}" for n in range(10)])
        produce("trimmed", [f"trimmed {n}" for n in range(30)], "-p", "0")
        produce("trimmed", [f"trimmed {n}" for n in range(5)], "-p", "1")
        time.sleep(SEGMENT_END_S)
    wait(filler.admin.delete_records([TopicPartition("trimmed", 0, 65), TopicPartition("trimmed", 1, 20)]))

    create("compacted", 1, retention_ms=-1, cleanup_policy="compact", min_cleanable_dirty_ratio="0.9")
    produce("compacted", [f"key {n}:only once {n}" for n in range(60)], "-K:")
    create("in-memory.first_", 1, retention_ms=-1, thalweg_durability="replicated")
    produce("in-memory.first_", [f"in memory {n}" for n in range(20)])
    create("large", 1, retention_ms=-1, segment_bytes=1048576)
    large(filler, "large", 2600)
    create("empty", 2, retention_ms=-1)

    create("grown", 1, retention_ms=-1)
    produce("grown", [f"before {n}" for n in range(7)])
    filler.grow("grown", 3)
    for p in range(3):
        produce("grown", [f"after {p}"], "-p", str(p))


def groups(filler: Filler) -> None:
    filler.consume("billing", "classic", ["orders"], 120, text="as far as \u00fc")
    filler.consume("audit", "consumer", ["orders", "payments"], 300)
    filler.alter("group", "audit", consumer_session_timeout_ms=50000)
    filler.consume("gone", "classic", ["orders"], 10)
    wait(filler.admin.delete_consumer_groups(["gone"]))
    filler.commit("by-hand", "reborn", 2, 3)
    for offset in range(10, 19):
        filler.commit("by-hand", "payments", 1, offset)


def past_a_journal_file(filler: Filler) -> None:
    """Makes a server that has just started write its segments. A kill then leaves their ends in a change of the checkpoint."""
    filler.clients.produce("orders", ["after the restart"])
    # The first checkpoint after a start is a whole one. It follows within a second.
    time.sleep(2)
    large(filler, "past a journal file", 1100)


def more(filler: Filler) -> None:
    """Changes to all of the above, and members that stay in their groups."""
    codecs(filler, "second", 12)
    unusual(filler, "second", 60)
    unusual(filler, "third", 20, idempotent=False)
    filler.alter("topic", "configured", max_message_bytes=150000)
    filler.alter("broker", "1", log_cleaner_delete_retention_ms=80000000)
    filler.create("late", 2, retention_ms=-1)
    filler.clients.produce("late", [f"late {n}" for n in range(9)], "-p", "1")
    filler.create("short-lived", 4)
    filler.clients.produce("short-lived", ["x"])
    filler.delete("short-lived")
    wait(filler.admin.delete_records([TopicPartition("trimmed", 0, 100)]))
    large(filler, "larger", 600)
    filler.consume("billing", "classic", ["orders"], 40, text="second", stay=True, instance="static-1")
    filler.consume("audit", "consumer", ["orders", "payments"], 60, stay=True, instance="static-2")
    filler.consume("audit-by-pattern", "consumer", ["^o.*s$"], 30, stay=True)
    duplicates(filler, 1, "second")
