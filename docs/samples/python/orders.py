"""An order service's three needs, with generated stubs alone.

Usage: orders.py ADDRESS TOPIC write|work|export

write stores each line NUMBER=TEXT of standard input once. work prints the orders as a member of a
group, and export prints them all. For TLS and logins, see connection.py.
"""

import os
import random
import sys
import time
import traceback
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from queue import SimpleQueue

import grpc
from thalweg.consumer.v1 import consumer_pb2 as c, consumer_pb2_grpc
from thalweg.producer.v1 import producer_pb2 as p, producer_pb2_grpc

CONFIG = """{"methodConfig": [{
  "name": [
    {"service": "thalweg.producer.v1.Producer", "method": "Produce"},
    {"service": "thalweg.consumer.v1.Consumer"}
  ],
  "waitForReady": true,
  "retryPolicy": {
    "maxAttempts": 5, "initialBackoff": "0.5s", "maxBackoff": "5s", "backoffMultiplier": 2,
    "retryableStatusCodes": ["UNAVAILABLE"]
  }
}]}"""
OPTIONS = [
    ("grpc.service_config", CONFIG),
    ("grpc.per_rpc_retry_buffer_size", 34 << 20),
    ("grpc.keepalive_time_ms", 5000),
    ("grpc.keepalive_timeout_ms", 5000),
    ("grpc.http2.ping_timeout_ms", 5000),
    ("grpc.http2.max_pings_without_data", 0),
    ("grpc.max_reconnect_backoff_ms", 1000),
]

if len(sys.argv) != 4 or sys.argv[3] not in ("write", "work", "export"):
    sys.exit("usage: orders.py ADDRESS TOPIC write|work|export")
address, topic, role = sys.argv[1:]
channel = grpc.insecure_channel(address, OPTIONS)
producer = producer_pb2_grpc.ProducerStub(channel)
consumer = consumer_pb2_grpc.ConsumerStub(channel)


class Failures:
    count = 0


def persist(attempt: Callable[[Failures], object]) -> object:
    """gRPC retries by itself, but not beyond a deadline, and not in the middle of a stream."""
    failures = Failures()
    while True:
        try:
            return attempt(failures)
        except grpc.RpcError as error:
            if not will_pass(error):
                sys.exit(error.details())
        # The pause grows, and so does the deadline of a write. Otherwise the repeats could keep a
        # busy cluster too slow for ever.
        failures.count += 1
        time.sleep(random.uniform(0, min(0.2 * failures.count**2, 5)))


def will_pass(error: grpc.RpcError) -> bool:
    if error.code().name in ("INTERNAL", "CANCELLED", "UNKNOWN"):
        # A proxy that loses its gateway breaks the call off. Only the server sends this metadata.
        return all(it.key != "thalweg-error" for it in error.trailing_metadata() or ())
    return error.code().name in ("UNAVAILABLE", "DEADLINE_EXCEEDED")


def write(line: bytes) -> None:
    number, _, text = line.strip().partition(b"=")
    if not number:
        sys.exit(f"{line!r} has no number")
    request = p.ProduceRequest(
        topic=topic,
        request_id=number.decode(),
        records={"records": [{"key": number, "value": text}]},
    )
    seconds = float(os.getenv("DEADLINE_SECONDS", "10"))
    persist(lambda failures: producer.Produce(request, timeout=seconds * (1 + failures.count)))


def work(start: c.SubscribeStart, failures: Failures) -> None:
    def handle(record: c.Record) -> None:
        try:
            os.write(1, record.key + b"=" + record.value + b"\n")  # Your work goes here.
        except Exception:  # noqa: BLE001
            # The pool would hide the failure. The next worker gets the record again.
            traceback.print_exc()
            os._exit(1)
        done = c.RecordRef(partition=record.partition, offset=record.offset)
        requests.put(c.SubscribeRequest(done={"records": [done]}))

    requests: SimpleQueue = SimpleQueue()
    requests.put(c.SubscribeRequest(start=start))
    stream = consumer.Subscribe(iter(requests.get, None))
    stream.add_callback(lambda: requests.put(None))
    # The work of one stream ends before the next begins, which keeps each key's order.
    with ThreadPoolExecutor(start.concurrency) as pool:
        for message in stream:
            failures.count = 0
            if message.missing.topics:
                sys.exit(f"there is no topic {topic}")
            start.resume_member_id = message.joined.member_id or start.resume_member_id
            for part in message.records.partitions:
                pool.map(handle, part.records)


def export(request: c.ReadRequest) -> None:
    for response in consumer.Read(request):
        sys.stdout.buffer.writelines(it.key + b"=" + it.value + b"\n" for it in response.records)
        request.cursor = response.cursor


if role == "write":
    list(ThreadPoolExecutor(16).map(write, filter(bytes.strip, sys.stdin.buffer)))
elif role == "work":
    start = c.SubscribeStart(group_id=f"{topic}-workers", topics=[topic], concurrency=16)
    persist(lambda failures: work(start, failures))
else:
    whole = c.ReadRequest(topic=topic)
    persist(lambda _: export(whole))
