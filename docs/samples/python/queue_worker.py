"""Works off a topic as one of any number of workers, and leaves without repeats at SIGTERM.

Usage: queue_worker.py ADDRESS GROUP TOPIC
"""

import os
import signal
import time
from itertools import chain
from queue import SimpleQueue

import grpc
from connection import arguments, connect
from thalweg.queue.v1 import queue_pb2 as q, queue_pb2_grpc

address, group, topic = arguments("ADDRESS", "GROUP", "TOPIC")
# Every stream begins with these: the start, and the acknowledgements that a failed stream has not
# answered.
opening = [q.ReceiveRequest(start=q.ReceiveStart(group_id=group, topics=[topic], paced=True))]


def do(delivery: q.Delivery) -> q.Settlement:
    """For a failure that may pass, VERDICT_RELEASE has the job tried again."""
    if not delivery.record.HasField("value"):
        return q.Settlement(token=delivery.token, verdict=q.VERDICT_REJECT, cause="it has no value")
    # Your work goes here. It may take five minutes.
    if seconds := os.getenv("WORK_SECONDS"):
        time.sleep(float(seconds))
    print(delivery.record.value.decode(errors="replace"), flush=True)
    return q.Settlement(token=delivery.token, verdict=q.VERDICT_ACCEPT)


def work(channel: grpc.Channel, requests: SimpleQueue) -> None:
    signal.signal(signal.SIGTERM, lambda *_: requests.put(q.ReceiveRequest(drain={})))
    outgoing = chain(opening.copy(), iter(requests.get, None))
    for response in queue_pb2_grpc.QueueStub(channel).Receive(outgoing):
        del opening[1 : 1 + len(response.results)]
        for delivery in response.deliveries:
            opening.append(q.ReceiveRequest(settle=q.Settlements(settlements=[do(delivery)])))
            requests.put(opening[-1])


connect(address, work)
