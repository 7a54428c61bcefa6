"""Writes each line KEY=VALUE of standard input once, whatever fails on the way: produce.py ADDRESS TOPIC"""

import itertools
import sys
import time

import grpc
from thalweg.producer.v1 import producer_pb2 as p, producer_pb2_grpc

address, topic = sys.argv[1:]
producer = producer_pb2_grpc.ProducerStub(grpc.insecure_channel(address, [("grpc.max_reconnect_backoff_ms", 1000)]))


def send(request: p.ProduceRequest) -> p.ProduceResponse:
    while True:
        try:
            response: p.ProduceResponse = producer.Produce(request, timeout=60)
            return response
        except grpc.RpcError as error:
            # An error of the connection has no such metadata.
            if ("thalweg-retriable", "false") in (error.trailing_metadata() or ()):
                raise
            print("repeating:", error.details(), file=sys.stderr)
            time.sleep(0.5)


token = producer.InitProducer(p.InitProducerRequest(topics=[topic]), wait_for_ready=True).producer_token
for number in itertools.count(1):
    pairs = [line.rstrip(b"\r\n").partition(b"=") for line in itertools.islice(sys.stdin.buffer, 100)]
    if not pairs:
        break
    records = p.Records(records=[p.Record(key=key, value=value) for key, _, value in pairs])
    response = send(p.ProduceRequest(topic=topic, records=records, producer_token=token, request_number=number))
    if not (token := response.producer_token):
        sys.exit(f"some records were refused:\n{response}")
