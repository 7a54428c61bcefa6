"""check.py ARCHIVE PROGRAM PORT: checks one archive for check-fixture.sh."""

import difflib
import os
import shutil
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

import state
import trials
from clients import Clients
from nodes import Nodes
from wire import Failure

SUFFIX = ".tar.zst"
SHOWN_LINES = 40


def unpack(archive: Path, folder: Path) -> None:
    if subprocess.run(["tar", "-I", "zstd", "--no-same-owner", "-xf", archive, "-C", folder], check=False).returncode:
        raise Failure("cannot be unpacked")


def with_stored_levels(clients: Clients, facts: list[str], expected: list[str]) -> list[str]:
    """A cluster from below the floor must have raised all its feature versions by itself. Any other keeps them, for the way back."""
    features = clients.thalweg_json("cluster", "features")
    stored = [line for line in expected if line.startswith("feature ")]
    levels = {name: int(level) for _, name, _, level in map(str.split, stored)}
    if all(levels.get(feature["name"], 0) >= feature["level_min"] for feature in features):
        return facts
    require_highest_levels(clients)
    first = next((at for at, line in enumerate(facts) if line.startswith("feature ")), 0)
    return facts[:first] + stored + [line for line in facts[first:] if not line.startswith("feature ")]


def require_highest_levels(clients: Clients) -> None:
    if low := [feature["name"] for feature in clients.thalweg_json("cluster", "features") if feature["level"] < feature["level_max"]]:
        raise Failure(f"these features are not at their highest version: {', '.join(low)}")


def read(archive: Path, folder: Path, program: Path, port: int, expected: list[str]) -> list[str]:
    """Unpacks the archive into `folder` and starts the program on it. Gives the facts, and the answers to the trials of `expected`."""
    unpack(archive, folder)

    def questions(*kinds: str) -> list[str]:
        return [trials.question_of(line) for line in expected if trials.is_trial(line) and line.split()[0] in kinds]

    with Nodes(program, folder, archive.name, port) as nodes:
        found = [question + trials.ANSWERED + trials.cut_short(nodes, question.split()[1]) for question in questions("cut-short")]
        found += [question + trials.ANSWERED + trials.without_key(nodes, question.split()[1]) for question in questions("without-key")]
        nodes.start()
        clients = Clients(nodes)
        state.settle(clients, expected)
        # The facts then show that the repeats added nothing.
        found += [trials.answer(clients, question) for question in questions(*trials.REPEATS)]
        found += with_stored_levels(clients, list(state.facts(clients)), expected)
        found += [trials.answer(clients, question) for question in questions(*trials.TRIALS.keys() - trials.REPEATS)]
        clients.thalweg("cluster", "features", "--latest")
        require_highest_levels(clients)
        clients.produce("orders", ["written by a later release"])
        nodes.stop_in_order()
        for question in questions("restore-cluster"):
            found.append(question + trials.ANSWERED + trials.restore_cluster(nodes, *question.split()[1:]))
    return found


def check(archive: Path, folder: Path, program: Path, port: int) -> str:
    text = archive.with_name(archive.name.removesuffix(SUFFIX) + ".txt").read_text(encoding="utf-8")
    expected = [line for line in text.splitlines() if not line.startswith("#")]
    found = read(archive, folder, program, port, expected)
    if panicked := [log.name for log in folder.glob("*.log") if b"panicked at" in log.read_bytes()]:
        raise Failure(f"a node has panicked: see {', '.join(panicked)}")
    if found != expected:
        differences = [line for line in list(difflib.unified_diff(expected, found, n=0))[2:] if line[0] in "+-"]
        for line in differences[:SHOWN_LINES]:
            print(f"    {'expected' if line[0] == '-' else 'found   '} {line[1:300]}")
        raise Failure(f"{len(differences)} lines differ")
    partitions, offsets = (sum(line.startswith(kind) for line in found) for kind in ("partition ", "offset "))
    return f"everything is as it was: {partitions} partitions, {offsets} committed offsets, {sum(map(trials.is_trial, found))} trials"


def show_logs(folder: Path) -> None:
    for log in sorted(folder.glob("*.log")):
        for line in log.read_text(errors="replace").splitlines()[-5:]:
            print(f"    {log.name}: {line[:400]}")


def main() -> int:
    archive, program, port = Path(sys.argv[1]).resolve(), Path(sys.argv[2]).resolve(), int(sys.argv[3])
    name, folder, keep = archive.name.removesuffix(SUFFIX), Path(tempfile.mkdtemp()), False
    # An exit, unlike the default action, ends the nodes too.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    try:
        print(f"{name}: {check(archive, folder, program, port)}")
        return 0
    except (Failure, OSError, subprocess.TimeoutExpired) as failure:
        show_logs(folder)
        if keep := bool(os.environ.get("KEEP")):
            print(f"left in {folder}")
        print(f"{name}: {failure}")
        return 1
    finally:
        if not keep:
            shutil.rmtree(folder)


if __name__ == "__main__":
    sys.exit(main())
