"""Prints its share of a topic as a member of a group, and leaves without repeats at SIGTERM: worker.py ADDRESS GROUP TOPIC"""

import os
import signal
import sys
import time
from queue import SimpleQueue

import grpc
from connection import arguments, connect
from thalweg.consumer.v1 import consumer_pb2 as c, consumer_pb2_grpc

address, group, topic = arguments("ADDRESS", "GROUP", "TOPIC")
start = c.SubscribeStart(group_id=group, topics=[topic], offset_reset=c.OFFSET_RESET_EARLIEST, paced=True)


def work(channel: grpc.Channel, requests: SimpleQueue) -> None:
    requests.put(c.SubscribeRequest(start=start))
    signal.signal(signal.SIGTERM, lambda *_: requests.put(c.SubscribeRequest(drain={})))
    for message in consumer_pb2_grpc.ConsumerStub(channel).Subscribe(iter(requests.get, None)):
        start.resume_member_id = message.joined.member_id or start.resume_member_id
        for missing in message.missing.topics:
            print("waiting for topic", missing, file=sys.stderr)
        for partition, record in ((part.partition, record) for part in message.records.partitions for record in part.records):
            time.sleep(float(os.getenv("WORK_SECONDS", "0")))  # Your work goes here. It may take five minutes.
            value = "=" + record.value.decode(errors="replace") if record.HasField("value") else ""
            print(f"{record.key.decode(errors='replace')}{value}", flush=True)
            requests.put(c.SubscribeRequest(ack={"partitions": [{"topic": topic, "partition": partition, "offset": record.offset + 1}]}))


connect(address, work)
