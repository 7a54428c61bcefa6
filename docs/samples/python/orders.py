"""An order service's three needs, with generated stubs alone: orders.py ADDRESS TOPIC write|work|export

write stores each line NUMBER=TEXT of standard input once. work prints the orders as a member of a group, and export prints them all.
For TLS and logins, see connection.py.
"""

import itertools
import os
import random
import sys
import time
import traceback
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from queue import SimpleQueue
from typing import Any

import grpc
from thalweg.consumer.v1 import consumer_pb2 as c, consumer_pb2_grpc
from thalweg.producer.v1 import producer_pb2 as p, producer_pb2_grpc

CONFIG = """{"methodConfig": [{
  "name": [{"service": "thalweg.producer.v1.Producer", "method": "Produce"}, {"service": "thalweg.consumer.v1.Consumer"}],
  "waitForReady": true,
  "retryPolicy": {"maxAttempts": 5, "initialBackoff": "0.5s", "maxBackoff": "5s", "backoffMultiplier": 2, "retryableStatusCodes": ["UNAVAILABLE"]}
}]}"""
OPTIONS = [("grpc.service_config", CONFIG), ("grpc.per_rpc_retry_buffer_size", 34 << 20),
           ("grpc.keepalive_time_ms", 5000), ("grpc.http2.max_pings_without_data", 0),
           ("grpc.keepalive_timeout_ms", 5000), ("grpc.http2.ping_timeout_ms", 5000), ("grpc.max_reconnect_backoff_ms", 1000)]

address, topic, role = sys.argv[1:] if len(sys.argv) == 4 else sys.exit("usage: orders.py ADDRESS TOPIC write|work|export")
channel, pool = grpc.insecure_channel(address, OPTIONS), ThreadPoolExecutor(16)
producer, consumer = producer_pb2_grpc.ProducerStub(channel), consumer_pb2_grpc.ConsumerStub(channel)


def persist(attempt: Callable[[int], Any]) -> Any:
    """gRPC retries by itself, but not beyond a deadline, and not in the middle of a stream."""
    for tries in itertools.count(1):
        try:
            return attempt(tries)
        except grpc.RpcError as error:
            # A proxy that loses its gateway breaks the call off. Only the server's errors have this metadata.
            is_cut_off = error.code().name in ("INTERNAL", "CANCELLED", "UNKNOWN") and all(it.key != "thalweg-error" for it in error.trailing_metadata() or ())
            if error.code().name not in ("UNAVAILABLE", "DEADLINE_EXCEEDED") and not is_cut_off:
                sys.exit(error.details())
            # The pause grows, and so does the deadline of a write. Otherwise the repeats could keep a busy cluster too slow for ever.
            time.sleep(random.uniform(0, min(0.2 * tries**2, 5)))


def write(line: bytes) -> None:
    number, _, text = line.strip().partition(b"=")
    request = p.ProduceRequest(topic=topic, request_id=number.decode(), records={"records": [{"key": number, "value": text}]})
    timeout = float(os.getenv("DEADLINE_SECONDS", "10"))
    persist(lambda tries: producer.Produce(request, timeout=timeout * tries) if number else sys.exit(f"{line!r} has no number"))


def work(start: c.SubscribeStart) -> None:
    def handle(record: c.Record) -> None:
        try:
            os.write(1, record.key + b"=" + record.value + b"\n")  # Your work goes here.
        except Exception:  # noqa: BLE001
            # The pool would hide the failure. The next worker gets the record again.
            traceback.print_exc()
            os._exit(1)
        requests.put(c.SubscribeRequest(done={"records": [{"partition": record.partition, "offset": record.offset}]}))

    requests: SimpleQueue = SimpleQueue()
    requests.put(c.SubscribeRequest(start=start))
    stream = consumer.Subscribe(iter(requests.get, None))
    stream.add_callback(lambda: requests.put(None))
    for message in stream:
        if message.missing.topics:
            sys.exit(f"there is no topic {topic}")
        start.resume_member_id = message.joined.member_id or start.resume_member_id
        pool.map(handle, [record for part in message.records.partitions for record in part.records])


def export(request: c.ReadRequest) -> None:
    for response in consumer.Read(request):
        sys.stdout.buffer.writelines(record.key + b"=" + record.value + b"\n" for record in response.records)
        request.cursor = response.cursor


start = c.SubscribeStart(group_id=f"{topic}-workers", topics=[topic], offset_reset=c.OFFSET_RESET_EARLIEST, paced=True, concurrency=16)
whole = c.ReadRequest(topic=topic)
roles = {"write": lambda _: list(pool.map(write, filter(bytes.strip, sys.stdin.buffer))), "work": lambda _: work(start), "export": lambda _: export(whole)}
persist(roles.get(role) or sys.exit(f"there is no role {role}"))
