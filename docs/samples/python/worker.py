"""Prints its share of a topic as a member of a group, at least once: worker.py ADDRESS GROUP TOPIC"""

import queue
import sys
import time

import grpc
from thalweg.consumer.v1 import consumer_pb2 as c, consumer_pb2_grpc

address, group, topic = sys.argv[1:]
consumer = consumer_pb2_grpc.ConsumerStub(grpc.insecure_channel(address, [("grpc.max_reconnect_backoff_ms", 1000)]))
start = c.SubscribeStart(group_id=group, topics=[topic], offset_reset=c.OFFSET_RESET_EARLIEST)
while True:
    requests: queue.Queue[c.SubscribeRequest | None] = queue.Queue()
    requests.put(c.SubscribeRequest(start=start))
    try:
        for message in consumer.Subscribe(iter(requests.get, None)):
            if message.HasField("joined"):
                start.resume_member_id = message.joined.member_id
            if message.HasField("missing"):
                print("waiting for topic", *message.missing.topics, file=sys.stderr)
            for part in message.records.partitions:
                for record in part.records:
                    print(f"{record.key.decode(errors='replace')}={record.value.decode(errors='replace')}", flush=True)
                done = c.PartitionPosition(topic=topic, partition=part.partition, offset=part.next_offset)
                requests.put(c.SubscribeRequest(ack=c.PartitionPositions(partitions=[done])))
    except grpc.RpcError as error:
        if ("thalweg-retriable", "false") in (error.trailing_metadata() or ()):
            raise
        print("subscribing again:", error.details(), file=sys.stderr)
    requests.put(None)
    time.sleep(1)
