"""librdkafka on the command line; verbs and formats are those of ../README.md."""

import itertools
import os
import signal
import sys
import threading
import time

from confluent_kafka import (
    Consumer,
    KafkaError,
    KafkaException,
    Message,
    Producer,
    TopicCollection,
    TopicPartition,
)
from confluent_kafka.admin import (
    AdminClient,
    ConfigResource,
    NewPartitions,
    NewTopic,
    ScramCredentialInfo,
    ScramMechanism,
    UserScramCredentialUpsertion,
)

from logins import logins
from transactor import Transactor

# Seconds after which an answer that did not come is an error.
PATIENCE = 60

TLS = {
    "security.protocol": "SSL",
    "ssl.ca.location": os.environ["CLIENT_CA"],
    "ssl.certificate.location": os.environ["CLIENT_CERTIFICATE"],
    "ssl.key.location": os.environ["CLIENT_CERTIFICATE"],
} if "CLIENT_CA" in os.environ else {}


def produce(bootstrap, topic, partition, codec):
    producer = Producer({
        **TLS,
        "bootstrap.servers": bootstrap,
        "compression.type": codec,
        "enable.idempotence": True,
        "message.max.bytes": 64 << 20,
        "message.timeout.ms": PATIENCE * 1000,
        "linger.ms": 5,
    })
    failures = []

    def answered(index):
        def on_delivery(error, message):
            if error:
                failures.append(error)
            else:
                print("ack", index, message.offset(), flush=True)
        return on_delivery

    # Acknowledgements are printed as they come, also while no more records do.
    is_done = threading.Event()

    def serve():
        while not is_done.is_set():
            producer.poll(0.1)

    server = threading.Thread(target=serve, daemon=True)
    server.start()
    for index, line in enumerate(sys.stdin):
        timestamp, key, value, headers = line.rstrip("\n").split("\t")
        while True:
            try:
                producer.produce(
                    topic,
                    partition=int(partition),
                    timestamp=int(timestamp),
                    key=from_hex(key),
                    value=from_hex(value),
                    headers=[(name, from_hex(hexed)) for name, hexed in split_headers(headers)] or None,
                    on_delivery=answered(index),
                )
                break
            except BufferError:
                time.sleep(0.1)
    is_done.set()
    server.join()
    if producer.flush(PATIENCE) or failures:
        raise KafkaException(failures[0] if failures else KafkaError(KafkaError._MSG_TIMED_OUT))


def trickle(bootstrap: str, topic: str, pause_ms: str) -> None:
    """No setting is changed: this is the producer that a user gets by default."""
    producer = Producer({"bootstrap.servers": bootstrap})
    is_done = threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: is_done.set())

    def on_delivery(error: KafkaError | None, message: Message) -> None:
        if error:
            print("failed", error.name(), flush=True)
        else:
            print("delivered", message.partition(), message.offset(), round((message.latency() or 0) * 1000), flush=True)

    for number in itertools.count():
        producer.produce(topic, key=str(number), value=str(number), on_delivery=on_delivery)
        producer.poll(0)
        # Waiting for the event would take its lock, which the signal's handler needs on this same thread.
        time.sleep(int(pause_ms) / 1000)
        if is_done.is_set():
            break
    if producer.flush(PATIENCE):
        raise KafkaException(KafkaError(KafkaError._MSG_TIMED_OUT))


def backlog(bootstrap: str, topic: str, count: str) -> None:
    """With default settings, so it is not idempotent."""
    producer = Producer({"bootstrap.servers": bootstrap})
    producer.list_topics(topic)
    for number in range(int(count)):
        producer.produce(topic, str(number).ljust(1000), partition=0)
    producer.flush()


def consume(bootstrap: str, topic: str, partition: str, start: str, count: str, fetch_bytes: str = "1048576") -> None:
    consumer = Consumer({
        **TLS,
        "bootstrap.servers": bootstrap,
        "group.id": "unused",
        "enable.auto.commit": False,
        "auto.offset.reset": "error",
        "enable.partition.eof": False,
        "max.partition.fetch.bytes": int(fetch_bytes),
    })
    consumer.assign([TopicPartition(topic, int(partition), int(start))])
    left, deadline = int(count), time.monotonic() + PATIENCE
    while left and time.monotonic() < deadline:
        for message in consumer.consume(min(left, 1000), timeout=1):
            if message.error():
                raise KafkaException(message.error())
            headers = ",".join(f"{name}:{to_hex(value)}" for name, value in message.headers() or [])
            print(message.offset(), message.timestamp()[1], to_hex(message.key()), to_hex(message.value()), headers, sep="\t")
            left -= 1
    consumer.close()
    if left:
        raise KafkaException(KafkaError(KafkaError._TIMED_OUT))


