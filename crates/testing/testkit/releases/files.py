"""Looks into the files of a new archive, to confirm that they hold what no client can see."""

import struct
from collections.abc import Iterator
from pathlib import Path

from wire import Failure

# A batch's length, attributes and number of records.
HEADER = struct.Struct(">8xi9xh34xi")
CONTROL, DELETE_HORIZON = 0x20, 0x40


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


def confirm(folder: Path, has_snapshot: bool, is_killed: bool) -> Iterator[str]:
    """A line for each directory. Fails if one lacks something."""
    for directory in sorted([*folder.glob("*/logs"), *folder.glob("*/metadata")]):
        if directory.name == "logs":
            counts = {
                f"holes in {topic}": sum(count == 0 for _, count in batches(directory, topic))
                for topic in ("prices", "__consumer_offsets", "__transaction_state")
            }
            for topic in ("prices", "__consumer_offsets"):
                flags = (attributes & (CONTROL | DELETE_HORIZON) for attributes, _ in batches(directory, topic))
                counts[f"batches of tombstones in {topic}"] = sum(flag == DELETE_HORIZON for flag in flags)
            counts["ended segments with .txnindex"] = ended_with_aborts(directory)
            if (directory / "clean-shutdown").exists() == is_killed:
                raise Failure(f"{directory} did not end as planned")
        else:
            counts = {"snapshots": len(list(directory.glob("snapshots/*")))} if has_snapshot else {}
        if directory.parent.name != "data":
            counts["node keys"] = len(list(directory.glob("node.key")))
        if not all(counts.values()):
            raise Failure(f"{directory} lacks something: {counts}")
        if counts:
            yield f"{directory.relative_to(folder)}: " + ", ".join(f"{name} {count}" for name, count in counts.items())
