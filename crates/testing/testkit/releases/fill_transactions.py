"""Fills a server with committed, aborted and open transactions of both protocols."""

import time
from functools import partial

import confluent_kafka

from calls import Producer, Server
from fill import SEGMENT_END_S, Filler
from trials import TIMESTAMP
from wire import batch

LEDGER = "ledger"
TIMEOUT_MS = 2**31 - 1
OFFSET_IS_PENDING = "error 88"


class Writer:
    """A transactional producer that makes its own calls, so that a later release can go on in its place."""

    def __init__(self, filler: Filler, name: str, protocol: int) -> None:
        self.clients = filler.clients
        identity = self.clients.at_transaction(name, partial(Server.init_producer, name=name, timeout_ms=TIMEOUT_MS))
        self.producer = Producer(name, protocol, *identity)
        self.sequences = [0, 0]

    def write(self, partition: int, word: str, count: int) -> None:
        producer = self.producer
        if producer.protocol == 1:
            self.clients.at_transaction(producer.name, lambda at: at.add_partition(producer, LEDGER, partition))
        values = [f"{word} by {producer.name} {n}".encode() for n in range(count)]
        made = batch(producer.id, producer.epoch, self.sequences[partition], values, TIMESTAMP, transactional=True)
        self.clients.at_leader(LEDGER, partition, lambda at: at.produce(LEDGER, partition, made, producer))
        self.sequences[partition] += count

    def offset(self, group: str, offset: int) -> None:
        producer = self.producer
        if producer.protocol == 1:
            self.clients.at_transaction(producer.name, lambda at: at.add_group(producer, group))
        self.clients.at_group(group, lambda at: at.commit_in_transaction(producer, group, "orders", 0, offset))

    def end(self, commit: bool) -> None:
        self.producer = self.clients.at_transaction(self.producer.name, lambda at: at.end_transaction(self.producer, commit))
        self.clients.await_end_of_transaction(self.producer.name)
        if self.producer.protocol == 2:
            self.sequences = [0, 0]

    def resume_trial(self, partition: int) -> str:
        return f"resume {' '.join(map(str, self.producer))} {LEDGER} {partition} {self.sequences[partition]}"


def librdkafka(filler: Filler, name: str, topic: str, transactions: list[tuple[bool, list[tuple[str, str]]]]) -> None:
    """Each transaction is whether it commits, and its keys and values for partition 0."""
    producer = confluent_kafka.Producer(filler.properties({"transactional.id": name, "compression.type": "lz4"}))
    producer.init_transactions(30)
    for commit, records in transactions:
        producer.begin_transaction()
        for key, value in records:
            producer.produce(topic, key=key, value=value, partition=0)
        assert producer.flush(30) == 0
        (producer.commit_transaction if commit else producer.abort_transaction)(30)
    filler.clients.await_end_of_transaction(name)


def ended(filler: Filler) -> None:
    """Interleaved transactions over several segments. Only the values that begin with `kept` are committed."""
    filler.create(LEDGER, 2, retention_ms=-1, segment_ms=1000)
    old, new = Writer(filler, "ended-v1", 1), Writer(filler, "ended-v2", 2)
    Writer(filler, "unused", 1)
    for turn, (winner, loser) in enumerate([(old, new), (new, old)]):
        for _ in range(2):
            for partition in (0, 1):
                winner.write(partition, "kept", 3)
                loser.write(partition, "aborted", 2)
            filler.clients.produce(LEDGER, ["kept outside of a transaction"], "-p", "0")
            time.sleep(SEGMENT_END_S)
        winner.offset("invoicing", 10 + turn)
        winner.end(commit=True)
        loser.offset("invoicing", 20 + turn)
        loser.end(commit=False)
    librdkafka(filler, "librdkafka", LEDGER, [(False, [("a", "aborted")]), (True, [("b", "kept")]), (False, [("c", "aborted")])])
    time.sleep(SEGMENT_END_S)
    filler.trial("stable-offset invoicing orders 0", "offset 11 ")


def left_open(filler: Filler) -> None:
    """Three open transactions with pending offsets. The trials commit two and abort one, so they come last."""
    clients = filler.clients
    old, new, abandoned = Writer(filler, "open-v1", 1), Writer(filler, "open-v2", 2), Writer(filler, "open-abandoned", 1)
    # A recent abort, which a kill leaves in the journal alone.
    for partition in (0, 1):
        old.write(partition, "aborted", 1)
    old.end(commit=False)

    def committed(partition: int) -> int:
        return sum(value.startswith(b"kept") for value in clients.records(LEDGER, partition, form="%s"))

    before = [committed(0), committed(1)]
    filler.commit("pending-v1", "orders", 0, 1)
    filler.commit("pending-abandoned", "orders", 0, 3)
    for writer, group, offset in ((old, "pending-v1", 31), (new, "pending-v2", 32), (abandoned, "pending-abandoned", 33)):
        for partition in (0, 1):
            writer.write(partition, "open", 2)
        writer.offset(group, offset)
        filler.trial(f"stable-offset {group} orders 0", OFFSET_IS_PENDING)
    for partition in (0, 1):
        clients.produce(LEDGER, ["held back"], "-p", str(partition))
        filler.trial(f"read-committed {LEDGER} {partition}", f"records {before[partition]} ")

    filler.trial(old.resume_trial(0), "CompleteCommit")
    filler.trial(new.resume_trial(1), "CompleteCommit")
    filler.trial("restart open-abandoned", f"Empty producer {abandoned.producer.id}")
    for group, offset in (("pending-v1", 31), ("pending-v2", 32), ("pending-abandoned", 3)):
        filler.trial(f"stable-offset {group} orders 0", f"offset {offset} ")
    for partition in (0, 1):
        # Two records of each committed transaction, one that was held back, and one that was added.
        filler.trial(f"read-committed {LEDGER} {partition}", f"records {before[partition] + 6} ")
