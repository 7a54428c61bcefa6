"""Trials: lines that say what to do to the server, and what it must answer. Their form is `KIND WORD... answered ANSWER`."""

import base64
import hashlib
import json
import shutil
import subprocess
import tempfile
import time
from collections import Counter
from collections.abc import Callable
from functools import partial
from pathlib import Path

from calls import LATEST, Producer, Refused, Server
from clients import CallRefused, Clients, summary, until
from copier import MirrorTopic
from nodes import FIRST_USER, PATIENCE_S, Nodes, environment
from wire import Failure, Login, LoginRefused, batch

ANSWERED = " answered "
AUDIT = "__audit"
THROTTLE = "leader.replication.throttled.rate"
# These trials must append nothing.
REPEATS = {"duplicate", "repeat", "repeat-post"}
TIMESTAMP = 1_700_000_000_000


def is_trial(line: str) -> bool:
    return ANSWERED in line


def question_of(line: str) -> str:
    return line.split(ANSWERED)[0]


def answer(clients: Clients, question: str) -> str:
    """The whole line."""
    kind, *words = question.split()
    try:
        return question + ANSWERED + TRIALS[kind](clients, *words)
    except Refused as refusal:
        return f"{question}{ANSWERED}error {refusal.code}"
    except CallRefused as refusal:
        # Release 0.6.0 had no name of its own for other records under a used request id.
        return f"{question}{ANSWERED}error {refusal.name.replace('DUPLICATE_RESOURCE', 'INVALID_REQUEST')}"
    except LoginRefused:
        return f"{question}{ANSWERED}refused"


def duplicate(clients: Clients, topic: str, partition: str, sent: str) -> str:
    """Sends a batch of an idempotent producer again. It gets its old offset, and nothing is appended."""
    offset = clients.at_leader(topic, int(partition), lambda leader: leader.produce(topic, int(partition), bytes.fromhex(sent)))
    return f"error 0 offset {offset}"


def repeat(clients: Clients, topic: str, request_id: str, value: str, *keys: str) -> str:
    """Produces that value under each key, with a request id. Gives each key's partition and offset, and counts those not appended."""
    records = [{"key": base64.b64encode(key.encode()).decode(), "value": base64.b64encode(value.encode()).decode()} for key in keys]
    places, duplicates = {}, 0
    for part in clients.call("Producer", "Produce", topic=topic, requestId=request_id, records={"records": records})["partitions"]:
        for n, index in enumerate(part.get("recordIndexes") or range(len(keys))):
            places[index] = f"{part.get('partition', 0)}:{int(part.get('baseOffset', 0)) + n}"
            duplicates += part.get("duplicate", False)
    return f"at {' '.join(place for _, place in sorted(places.items()))} duplicates {duplicates}"


def repeat_post(clients: Clients, topic: str, key: str, value: str) -> str:
    """The same for one record without a key, over HTTP with an `Idempotency-Key`."""
    answer = clients.post(f"/v1/topics/{topic}/records", {"value": value}, {"Idempotency-Key": key})
    return f"at {answer['records'][0]['partition']}:{answer['records'][0]['offset']} duplicates {answer.get('duplicates', 0)}"


def read_from(clients: Clients, topic: str, cursor: str) -> str:
    """Goes on from a cursor that the release has given out."""
    records = clients.http("GET", f"/v1/topics/{topic}/records?from={cursor}")["records"]
    return " ".join(sorted(f"{record['key']}={record['value']}" for record in records))


def streams(clients: Clients, group: str, member: str, epoch: str) -> str:
    """Sends a heartbeat as a member of a streams group, and describes the group."""
    found = clients.at_group(group, partial(Server.streams_heartbeat, group=group, member=member, epoch=int(epoch)))
    return f"epoch {found} of " + " ".join(map(str, clients.at_group(group, partial(Server.streams_group, group=group))))


def login(clients: Clients, user: str, password: str, mechanism: str) -> str:
    """Logs in."""
    Server(clients.nodes.kafka, Login(user, password, mechanism), clients.roots).socket.close()
    return "accepted"


def fetch(clients: Clients, user: str, password: str, topic: str) -> str:
    """Fetches as that user. Error 29 is a refusal by the rules."""
    clients.at_leader(topic, 0, lambda leader: leader.fetch(topic, 0), Login(user, password))
    return "allowed"


def head(clients: Clients, topic: str, partition: str, count: str) -> str:
    """Reads the first records of a partition that may have more."""
    clients.offset(topic, int(partition), LATEST)
    return summary(clients.records(topic, int(partition))[: int(count)])


