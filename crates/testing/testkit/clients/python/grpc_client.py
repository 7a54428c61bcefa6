"""A generated gRPC client on the command line; verbs and formats are those of ../README.md, the address is a gateway's gRPC listener."""

import queue
import sys

import grpc
from thalweg.admin.v1 import admin_pb2, admin_pb2_grpc
from thalweg.common.v1 import common_pb2
from thalweg.consumer.v1 import consumer_pb2, consumer_pb2_grpc
from thalweg.producer.v1 import producer_pb2, producer_pb2_grpc

from grpc_member import member

# Seconds after which an answer that did not come is an error.
PATIENCE = 60
# Records of one request of a produce stream.
REQUEST_RECORDS = 20
# What a stream may send before it waits for credit.
CREDIT_BYTES = 1 << 20


def produce(channel, topic, partition, codec):
    records = [parse_record(line) for line in sys.stdin]
    compression = common_pb2.Compression.Value(f"COMPRESSION_{codec.upper()}")

    def requests():
        for first in range(0, len(records), REQUEST_RECORDS):
            chosen = producer_pb2.Records(records=records[first:first + REQUEST_RECORDS])
            yield producer_pb2.ProduceRequest(
                topic=topic, partition=None if partition == "-1" else int(partition),
                acks=producer_pb2.ACKS_ALL, records=chosen, compression=compression)

    for answer in producer_pb2_grpc.ProducerStub(channel).ProduceStream(requests(), timeout=PATIENCE):
        require_no_error(answer.error)
        for written in answer.produced.partitions:
            require_no_error(written.error)
            for place, index in enumerate(written.record_indexes or range(written.record_count)):
                print("ack", answer.request_index * REQUEST_RECORDS + index, written.base_offset + place)


def consume(channel: grpc.Channel, topic: str, partition: str, start: str, count: str, fetch_bytes: str = "0") -> None:
    consumer, position, left = consumer_pb2_grpc.ConsumerStub(channel), int(start), int(count)
    while left:
        wanted = consumer_pb2.FetchPartition(topic=topic, partition=int(partition), offset=position, max_bytes=int(fetch_bytes))
        answer = consumer.Fetch(consumer_pb2.FetchRequest(partitions=[wanted], min_bytes=1, max_wait_ms=5000), timeout=PATIENCE)
        [fetched] = answer.partitions
        require_no_error(fetched.error)
        for record in fetched.records[:left]:
            print_record(record)
            left -= 1
        position = fetched.next_offset


def stream(channel: grpc.Channel, topic: str, partition: str, start: str, count: str, fetch_bytes: str = "0") -> None:
    outgoing: queue.Queue[consumer_pb2.FetchStreamRequest | None] = queue.Queue()
    wanted = consumer_pb2.FetchPartition(topic=topic, partition=int(partition), offset=int(start), max_bytes=int(fetch_bytes))
    outgoing.put(consumer_pb2.FetchStreamRequest(start=consumer_pb2.FetchStreamStart(partitions=[wanted], credit_bytes=CREDIT_BYTES)))
    left = int(count)
    for answer in consumer_pb2_grpc.ConsumerStub(channel).FetchStream(iter(outgoing.get, None), timeout=PATIENCE):
        for fetched in answer.partitions:
            require_no_error(fetched.error)
            for record in fetched.records[:left]:
                print_record(record)
                left -= 1
        if not left:
            break
        outgoing.put(consumer_pb2.FetchStreamRequest(credit_bytes=answer.charged_bytes))
    outgoing.put(None)


