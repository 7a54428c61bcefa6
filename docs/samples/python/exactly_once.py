"""Copies every record exactly once, with its value in upper case.

Usage: exactly_once.py ADDRESS GROUP SOURCE SINK

Any number of copies can run. The gateway commits the writes together with the group's offsets.
"""

import os
import time
from concurrent.futures import ThreadPoolExecutor
from queue import SimpleQueue

import grpc
from connection import arguments, connect
from thalweg.consumer.v1 import consumer_pb2 as c, consumer_pb2_grpc

address, group, source, sink = arguments("ADDRESS", "GROUP", "SOURCE", "SINK")
start = c.SubscribeStart(group_id=group, topics=[source], concurrency=16)
pool = ThreadPoolExecutor(start.concurrency)


def transform(record: c.Record) -> c.NewRecord:
    # Your work goes here. It may take five minutes.
    if seconds := os.getenv("WORK_SECONDS"):
        time.sleep(float(seconds))
    # A null is not an empty value: it deletes its key from a compacted topic.
    return c.NewRecord(
        key=record.key if record.HasField("key") else None,
        value=record.value.upper() if record.HasField("value") else None,
        headers=record.headers,
    )


def copy(channel: grpc.Channel, requests: SimpleQueue) -> None:
    requests.put(c.SubscribeRequest(start=start))
    for message in consumer_pb2_grpc.ConsumerStub(channel).Subscribe(iter(requests.get, None)):
        start.resume_member_id = message.joined.member_id or start.resume_member_id
        # A message has at most one record of each key and partition, so all can run at once.
        # They share one finish, because a request costs Python far more than a record.
        if records := [record for part in message.records.partitions for record in part.records]:
            finished = [c.RecordRef(partition=it.partition, offset=it.offset) for it in records]
            writes = c.TopicWrites(topic=sink, records=pool.map(transform, records))
            requests.put(c.SubscribeRequest(finish=c.Finish(records=finished, writes=[writes])))


connect(address, copy)
