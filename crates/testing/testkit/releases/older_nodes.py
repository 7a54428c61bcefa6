"""older_nodes.py ARCHIVE OLD NEW: checks that controllers of the program NEW give up among running nodes of the program OLD.

ARCHIVE is a cluster's, from below the floor of NEW. Exits with 1 unless they name the step to take, and the old nodes go on as before.
"""

import subprocess
import sys
import tempfile
from pathlib import Path

from check import show_logs, unpack
from clients import Clients
from nodes import DEFAULT_PORT, PATIENCE_S, Nodes
from wire import Failure

STEPS = ("run `thalweg cluster features --latest`", "stop all nodes")


def upgrade_in_vain(nodes: Nodes, controllers: list[str], new: Path) -> None:
    old = nodes.program
    nodes.stop(controllers)
    nodes.program = new
    for name in controllers:
        (nodes.folder / f"{name}.log").unlink()
        nodes.launch(name)
    for name in controllers:
        status = nodes.running[name].wait(PATIENCE_S)
        del nodes.running[name]
        log = (nodes.folder / f"{name}.log").read_text()
        if status == 0 or not all(step in log for step in STEPS):
            raise Failure(f"{name} has ended with {status}, and does not name the steps")
    nodes.program = old
    nodes.start(controllers)


def main() -> int:
    archive, old, new = (Path(argument).resolve() for argument in sys.argv[1:])
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        try:
            unpack(archive, folder)
            with Nodes(old, folder, archive.name, DEFAULT_PORT) as nodes:
                nodes.start()
                clients = Clients(nodes)
                before = clients.thalweg_json("cluster", "features")
                # One meets older voters. All three meet only the other nodes.
                for number, controllers in enumerate((["controller-1"], nodes.named("controller"))):
                    upgrade_in_vain(nodes, controllers, new)
                    clients.thalweg("topic", "create", f"afterwards-{number}")
                    if clients.thalweg_json("cluster", "features") != before:
                        raise Failure("the feature versions have changed")
        except (Failure, OSError, subprocess.TimeoutExpired) as failure:
            show_logs(folder)
            print(failure)
            return 1
    print("the new controllers gave up, and the old nodes went on")
    return 0


if __name__ == "__main__":
    sys.exit(main())
