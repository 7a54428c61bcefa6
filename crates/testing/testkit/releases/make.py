#!/usr/bin/env python3
"""make.py PROGRAM FOLDER RELEASE: makes the archives of a release, and their text files, with that release's program.

RELEASE names it in the text files, such as "0.2.0 (commit e89746f)". Needs confluent-kafka, grpcio, faketime, openssl, and what the check needs.
"""

import calendar
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from confluent_kafka import Producer

import check
import files
import fill
import fill_bucket
import fill_compaction
import fill_groups
import fill_mirrors
import fill_mishaps
import fill_moves
import fill_queues
import fill_requests
import fill_schemas
import fill_security
import fill_transactions
import state
import trials
from clients import Clients, run
from fill import Filler
from nodes import DEFAULT_PORT, FIRST_USER, Nodes
from wire import Failure

ARCHIVES = ("standalone-clean", "standalone-killed", "cluster-secured")
# No setting keeps a transaction, a transactional id or a producer id for more than 25 days. So the nodes write with their clocks in this
# year, and nothing that they store is old before then.
YEAR = 2200
# Certificates are valid from 2000 for so long.
CERTIFICATE_DAYS = 365_000
ACKNOWLEDGED_BEFORE_KILL = 3000
# No request id may expire while an archive is made. It is not in the settings file, so the check has the default of its program.
LONG_WINDOW = {"THALWEG__GATEWAY__REQUEST_ID_WINDOW_MS": "3600000"}
STEPS = (
    fill.topics,
    fill.groups,
    fill_groups.streams,
    fill_groups.added_partitions,
    fill_requests.ids_and_cursors,
    fill_security.rights,
    fill_transactions.ended,
    fill_compaction.prices,
    fill_queues.jobs,
    fill_queues.dead_letters,
    fill_schemas.schemas,
    fill_schemas.ids,
    fill_mirrors.states,
    fill_mirrors.halted,
    fill_mirrors.owners,
    fill_bucket.archives,
    fill_bucket.merged,
    fill_bucket.deleted,
    fill_bucket.backup,
    fill_bucket.broken,
    fill_compaction.internal,
)

SETTINGS = """\
[broker]
offsets_topic_partitions = 4
transactions_topic_partitions = 2
disk_reserve_bytes = 0
[broker.log]
segment_bytes = 1048576
retention_ms = -1
max_message_bytes = 262144
[broker.journal]
file_bytes = 1048576
space_bytes_max = 4194304
[bucket]
url = "./bucket"
[controller]
snapshot_after_entries = {snapshot_after}
[coordinator.groups]
offsets_retention_ms = 576460752303423487
initial_rebalance_delay_ms = 0
[coordinator.transactions]
timeout_max_ms = 2147483647
id_expiration_ms = 2147483647
"""
STANDALONE = """\
[broker.kafka]
protocol = "SASL_PLAINTEXT"
[gateway.grpc]
protocol = "SASL_PLAINTEXT"
"""
CLUSTER = """\
[tls]
certificate_file = "secrets/server.pem"
key_file = "secrets/server.key"
[security]
internal = "require"
nodes_file = "secrets/nodes.pem"
[broker.kafka]
protocol = "SASL_SSL"
[coordinator.kafka]
protocol = "SASL_SSL"
[gateway.kafka]
protocol = "SASL_SSL"
[gateway.grpc]
protocol = "SASL_SSL"
"""
HEADER = """\
# What a reader must find in {name}.tar.zst, made by thalweg {release}. Written by make.py; compared by check-fixture.sh.
#
# A line with "answered" is a trial: trials.py says what each kind does. Trials run in their order here, and some change the server.
# The other lines are facts, from state.py. A config is listed if it is set there, and not by a default or a settings file.
# A sha256 is of all that `kcat -C -f '%o|%T|%K|%k|%S|%s|%h\\x1e\\n'` prints: offset, timestamp, length of the key and the key, length of
# the value and the value (-1: null), and headers. A `partition` line is read with read_uncommitted.
#
# The settings are in the archive, as thalweg.toml. The nodes' clocks showed the year {year}. The files hold:
"""


