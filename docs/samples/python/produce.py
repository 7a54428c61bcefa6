"""Writes each line KEY=VALUE of standard input once, whatever fails on the way.

Usage: produce.py ADDRESS TOPIC

A line with only a key is a tombstone. Lines that arrive together share a request.
"""

import os
import sys
from collections.abc import Iterator

from connection import arguments, open_channel, repeat
from thalweg.producer.v1 import producer_pb2 as p, producer_pb2_grpc

address, topic = arguments("ADDRESS", "TOPIC")
producer = producer_pb2_grpc.ProducerStub(open_channel(address))


def batches() -> Iterator[list[bytes]]:
    rest = b""
    while chunk := os.read(sys.stdin.fileno(), 1 << 16):
        *lines, rest = (rest + chunk).split(b"\n")
        yield lines
    yield [rest]


def to_record(line: bytes) -> p.Record:
    key, equals, value = line.partition(b"=")
    return p.Record(key=key, value=value if equals else None)


token = repeat(producer.InitProducer, p.InitProducerRequest(topics=[topic])).producer_token
number = 0
for lines in batches():
    if records := [to_record(text) for line in lines if (text := line.rstrip(b"\r"))]:
        number += 1
        request = p.ProduceRequest(
            topic=topic, records={"records": records}, producer_token=token, request_number=number
        )
        token = repeat(producer.Produce, request).producer_token
