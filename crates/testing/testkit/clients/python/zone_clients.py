"""zone_clients.py KAFKA GRPC TOPIC PARTITIONS: a zone's Kafka and gRPC clients, which name no rack and stay connected between jobs.

Each line of standard input names a job. When it is done, the bytes of values that it has written or read are printed.
"""

import os
import sys
import time

import confluent_kafka as kafka
import grpc
from thalweg.consumer.v1 import consumer_pb2, consumer_pb2_grpc
from thalweg.producer.v1 import producer_pb2, producer_pb2_grpc

PATIENCE = 60
VALUE_BYTES = 5000
# For each partition, in one job.
RECORDS = 40

kafka_address, grpc_address, topic, partition_count = sys.argv[1:]
partitions = range(int(partition_count))
common = {"bootstrap.servers": kafka_address, "reconnect.backoff.max.ms": 200}
kafka_producer = kafka.Producer({**common, "enable.idempotence": True})
# At one isolation level, a gateway would give the gRPC reader what it has fetched for this one during the write before.
reading = {"group.id": "unused", "enable.auto.commit": False, "fetch.wait.max.ms": 100, "isolation.level": "read_uncommitted"}
kafka_consumer = kafka.Consumer({**common, **reading})
channel = grpc.insecure_channel(grpc_address, [("grpc.enable_http_proxy", 0)])
producer, consumer = producer_pb2_grpc.ProducerStub(channel), consumer_pb2_grpc.ConsumerStub(channel)

# The values that were acknowledged and not read back yet, by partition and offset.
unread = {partition: {} for partition in partitions}


def call(method, request):
    """The result for the request's only partition. A repeated write may be stored twice, which no job minds."""
    deadline = time.monotonic() + PATIENCE
    while True:
        try:
            [result] = method(request, timeout=PATIENCE).partitions
            if not result.HasField("error"):
                return result
            problem = result.error
        except grpc.RpcError as error:
            problem = error
        assert time.monotonic() < deadline, problem
        time.sleep(0.1)


def check_off(partition, offset, value):
    assert unread[partition].pop(offset, value) == value, f"another record is at {partition}:{offset}"
    return len(value)


def produce(partition, count):
    records = [{"value": os.urandom(VALUE_BYTES)} for _ in range(count)]
    request = producer_pb2.ProduceRequest(topic=topic, partition=partition, acks=producer_pb2.ACKS_ALL, records={"records": records})
    unread[partition].update(enumerate((record["value"] for record in records), call(producer.Produce, request).base_offset))
    return count * VALUE_BYTES


def fetch(partition, offset):
    """Reads without waiting."""
    fetched = call(consumer.Fetch, consumer_pb2.FetchRequest(partitions=[{"topic": topic, "partition": partition, "offset": offset}]))
    read = sum(check_off(partition, record.offset, record.value) for record in fetched.records)
    assert not unread[partition], f"a read from {partition}:{offset} lacks the acknowledged offsets {list(unread[partition])}"
    return read


def read_own_writes():
    """A follower learns of a commit later than the producer. The second read begins at a record that the follower already shows."""
    read = 0
    for partition in partitions:
        for earlier in (0, 1):
            produce(partition, 1)
            read += fetch(partition, min(unread[partition]) - earlier)
    return read


def kafka_write():
    def acknowledged(error, message):
        assert not error, error
        unread[message.partition()][message.offset()] = message.value()

    for partition in [*partitions] * RECORDS:
        kafka_producer.produce(topic, os.urandom(VALUE_BYTES), partition=partition, on_delivery=acknowledged)
    assert not kafka_producer.flush(PATIENCE), "records were not acknowledged"
    return len(partitions) * RECORDS * VALUE_BYTES


def kafka_read():
    kafka_consumer.assign([kafka.TopicPartition(topic, partition, min(unread[partition])) for partition in partitions])
    read = 0
    while any(unread.values()):
        message = kafka_consumer.poll(PATIENCE)
        assert message is not None, "acknowledged records did not arrive"
        assert not message.error(), message.error()
        read += check_off(message.partition(), message.offset(), message.value())
    kafka_consumer.unassign()
    return read


JOBS = {
    "kafka write": kafka_write,
    "kafka read": kafka_read,
    "grpc write": lambda: sum(produce(partition, RECORDS) for partition in partitions),
    "grpc read": lambda: sum(fetch(partition, min(unread[partition])) for partition in partitions),
    "read own writes": read_own_writes,
}

for line in sys.stdin:
    print(JOBS[line.strip()](), flush=True)
