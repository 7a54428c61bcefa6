"""Fills a cluster with what scaling leaves behind: a stray replica, a departed and a leaving broker, and a replica that is half copied."""

import shutil

import state
import trials
from clients import until
from fill import Filler
from fill_mishaps import SICK
from state import MOVING
from trials import ANSWERED, THROTTLE

STRAYED = "strayed"
SPARE = "broker-4"
# A copy goes in pieces of 256 KiB, and these records fill several.
MOVING_RECORDS = 1000


def node_id(filler: Filler, directory: str) -> int:
    identity = (filler.clients.nodes.folder / directory / "logs/storage.meta").read_text()
    return int(dict(line.split("=", 1) for line in identity.splitlines() if "=" in line)["node.id"])


def create_on(filler: Filler, name: str, replicas: list[int]) -> None:
    configs = {"retention.ms": "-1", "thalweg.balance": "false"}
    filler.clients.call("Admin", "CreateTopics", topics=[{"name": name, "assignments": [{"replicas": replicas}], "configs": configs}])
    until(f"{name} exists", lambda: filler.partitions(name) == 1)


def stray(filler: Filler) -> None:
    """Moves a replica away while its broker is down. Only the broker's note allows it to delete that stray later."""
    clients, nodes = filler.clients, filler.clients.nodes
    staying, leaving = node_id(filler, "broker-1"), node_id(filler, SICK)
    create_on(filler, STRAYED, [staying, leaving])
    clients.produce(STRAYED, [f"strayed {n}" for n in range(5)])
    nodes.stop([SICK])
    clients.thalweg("cluster", "reassign", f"{STRAYED}:0={staying},{node_id(filler, 'broker-2')}", "--wait")
    nodes.start([SICK])
    clients.connections.clear()
    state.settle(clients, [])


def departed(filler: Filler) -> None:
    """Unregisters a broker that was killed. One that stops would say that its disk is empty."""
    clients, nodes = filler.clients, filler.clients.nodes
    nodes.has_spare_broker = True
    # At the address of the next spare broker, that one could be taken for its replacement.
    address = nodes.address(24)
    nodes.launch(SPARE, {"kafka-address": address})
    assert nodes.comes_up(SPARE)
    spare = node_id(filler, SPARE)
    killed = nodes.running.pop(SPARE)
    killed.kill()
    killed.wait()
    forget_spare(filler)
    until(f"{SPARE} is missed", lambda: spare not in clients.metadata().brokers)
    clients.thalweg("cluster", "unregister-broker", str(spare))
    until(f"{SPARE} has departed", lambda: address in trials.departed(clients))
    # Before the trials that unregister another.
    filler.trials.insert(0, f"departed{ANSWERED}['{spare} at {address}']")


def forget_spare(filler: Filler) -> None:
    nodes = filler.clients.nodes
    nodes.has_spare_broker = False
    shutil.rmtree(nodes.folder / SPARE)


def moving(filler: Filler) -> None:
    """Leaves a move that a throttle holds up. Its target will be the only replica, so the records that are read then are its own.

    One of the old replicas is on a fourth broker, which never returns. The request to remove that broker waits for the move.
    """
    clients, nodes = filler.clients, filler.clients.nodes
    nodes.has_spare_broker = True
    nodes.start([SPARE])
    first, second, new, spare = (node_id(filler, f"broker-{n}") for n in (1, 2, 3, 4))
    create_on(filler, MOVING, [first, second, spare])
    clients.produce(MOVING, [f"moving {n} " + "thalweg " * 120 for n in range(MOVING_RECORDS)], "-z", "none", "-X", "batch.size=60000")
    nodes.stop([SPARE])
    forget_spare(filler)

    def is_begun() -> bool:
        (broker,) = clients.call("Admin", "DescribeStorage", nodeIds=[new], sizes=True)["brokers"]
        return any(it["partition"]["topic"] == MOVING and int(it.get("sizeBytes", 0)) > 0 for it in broker.get("replicas", []))

    clients.thalweg("config", "set", "cluster", f"{THROTTLE}=100000")
    clients.thalweg("cluster", "reassign", f"{MOVING}:0={new}")
    until("the first records are copied", is_begun)
    clients.thalweg("config", "set", "cluster", f"{THROTTLE}=1")
    clients.call("Admin", "Decommission", nodeIds=[spare], remove=True)
    answers = {
        "balance": f"automatic True decommissioning [{spare}]",
        "moves": f"{MOVING} 0 adding [{new}] removing {sorted([first, second, spare])}",
        f"finish-move {MOVING}": f"replicas [{new}] records {MOVING_RECORDS} ",
        f"await-removal {spare}": "unregistered",
    }
    # After `departed`, and before the trials that ask every registered broker.
    filler.trials[1:1] = [question + ANSWERED + answer for question, answer in answers.items()]
