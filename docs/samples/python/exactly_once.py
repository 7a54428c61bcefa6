"""Copies every record exactly once, with its value in upper case: exactly_once.py ADDRESS GROUP SOURCE SINK

One copy runs at a time: a new one ends the old one. After a failure, InitProducer aborts the open transaction, and Subscribe resumes at
the committed offsets.
"""

import os
import time
from queue import SimpleQueue

import grpc
from connection import arguments, connect
from thalweg.consumer.v1 import consumer_pb2 as c, consumer_pb2_grpc
from thalweg.producer.v1 import producer_pb2 as p, producer_pb2_grpc

address, group, source, sink = arguments("ADDRESS", "GROUP", "SOURCE", "SINK")
start = c.SubscribeStart(group_id=group, topics=[source], offset_reset=c.OFFSET_RESET_EARLIEST, paced=True,
                         isolation_level="ISOLATION_LEVEL_READ_COMMITTED", transactional_commits=True)


def transform(record: c.Record) -> p.Record:
    time.sleep(float(os.getenv("WORK_SECONDS", "0")))  # Your work goes here. It may take five minutes.
    # A null is not an empty value: it deletes its key from a compacted topic.
    value = record.value.upper() if record.HasField("value") else None
    return p.Record(key=record.key if record.HasField("key") else None, value=value, headers=record.headers)


def copy(channel: grpc.Channel, requests: SimpleQueue) -> None:
    producer = producer_pb2_grpc.ProducerStub(channel)
    token = producer.InitProducer(p.InitProducerRequest(transactional_id=group, topics=[sink])).producer_token
    requests.put(c.SubscribeRequest(start=start))
    for message in consumer_pb2_grpc.ConsumerStub(channel).Subscribe(iter(requests.get, None)):
        if message.HasField("joined"):
            member, start.resume_member_id = message.joined, message.joined.member_id
        if parts := message.records.partitions:
            records = [transform(record) for part in parts for record in part.records]
            done = [{"topic": source, "partition": part.partition, "offset": part.next_offset} for part in parts]
            producer.Produce(p.ProduceRequest(topic=sink, records={"records": records}, producer_token=token, request_number=1))
            producer.AddOffsets(p.AddOffsetsRequest(producer_token=token, group_id=group, member=member, offsets=done))
            end = p.EndTransactionRequest(producer_token=token, result=p.TRANSACTION_RESULT_COMMIT)
            token = producer.EndTransaction(end).producer_token
            requests.put(c.SubscribeRequest(ack={"partitions": done}))


connect(address, copy, also_after=["TRANSACTION_ABORTABLE", "UNKNOWN_MEMBER_ID", "STALE_MEMBER_EPOCH", "ILLEGAL_GENERATION"])
