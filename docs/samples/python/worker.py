"""Prints its share of a topic as a member of a group, and leaves without repeats at SIGTERM.

Usage: worker.py ADDRESS GROUP TOPIC
"""

import os
import signal
import sys
import time
from queue import SimpleQueue

import grpc
from connection import arguments, connect
from thalweg.consumer.v1 import consumer_pb2 as c, consumer_pb2_grpc

address, group, topic = arguments("ADDRESS", "GROUP", "TOPIC")
start = c.SubscribeStart(group_id=group, topics=[topic], paced=True)


def handle(record: c.Record) -> None:
    # Your work goes here. It may take five minutes.
    if seconds := os.getenv("WORK_SECONDS"):
        time.sleep(float(seconds))
    line = record.key + b"=" + record.value if record.HasField("value") else record.key
    print(line.decode(errors="replace"), flush=True)


def work(channel: grpc.Channel, requests: SimpleQueue) -> None:
    requests.put(c.SubscribeRequest(start=start))
    signal.signal(signal.SIGTERM, lambda *_: requests.put(c.SubscribeRequest(drain={})))
    for message in consumer_pb2_grpc.ConsumerStub(channel).Subscribe(iter(requests.get, None)):
        start.resume_member_id = message.joined.member_id or start.resume_member_id
        for missing in message.missing.topics:
            print("waiting for topic", missing, file=sys.stderr)
        for part in message.records.partitions:
            for record in part.records:
                handle(record)
                position = c.PartitionPosition(partition=part.partition, offset=record.offset + 1)
                requests.put(c.SubscribeRequest(ack={"partitions": [position]}))


connect(address, work)
