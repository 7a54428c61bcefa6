"""Faults as real clients meet them, ordered through the package."""

import pytest
from confluent_kafka import Producer
from thalweg import ThalwegError, program

from scene import CLIENTS, PATIENCE, run

pytestmark = pytest.mark.thalweg(shared=True)


def librdkafka(kafka, topic, idempotence):
    producer = Producer({"bootstrap.servers": kafka, "enable.idempotence": idempotence})
    errors = []
    producer.produce(topic, b"one", partition=0, on_delivery=lambda error, _: errors.append(error))
    producer.flush(PATIENCE)
    assert errors == [None]


def java(kafka, topic, idempotence):
    home = CLIENTS / "java"
    cheap_start = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", f"-XX:SharedArchiveFile={home}/client.jsa", "-Xshare:auto"]
    run("java", *cheap_start, "-cp", f"{home}/client.jar:{home}/lib/*", "Client", kafka, "produce-one", topic, idempotence)


@pytest.mark.parametrize("produce", [librdkafka, java])
@pytest.mark.parametrize(("idempotence", "copies"), [("true", 1), ("false", 2)])
def test_a_lost_acknowledgement_doubles_a_record_only_without_idempotence(thalweg, produce, idempotence, copies):
    topic = f"{produce.__name__}-{idempotence}"
    run(program(), "-b", thalweg.grpc, "topic", "create", topic)
    order = thalweg.faults.order("Produce", "close-after-applying", count=1)

    produce(thalweg.kafka, topic, idempotence)

    assert run(program(), "-b", thalweg.grpc, "consume", topic) == "one\n" * copies
    assert order.struck == 0
    assert [(fault.id, fault.struck) for fault in thalweg.faults.list()] == [(order.id, 1)]


def test_orders_are_listed_and_cleared_by_client_id_and_not_through_a_proxy(thalweg, monkeypatch):
    # Nobody listens at port 1.
    monkeypatch.setenv("http_proxy", "http://127.0.0.1:1")
    for name in ("no_proxy", "NO_PROXY"):
        monkeypatch.delenv(name, raising=False)
    odd = "a b&c=ü+"
    delay = thalweg.faults.order("Fetch", "delay", delay_ms=5, client_id=odd)
    error = thalweg.faults.order("Produce", "error", error="NOT_LEADER_OR_FOLLOWER", count=2, client_id="other")

    assert (delay.call, delay.fault, delay.delay_ms, delay.count, delay.client_id) == ("Fetch", "delay", 5, None, odd)
    assert (error.error, error.count) == ("NOT_LEADER_OR_FOLLOWER", 2)
    assert thalweg.faults.list(client_id=odd) == [delay]
    thalweg.faults.clear(client_id=odd)
    assert thalweg.faults.list() == [error]


def test_a_bad_order_raises_the_servers_message(thalweg):
    with pytest.raises(ThalwegError, match="400: .*Prodcue"):
        thalweg.faults.order("Prodcue", "close")