def subscribe(channel: grpc.Channel, topic: str, group: str, count: str, fetch_bytes: str = "0") -> None:
    """Reads as the only member of a group until it has `count` records; commits them, and says what is committed."""
    outgoing = queue.Queue()
    start = consumer_pb2.SubscribeStart(
        group_id=group, topics=[topic], offset_reset=consumer_pb2.OFFSET_RESET_EARLIEST, credit_bytes=CREDIT_BYTES,
        max_bytes=int(fetch_bytes))
    outgoing.put(consumer_pb2.SubscribeRequest(start=start))
    left = int(count)
    for answer in consumer_pb2_grpc.ConsumerStub(channel).Subscribe(iter(outgoing.get, None), timeout=PATIENCE):
        if answer.WhichOneof("message") == "committed":
            for partition in answer.committed.partitions:
                require_no_error(partition.error)
        if answer.WhichOneof("message") != "records":
            continue
        positions = []
        for partition in answer.records.partitions:
            require_no_error(partition.error)
            for record in partition.records:
                print_record(record)
                left -= 1
            positions.append(consumer_pb2.PartitionPosition(
                topic=partition.topic, partition=partition.partition, offset=partition.next_offset))
        outgoing.put(consumer_pb2.SubscribeRequest(ack=consumer_pb2.PartitionPositions(partitions=positions)))
        outgoing.put(consumer_pb2.SubscribeRequest(credit_bytes=answer.records.charged_bytes))
        if left <= 0:
            # What was acknowledged is committed when the client's side closes.
            outgoing.put(None)


def committed(channel, topic, group):
    request = consumer_pb2.CommittedOffsetsRequest(group_id=group)
    for found in consumer_pb2_grpc.ConsumerStub(channel).CommittedOffsets(request, timeout=PATIENCE).offsets:
        require_no_error(found.error)
        if found.topic == topic:
            print("committed", found.partition, found.offset)


def create(channel, topic, partitions, *configs):
    configs = dict(config.split("=", 1) for config in configs)
    wanted = admin_pb2.NewTopic(name=topic, partition_count=int(partitions), configs=configs)
    answer = admin_pb2_grpc.AdminStub(channel).CreateTopics(admin_pb2.CreateTopicsRequest(topics=[wanted]), timeout=PATIENCE)
    require_no_error(answer.topics[0].error)
    print("created")


def delete(channel, topic):
    answer = admin_pb2_grpc.AdminStub(channel).DeleteTopics(admin_pb2.DeleteTopicsRequest(names=[topic]), timeout=PATIENCE)
    require_no_error(answer.topics[0].error)
    print("deleted")


def describe(channel, topic):
    answer = admin_pb2_grpc.AdminStub(channel).DescribeTopics(admin_pb2.DescribeTopicsRequest(names=[topic]), timeout=PATIENCE)
    [found] = answer.topics
    require_no_error(found.error)
    for partition in found.partitions:
        print("partition", partition.partition, "leader", partition.leader, "replicas", len(partition.replicas))


def require_no_error(error):
    if error.code:
        sys.exit(f"error {error.name} {error.message}")


def parse_record(line):
    timestamp, key, value, headers = line.rstrip("\n").split("\t")
    pairs = [header.split(":") for header in headers.split(",") if header]
    return producer_pb2.Record(
        timestamp_ms=int(timestamp), key=from_hex(key), value=from_hex(value),
        headers=[common_pb2.Header(key=name, value=from_hex(hexed)) for name, hexed in pairs])


def print_record(record):
    headers = ",".join(f"{header.key}:{to_hex(header, 'value')}" for header in record.headers)
    print(record.offset, record.timestamp_ms, to_hex(record, "key"), to_hex(record, "value"), headers, sep="\t")


def from_hex(text):
    return None if text == "-" else bytes.fromhex(text)


def to_hex(message, field):
    return getattr(message, field).hex() if message.HasField(field) else "-"


VERBS = {
    "produce": produce, "consume": consume, "create": create, "delete": delete, "describe": describe, "subscribe": subscribe,
    "committed": committed, "stream": stream,
}

if __name__ == "__main__":
    try:
        if sys.argv[2] == "group":
            member(sys.argv[1].split(","), *sys.argv[3:])
        with grpc.insecure_channel(sys.argv[1]) as channel:
            VERBS[sys.argv[2]](channel, *sys.argv[3:])
    except grpc.RpcError as failure:
        sys.exit(f"error {failure.code().name} {failure.details()}")
