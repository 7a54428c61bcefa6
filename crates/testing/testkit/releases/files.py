"""Looks into the files of a new archive, to confirm that they hold what no client can see."""

import re
import struct
from collections.abc import Iterator
from pathlib import Path

from state import MOVING
from wire import CONTROL, DELETE_HORIZON, Failure

# A batch's length, attributes and number of records.
HEADER = struct.Struct(">8xi9xh34xi")
# The fact BrokerDegraded, for any broker with a full disk.
DEGRADED = re.compile(rb"\xda\x01\x04\x08.\x10\x01")
# The same for a wrong clock.
CLOCK_WRONG = re.compile(rb"\xda\x01\x04\x08.\x10\x05")
# The end of the fact NodeRegistered: a fingerprint, and the same cause.
REGISTERED_AS_DEGRADED = re.compile(rb"\x5a\x20.{32}\x60\x01", re.DOTALL)
# The kind of a frame, and the length of its payload.
FRAME = struct.Struct("<4xB27xI12x")
HEAD, WHOLE, CHANGE = 4, 1, 5


def batches(logs: Path, topic: str) -> Iterator[tuple[int, int]]:
    """The attributes and the number of records of each batch in the topic's segments."""
    for segment in logs.glob(f"{topic}-*/*.log"):
        data, at = segment.read_bytes(), 0
        while at + HEADER.size <= len(data):
            length, attributes, count = HEADER.unpack_from(data, at)
            if length <= 0:
                break
            yield attributes, count
            at += 12 + length


def ended_with_aborts(logs: Path) -> int:
    return sum(
        index.stat().st_size > 0 and index.with_suffix(".txnseal").exists() and index.with_suffix(".log") != max(index.parent.glob("*.log"))
        for index in logs.glob("ledger-*/*.txnindex")
    )


def degradations(metadata: Path, fact: re.Pattern[bytes]) -> int:
    return sum(len(fact.findall(file.read_bytes())) for file in metadata.glob("log/*"))


def checkpoint(logs: Path) -> tuple[bytes, int]:
    """The whole with which a growing checkpoint begins, and the number of changes after it. The whole is a checkpoint of the plain form."""
    rest, kinds, frames = (logs / "checkpoint").read_bytes(), [], []
    while len(rest) >= FRAME.size:
        kind, length = FRAME.unpack_from(rest)
        end = FRAME.size + length + -length % 8
        kinds.append(kind)
        frames.append(rest[:end])
        rest = rest[end:]
    if kinds[:3] != [HEAD, HEAD, WHOLE]:
        raise Failure(f"the checkpoint in {logs} is not of the growing form")
    return frames[2], kinds.count(CHANGE)


def copied_records(folder: Path) -> str:
    """Confirms that the new replica of the move has some records, but not all."""
    counts = sorted(sum(count for _, count in batches(logs, MOVING)) for logs in folder.glob("broker-*/logs"))
    if not 0 < counts[0] < counts[1] == counts[2]:
        raise Failure(f"{MOVING} is not half copied: {counts}")
    return f"the new replica of {MOVING}: records {counts[0]} of {counts[1]}"


def confirm(folder: Path, has_snapshot: bool, is_killed: bool) -> Iterator[str]:
    """A line for each directory. Fails if one lacks something."""
    for directory in sorted([*folder.glob("*/logs"), *folder.glob("*/metadata"), folder / "bucket"]):
        if directory.name == "logs":
            counts = {
                f"holes in {topic}": sum(count == 0 for _, count in batches(directory, topic))
                for topic in ("prices", "copy.mirroring", "__consumer_offsets", "__transaction_state")
            }
            for topic in ("prices", "__consumer_offsets"):
                flags = (attributes & (CONTROL | DELETE_HORIZON) for attributes, _ in batches(directory, topic))
                counts[f"batches of tombstones in {topic}"] = sum(flag == DELETE_HORIZON for flag in flags)
            counts["ended segments with .txnindex"] = ended_with_aborts(directory)
            counts["changes in the checkpoint"] = checkpoint(directory)[1]
            if (directory / "clean-shutdown").exists() == is_killed:
                raise Failure(f"{directory} did not end as planned")
        elif directory.name == "bucket":
            marks = {"claims": "claimed", "marks of broken records": "broken/**/*.records", "marks of broken backups": "broken/backups/*"}
            counts = {name: len(list(directory.glob(f"*/{pattern}"))) for name, pattern in marks.items()}
        else:
            counts = {"snapshots": len(list(directory.glob("snapshots/*")))} if has_snapshot else {}
            counts["stored times"] = len(list(directory.glob("time")))
        if directory.parent.name.startswith("controller"):
            counts["facts of a degraded broker"] = degradations(directory, DEGRADED)
            counts["facts of a wrong clock"] = degradations(directory, CLOCK_WRONG)
            newest = max(directory.glob("snapshots/*")).read_bytes()
            counts["degraded brokers in the snapshot"] = len(REGISTERED_AS_DEGRADED.findall(newest))
        if directory.parent.name.startswith(("controller", "broker")):
            counts["node keys"] = len(list(directory.glob("node.key")))
        if not all(counts.values()):
            raise Failure(f"{directory} lacks something: {counts}")
        if counts:
            yield f"{directory.relative_to(folder)}: " + ", ".join(f"{name} {count}" for name, count in counts.items())
    if (folder / "broker-1").exists():
        yield copied_records(folder)