def audit(clients: Clients, count: str) -> str:
    """Verifies the hash chains of the first events, runs `thalweg audit verify`, and counts them by kind in `thalweg audit list`."""
    # The hash of each record, by chain and sequence.
    hashes: dict[tuple[str, int], str] = {}
    for value in clients.records(AUDIT, 0, form="%s")[: int(count)]:
        entry = json.loads(value)
        if entry["previous"] != hashes.get((entry["chain"], entry["sequence"] - 1), ""):
            return f"chain {entry['chain']} is broken at {entry['sequence']}"
        hashes[entry["chain"], entry["sequence"]] = hashlib.sha256(value).hexdigest()
    clients.thalweg("audit", "verify")
    events = map(json.loads, clients.thalweg("audit", "list", "--output=json").splitlines())
    kinds = Counter(event["kind"] for event in events if event["offset"] < int(count))
    return "intact with " + " ".join(f"{kind}={n}" for kind, n in sorted(kinds.items()))


def read_committed(clients: Clients, topic: str, partition: str) -> str:
    """Gives the last stable offset, and what a read_committed consumer gets."""
    stable = clients.offset(topic, int(partition), LATEST, read_committed=True)
    return f"{summary(clients.records(topic, int(partition), 'read_committed'))} stable {stable}"


def stable_offset(clients: Clients, group: str, topic: str, partition: str) -> str:
    """Asks for a committed offset as a read_committed consumer does. Error 88 means that an open transaction has one pending."""
    _, _, offset, _, text, error = clients.at_group(group, partial(Server.committed, group=group, stable=(topic, int(partition))))[0]
    return f"error {error}" if error else f"offset {offset} text {text!r}"


def resume(clients: Clients, name: str, protocol: str, producer_id: str, epoch: str, topic: str, partition: str, sequence: str) -> str:
    """Adds a record to an open transaction, as its producer, and commits it."""
    producer = Producer(name, int(protocol), int(producer_id), int(epoch))
    made = batch(producer.id, producer.epoch, int(sequence), [b"resumed by a later release"], TIMESTAMP, transactional=True)
    offset = clients.at_leader(topic, int(partition), lambda leader: leader.produce(topic, int(partition), made, producer))
    clients.at_transaction(name, partial(Server.end_transaction, producer=producer, commit=True))
    return f"{clients.await_end_of_transaction(name)} offset {offset}"


def restart(clients: Clients, name: str) -> str:
    """Starts a new producer with that transactional id, which aborts the open transaction."""
    producer_id, _ = clients.at_transaction(name, partial(Server.init_producer, name=name))
    return f"{clients.await_end_of_transaction(name)} producer {producer_id}"


def prints(clients: Clients, *arguments: str) -> str:
    """Runs the command line."""
    return " ".join(clients.thalweg(*arguments).split())


def subject(clients: Clients, name: str) -> str:
    """Gives the compatibility level and the mode."""
    found = clients.thalweg_json("schema", "level", name)[0]
    return f"{found['level']} {found['mode']}"


def register(clients: Clients, name: str, *fields: str) -> str:
    """Registers a Protobuf message with these fields, each as NAME=NUMBER."""
    text = 'syntax = "proto3"; message Pair { ' + "".join(f"int32 {field}; " for field in fields) + "}"
    return f"id {clients.post(f'/registry/subjects/{name}/versions', {'schemaType': 'PROTOBUF', 'schema': text})['id']}"


def write(clients: Clients, topic: str, value: str = "") -> str:
    """Produces a record as a client. Its value is given in hex."""
    made = batch(-1, -1, -1, [bytes.fromhex(value)], TIMESTAMP)
    return f"offset {clients.at_leader(topic, 0, lambda leader: leader.produce(topic, 0, made))}"


def link(clients: Clients, topic: str) -> str:
    """Gives all that release 0.4.0 stores about a mirror topic."""
    found = MirrorTopic(clients, topic).link
    fields = ("state", "epoch", "writesBack", "forced", "sinceMs", "currentAtMs", "recoveryPointMs")
    words = [f"{field}={found[field]}" for field in fields if found.get(field)]
    words.append(f"source={found['source']['clusterId']}/{found['source'].get('topicId', '')}")
    return " ".join(words + [f"{halt['cause']}={halt['partitions']} {halt['reason']!r}" for halt in found.get("halts", [])])


def link_details(clients: Clients, topic: str) -> str:
    """Gives what release 0.5.0 has added to that."""
    found = MirrorTopic(clients, topic).link
    ends, configs = found.get("sourceEnds", {}).get("offsets", []), found.get("followedConfigs")
    followed = None if configs is None else sorted(configs.get("values", {}).items())
    return f"source ends {[int(end) for end in ends]} followed configs {followed} keeps history {found.get('keepsHistory', False)}"


