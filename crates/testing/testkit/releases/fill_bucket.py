"""Fills a server with topics whose records are only in the bucket, a deleted topic, a backup, and broken objects."""

import base64
from pathlib import Path

from calls import LATEST
from clients import until
from fill import Filler
from fill_compaction import THOUSAND_YEARS_MS
from fill_transactions import librdkafka
from state import DAMAGED

TIERED, TIERED_TABLE = "tiered", "tiered-table"
# So many small objects become one.
MERGED_OBJECTS = 16


def archives(filler: Filler) -> None:
    clients = filler.clients
    filler.create(TIERED, 1, retention_ms=-1, remote_storage_enable="true", local_retention_bytes=0)
    filler.create(TIERED_TABLE, 1, cleanup_policy="compact", delete_retention_ms=THOUSAND_YEARS_MS, remote_storage_enable="true")
    for turn in range(3):
        clients.produce(TIERED, [f"tiered {turn} {n}" for n in range(20)], "-z", "zstd")
        librdkafka(filler, "tiering", TIERED, [(True, [("kept", "committed")]), (False, [("dropped", "aborted")])])
        clients.produce(TIERED_TABLE, [f"key-{n}:{'' if n == 9 else turn}" for n in range(turn, 10)], "-K:", "-Z")
        clients.thalweg("backup", "now")
    clients.thalweg("topic", "compact", TIERED_TABLE)
    clients.thalweg("topic", "delete-records", TIERED, "--partition=0", "--before=5")
    for topic in (TIERED, TIERED_TABLE):
        await_dropped(filler, topic)

    # The last records stay on the disks, and no later round may change what a reader finds.
    filler.alter("topic", TIERED, local_retention_bytes=None)
    filler.alter("topic", TIERED_TABLE, min_compaction_lag_ms=THOUSAND_YEARS_MS)
    clients.produce(TIERED, ["local"])
    filler.commit("by-hand", TIERED, 0, 30)
    filler.trial(f"read-committed {TIERED} 0", "records 59 ")


def await_dropped(filler: Filler, topic: str) -> None:
    end = filler.clients.offset(topic, 0, LATEST)
    until(f"only the bucket has {topic}", lambda: filler.clients.at_leader(topic, 0, lambda at: at.local_start(topic, 0)) == end)


def deleted(filler: Filler) -> None:
    filler.create("withdrawn", 1, retention_ms=-1)
    filler.clients.produce("withdrawn", [f"withdrawn {n}" for n in range(12)])
    filler.commit("by-hand", "withdrawn", 0, 7)
    filler.delete("withdrawn")
    filler.trial("restore-topic withdrawn by-hand", "offset 7 records 12 ")


def backup(filler: Filler) -> None:
    if not filler.clients.nodes.is_cluster:
        taken = filler.clients.thalweg_json("backup", "now")["backup"]
        filler.trial(f"restore-cluster {taken['cluster_id']} {taken['number']} {TIERED} by-hand", "offset 30 records 62 ")


def objects(filler: Filler, topic: str) -> list[Path]:
    """The objects with the topic's records, in the cluster's own folder."""
    _, cluster, topics = filler.clients.metadata()
    topic_id = base64.urlsafe_b64encode(bytes.fromhex(next(it.id for it in topics if it.name == topic))).decode().rstrip("=")
    return list(filler.clients.nodes.folder.glob(f"bucket/{cluster}/topics/{topic_id}/0/*.records"))


def merged(filler: Filler) -> None:
    filler.create("merged", 1, retention_ms=-1, remote_storage_enable="true", local_retention_bytes=0)
    for n in range(MERGED_OBJECTS + 1):
        filler.clients.produce("merged", [f"small {n:02}"])
        filler.clients.thalweg("backup", "now")
    until("the objects are merged", lambda: any(it.read_bytes().count(b"small ") >= MERGED_OBJECTS for it in objects(filler, "merged")))
    await_dropped(filler, "merged")


def broken(filler: Filler) -> None:
    """Damages records that no replica has, and the oldest backup. The backup that a trial restores lies between them."""
    clients = filler.clients
    filler.create(DAMAGED, 1, retention_ms=-1, remote_storage_enable="true", local_retention_bytes=0)
    clients.produce(DAMAGED, ["intact"])
    clients.thalweg("backup", "now")
    await_dropped(filler, DAMAGED)
    for file in objects(filler, DAMAGED):
        file.write_bytes(file.read_bytes().replace(b"intact", b"broken"))
    oldest = min(clients.nodes.folder.glob(f"bucket/{clients.metadata().cluster}/backups/*"))
    oldest.write_bytes(oldest.read_bytes()[:-1])
    clients.call("Admin", "VerifyBackups")
    filler.trial("losses", str([f"{DAMAGED} 0 to 1"]))
