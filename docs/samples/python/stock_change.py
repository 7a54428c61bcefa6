"""Changes the stock of an item, and prints the new count. It never goes below zero.

Usage: stock_change.py ADDRESS TOPIC ITEM CHANGE

Any number of copies can run at once. Each change counts exactly once.
"""

import sys
import uuid

from connection import Conflict, arguments, open_channel, repeat
from thalweg.consumer.v1 import consumer_pb2 as c, consumer_pb2_grpc
from thalweg.producer.v1 import producer_pb2 as p, producer_pb2_grpc

address, topic, item, change = arguments("ADDRESS", "TOPIC", "ITEM", "CHANGE")
channel = open_channel(address)
consumer = consumer_pb2_grpc.ConsumerStub(channel)
producer = producer_pb2_grpc.ProducerStub(channel)

while True:
    [entry] = repeat(consumer.Get, c.GetRequest(topic=topic, keys=[item.encode()])).entries
    count = int(entry.record.value or 0) + int(change)
    if count < 0:
        sys.exit(f"not enough of {item}")
    request = p.ProduceRequest(
        topic=topic,
        records={"records": [p.Record(key=item.encode(), value=b"%d" % count)]},
        expected_key_offset=entry.key_offset,
        # The key stays where it is, whichever client wrote it and however the topic has grown.
        partition=entry.record.partition if entry.HasField("record") else None,
        # With an id, a repeat after a lost answer is not taken for a conflict.
        request_id=str(uuid.uuid4()),
    )
    try:
        repeat(producer.Produce, request)
    except Conflict:
        continue
    print(count)
    break
