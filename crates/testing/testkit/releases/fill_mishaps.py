"""Gives the nodes a past: a restore from a backup, or a broker with a full disk and one with a wrong clock."""

import re
import shutil

import files
import fill_bucket
import fill_security
import state
from clients import Clients, until
from fill import Filler
from nodes import Nodes

FULL_DISK = {"THALWEG__BROKER__DISK_RESERVE_BYTES": str(2**58)}
WRONG_CLOCK_S = 600
# The clients begin at another broker.
SICK = "broker-3"


def restored(nodes: Nodes) -> None:
    """Starts a standalone server from the backup of another. It copies the records into its own folder, and will skip schema ids."""
    nodes.start()
    source = Filler(Clients(nodes), [])
    source.create("inherited", 1, retention_ms=-1, remote_storage_enable="true")
    source.clients.produce("inherited", [f"inherited {n}" for n in range(8)])
    cluster = source.clients.thalweg_json("backup", "now")["backup"]["cluster_id"]
    nodes.stop()
    shutil.rmtree(nodes.folder / "data")
    nodes.start()
    heir = Filler(Clients(nodes), [])
    heir.clients.thalweg("cluster", "restore", f"--from={cluster}", "--execute")
    until("the records are copied", lambda: bool(fill_bucket.objects(heir, "inherited")))


def degraded(filler: Filler) -> None:
    """Leaves a degraded broker in the controllers' snapshot, and once more in the log after it. The broker is well in the end."""
    clients, nodes = filler.clients, filler.clients.nodes
    metadata = nodes.folder / "controller-1/metadata"

    def degrade(variables: dict[str, str], fact: re.Pattern[bytes]) -> None:
        before = files.degradations(metadata, fact)
        nodes.stop([SICK])
        nodes.launch(SICK, variables=variables)
        until(f"{SICK} is degraded", lambda: files.degradations(metadata, fact) > before)

    degrade(FULL_DISK, files.DEGRADED)
    fill_security.snapshot(filler)
    degrade(FULL_DISK, files.DEGRADED)
    degrade({"FAKETIME": f"+{int(nodes.variables['FAKETIME']) + WRONG_CLOCK_S}"}, files.CLOCK_WRONG)
    nodes.stop([SICK])
    nodes.start([SICK])
    clients.connections.clear()
    state.settle(clients, [])
