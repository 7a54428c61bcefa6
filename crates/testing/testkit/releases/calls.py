"""The Kafka calls that the programs here make, each in one fixed version.

A call raises `Refused` for an error code, unless it says that it returns the code.
"""

import hashlib
import secrets
import struct
from typing import NamedTuple

from wire import NO_TAGS, Connection, Failure, Reader, Row, compact, only, string, varint

GROUP, TRANSACTION = 0, 1
EARLIEST_LOCAL, EARLIEST, LATEST = -4, -2, -1
NULL, EMPTY = varint(0), varint(1)


class Refused(Failure):
    def __init__(self, code: int, call: str) -> None:
        super().__init__(f"{call}: error {code}")
        self.code = code


class Partition(NamedTuple):
    number: int
    leader: int
    replicas: list[int]
    in_sync: list[int]


class Topic(NamedTuple):
    name: str
    id: str
    internal: bool
    partitions: list[Partition]


class Metadata(NamedTuple):
    brokers: dict[int, str]
    cluster: str | None
    topics: list[Topic]


class Producer(NamedTuple):
    """A transactional producer. `protocol` is 1 (KIP-98) or 2 (KIP-890)."""

    name: str
    protocol: int
    id: int
    epoch: int

    def fields(self) -> bytes:
        return compact(self.name) + struct.pack(">qh", self.id, self.epoch)


def expect(code: int, call: str) -> None:
    if code:
        raise Refused(code, call)


