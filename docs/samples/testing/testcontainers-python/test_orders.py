"""The tests share one container. THALWEG_IMAGE names its image."""

import json
import os
from collections.abc import Iterator
from contextlib import closing

import pytest
from confluent_kafka import Consumer, Producer
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from testcontainers.core.container import DockerContainer
from testcontainers.core.network import Network
from thalweg_container import ThalwegContainer

IMAGE = os.environ.get("THALWEG_IMAGE", "thalweg:latest")
ORDER = json.dumps(
    {
        "type": "record",
        "name": "Order",
        "fields": [{"name": "id", "type": "long"}, {"name": "item", "type": "string"}],
    }
)


@pytest.fixture(scope="module")
def network() -> Iterator[Network]:
    with Network() as network:
        yield network


@pytest.fixture(scope="module")
def server(network: Network) -> Iterator[ThalwegContainer]:
    with ThalwegContainer(IMAGE).with_network(network) as server:
        yield server


def produce(kafka: str, topic: str, value: bytes | None) -> None:
    producer = Producer({"bootstrap.servers": kafka})
    producer.produce(topic, value)
    assert producer.flush(30) == 0


def first_value(kafka: str, topic: str) -> bytes | None:
    settings = {"bootstrap.servers": kafka, "group.id": topic, "auto.offset.reset": "earliest"}
    with closing(Consumer(settings)) as consumer:
        consumer.subscribe([topic])
        message = consumer.poll(30)
        assert message is not None and message.error() is None
        return message.value()


def test_an_order_travels_as_avro(server: ThalwegContainer) -> None:
    registry = SchemaRegistryClient({"url": server.registry})
    context = SerializationContext("orders", MessageField.VALUE)
    order = {"id": 7, "item": "tea"}

    produce(server.kafka, "orders", AvroSerializer(registry, ORDER)(order, context))

    assert registry.get_subjects() == ["orders-value"]
    assert AvroDeserializer(registry)(first_value(server.kafka, "orders"), context) == order


def test_another_container_reads_what_the_test_wrote(
    server: ThalwegContainer, network: Network
) -> None:
    produce(server.kafka, "greetings", b"hello")

    # Thalweg's command line stands for your application's image.
    command = f"consume greetings --kafka {server.network_kafka}"
    with DockerContainer(IMAGE, command=command, network=network) as application:
        status = application.wait()
        output, errors = application.get_logs()

    assert (status, output) == (0, b"hello\n"), errors
