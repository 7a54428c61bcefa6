"""Copies every record exactly once, in upper case: exactly_once.py ADDRESS GROUP SOURCE SINK"""

import queue
import sys
import time

import grpc
from thalweg.consumer.v1 import consumer_pb2 as c, consumer_pb2_grpc
from thalweg.producer.v1 import producer_pb2 as p, producer_pb2_grpc

address, group, source, sink = sys.argv[1:]
channel = grpc.insecure_channel(address, [("grpc.max_reconnect_backoff_ms", 1000)])
consumer, producer = consumer_pb2_grpc.ConsumerStub(channel), producer_pb2_grpc.ProducerStub(channel)
start = c.SubscribeStart(group_id=group, topics=[source], offset_reset="OFFSET_RESET_EARLIEST",
                         isolation_level="ISOLATION_LEVEL_READ_COMMITTED", transactional_commits=True)
while True:  # After a failure, InitProducer ends the open transaction, and Subscribe resumes at the committed offsets.
    requests: queue.Queue[c.SubscribeRequest | None] = queue.Queue()
    try:
        token = producer.InitProducer(p.InitProducerRequest(transactional_id=group, topics=[sink])).producer_token
        requests.put(c.SubscribeRequest(start=start))
        for message in consumer.Subscribe(iter(requests.get, None)):
            if message.HasField("joined"):
                member = message.joined
            if parts := message.records.partitions:
                records = [p.Record(key=r.key, value=r.value.upper()) for part in parts for r in part.records]
                done = [{"topic": source, "partition": part.partition, "offset": part.next_offset} for part in parts]
                producer.Produce(p.ProduceRequest(topic=sink, records={"records": records}, producer_token=token, request_number=1))
                producer.AddOffsets(p.AddOffsetsRequest(producer_token=token, group_id=group, member=member, offsets=done))
                end = p.EndTransactionRequest(producer_token=token, result="TRANSACTION_RESULT_COMMIT")
                token = producer.EndTransaction(end).producer_token
                requests.put(c.SubscribeRequest(ack={"partitions": done}))
    except grpc.RpcError as error:
        if ("thalweg-error", "PRODUCER_FENCED") in (error.trailing_metadata() or ()):
            raise
        print("starting over:", error.details(), file=sys.stderr)
    requests.put(None)
    time.sleep(1)
