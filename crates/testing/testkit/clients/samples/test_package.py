"""The life of a server that the wheel's package starts."""

import os
import signal
import subprocess
import sys
import sysconfig
from pathlib import Path

import pytest
from thalweg import Server, ThalwegError

from scene import CLIENTS, PATIENCE, release_file, run, wait_until


@pytest.fixture
def temporary(tmp_path, monkeypatch):
    """The TMPDIR of every process that the test starts."""
    folder = tmp_path / "temporary"
    folder.mkdir()
    monkeypatch.setenv("TMPDIR", str(folder))
    return folder


def servers(temporary):
    """The ids of the running servers that have this TMPDIR."""
    found = []
    for process in Path("/proc").glob("[0-9]*"):
        try:
            is_server = (process / "cmdline").read_bytes().split(b"\0")[1:2] == [b"dev"]
            if is_server and f"TMPDIR={temporary}".encode() in (process / "environ").read_bytes().split(b"\0"):
                found.append(int(process.name))
        except OSError:
            continue
    return found


def leftovers(temporary):
    return [*servers(temporary), *temporary.iterdir()]


HANGS = """
import os, subprocess, time
from pathlib import Path

def test_hangs(thalweg):
    subprocess.Popen(["sleep", "120"], close_fds=False)
    if os.fork() > 0:
        Path("ready").touch()
    time.sleep(120)
    os._exit(0)
"""


@pytest.mark.parametrize("kill", [os.kill, pytest.param(os.killpg, marks=pytest.mark.slow)])
def test_nothing_is_left_after_pytest_is_killed_even_if_its_children_live_on(temporary, tmp_path, kill):
    (tmp_path / "test_hangs.py").write_text(HANGS)
    with subprocess.Popen([sys.executable, "-m", "pytest"], cwd=tmp_path, start_new_session=True) as tests:
        try:
            wait_until("the test runs", (tmp_path / "ready").exists)
            assert len(servers(temporary)) == 1 and any(temporary.iterdir())

            kill(tests.pid, signal.SIGKILL)

            wait_until("nothing is left", lambda: not leftovers(temporary))
        finally:
            os.killpg(tests.pid, signal.SIGKILL)


def test_a_failed_start_raises_the_servers_message_and_leaves_nothing(temporary, tmp_path):
    (tmp_path / "bad.toml").write_text("[[topcis]]\n")
    for options, cause in [({"apply": tmp_path / "bad.toml"}, "topcis"), ({"settings": {"broker.no_such_key": 1}}, "(?i)no_such_key")]:
        with pytest.raises(ThalwegError, match=cause), Server(**options):
            pass
        assert not leftovers(temporary)


OPTIONS = """
import pytest

pytestmark = pytest.mark.thalweg(shared=True)
seen = []

def test_first(thalweg):
    thalweg.faults.order("Fetch", "close")
    seen.append(thalweg)

def test_shares_the_server_but_not_the_faults(thalweg):
    assert thalweg is seen[0] and thalweg.faults.list() == []

@pytest.mark.thalweg(shared=False, settings={"operations.log_filter": "info", "gateway.console": False})
def test_fails(thalweg):
    assert thalweg is seen[0]

@pytest.mark.thalweg(aply="topics.toml")
def test_misspelt(thalweg):
    pass
"""


@pytest.mark.slow
def test_the_marker_shares_a_server_and_a_failure_shows_the_log(temporary, pytester):
    pytester.makepyfile(OPTIONS)

    result = pytester.runpytest_subprocess()

    result.assert_outcomes(passed=2, failed=1, errors=1)
    result.stdout.fnmatch_lines(["*only the keywords*'aply'*", "*test_fails*", "*Captured server log of thalweg*", "*INFO*"])
    assert not leftovers(temporary)


@pytest.mark.slow
def test_a_server_that_died_is_reported(temporary):
    with pytest.raises(ThalwegError, match="ended with status -9"), Server() as server:
        os.kill(*servers(temporary), signal.SIGKILL)
        wait_until("it has ended", lambda: not servers(temporary))
        with pytest.raises(ThalwegError, match="no answer"):
            server.faults.list()


FORKS = """
import os, sys, thalweg

with thalweg.Server() as server:
    if os.fork() == 0:
        sys.exit()
    assert os.wait()[1] == 0
    assert server.faults.list() == []
"""


@pytest.mark.slow
def test_a_forked_child_that_leaves_the_block_does_not_stop_the_server(temporary):
    run(sys.executable, "-c", FORKS)
    assert not leftovers(temporary)


SIDE_BY_SIDE = """
import time
from pathlib import Path
from confluent_kafka import Consumer, Producer

def test_one_of_twenty(thalweg, worker_id):
    Path("running", thalweg.kafka).touch()
    producer = Producer({"bootstrap.servers": thalweg.kafka})
    producer.produce("orders", worker_id)
    assert producer.flush(120) == 0
    while len(list(Path("running").iterdir())) < 20:
        time.sleep(0.1)
    consumer = Consumer({"bootstrap.servers": thalweg.kafka, "group.id": "test", "auto.offset.reset": "earliest"})
    consumer.subscribe(["orders"])
    assert consumer.poll(120).value().decode() == worker_id
    consumer.close()
"""


@pytest.mark.slow
def test_twenty_servers_run_side_by_side(temporary, pytester):
    pytester.makepyfile(SIDE_BY_SIDE)
    pytester.mkdir("running")

    pytester.runpytest_subprocess("--numprocesses=20", "--dist=each", timeout=5 * PATIENCE).assert_outcomes(passed=20)

    assert not leftovers(temporary)


@pytest.mark.slow
@pytest.mark.parametrize("scheme", ["venv", "user", "target"])
def test_the_package_alone_starts_its_own_program_however_it_was_installed(tmp_path, scheme):
    home = tmp_path / "installed"
    python = Path(sysconfig.get_config_var("BINDIR"), f"python{sysconfig.get_python_version()}")
    variables = {"PATH": "", "TMPDIR": str(tmp_path)}
    if scheme == "venv":
        run(python, "-m", "venv", "--without-pip", home)
        python, options = home / "bin/python", []
    elif scheme == "user":
        variables["PYTHONUSERBASE"], options = str(home), ["--user", "--break-system-packages"]
    else:
        variables["PYTHONPATH"], options = str(home), ["--target", home]
    install = [CLIENTS / "python/bin/pip", "--python", python, "install", "--no-index", *options, release_file("*.whl")]
    run(*install, env={**variables, "PATH": os.environ["PATH"]})

    script = "import thalweg\nwith thalweg.Server() as server: print(thalweg.program(), server.faults.list())"
    assert run(python, "-c", script, env=variables) == f"{home}/bin/thalweg []\n"
