"""Writes and reads streams with grpcio and its default options. See ../README.md."""

import queue
import sys
import time
from collections.abc import Iterator

import grpc
from thalweg.consumer.v1 import consumer_pb2 as consumer, consumer_pb2_grpc
from thalweg.producer.v1 import producer_pb2 as producer, producer_pb2_grpc


def write(channel: grpc.Channel, topic: str, count: int) -> None:
    records = (producer.Records(records=[producer.Record(value=b"%020d" % number)]) for number in range(count))
    requests = (producer.ProduceRequest(topic=topic, records=one) for one in records)
    for response in producer_pb2_grpc.ProducerStub(channel).ProduceStream(requests):
        if response.HasField("error"):
            sys.exit(f"error {response.error}")
        print(response.request_index, response.produced.partitions[0].base_offset)


def take(partition: consumer.FetchedPartition, pauses: list[str]) -> int:
    """Prints the records of one message, pauses, and returns their number."""
    if partition.HasField("error"):
        sys.exit(f"error {partition.error}")
    for record in partition.records:
        print(record.offset, record.value[:20].decode(), len(record.value))
    time.sleep(int(pauses.pop(0) if len(pauses) > 1 else pauses[0]) / 1000)
    return len(partition.records)


def fetch(channel: grpc.Channel, topic: str, left: int, pauses: list[str]) -> None:
    def requests() -> Iterator[consumer.FetchStreamRequest]:
        yield consumer.FetchStreamRequest(start=consumer.FetchStreamStart(partitions=[consumer.FetchPartition(topic=topic)]))
        # The sending side stays open, as in the other programs.
        while True:
            time.sleep(60)

    for response in consumer_pb2_grpc.ConsumerStub(channel).FetchStream(requests()):
        left -= sum(take(partition, pauses) for partition in response.partitions)
        if left <= 0:
            return


def subscribe(channel: grpc.Channel, topic: str, left: int, group: str, pauses: list[str]) -> None:
    requests: queue.SimpleQueue[consumer.SubscribeRequest | None] = queue.SimpleQueue()
    start = consumer.SubscribeStart(group_id=group, topics=[topic], offset_reset=consumer.OFFSET_RESET_EARLIEST)
    requests.put(consumer.SubscribeRequest(start=start))
    for response in consumer_pb2_grpc.ConsumerStub(channel).Subscribe(iter(requests.get, None)):
        for partition in response.records.partitions:
            left -= take(partition, pauses)
            position = consumer.PartitionPosition(topic=topic, offset=partition.next_offset)
            requests.put(consumer.SubscribeRequest(ack=consumer.PartitionPositions(partitions=[position])))
            if left <= 0:
                requests.put(None)


def main(address: str, verb: str, topic: str, count: str, *rest: str) -> None:
    with grpc.insecure_channel(address) as channel:
        try:
            if verb == "write":
                write(channel, topic, int(count))
            elif verb == "fetch":
                fetch(channel, topic, int(count), list(rest))
            elif verb == "subscribe":
                subscribe(channel, topic, int(count), rest[0], list(rest[1:]))
            else:
                sys.exit(f"error there is no verb {verb}")
        except grpc.RpcError as error:
            sys.exit(f"error {error.code()}: {error.details()}")


if __name__ == "__main__":
    main(*sys.argv[1:])
