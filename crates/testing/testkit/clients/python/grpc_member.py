"""A group member over gRPC that outlives its gateway, as docs/reference/grpc.md describes: the verb `group` of ../README.md."""

import itertools
import os
import queue
import signal
import time
from typing import NoReturn

import grpc
from thalweg.consumer.v1 import consumer_pb2, consumer_pb2_grpc

PROTOCOLS = {"consumer": consumer_pb2.GROUP_PROTOCOL_CONSUMER, "range": consumer_pb2.GROUP_PROTOCOL_CLASSIC}
RETRY_SECONDS = 0.1
RECORD_SECONDS = int(os.environ.get("CLIENT_RECORD_MS", "0")) / 1000


def member(gateways: list[str], topic: str, group: str, strategy: str) -> NoReturn:
    protocol, _, returns_as = strategy.partition("+")
    start = consumer_pb2.SubscribeStart(
        group_id=group, topics=[topic], protocol=PROTOCOLS[protocol], offset_reset=consumer_pb2.OFFSET_RESET_EARLIEST,
        credit_bytes=1 << 30, instance_id="only" if returns_as == "static" else "", paced=RECORD_SECONDS > 0)
    signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
    for gateway in itertools.cycle(gateways):
        # A channel of its own connects at once, without the backoff of the last one.
        with grpc.insecure_channel(gateway, options=[("grpc.use_local_subchannel_pool", 1)]) as channel:
            member_id = read(channel, start)
        if member_id and not returns_as:
            start.resume_member_id = member_id
        time.sleep(RETRY_SECONDS)
    raise ValueError("no gateway was given")


def read(channel: grpc.Channel, start: consumer_pb2.SubscribeStart) -> str:
    """Reads until the stream breaks, and returns the member's id if it had joined."""
    outgoing: queue.Queue[consumer_pb2.SubscribeRequest | None] = queue.Queue()
    outgoing.put(consumer_pb2.SubscribeRequest(start=start))
    member_id = ""
    owned: set[int] = set()
    try:
        for message in consumer_pb2_grpc.ConsumerStub(channel).Subscribe(iter(outgoing.get, None)):
            member_id = message.joined.member_id or member_id
            for assigned in message.assigned.partitions:
                owned.add(assigned.partition)
                say("own", assigned.partition)
            for fetched in message.records.partitions:
                for record in fetched.records:
                    say("got", fetched.partition, record.offset)
                    if RECORD_SECONDS:
                        time.sleep(RECORD_SECONDS)
                position = consumer_pb2.PartitionPosition(topic=fetched.topic, partition=fetched.partition, offset=fetched.next_offset)
                outgoing.put(consumer_pb2.SubscribeRequest(ack=consumer_pb2.PartitionPositions(partitions=[position])))
            # It has acknowledged all it got, so it is done with these before the gateway releases them.
            for gone in [*message.revoking.partitions, *message.gone.partitions]:
                if gone.partition in owned:
                    owned.remove(gone.partition)
                    say("lost", gone.partition)
    except grpc.RpcError as error:
        if error.code() != grpc.StatusCode.UNAVAILABLE:
            raise
    finally:
        outgoing.put(None)
    for partition in owned:
        say("lost", partition)
    return member_id


def say(*words: object) -> None:
    print(time.time_ns() // 1000, *words, flush=True)
