"""The verb `logins` of ../README.md."""

import sys
import time
from concurrent.futures import ThreadPoolExecutor

from confluent_kafka import KafkaError, Producer


def logins(tls, topic):
    lines = [line.split() for line in sys.stdin]
    with ThreadPoolExecutor(len(lines)) as pool:
        for line, outcome in zip(lines, pool.map(lambda line: log_in(tls, topic, *line[1:]), lines)):
            print(line[0], outcome)


def log_in(tls, topic, bootstrap, protocol, mechanism, user, secret, count):
    outcomes = []

    def on_error(error):
        if error.code() == KafkaError._AUTHENTICATION:
            outcomes.append(error)

    if mechanism == "OAUTHBEARER":
        login = {"oauth_cb": lambda _: (secret, time.time() + 3600, user)}
    else:
        login = {"sasl.username": user, "sasl.password": secret}
    producer = Producer({
        **tls, **login, "bootstrap.servers": bootstrap, "security.protocol": protocol, "sasl.mechanism": mechanism,
        "enable.idempotence": True, "message.timeout.ms": 60_000, "error_cb": on_error,
    })
    for _ in range(int(count)):
        producer.produce(topic, b"x", on_delivery=lambda error, _: outcomes.append(error))
        while not outcomes:
            producer.poll(0.1)
        if error := outcomes.pop():
            return f"error {error.str()}"
        time.sleep(0.5)
    return "ok"