def owners(clients: Clients, source: str) -> str:
    """Gives which side owns what, for the mirrors of that source."""
    found = [it for it in clients.call("Mirror", "DescribeMirrors").get("owners", []) if it["sourceClusterId"] == source]
    return ", ".join(sorted(" ".join(it[field] for field in ("kind", "topic", "groupId", "owner") if it.get(field)) for it in found))


def copy(clients: Clients, topic: str) -> str:
    """Appends a record as the copier."""
    return f"end {MirrorTopic(clients, topic).append(batch(-1, -1, -1, [b'copied by a later release'], TIMESTAMP))}"


def write_back(clients: Clients, topic: str) -> str:
    """Asks whether the copier may go on writing the topic to its source."""
    return "allowed" if MirrorTopic(clients, topic).report(isWritingBack=True) else "refused"


def step(clients: Clients, topic: str, name: str) -> str:
    """Changes a mirror topic's state, and waits until no transaction is open there."""
    MirrorTopic(clients, topic).alter(step=name)
    end = partial(clients.offset, topic, 0, LATEST)
    until(f"{topic} has no open transaction", lambda: end(read_committed=True) == end())
    return str(MirrorTopic(clients, topic).link["state"])


def redrive(clients: Clients, group: str, topic: str) -> str:
    """Redrives all pending dead letters, and gives the records that this has added to the topic."""
    before = len(clients.records(topic, 0))
    clients.thalweg("dlq", "redrive", group)
    return str([value.decode() for value in clients.records(topic, 0, form="%s")[before:]])


def losses(clients: Clients) -> str:
    """Verifies the backups without reading their records, so that only a mark in the bucket can tell of damage there."""
    found = clients.call("Admin", "VerifyBackups", quick=True).get("losses", [])
    return str([f"{loss['topic']} {loss.get('startOffset', 0)} to {loss['endOffset']}" for loss in found])


def defaults(clients: Clients) -> str:
    """Creates a topic without a number of replicas, and asks whether leadership returns to the preferred leaders."""

    def replicas() -> int:
        return sum(len(topic.partitions[0].replicas) for topic in clients.metadata().topics if topic.name == "by-default")

    clients.call("Admin", "CreateTopics", topics=[{"name": "by-default", "partitionCount": 1}])
    until("the new topic exists", lambda: replicas() > 0)
    configs = {config["name"]: config["value"] for config in clients.thalweg_json("config", "describe", "broker", "--all")[0]["configs"]}
    return f"replicas {replicas()} leaders return {configs['auto.leader.rebalance.enable']}"


def balance(clients: Clients) -> str:
    """Asks whether the controller moves replicas by itself, and which brokers it is emptying."""
    found = clients.call("Admin", "DescribeBalance")
    leaving = [broker["nodeId"] for broker in found["brokers"] if broker.get("decommissioning")]
    return f"automatic {found.get('automatic', False)} decommissioning {leaving}"


def await_removal(clients: Clients, broker: str) -> str:
    """Waits until the controller has ended the decommission of a broker."""
    until(f"broker {broker} is gone", lambda: all(it["nodeId"] != int(broker) for it in clients.call("Admin", "DescribeCluster")["nodes"]))
    return "unregistered"


def departed(clients: Clients) -> str:
    """Lists the brokers that were unregistered while their disks may have held records."""
    return str([f"{it['nodeId']} at {it['address']}" for it in clients.call("Admin", "DescribeCluster").get("departed", [])])


def moves(clients: Clients) -> str:
    """Lists the reassignments in progress."""
    found = clients.call("Admin", "ListReassignments").get("reassignments", [])
    words = (
        f"{it['partition']['topic']} {it['partition'].get('partition', 0)} adding {it['adding']} removing {sorted(it['removing'])}"
        for it in found
    )
    return ", ".join(words) or "none"


def finish_move(clients: Clients, topic: str) -> str:
    """Lifts the throttle and waits for the end of all moves. Gives the topic's replicas and records then."""

    def replicas() -> list[int]:
        return next(it.partitions[0].replicas for it in clients.metadata().topics if it.name == topic)

    before = replicas()
    clients.thalweg("config", "unset", "cluster", THROTTLE)
    until("the moves have ended", lambda: moves(clients) == "none" and replicas() != before)
    clients.offset(topic, 0, LATEST)
    return f"replicas {replicas()} {summary(clients.records(topic, 0))}"


