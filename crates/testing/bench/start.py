"""Measures the time from the start of a server to a consumer group's first record, for `thalweg dev` and Apache Kafka by turns.

`scripts/dev/bench start` runs it. The client is librdkafka, which is loaded before the clock starts. As soon as the server says that it is
ready, the client creates a topic, produces one record, and reads it as the first member of a group.
"""

import argparse
import json
import socket
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, closing, contextmanager
from pathlib import Path
from typing import NamedTuple

from confluent_kafka import Consumer, Producer
from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic

PATIENCE_SECONDS = 120
SECONDS_MAX = 0.5
RATIO_MAX = 0.1

# What Kafka's own scripts give the JVM, where it matters for a start.
JAVA = ["java", "-server", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20"]
# One node that is tuned for tests: a group's first rebalance has no delay, and the offsets topic has one partition.
KAFKA_PROPERTIES = """\
process.roles=broker,controller
node.id=1
controller.quorum.voters=1@{controller}
controller.listener.names=CONTROLLER
listeners=PLAINTEXT://{broker},CONTROLLER://{controller}
log.dirs=data
group.initial.rebalance.delay.ms=0
offsets.topic.num.partitions=1
offsets.topic.replication.factor=1
"""


class Times(NamedTuple):
    """Seconds since the start."""

    ready: float
    first_record: float


@contextmanager
def serving(command: list[str], folder: Path, ready: str) -> Iterator[str]:
    """Runs a server, and yields the first line of its output that contains `ready`."""
    with subprocess.Popen(command, cwd=folder, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as process:
        assert process.stdout is not None
        watchdog = threading.Timer(PATIENCE_SECONDS, process.kill)
        watchdog.start()
        # A full pipe would stop the server.
        drain = threading.Thread(target=process.stdout.read)
        try:
            lines = []
            for line in process.stdout:
                lines.append(line)
                if ready in line:
                    break
            else:
                sys.exit(f"{command[0]} did not start:\n{''.join(lines[-20:])}")
            drain.start()
            yield lines[-1]
        finally:
            process.terminate()
            process.wait()
            watchdog.cancel()
            if drain.is_alive():
                drain.join()


@contextmanager
def thalweg(program: Path, folder: Path) -> Iterator[str]:
    with serving([str(program), "dev", "--free-ports"], folder, '"kafka":') as line:
        yield json.loads(line)["kafka"]


@contextmanager
def apache_kafka(jars: Path, folder: Path) -> Iterator[str]:
    with socket.create_server(("127.0.0.1", 0)) as first, socket.create_server(("127.0.0.1", 0)) as second:
        broker, controller = (f"127.0.0.1:{listener.getsockname()[1]}" for listener in (first, second))
    (folder / "server.properties").write_text(KAFKA_PROPERTIES.format(broker=broker, controller=controller))
    java = [*JAVA, "-cp", f"{jars}/*"]
    format_storage = [*java, "-Xmx256M", "kafka.tools.StorageTool", "format", "-t", "AAAAAAAAQAAAAAAAAAAAAQ", "-c", "server.properties"]
    formatted = subprocess.run(format_storage, cwd=folder, capture_output=True, text=True, check=False, timeout=PATIENCE_SECONDS)
    if formatted.returncode != 0:
        sys.exit(f"Kafka's StorageTool failed:\n{formatted.stderr}")
    with serving([*java, "-Xmx1G", "-Xms1G", "kafka.Kafka", "server.properties"], folder, "Kafka Server started"):
        yield broker


def measure(server: Callable[[Path], AbstractContextManager[str]]) -> Times:
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        began = time.perf_counter()
        settings = {"bootstrap.servers": stack.enter_context(server(folder))}
        ready = time.perf_counter() - began
        admin = AdminClient({**settings})
        admin.create_topics([NewTopic("orders", 1)])["orders"].result(PATIENCE_SECONDS)
        producer = Producer({**settings})
        producer.produce("orders", b"tea")
        producer.flush(PATIENCE_SECONDS)
        consumer = stack.enter_context(closing(Consumer({**settings, "group.id": "first", "auto.offset.reset": "earliest"})))
        consumer.subscribe(["orders"])
        message = consumer.poll(PATIENCE_SECONDS)
        first_record = time.perf_counter() - began
        if message is None or message.error() or message.value() != b"tea":
            sys.exit(f"the record did not arrive: {message and message.error()}")
        # They would report the server's end as an error.
        del admin, producer
        return Times(ready, first_record)


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/dev/bench start", usage="%(prog)s [--rounds N]", description=__doc__)
    parser.add_argument("program", type=Path, help=argparse.SUPPRESS)
    parser.add_argument("jars", type=Path, help=argparse.SUPPRESS)
    parser.add_argument("--rounds", type=int, default=5, metavar="N", help="default: 5")
    arguments = parser.parse_args()
    if arguments.rounds < 1:
        parser.error("--rounds must be at least 1")
    if not arguments.program.is_file():
        parser.error(f"there is no program {arguments.program}")
    servers: dict[str, Callable[[Path], AbstractContextManager[str]]] = {
        "Thalweg": lambda folder: thalweg(arguments.program.resolve(), folder),
        "Apache Kafka": lambda folder: apache_kafka(arguments.jars.resolve(), folder),
    }
    rounds: dict[str, list[Times]] = {name: [] for name in servers}
    for number in range(1, arguments.rounds + 1):
        for name, server in servers.items():
            rounds[name].append(measure(server))
            print(f"round {number}, {name}: {rounds[name][-1].first_record:.3f} s", file=sys.stderr)

    print(f"| median of {arguments.rounds} | ready | a group's first record | its range |\n|---|---|---|---|")
    medians = []
    for name, times in rounds.items():
        ready, first = zip(*times)
        medians.append(statistics.median(first))
        print(f"| {name} | {statistics.median(ready):.3f} s | {medians[-1]:.3f} s | {min(first):.3f} to {max(first):.3f} s |")
    ours, theirs = medians
    verdict = "met" if ours < SECONDS_MAX and ours / theirs <= RATIO_MAX else "MISSED"
    print(f"\nThalweg takes {ours / theirs:.3f} of Kafka's time. Targets (at most {RATIO_MAX}, and under {SECONDS_MAX} s): {verdict}.")


if __name__ == "__main__":
    main()
