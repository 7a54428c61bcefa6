"""Runs one `thalweg dev`."""

import json
import os
import selectors
import subprocess
import tempfile
from collections.abc import Mapping
from contextlib import ExitStack
from typing import IO, Self

from thalweg._errors import ThalwegError
from thalweg._faults import Faults
from thalweg._lifeline import Lifeline
from thalweg._program import program

Settings = Mapping[str, str | int | float | bool | os.PathLike[str]]


class Server:
    """A server on free ports, which runs inside a `with` block and leaves nothing behind, even if this process is killed.

    `apply` is a file in the format of `thalweg export`. `settings` has the keys of a configuration file, such as
    `operations.log_filter`. `timeout` is the number of seconds that the start may take, and also the stop.
    """

    kafka: str
    """HOST:PORT, for `bootstrap.servers`."""
    grpc: str
    """HOST:PORT of the gRPC API."""
    http: str
    """The URL of the HTTP API and the console."""
    registry: str
    """The URL for `schema.registry.url`."""
    faults: Faults

    def __init__(self, *, apply: str | os.PathLike[str] | None = None, settings: Settings | None = None, timeout: float = 60) -> None:
        self._arguments = [] if apply is None else [f"--apply={os.fspath(apply)}"]
        self._variables = {"THALWEG__" + key.upper().replace(".", "__"): _text(value) for key, value in (settings or {}).items()}
        self._timeout = timeout
        self._running: ExitStack | None = None
        self._log: IO[bytes] | str = ""

    @property
    def log(self) -> str:
        """What the server has written to standard error. It can still be read after the stop."""
        if isinstance(self._log, str):
            return self._log
        # A plain read would move the position at which the server writes.
        return os.pread(self._log.fileno(), os.fstat(self._log.fileno()).st_size, 0).decode(errors="replace")

    def __enter__(self) -> Self:
        if self._running is not None:
            raise ThalwegError("this server is running already")
        with ExitStack() as stack:
            # Nobody has to drain a file, and one without a name cannot stay behind.
            self._log = stack.enter_context(tempfile.TemporaryFile())
            stack.callback(self._keep_log)
            self._lifeline = Lifeline()
            stack.callback(self._lifeline.close)
            self._process = subprocess.Popen(
                [program(), "dev", "--free-ports", "--until-stdin-closes", *self._arguments],
                stdin=self._lifeline.reader,
                stdout=subprocess.PIPE,
                stderr=self._log,
                env={**os.environ, **self._variables},
                # A signal to the test's whole process group must not kill the server before it has removed its directory.
                start_new_session=True,
            )
            assert self._process.stdout is not None
            output = stack.enter_context(self._process.stdout)
            stack.callback(self._stop)
            addresses = self._wait_until_ready(output)
            self.kafka, self.grpc, self.http, self.registry = (addresses[name] for name in ("kafka", "grpc", "http", "registry"))
            self.faults = Faults(self.http)
            self._running = stack.pop_all()
        return self

    def __exit__(self, *exception: object) -> None:
        running, self._running = self._running, None
        if running is None:
            return
        is_owner = self._lifeline.is_held
        running.close()
        if is_owner and self._process.returncode != 0:
            raise self._failure(f"ended with status {self._process.returncode}")

    def _wait_until_ready(self, output: IO[bytes]) -> dict[str, str]:
        with selectors.DefaultSelector() as selector:
            selector.register(output, selectors.EVENT_READ)
            if not selector.select(self._timeout):
                raise self._failure(f"was not ready after {self._timeout} seconds")
        line = output.readline()
        if not line:
            self._stop()
            raise self._failure(f"did not start, and ended with status {self._process.returncode}")
        addresses: dict[str, str] = json.loads(line)
        return addresses

    def _stop(self) -> None:
        # A forked child leaves the server to its parent.
        if not self._lifeline.is_held:
            return
        # Closing the lifeline is not enough, because a child that was forked by C code still holds it.
        self._process.terminate()
        try:
            self._process.wait(self._timeout)
        except subprocess.TimeoutExpired:
            self._process.kill()
            self._process.wait()

    def _keep_log(self) -> None:
        self._log = self.log

    def _failure(self, what: str) -> ThalwegError:
        return ThalwegError(f"thalweg dev {what}\n{self.log}".rstrip())


def _text(value: object) -> str:
    return str(value).lower() if isinstance(value, bool) else str(value)