def clock_jump(clients: Clients) -> str:
    """Gives the year from which the clocks have jumped to the present. Only the time that the controllers have stored can tell it."""

    def jump_ms() -> int:
        return int(clients.call("Admin", "DescribeQuorum").get("clocks", {}).get("jumpMs", 0))

    until("the active controller knows of a jump", lambda: jump_ms() != 0)
    # The stored time may be in the first second of its year, so a day is added.
    return f"from {time.gmtime(time.time() - jump_ms() / 1000 + 86_400).tm_year}"


def sweep_strays(clients: Clients) -> str:
    """Ends both grace periods, and waits until the stray replicas are deleted. It erases the deleted topics too, so it comes last."""

    def count() -> int:
        return sum(broker.get("strayCount", 0) for broker in clients.call("Admin", "DescribeStorage")["brokers"])

    before = count()
    clients.thalweg("config", "set", "cluster", "thalweg.clock.jump.grace.ms=0", "thalweg.delete.grace.ms=0")
    until("the strays are deleted", lambda: count() == 0)
    return f"deleted {before}"


def restore_topic(clients: Clients, topic: str, group: str) -> str:
    """Restores a deleted topic. Gives the group's offset, and the records."""
    clients.thalweg("topic", "restore", topic)
    return restored(clients, topic, group)


def restore_cluster(nodes: Nodes, cluster: str, backup: str, topic: str, group: str) -> str:
    """Restores that backup on a server with an empty disk, after all other trials."""
    nodes.variables |= FIRST_USER
    nodes.launch("standalone", {"data-dir": "empty"})
    if not nodes.comes_up("standalone"):
        raise Failure("a server with an empty disk does not start")
    clients = Clients(nodes)
    clients.thalweg("cluster", "restore", f"--from={cluster}", f"--backup={backup}", "--execute")
    return restored(clients, topic, group)


def restored(clients: Clients, topic: str, group: str) -> str:
    def offset() -> int:
        return int(clients.at_group(group, partial(Server.committed, group=group, stable=(topic, 0)))[0][2])

    until(f"{group} has an offset in {topic}", lambda: offset() >= 0)
    return f"offset {offset()} {summary(clients.records(topic, 0))}"


def without_key(nodes: Nodes, name: str) -> str:
    """Starts a copy of that broker with a new node key, before the broker itself. The controllers know its old key."""
    nodes.start(nodes.named("controller"))
    shutil.copytree(nodes.folder / name, nodes.folder / "copy", ignore=shutil.ignore_patterns("node.key", "ballast"))
    nodes.launch(name, {"data-dir": "copy"})
    if nodes.comes_up(name):
        raise Failure(f"{name} is accepted with another node key")
    # The refusal names the cure.
    if "unregister-broker" not in (nodes.folder / f"{name}.log").read_text():
        raise Failure(f"{name} does not start, and its node key is not the reason")
    return "refused"


def cut_short(nodes: Nodes, partition: str, checkpoint: bytes | None = None) -> str:
    """Empties the newest segment in a copy of that folder, and has `thalweg log verify` judge it, before any node has started.

    A server that cannot read a checkpoint scans its logs and serves the same records. But only the checkpoint can tell of this loss.
    """
    folder = nodes.folder / partition
    with tempfile.TemporaryDirectory() as logs:
        copied = Path(shutil.copytree(folder, Path(logs, folder.name)))
        shutil.copy(folder.with_name("storage.meta"), logs)
        Path(logs, "checkpoint").write_bytes(folder.with_name("checkpoint").read_bytes() if checkpoint is None else checkpoint)
        max(copied.glob("*.log")).write_bytes(b"")
        command = [str(nodes.program), "log", "verify", str(copied)]
        status = subprocess.run(command, capture_output=True, timeout=PATIENCE_S, env=environment(), check=False).returncode
    return {0: "unnoticed", 1: "noticed"}.get(status, f"exit code {status}")


TRIALS: dict[str, Callable[..., str]] = {
    "duplicate": duplicate,
    "repeat": repeat,
    "repeat-post": repeat_post,
    "read-from": read_from,
    "streams": streams,
    "login": login,
    "fetch": fetch,
    "head": head,
    "audit": audit,
    "read-committed": read_committed,
    "stable-offset": stable_offset,
    "resume": resume,
    "restart": restart,
    "prints": prints,
    "subject": subject,
    "register": register,
    "write": write,
    "link": link,
    "link-details": link_details,
    "owners": owners,
    "copy": copy,
    "write-back": write_back,
    "step": step,
    "redrive": redrive,
    "losses": losses,
    "defaults": defaults,
    "balance": balance,
    "await-removal": await_removal,
    "departed": departed,
    "moves": moves,
    "finish-move": finish_move,
    "clock-jump": clock_jump,
    "sweep-strays": sweep_strays,
    "restore-topic": restore_topic,
}
