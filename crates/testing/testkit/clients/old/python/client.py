"""kafka-python on the command line, with the consume verb of ../../README.md."""

import sys

from kafka import KafkaConsumer, TopicPartition

PATIENCE_MS = 60_000


def consume(bootstrap: str, topic: str, partition: str, start: str, count: str, fetch_bytes: str = "1048576") -> None:
    consumer = KafkaConsumer(
        bootstrap_servers=bootstrap.split(","),
        auto_offset_reset="none",
        consumer_timeout_ms=PATIENCE_MS,
        max_partition_fetch_bytes=int(fetch_bytes),
    )
    wanted = TopicPartition(topic, int(partition))
    consumer.assign([wanted])
    consumer.seek(wanted, int(start))
    for _ in range(int(count)):
        record = next(consumer, None)
        if record is None:
            sys.exit("error timed out")
        headers = ",".join(f"{name}:{to_hex(value)}" for name, value in record.headers)
        print(record.offset, record.timestamp, to_hex(record.key), to_hex(record.value), headers, sep="\t")


def to_hex(value: bytes | None) -> str:
    return "-" if value is None else value.hex()


if __name__ == "__main__":
    {"consume": consume}[sys.argv[2]](sys.argv[1], *sys.argv[3:])
