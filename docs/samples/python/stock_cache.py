"""Keeps all stock counts in memory, and prints their total whenever it has changed.

Usage: stock_cache.py ADDRESS TOPIC
"""

from queue import SimpleQueue

import grpc
from connection import arguments, connect
from thalweg.consumer.v1 import consumer_pb2 as c, consumer_pb2_grpc

address, topic = arguments("ADDRESS", "TOPIC")
request = c.ReadRequest(topic=topic, latest_per_key=True, follow=True)
stock: dict[bytes, int] = {}


def follow(channel: grpc.Channel, _: SimpleQueue) -> None:
    for response in consumer_pb2_grpc.ConsumerStub(channel).Read(request):
        for record in response.records:
            if record.HasField("value"):
                stock[record.key] = int(record.value)
            else:
                stock.pop(record.key, None)
        # A broken stream goes on from here.
        request.cursor = response.cursor
        if response.caught_up:
            print(sum(stock.values()), flush=True)


connect(address, follow)
