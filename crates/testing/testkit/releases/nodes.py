"""Starts and stops the processes of an archive.

An archive's folder holds `thalweg.toml` and the data directories. A secured one also holds `secrets`, from `thalweg security init`.
"""

import os
import socket
import subprocess
import time
from collections.abc import Iterable, Mapping
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from typing import Self

from wire import Failure

DEFAULT_PORT = 25900
# The quorum stores its members' addresses.
CONTROLLERS = {1: "127.0.0.1:25191", 2: "127.0.0.1:25192", 3: "127.0.0.1:25193"}
PATIENCE_S = 60
POLL_S = 0.05
# Not in the settings file, where it would bring back an admin that a later build has lost.
FIRST_USER = {"THALWEG__SECURITY__FIRST_USER": "file:secrets/first-user"}
# A trial repeats its write after a change of leader, and would then find two records.
LEADERS_STAY = {"THALWEG__CONTROLLER__BALANCE__INTERVAL_MS": "3600000"}


def environment() -> dict[str, str]:
    """Without the variables that would override a setting or a flag."""
    return {name: value for name, value in os.environ.items() if not name.startswith("THALWEG_")}


class Nodes:
    """A context manager that leaves no process behind. Each process logs to NAME.log in the folder."""

    def __init__(self, program: Path, folder: Path, name: str, port: int, variables: Mapping[str, str] | None = None) -> None:
        if not name.startswith(("standalone", "cluster")):
            raise Failure("is of no known kind")
        self.program, self.folder, self.port = program, folder, port
        self.is_cluster, self.is_secured = name.startswith("cluster"), (folder / "secrets").exists()
        self.variables = {**environment(), **LEADERS_STAY, **(variables or {})}
        self.running: dict[str, subprocess.Popen[bytes]] = {}
        # Only while an archive is made.
        self.has_spare_broker = False
        # A cluster and a standalone server have no port in common, so they can run at the same time.
        self.kafka, self.coordinator, self.grpc, self.http = map(self.address, (0, 12, 16, 17) if self.is_cluster else (18, 18, 19, 20))
        for address in [value for flags in self.plan().values() for flag, value in flags.items() if flag.endswith("-address")]:
            with socket.socket() as probe:
                if probe.connect_ex(("127.0.0.1", int(address.split(":")[1]))) == 0:
                    raise Failure(f"{address} is in use")

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()

    def address(self, n: int) -> str:
        return f"127.0.0.1:{self.port + n}"

    def plan(self) -> dict[str, dict[str, str]]:
        """The flags of each process, by its name. A name begins with the command."""
        at = self.address
        if not self.is_cluster:
            return {"standalone": {"data-dir": "data", "kafka-address": self.kafka, "grpc-address": self.grpc, "http-address": self.http}}
        plan = {}
        voters = ",".join(f"{n}@{address}" for n, address in CONTROLLERS.items())
        for n, address in CONTROLLERS.items():
            name = f"controller-{n}"
            plan[name] = {"node-id": str(n), "voters": voters, "data-dir": name, "internal-address": address, "http-address": at(n)}
        for n, kafka in ((1, self.kafka), (2, at(4)), (3, at(5))):
            name = f"broker-{n}"
            plan[name] = {"data-dir": name, "kafka-address": kafka, "internal-address": at(5 + n), "http-address": at(8 + n)}
        if self.has_spare_broker:
            plan["broker-4"] = {"data-dir": "broker-4", "kafka-address": at(21), "internal-address": at(22), "http-address": at(23)}
        plan["coordinator"] = {"kafka-address": self.coordinator, "internal-address": at(13), "http-address": at(14)}
        # The command line needs it.
        plan["gateway"] = {"kafka-address": at(15), "grpc-address": self.grpc, "http-address": self.http}
        for name, flags in plan.items():
            if not name.startswith("controller"):
                flags["controllers"] = ",".join(CONTROLLERS.values())
        return plan

    def named(self, *commands: str) -> list[str]:
        return [name for name in self.plan() if name.startswith(commands)]

    def launch(self, name: str, changed_flags: Mapping[str, str] | None = None, variables: Mapping[str, str] | None = None) -> None:
        flags = {**self.plan()[name], **(changed_flags or {})}
        command = [str(self.program), name.split("-")[0], "--config=thalweg.toml", *(f"--{flag}={value}" for flag, value in flags.items())]
        with (self.folder / f"{name}.log").open("ab") as log:
            self.running[name] = subprocess.Popen(
                command, cwd=self.folder, env={**self.variables, **(variables or {})}, stdin=subprocess.DEVNULL, stdout=log, stderr=log
            )

    def is_ready(self, name: str) -> bool:
        connection = HTTPConnection(self.plan()[name]["http-address"], timeout=PATIENCE_S)
        try:
            connection.request("GET", "/readyz")
            return connection.getresponse().status == 200
        except (OSError, HTTPException):
            return False
        finally:
            connection.close()

    def comes_up(self, name: str) -> bool:
        """Waits until the process is ready, or has ended."""
        deadline = time.monotonic() + PATIENCE_S
        while not self.is_ready(name):
            if self.running[name].poll() is not None:
                del self.running[name]
                return False
            if time.monotonic() > deadline:
                raise Failure(f"{name} is not ready after {PATIENCE_S} s")
            time.sleep(POLL_S)
        return True

    def start(self, names: Iterable[str] | None = None) -> None:
        """Starts these processes, or all that are not running, and waits until they are ready."""
        names = [name for name in names or self.plan() if name not in self.running]
        for name in names:
            self.launch(name)
        for name in names:
            if not self.comes_up(name):
                raise Failure(f"{name} does not start")

    def stop(self, names: Iterable[str] | None = None) -> None:
        """Sends SIGTERM to these processes, or to all, and expects exit code 0."""
        names = list(names or self.running)
        for name in names:
            self.running[name].terminate()
        for name in names:
            if self.running[name].wait(PATIENCE_S) != 0:
                raise Failure(f"{name} does not end cleanly")
            del self.running[name]

    def stop_in_order(self) -> None:
        """Stops each service before those that it needs."""
        for commands in (("gateway", "coordinator"), ("broker",), ("controller", "standalone")):
            if names := self.named(*commands):
                self.stop(names)

    def kill(self) -> None:
        for process in self.running.values():
            process.kill()
            process.wait()
        self.running.clear()
