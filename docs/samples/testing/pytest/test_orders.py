"""Each test gets its own server from the fixture `thalweg`, which comes with Thalweg's wheel."""

from contextlib import closing

import pytest
from confluent_kafka import Consumer, KafkaError, Producer
from thalweg import Server

pytestmark = pytest.mark.thalweg(apply="topics.toml")


def place_order(kafka: str, order: bytes) -> None:
    """Stands for your application."""
    producer = Producer({"bootstrap.servers": kafka, "enable.idempotence": True})
    errors: list[KafkaError | None] = []
    producer.produce("orders", order, on_delivery=lambda error, _: errors.append(error))
    producer.flush(30)
    if errors != [None]:
        raise RuntimeError(f"the order was not acknowledged: {errors}")


def read_orders(kafka: str) -> list[bytes | None]:
    """Reads every partition to its end."""
    settings = {
        "bootstrap.servers": kafka,
        "group.id": "test",
        "auto.offset.reset": "earliest",
        "enable.partition.eof": True,
    }
    orders: list[bytes | None] = []
    ended: set[int | None] = set()
    with closing(Consumer({**settings, "fetch.wait.max.ms": 10})) as consumer:
        consumer.subscribe(["orders"])
        while not ended or len(ended) < len(consumer.assignment()):
            message = consumer.poll(30)
            assert message is not None, "no answer within 30 seconds"
            if error := message.error():
                assert error.code() == KafkaError._PARTITION_EOF, error
                ended.add(message.partition())
            else:
                orders.append(message.value())
    return orders


def test_an_order_arrives(thalweg: Server) -> None:
    place_order(thalweg.kafka, b"tea")

    assert read_orders(thalweg.kafka) == [b"tea"]


def test_a_lost_acknowledgement_does_not_double_an_order(thalweg: Server) -> None:
    thalweg.faults.order("Produce", "close-after-applying", count=1)

    place_order(thalweg.kafka, b"tea")

    assert [fault.struck for fault in thalweg.faults.list()] == [1]
    assert read_orders(thalweg.kafka) == [b"tea"]