def group(bootstrap, topic, name, strategy, reset="earliest"):
    config = {
        "bootstrap.servers": bootstrap,
        "group.id": name,
        "enable.auto.commit": False,
        "auto.offset.reset": reset,
    }
    if strategy == "consumer":
        config["group.protocol"] = "consumer"
    else:
        config.update({
            "partition.assignment.strategy": strategy,
            "session.timeout.ms": 6000,
            "heartbeat.interval.ms": 500,
        })
    record_seconds = int(os.environ.get("CLIENT_RECORD_MS", "0")) / 1000
    consumer = Consumer(config | {"enable.auto.commit": record_seconds > 0})
    stopping = threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: stopping.set())
    next_offsets = {}
    # When the commit began that failed, if nothing was read, committed or assigned since.
    idle_since = None

    def now():
        return time.time_ns() // 1000

    def say(*words, at=None):
        print(at or now(), *words, flush=True)

    def commit(partitions):
        nonlocal idle_since
        positions = [TopicPartition(topic, p, next_offsets[p]) for p in partitions if p in next_offsets]
        if positions:
            begun = now()
            try:
                done = consumer.commit(offsets=positions, asynchronous=False)
            except KafkaException:
                idle_since = idle_since or begun
                raise
            idle_since = None
            for partition in done:
                if not partition.error:
                    say("committed", partition.partition, partition.offset)

    def on_assign(_, partitions):
        nonlocal idle_since
        idle_since = None
        for partition in partitions:
            next_offsets.pop(partition.partition, None)
            say("own", partition.partition)

    def on_revoke(_, partitions):
        try:
            commit([partition.partition for partition in partitions])
        except KafkaException as failure:
            say("uncommitted", failure.args[0].name())
        on_lost(_, partitions)

    def on_lost(_, partitions):
        # While it waited for a coordinator it could not be told, and did nothing with them either.
        for partition in partitions:
            next_offsets.pop(partition.partition, None)
            say("lost", partition.partition, at=idle_since)

    if record_seconds:
        consumer.subscribe([topic])
    else:
        consumer.subscribe([topic], on_assign=on_assign, on_revoke=on_revoke, on_lost=on_lost)
    while not stopping.is_set():
        messages = consumer.consume(1 if record_seconds else 100, timeout=0.2)
        for message in messages:
            if message.error():
                say("error", message.error().name())
                continue
            idle_since = None
            say("got", message.partition(), message.offset())
            if record_seconds:
                time.sleep(record_seconds)
            else:
                next_offsets[message.partition()] = message.offset() + 1
        try:
            commit({message.partition() for message in messages if not message.error()})
        except KafkaException as failure:
            say("uncommitted", failure.args[0].name())
    consumer.close()


def transact(bootstrap, name, topic):
    Transactor(bootstrap, name).run(topic)


def offsets(bootstrap, topic, partition, timestamp):
    consumer = Consumer({**TLS, "bootstrap.servers": bootstrap, "group.id": "unused"})
    earliest, latest = consumer.get_watermark_offsets(TopicPartition(topic, int(partition)), timeout=PATIENCE)
    print("earliest", earliest)
    print("latest", latest)
    [found] = consumer.offsets_for_times([TopicPartition(topic, int(partition), int(timestamp))], timeout=PATIENCE)
    if found.error:
        raise KafkaException(found.error)
    # librdkafka answers OFFSET_END (-1) when no record is that late.
    print("timestamp", found.offset)
    consumer.close()


def admin(bootstrap, call):
    """The results of one call of an AdminClient, which must live until they are there."""
    client = AdminClient({"bootstrap.servers": bootstrap})
    return [future.result(PATIENCE) for future in call(client).values()]


def create(bootstrap, topic, partitions, *configs):
    settings = dict(config.split("=", 1) for config in configs)
    admin(bootstrap, lambda client: client.create_topics([NewTopic(topic, int(partitions), config=settings)]))
    print("created")


def describe(bootstrap, topic):
    [found] = admin(bootstrap, lambda client: client.describe_topics(TopicCollection([topic])))
    for partition in found.partitions:
        print("partition", partition.id, "leader", partition.leader.id, "replicas", len(partition.replicas))


def configs(bootstrap, topic):
    resource = ConfigResource(ConfigResource.Type.TOPIC, topic)
    [found] = admin(bootstrap, lambda client: client.describe_configs([resource]))
    for name, entry in sorted(found.items()):
        print(f"{name}={entry.value}")


def grow(bootstrap, topic, partitions):
    admin(bootstrap, lambda client: client.create_partitions([NewPartitions(topic, int(partitions))]))
    print("grown")


def delete(bootstrap, topic):
    admin(bootstrap, lambda client: client.delete_topics([topic]))
    print("deleted")


def add_user(bootstrap: str, name: str, password: str) -> None:
    info = ScramCredentialInfo(ScramMechanism.SCRAM_SHA_512, 4096)
    upsertion = UserScramCredentialUpsertion(name, info, password.encode())
    admin(bootstrap, lambda client: client.alter_user_scram_credentials([upsertion]))


def list_topics(bootstrap):
    for name in sorted(AdminClient({"bootstrap.servers": bootstrap}).list_topics(timeout=PATIENCE).topics):
        print(name)


def from_hex(text):
    return None if text == "-" else bytes.fromhex(text)


def to_hex(value):
    return "-" if value is None else value.hex()


def split_headers(text):
    return [header.split(":") for header in text.split(",") if header]


VERBS = {
    "produce": produce, "consume": consume, "offsets": offsets, "create": create, "describe": describe,
    "configs": configs, "grow": grow, "delete": delete, "list": list_topics, "group": group, "transact": transact,
    "trickle": trickle, "backlog": backlog, "add-user": add_user, "logins": lambda _, topic: logins(TLS, topic),
}

if __name__ == "__main__":
    try:
        VERBS[sys.argv[2]](sys.argv[1], *sys.argv[3:])
    except KafkaException as failure:
        error = failure.args[0]
        print("error", error.name(), error.str(), file=sys.stderr)
        sys.exit(1)