def future_clock() -> dict[str, str]:
    """The variables for a node. Its pid stays its own, which it would not under the program `faketime`."""
    library = run(["faketime", "-m", "-f", "+0", "printenv", "LD_PRELOAD"], "", "faketime").decode().strip()
    ahead = f"+{calendar.timegm((YEAR, 1, 1, 0, 0, 0)) - int(time.time())}"
    return {"LD_PRELOAD": library, "FAKETIME": ahead, "FAKETIME_DONT_FAKE_MONOTONIC": "1", "NO_FAKE_STAT": "1"}


def make_secrets(program: Path, secrets: Path, is_cluster: bool) -> None:
    """The files of `thalweg security init`, with each certificate signed again for a longer time."""

    def sign(*arguments: str | Path, given: str = "") -> str:
        return run(["faketime", "2000-01-01", "openssl", *map(str, arguments), "-days", str(CERTIFICATE_DAYS)], given, "openssl").decode()

    def extend_root(key: str, *holders: str) -> None:
        old = run(["openssl", "x509", "-in", str(secrets / holders[0])], "", "openssl").decode()
        new = sign("x509", "-signkey", secrets / key, given=old)
        for file in (secrets / name for name in holders):
            assert old in file.read_text(), file
            file.write_text(file.read_text().replace(old, new))

    run([str(program), "security", "init", str(secrets), "--host=127.0.0.1", "--first-user=admin"], "", "security init")
    if not is_cluster:
        for file in [*secrets.glob("*.pem"), *secrets.glob("*.key")]:
            file.unlink()
        return
    for role in ("controller", "broker", "coordinator", "gateway"):
        extend_root(f"{role}.pem", f"{role}.pem", "nodes.pem")
    extend_root("ca.key", "ca.pem")
    keys = ["-key", str(secrets / "server.key"), "-CA", str(secrets / "ca.pem"), "-CAkey", str(secrets / "ca.key")]
    names = ["-subj", "/CN=Thalweg", "-addext", "subjectAltName=IP:127.0.0.1", "-addext", "extendedKeyUsage=serverAuth"]
    (secrets / "server.pem").write_text(sign("req", "-new", "-x509", "-config", "/dev/null", *keys, *names))


def kill_under_load(filler: Filler) -> None:
    producer = Producer(filler.properties({"enable.idempotence": True, "linger.ms": 0, "batch.num.messages": 50}))
    errors: list[object] = []
    sent = 0
    while len(errors) < ACKNOWLEDGED_BEFORE_KILL:
        while len(producer) < 1000:
            producer.produce(state.UNDER_LOAD, f"load {sent}", on_delivery=lambda error, _: errors.append(error))
            sent += 1
        producer.poll(0)
    filler.clients.nodes.kill()
    producer.poll(0.5)
    assert not any(errors)
    producer.purge()
    count = errors.count(None)
    # Before the trials that change the server.
    filler.trials.insert(0, f"head {state.UNDER_LOAD} 0 {count}{trials.ANSWERED}records {count} ")


def live(nodes: Nodes, has_snapshot: bool, is_killed: bool) -> tuple[list[str], list[str]]:
    """Fills the nodes and ends them. Gives the facts as they were then, and the trials."""
    planned: list[str] = []

    def start() -> Filler:
        nodes.start()
        return Filler(Clients(nodes), planned)

    if not has_snapshot:
        fill_mishaps.restored(nodes)
    filler = start()
    filler.trial("defaults", f"replicas {filler.replicas} leaders return true")
    filler.trial("clock-jump", f"from {YEAR}")
    if nodes.is_cluster:
        filler.trial("without-key broker-2", "refused")
    steps = list(STEPS)
    if nodes.is_cluster:
        # A full disk erases the deleted topics.
        steps.remove(fill_bucket.deleted)
        steps += [fill_moves.departed, fill_mishaps.degraded, fill_moves.stray, fill_bucket.deleted, fill_moves.moving]
    elif has_snapshot:
        steps.append(fill_security.snapshot)
    for step in steps:
        step(filler)
    if is_killed:
        nodes.stop()
        filler = start()
        fill.past_a_journal_file(filler)
        fill.more(filler)
        filler.create(state.UNDER_LOAD, 1, retention_ms=-1)
    fill_requests.recent_id(filler)
    fill_security.audit(filler)
    fill_transactions.left_open(filler)
    if nodes.is_cluster:
        filler.trial("sweep-strays", "deleted 1")
    state.settle(filler.clients, [])
    facts = list(state.facts(filler.clients))
    if is_killed:
        kill_under_load(filler)
    else:
        nodes.stop_in_order()
    return facts, planned


