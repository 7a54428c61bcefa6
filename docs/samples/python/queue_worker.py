"""Works off a topic as one of any number of workers, and leaves without repeats at SIGTERM: queue_worker.py ADDRESS GROUP TOPIC"""

import os
import signal
import time
from queue import SimpleQueue

import grpc
from connection import arguments, connect
from thalweg.queue.v1 import queue_pb2 as q, queue_pb2_grpc

address, group, topic = arguments("ADDRESS", "GROUP", "TOPIC")


def work(channel: grpc.Channel, requests: SimpleQueue) -> None:
    requests.put(q.ReceiveRequest(start=q.ReceiveStart(group_id=group, topics=[topic], paced=True)))
    signal.signal(signal.SIGTERM, lambda *_: requests.put(q.ReceiveRequest(drain={})))
    for response in queue_pb2_grpc.QueueStub(channel).Receive(iter(requests.get, None)):
        for delivery in response.deliveries:
            if delivery.record.HasField("value"):
                time.sleep(float(os.getenv("WORK_SECONDS", "0")))  # Your work goes here. It may take five minutes.
                print(delivery.record.value.decode(errors="replace"), flush=True)
                settlement = q.Settlement(token=delivery.token, verdict=q.VERDICT_ACCEPT)
            else:  # For a failure that may pass, VERDICT_RELEASE has the job tried again.
                settlement = q.Settlement(token=delivery.token, verdict=q.VERDICT_REJECT, cause="it has no value")
            requests.put(q.ReceiveRequest(settle=q.Settlements(settlements=[settlement])))


connect(address, work)
