"""What a server holds, a fact a line, in an order that does not change. Reading it changes nothing but the audit log."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from calls import EARLIEST, LATEST, Server
from clients import Clients, again, summary, until
from wire import Failure

# A kill leaves it open how many records this topic has. A `head` trial checks the acknowledged ones.
UNDER_LOAD = "under-load"
# The records of this topic are lost in the bucket. A `losses` trial checks that the server knows it.
DAMAGED = "damaged"
# This topic is moving off a broker that is down, and a throttle keeps its new replica out of sync. A `finish-move` trial waits for it.
MOVING = "moving"
READERS = 4

MECHANISMS = {1: "SCRAM-SHA-256", 2: "SCRAM-SHA-512"}
RESOURCES = {2: "topic", 3: "group", 4: "cluster", 5: "transactional-id"}
PATTERNS = {3: "literal", 4: "prefixed"}
PERMISSIONS = {2: "deny", 3: "allow"}
OPERATIONS = {2: "all", 3: "read", 4: "write", 5: "create", 6: "delete", 7: "alter", 8: "describe"}
OPERATIONS |= {9: "cluster-action", 10: "describe-configs", 11: "alter-configs", 12: "idempotent-write"}


def settle(clients: Clients, expected: list[str]) -> None:
    """Waits until every replica is in sync, and the groups and transactional ids of the expected lines have loaded coordinators."""

    def unsettled() -> list[str]:
        brokers, _, topics = clients.metadata()
        return [
            f"{t.name} {p.number}"
            for t in topics
            for p in t.partitions
            if p.leader not in brokers or (p.in_sync != p.replicas and t.name != MOVING)
        ]

    try:
        until("every partition has a leader and all replicas in sync", lambda: not unsettled())
    except Failure as failure:
        raise Failure(f"{failure}; these do not: {', '.join(unsettled())}") from None
    for kind, name, *_ in map(str.split, expected):
        if kind == "group":
            clients.at_group(name, partial(Server.committed, group=name))
        elif kind == "transaction":
            clients.at_transaction(name, partial(Server.transaction, name=name))


def facts(clients: Clients) -> Iterator[str]:
    yield from logs(clients)
    yield from groups(clients)
    # The archives of 0.1.0 are the only ones without secrets, and their text files have none of these lines.
    if clients.nodes.is_secured:
        yield from transactions(clients)
        yield from security(clients)


def logs(clients: Clients) -> Iterator[str]:
    server = clients.server()
    brokers, cluster, topics = server.metadata()
    yield f"cluster {cluster}"
    of_all = server.configs(4, "")
    for key, value in of_all:
        yield f"config of all brokers: {key}={value}"
    for node in sorted({node for topic in topics if topic.name != MOVING for partition in topic.partitions for node in partition.replicas}):
        for key, value in clients.server(brokers[node]).configs(4, str(node)):
            if (key, value) not in of_all:
                yield f"config of broker {node}: {key}={value}"
    read = {topic.name: topic.partitions for topic in topics if not topic.internal and topic.name not in (UNDER_LOAD, DAMAGED)}
    # A leader answers these only once it knows its high watermark, so they come before the reads.
    ranges = {
        (name, p.number): f"start {clients.offset(name, p.number, EARLIEST)} end {clients.offset(name, p.number, LATEST)}"
        for name, partitions in read.items()
        for p in partitions
    }
    with ThreadPoolExecutor(READERS) as readers:
        records = dict(zip(read, readers.map(clients.records_by_partition, read), strict=True))
    for name, uuid, _, partitions in topics:
        yield f"topic {name} id {uuid} partitions {len(partitions)}"
        for key, value in server.configs(2, name):
            yield f"config of topic {name}: {key}={value}"
        for number, _, replicas, _ in read.get(name, []):
            yield f"partition {name} {number} replicas {replicas} {ranges[name, number]} {summary(records[name][number])}"


def groups(clients: Clients) -> Iterator[str]:
    listed = {group: (protocol, kind) for group, protocol, _, kind in again(clients.server(clients.nodes.coordinator).groups)}
    # Only releases up to 0.6.0 list a queue's progress through its dead letters.
    for progress in [f"{group}.dead-letters" for group, (_, kind) in listed.items() if kind == "share"]:
        if progress not in listed and clients.at_group(progress, partial(Server.committed, group=progress)):
            listed[progress] = ("", "classic")
    for group, (protocol, kind) in sorted(listed.items()):
        yield f"group {group} type {kind} protocol {protocol!r}"
        for key, value in clients.server().configs(32, group):
            yield f"config of group {group}: {key}={value}"
        for topic, partition, offset, epoch, text, error in clients.at_group(group, partial(Server.committed, group=group)):
            yield f"offset {group} {topic} {partition} is {offset} epoch {epoch} text {text!r}" + (f" error {error}" if error else "")


def transactions(clients: Clients) -> Iterator[str]:
    for name in again(clients.server(clients.nodes.coordinator).transactional_ids):
        state, timeout, start, producer, epoch, partitions = clients.at_transaction(name, partial(Server.transaction, name=name))
        line = f"transaction {name} {state} producer {producer} epoch {epoch} timeout {timeout}"
        yield f"{line} since {start} in {partitions}" if state == "Ongoing" else line


def security(clients: Clients) -> Iterator[str]:
    server = clients.server()
    for feature in clients.thalweg_json("cluster", "features"):
        # A later release has further features, which are off.
        if feature["level"]:
            yield f"feature {feature['name']} level {feature['level']}"
    yield f"mode {clients.thalweg_json('acl', 'mode')['mode']}"
    for user, mechanism, iterations in server.users():
        yield f"user {user} {MECHANISMS[mechanism]} iterations {iterations}"
    yield from sorted(f"role {role['name']} member {member}" for role in clients.thalweg_json("role", "list") for member in role["members"])
    for resource, name, pattern, principal, host, operation, permission in server.rules():
        target = f"{RESOURCES[resource]} {PATTERNS[pattern]} {name}"
        yield f"rule {PERMISSIONS[permission]} {principal} {OPERATIONS[operation]} on {target} from {host}"
    yield from sorted(f"quota {entity_name(entity)} {quota} {rate}" for entity, quota, rate in server.quotas())


def entity_name(entity: list[tuple[str, str | None]]) -> str:
    return " ".join(sorted(f"{kind}={'<default>' if name is None else name}" for kind, name in entity))