def checkpoint_trial(nodes: Nodes) -> str:
    """Finds a partition whose end only a change in the checkpoint knows. A program that skips the changes or the file fails this trial."""
    logs = min(nodes.folder.glob("*/logs"))
    whole, _ = files.checkpoint(logs)
    for partition in sorted(str(file.parent.relative_to(nodes.folder)) for file in logs.glob("*/partition.metadata")):
        if any((nodes.folder / partition).glob("*.log")):
            answers = [trials.cut_short(nodes, partition, checkpoint) for checkpoint in (None, whole, b"unreadable")]
            if answers == ["noticed", "unnoticed", "unnoticed"]:
                return f"cut-short {partition}{trials.ANSWERED}noticed"
    raise Failure(f"no change in the checkpoint of {logs} has a partition's end")


def make(program: Path, archive: Path, release: str, folder: Path, copy: Path) -> None:
    name = archive.name.removesuffix(check.SUFFIX)
    is_cluster, is_killed = name.startswith("cluster"), name.endswith("killed")
    # One archive has all its metadata in the log.
    has_snapshot = is_cluster or is_killed
    settings = SETTINGS.format(snapshot_after=100 if has_snapshot else 5000)
    (folder / "thalweg.toml").write_text(settings + (CLUSTER if is_cluster else STANDALONE))
    make_secrets(program, folder / "secrets", is_cluster)
    with Nodes(program, folder, name, DEFAULT_PORT, future_clock() | FIRST_USER | LONG_WINDOW) as nodes:
        facts, planned = live(nodes, has_snapshot, is_killed)
    planned.append(checkpoint_trial(nodes))
    confirmed = list(files.confirm(folder, has_snapshot, is_killed))
    content = sorted(entry.name for entry in folder.iterdir() if entry.suffix != ".log")
    pack = ["tar", "--sort=name", "--owner=0", "--group=0", "--numeric-owner", "-I", "zstd -19 --long=25", "-C", str(folder), "-cf"]
    subprocess.run([*pack, archive, *content], check=True)

    # The text file is what the release itself finds at today's date, but only if that is what was written.
    found = check.read(archive, copy, program, DEFAULT_PORT, facts + planned)
    if changed := set(facts) ^ {line for line in found if not trials.is_trial(line)}:
        raise Failure("these facts are there only before or after the restart:\n" + "\n".join(sorted(changed)))
    answers = [line for line in found if trials.is_trial(line)]
    for plan in planned:
        answer = next(line for line in answers if trials.question_of(line) == trials.question_of(plan))
        answers.remove(answer)
        if not answer.startswith(plan):
            raise Failure(f"planned: {plan}\nfound:   {answer}")
    lines = [*(f"#   {line}" for line in confirmed), *found]
    text = HEADER.format(name=name, release=release, year=YEAR) + "".join(line + "\n" for line in lines)
    archive.with_name(f"{name}.txt").write_text(text, encoding="utf-8")


def main() -> None:
    if len(sys.argv) != 4:
        sys.exit(__doc__)
    program, target, release = Path(sys.argv[1]).resolve(), Path(sys.argv[2]).resolve(), sys.argv[3]
    target.mkdir(exist_ok=True)
    for name in ARCHIVES:
        archive = target / (name + check.SUFFIX)
        if archive.with_name(f"{name}.txt").exists():
            print(f"{name}: exists, and is not changed")
            continue
        with tempfile.TemporaryDirectory() as folder, tempfile.TemporaryDirectory() as copy:
            try:
                make(program, archive, release, Path(folder), Path(copy))
            except BaseException:
                archive.unlink(missing_ok=True)
                check.show_logs(Path(folder))
                check.show_logs(Path(copy))
                raise
        print(f"{name}: {archive.stat().st_size} bytes")


if __name__ == "__main__":
    main()
