"""Works off a topic as one of any number of workers: queue_worker.py ADDRESS GROUP TOPIC"""

import queue
import sys
import time

import grpc
from thalweg.queue.v1 import queue_pb2 as q, queue_pb2_grpc


def work(delivery: q.Delivery) -> q.Settlement:
    if not delivery.record.HasField("value"):
        return q.Settlement(token=delivery.token, verdict=q.VERDICT_REJECT, cause="it has no value")
    try:
        print(delivery.record.value.decode(errors="replace"), flush=True)
    except OSError:
        return q.Settlement(token=delivery.token, verdict=q.VERDICT_RELEASE, delay_ms=1000)
    return q.Settlement(token=delivery.token, verdict=q.VERDICT_ACCEPT)


address, group, topic = sys.argv[1:]
stub = queue_pb2_grpc.QueueStub(grpc.insecure_channel(address, [("grpc.max_reconnect_backoff_ms", 1000)]))
while True:
    requests: queue.Queue[q.ReceiveRequest | None] = queue.Queue()
    requests.put(q.ReceiveRequest(start=q.ReceiveStart(group_id=group, topics=[topic], max_unsettled=10)))
    try:
        for response in stub.Receive(iter(requests.get, None)):
            for delivery in response.deliveries:
                requests.put(q.ReceiveRequest(settle=q.Settlements(settlements=[work(delivery)])))
    except grpc.RpcError as error:
        if ("thalweg-retriable", "false") in (error.trailing_metadata() or ()):
            raise
        print("joining again:", error.details(), file=sys.stderr)
    requests.put(None)
    time.sleep(1)
