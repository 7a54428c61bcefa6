"""Writes numbered records as a client of docs/guides/three-machines.md, until SIGTERM. Any failed write ends it with an error.

    writer.py kafka PROPERTIES-FILE
    writer.py grpc PYTHON-FILE

The file is the page's own. At the end it prints how many records were acknowledged, and the longest wait in seconds.
"""

import runpy
import signal
import sys
import time
from collections.abc import Callable
from pathlib import Path
from threading import Event

from confluent_kafka import KafkaError, Producer


def kafka(file: str) -> Callable[[str], None]:
    producer = Producer(dict(line.split("=", 1) for line in Path(file).read_text().splitlines()))

    def write(value: str) -> None:
        outcomes: list[KafkaError | None] = []
        # The keys take the records to all partitions, and so to all machines.
        producer.produce("orders", value, key=value, on_delivery=lambda error, _: outcomes.append(error))
        producer.flush()
        if outcomes != [None]:
            sys.exit(f"{value}: {outcomes}")

    return write


def grpc(file: str) -> Callable[[str], None]:
    page = runpy.run_path(file)

    def write(value: str) -> None:
        records = {"records": [{"key": value.encode(), "value": value.encode()}]}
        request = page["producer_pb2"].ProduceRequest(topic="orders", request_id=value, records=records)
        page["producer"].Produce(request, metadata=page["login"], timeout=60)

    return write


def main() -> None:
    protocol, file = sys.argv[1:]
    stop = Event()
    signal.signal(signal.SIGTERM, lambda *_: stop.set())
    write = {"kafka": kafka, "grpc": grpc}[protocol](file)
    count, longest = 0, 0.0
    while not stop.is_set():
        began = time.monotonic()
        write(f"{protocol}-{count + 1}")
        count, longest = count + 1, max(longest, time.monotonic() - began)
        if count == 1:
            print("writing", file=sys.stderr, flush=True)
        time.sleep(0.2)
    print(count, round(longest))


main()
