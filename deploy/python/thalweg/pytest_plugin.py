"""The fixture `thalweg` and its marker. pytest loads this module by the wheel's entry point."""

from collections.abc import Callable, Generator, Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest

from thalweg import Server, Settings

_OPTIONS = ("apply", "settings", "shared")

_SharedServers = Callable[[Path | None, Settings], Server]


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line(
        "markers",
        "thalweg(apply=None, settings=None, shared=False): the server of the fixture `thalweg`. `apply` is a file of `thalweg export`, "
        "relative to the test's file. Tests with `shared=True` and the same other options use one server.",
    )


@pytest.fixture
def thalweg(request: pytest.FixtureRequest, _shared_thalwegs: _SharedServers) -> Iterator[Server]:
    """A running Thalweg server, with `.kafka`, `.grpc`, `.http`, `.registry` and `.faults`. The marker `thalweg` has its options."""
    options = _options(request.node)
    apply = (request.path.parent / options["apply"]).resolve() if options.get("apply") else None
    settings = options.get("settings") or {}
    if options.get("shared"):
        server = _shared_thalwegs(apply, settings)
        yield server
        server.faults.clear()
    else:
        with Server(apply=apply, settings=settings) as server:
            yield server


@pytest.fixture(scope="session")
def _shared_thalwegs() -> Iterator[_SharedServers]:
    servers: dict[object, Server] = {}
    with ExitStack() as stack:

        def shared(apply: Path | None, settings: Settings) -> Server:
            key = (apply, frozenset(settings.items()))
            if key not in servers:
                servers[key] = stack.enter_context(Server(apply=apply, settings=settings))
            return servers[key]

        yield shared


def _options(test: pytest.Item) -> dict[str, Any]:
    """Each option comes from the closest marker that has it: the test's, its class's or its module's."""
    options: dict[str, Any] = {}
    for marker in test.iter_markers("thalweg"):
        wrong = [*marker.args, *(name for name in marker.kwargs if name not in _OPTIONS)]
        if wrong:
            pytest.fail(f"the marker `thalweg` takes only the keywords {', '.join(_OPTIONS)}, and not {wrong[0]!r}", pytrace=False)
        options = {**marker.kwargs, **options}
    return options


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, Any]:
    """Adds to a failure the log of each server that the test has from a fixture, be it `thalweg` or the user's own."""
    report = (yield).get_result()
    if report.failed:
        for name, value in (getattr(item, "funcargs", None) or {}).items():
            if isinstance(value, Server) and value.log:
                report.sections.append((f"Captured server log of {name}", value.log))