class Server(Connection):
    def ask(self, key: int, version: int, body: bytes, flexible: bool = False) -> Reader:
        """For an answer that begins with the throttle time, which is skipped."""
        answer = self.call(key, version, body, flexible)
        answer.num("i")
        return answer

    # ---- Topics ----

    def versions(self) -> list[Row]:
        """(key, lowest version, highest version) of each call."""
        answer = self.call(18, 0, b"")
        expect(answer.num("h"), "ApiVersions")
        return answer.array(lambda r: r.nums("hhh"))

    def metadata(self) -> Metadata:
        def partition(r: Reader) -> Partition:
            _, number, leader, _ = r.nums("hiii")
            replicas, in_sync, _ = r.compact_ints(), r.compact_ints(), r.compact_ints()
            return Partition(number, leader, sorted(replicas), sorted(in_sync))

        def topic(r: Reader) -> Topic:
            r.num("h")
            found = Topic(r.compact() or "", r.take(16).hex(), bool(r.num("b")), sorted(r.structs(partition)))
            r.num("i")
            return found

        answer = self.ask(3, 12, NULL + b"\0\0", True)
        brokers = answer.structs(lambda r: (r.num("i"), r.compact(), r.num("i"), r.compact()))
        cluster, _ = answer.compact(), answer.num("i")
        return Metadata({node: f"{host}:{port}" for node, host, port, _ in brokers}, cluster, sorted(answer.structs(topic)))

    def offset(self, topic: str, partition: int, at: int, read_committed: bool = False) -> int:
        answer = self.ask(2, 5, struct.pack(">ibi", -1, read_committed, 1) + string(topic) + struct.pack(">iiiq", 1, partition, -1, at))
        _, error, _, offset, _ = answer.array(lambda r: (r.string(), r.array(lambda r: r.nums("ihqqi"))))[0][1][0]
        expect(error, f"ListOffsets of {topic} {partition}")
        return int(offset)

    def local_start(self, topic: str, partition: int) -> int:
        """The first offset that is still on the leader's disk. ListOffsets has that question only from version 8."""
        wanted = only(compact(topic) + only(struct.pack(">iiq", partition, -1, EARLIEST_LOCAL) + NO_TAGS) + NO_TAGS)
        answer = self.ask(2, 8, struct.pack(">ib", -1, 0) + wanted, True)
        _, error, _, offset, _ = answer.structs(lambda r: (r.compact(), r.structs(lambda r: r.nums("ihqqi"))))[0][1][0]
        expect(error, f"ListOffsets of {topic} {partition}")
        return int(offset)

    def fetch(self, topic: str, partition: int) -> None:
        """Fetches from offset 0, and drops the records."""
        without_session = struct.pack(">iiiibii", -1, 0, 0, 1, 0, 0, -1)
        topics = struct.pack(">i", 1) + string(topic) + struct.pack(">iiiqqi", 1, partition, -1, 0, -1, 1)
        answer = self.ask(1, 10, without_session + topics + struct.pack(">i", 0))
        expect(answer.nums("hii")[0], "Fetch")
        answer.string()
        expect(answer.nums("iih")[2], f"Fetch of {topic} {partition}")

    def produce(self, topic: str, partition: int, batch: bytes, producer: Producer | None = None) -> int:
        """The offset of a batch."""
        data = only(compact(topic) + only(struct.pack(">i", partition) + compact(batch) + NO_TAGS) + NO_TAGS)
        version = 12 if producer and producer.protocol == 2 else 9
        answer = self.call(0, version, compact(producer.name if producer else None) + struct.pack(">hi", -1, 30000) + data, True)
        answer.varint()
        answer.compact()
        answer.varint()
        _, error, offset = answer.nums("ihq")
        expect(error, f"Produce to {topic} {partition}")
        return int(offset)

    def configs(self, kind: int, name: str) -> list[Row]:
        """What is set for a topic (2), a broker or all of them (4), a group (32); not what settings files and defaults say."""

        def entry(r: Reader) -> Row:
            key, value, (_, source, _) = r.string(), r.string(), r.nums("bbb")
            r.array(lambda r: (r.string(), r.string(), r.num("b")))
            r.num("b")
            r.string()
            return key, value, source

        answer = self.ask(32, 3, struct.pack(">ib", 1, kind) + string(name) + struct.pack(">ibb", -1, 0, 0))
        error, _, _, _, entries = answer.array(lambda r: (r.num("h"), r.string(), r.num("b"), r.string(), r.array(entry)))[0]
        expect(error, f"DescribeConfigs of {name!r}")
        own = {2: (1,), 4: (2, 3), 32: (8,)}[kind]
        return sorted((key, value) for key, value, source in entries if source in own)

    # ---- Groups ----

    def coordinator(self, kind: int, key: str) -> str:
        answer = self.ask(10, 2, string(key) + bytes([kind]))
        expect(answer.num("h"), f"FindCoordinator of {key}")
        answer.string()
        answer.num("i")
        return f"{answer.string()}:{answer.num('i')}"

    def groups(self) -> list[Row]:
        """(name, protocol, state, type) of each group."""
        answer = self.ask(16, 5, EMPTY + EMPTY, True)
        expect(answer.num("h"), "ListGroups")
        return sorted(answer.structs(lambda r: (r.compact(), r.compact(), r.compact(), r.compact())))

    def committed(self, group: str, stable: tuple[str, int] | None = None) -> list[Row]:
        """(topic, partition, offset, epoch, text, error code) of all offsets, or of one that no open transaction may be about to change."""
        topics = only(compact(stable[0]) + only(struct.pack(">i", stable[1])) + NO_TAGS) if stable else NULL
        answer = self.ask(9, 7, compact(group) + topics + bytes([stable is not None]), True)
        found = answer.structs(lambda r: (r.compact(), r.structs(lambda r: (*r.nums("iqi"), r.compact(), r.num("h")))))
        expect(answer.num("h"), f"OffsetFetch of {group}")
        return sorted((name, *partition) for name, partitions in found for partition in partitions)

    def commit(self, group: str, member: str, epoch: int, topic: str, partition: int, offset: int) -> None:
        offsets = only(compact(topic) + only(struct.pack(">iqi", partition, offset, -1) + NULL + NO_TAGS) + NO_TAGS)
        answer = self.ask(8, 9, compact(group) + struct.pack(">i", epoch) + compact(member) + NULL + offsets, True)
        expect(error_of_only_partition(answer), f"OffsetCommit of {group}")

    def streams_heartbeat(self, group: str, member: str, epoch: int, topology: tuple[str, str] | None = None) -> int:
        """The member's next epoch. It joins with a topology of one source and one changelog, and says nothing new otherwise."""
        body = compact(group) + compact(member) + struct.pack(">ii", epoch, 0) + NULL + NULL
        if topology:
            source, changelog = map(compact, topology)
            config = only(compact("cleanup.policy") + compact("compact") + NO_TAGS)
            store = only(changelog + struct.pack(">ih", 0, 0) + config + NO_TAGS)
            subtopology = compact("0") + only(source) + EMPTY + store + EMPTY * 3 + NO_TAGS
            body += struct.pack(">ibi", 60000, 1, 0) + only(subtopology) + NO_TAGS + EMPTY * 3 + compact("process-1")
        else:
            body += struct.pack(">ib", -1, -1) + NULL * 4
        answer = self.ask(88, 0, body + struct.pack(">b", -1) + NULL * 3 + b"\0", True)
        error, message, _ = answer.num("h"), answer.compact(), answer.compact()
        expect(error, f"StreamsGroupHeartbeat of {group}: {message}")
        return answer.num("i")

    def streams_group(self, group: str) -> Row:
        """(state, subtopologies, first member, its process, its active tasks). A subtopology has its id, sources and changelogs."""

        def names(r: Reader) -> list[str | None]:
            return [r.compact() for _ in range(r.varint() - 1)]

        def pairs(r: Reader) -> list[Row]:
            return r.structs(lambda r: (r.compact(), r.compact()))

        def topics(r: Reader) -> list[Row]:
            return r.structs(lambda r: (r.compact(), *r.nums("ih"), pairs(r)))

        answer = self.ask(89, 0, only(compact(group)) + b"\0", True)
        answer.varint()
        expect(answer.num("h"), f"StreamsGroupDescribe of {group}")
        _, _, state, _ = answer.compact(), answer.compact(), answer.compact(), answer.nums("iibi")
        found = answer.structs(lambda r: (r.compact(), names(r), names(r), topics(r), topics(r)))
        answer.tags()
        if answer.varint() < 2:
            raise Failure(f"{group} has no member")
        member, _ = answer.compact(), answer.num("i")
        for _ in range(4):
            answer.compact()
        _, process, _, _ = answer.num("i"), answer.compact(), answer.num("b"), pairs(answer)
        for _ in range(2):
            answer.structs(lambda r: (r.compact(), r.nums("iq")))
        tasks = answer.structs(lambda r: (r.compact(), sorted(r.compact_ints())))
        return state, [(name, sources, changelogs) for name, sources, _, changelogs, _ in found], member, process, tasks

    # ---- Transactions ----

    def init_producer(self, name: str | None, timeout_ms: int = 60000) -> tuple[int, int]:
        """The producer id and the epoch."""
        answer = self.ask(22, 4, compact(name) + struct.pack(">iqh", timeout_ms, -1, -1), True)
        expect(answer.num("h"), f"InitProducerId of {name}")
        return answer.num("q"), answer.num("h")

    def add_partition(self, producer: Producer, topic: str, partition: int) -> None:
        answer = self.ask(24, 3, producer.fields() + only(compact(topic) + only(struct.pack(">i", partition)) + NO_TAGS), True)
        expect(error_of_only_partition(answer), f"AddPartitionsToTxn of {producer.name}")

    def add_group(self, producer: Producer, group: str) -> None:
        expect(self.ask(25, 3, producer.fields() + compact(group), True).num("h"), f"AddOffsetsToTxn of {producer.name}")

    def commit_in_transaction(self, producer: Producer, group: str, topic: str, partition: int, offset: int) -> None:
        who = compact(producer.name) + compact(group) + struct.pack(">qhi", producer.id, producer.epoch, -1) + compact("") + NULL
        offsets = only(compact(topic) + only(struct.pack(">iqi", partition, offset, -1) + compact(producer.name) + NO_TAGS) + NO_TAGS)
        answer = self.ask(28, 5 if producer.protocol == 2 else 3, who + offsets, True)
        expect(error_of_only_partition(answer), f"TxnOffsetCommit of {producer.name}")

    def end_transaction(self, producer: Producer, commit: bool) -> Producer:
        """The producer for the next transaction."""
        answer = self.ask(26, 5 if producer.protocol == 2 else 3, producer.fields() + bytes([commit]), True)
        expect(answer.num("h"), f"EndTxn of {producer.name}")
        return producer._replace(id=answer.num("q"), epoch=answer.num("h")) if producer.protocol == 2 else producer

    def transactional_ids(self) -> list[str]:
        answer = self.ask(66, 0, EMPTY + EMPTY, True)
        expect(answer.num("h"), "ListTransactions")
        answer.varint()
        return sorted(name or "" for name, _, _ in answer.structs(lambda r: (r.compact(), r.num("q"), r.compact())))

    def transaction(self, name: str) -> Row:
        """(state, timeout, start, producer id, epoch, partitions by topic)."""
        answer = self.ask(65, 0, only(compact(name)), True)
        answer.varint()
        expect(answer.num("h"), f"DescribeTransactions of {name}")
        answer.compact()
        return answer.compact(), *answer.nums("iqqh"), sorted(answer.structs(lambda r: (r.compact(), sorted(r.compact_ints()))))

    # ---- Security ----

    def users(self) -> list[Row]:
        """(name, mechanism, iterations) of each stored password."""
        answer = self.ask(50, 0, NULL, True)
        expect(answer.num("h"), "DescribeUserScramCredentials")
        answer.compact()
        found = answer.structs(lambda r: (r.compact(), r.num("h"), r.compact(), r.structs(lambda r: r.nums("bi"))))
        return sorted((name, *password) for name, _, _, passwords in found for password in passwords)

    def set_sha256_password(self, user: str, password: str, iterations: int) -> None:
        salt = secrets.token_bytes(16)
        salted = hashlib.pbkdf2_hmac("sha256", password.encode(), salt, iterations)
        upsertion = compact(user) + struct.pack(">bi", 1, iterations) + compact(salt) + compact(salted) + NO_TAGS
        answer = self.ask(51, 0, EMPTY + only(upsertion), True)
        expect(answer.structs(lambda r: (r.compact(), r.num("h"), r.compact()))[0][1], "AlterUserScramCredentials")

    def rules(self) -> list[Row]:
        """(resource type, name, pattern type, principal, host, operation, permission) of each rule."""
        anything = b"\1"
        answer = self.ask(29, 1, anything + string(None) + anything + string(None) + string(None) + anything + anything)
        expect(answer.num("h"), "DescribeAcls")
        answer.string()
        found = answer.array(lambda r: ((r.num("b"), r.string(), r.num("b")), r.array(lambda r: (r.string(), r.string(), *r.nums("bb")))))
        return sorted((*resource, *rule) for resource, rules in found for rule in rules)

    def quotas(self) -> list[Row]:
        """(entity, quota, rate) of each quota. An entity is a list of (type, name), where no name means the default."""
        answer = self.ask(48, 0, struct.pack(">ib", 0, 0))
        expect(answer.num("h"), "DescribeClientQuotas")
        answer.string()
        found = answer.array(lambda r: (r.array(lambda r: (r.string(), r.string())), r.array(lambda r: (r.string(), *r.nums("d")))))
        return [(entity, *quota) for entity, quotas in found for quota in quotas]


def error_of_only_partition(answer: Reader) -> int:
    return int(answer.structs(lambda r: (r.compact(), r.structs(lambda r: r.nums("ih"))))[0][1][0][1])
