"""The wheel's gRPC stubs, as docs/guides/grpc-clients.md describes them."""

import os
import re
import shutil
import signal
import subprocess
import sys
import sysconfig
from importlib import metadata
from pathlib import Path

import grpc
import pytest
from thalweg.consumer.v1 import consumer_pb2, consumer_pb2_grpc

from scene import CLIENTS, REPOSITORY, release_file, run, wait_until

PROTO = REPOSITORY / "proto"
PUBLIC = sorted(file.stem for file in PROTO.glob("thalweg/*/v1/*.proto"))
BLOCKS = dict(re.findall(r"^```(.+?)\n(.*?)^```$", (REPOSITORY / "docs/guides/grpc-clients.md").read_text(), re.MULTILINE | re.DOTALL))
INSTALLED = sysconfig.get_path("platlib")
BASH = ["bash", "-euo", "pipefail", "-c"]

# It also serves the stubs' own servicer, as a user's mock does.
EVERY_MODULE = f"""
import importlib, grpc
from concurrent.futures import ThreadPoolExecutor
for name in {PUBLIC}:
    importlib.import_module(f"thalweg.{{name}}.v1.{{name}}_pb2")
    importlib.import_module(f"thalweg.{{name}}.v1.{{name}}_pb2_grpc")
from thalweg.queue.v1 import queue_pb2_grpc as queue
queue.add_QueueServicer_to_server(queue.QueueServicer(), grpc.server(ThreadPoolExecutor(1)))
"""


def greet(python, server):
    return run(python, "-c", EVERY_MODULE + BLOCKS["python"].replace("127.0.0.1:50051", server.grpc))


def test_the_guides_program_writes_and_reads_with_the_wheel_alone(thalweg):
    assert greet(sys.executable, thalweg) == "hello\n"
    assert not Path(INSTALLED, "thalweg/internal").exists()


def test_the_guides_worker_goes_on_after_the_record_that_it_has_finished(thalweg):
    def committed():
        with grpc.insecure_channel(thalweg.grpc) as channel:
            answer = consumer_pb2_grpc.ConsumerStub(channel).CommittedOffsets(consumer_pb2.CommittedOffsetsRequest(group_id="greeters"))
        return sum(partition.offset for partition in answer.offsets)

    def first_line(count):
        program = BLOCKS["python group"].replace("127.0.0.1:50051", thalweg.grpc)
        with subprocess.Popen(["timeout", "60", sys.executable, "-c", program], stdout=subprocess.PIPE, text=True) as worker:
            line = worker.stdout.readline()
            wait_until("the record is committed", lambda: committed() == count)
            worker.send_signal(signal.SIGINT)
        return line

    greet(sys.executable, thalweg)
    assert first_line(1) == "hello\n"
    run(sys.executable, "-c", BLOCKS["python"].replace("127.0.0.1:50051", thalweg.grpc).replace("first", "second").replace("hello", "again"))
    assert first_line(2) == "again\n"


def test_missing_libraries_are_named():
    for module in ["producer_pb2", "producer_pb2_grpc"]:
        script = f"import sys; sys.modules.update(grpc=None, google=None); from thalweg.producer.v1 import {module}"
        ended = subprocess.run([sys.executable, "-c", script], capture_output=True, text=True, check=False)
        assert "pip install grpcio protobuf" in ended.stderr.splitlines()[-1]


@pytest.fixture(scope="module")
def application(tmp_path_factory):
    """A folder with stubs of its own. They lack `admin`, as those of an earlier release lack later services."""
    folder = tmp_path_factory.mktemp("application")
    generate = BLOCKS["sh python"].splitlines()[-1].replace("venv/bin/python", sys.executable)
    run(*BASH, BLOCKS["sh files"] + generate, cwd=folder, env={**os.environ, "PROTO": str(PROTO)})
    shutil.rmtree(folder / "thalweg/admin")
    return folder


BOTH = """
from thalweg import Server
from thalweg.admin.v1 import admin_pb2
from thalweg.producer.v1 import producer_pb2, producer_pb2_grpc

assert producer_pb2.__file__.startswith({application!r}) and admin_pb2.__file__.startswith({installed!r})
"""


@pytest.mark.parametrize("place", ["sys.path.insert(0, {!r})", "sys.path.append({!r})", "import thalweg; sys.path.append({!r})"])
def test_an_applications_own_stubs_go_first_wherever_they_are_on_the_path(application, place):
    both = BOTH.format(application=str(application), installed=INSTALLED)
    run(sys.executable, "-c", f"import sys; {place.format(str(application))}{both}")


def test_an_applications_own_stubs_work_beside_the_fixture(application):
    both = BOTH.format(application=str(application), installed=INSTALLED)
    (application / "test_both.py").write_text(f"{both}\ndef test_both(thalweg):\n    assert isinstance(thalweg, Server)\n")
    # From another folder, pytest has loaded the plugin before the application is on the path.
    assert " 1 passed " in run(sys.executable, "-m", "pytest", application, cwd=application.parent)


def test_another_installation_on_the_path_supplies_no_modules(tmp_path):
    shutil.copytree(Path(INSTALLED, "thalweg"), tmp_path / "thalweg")
    script = f"import sys; sys.path.append({str(tmp_path)!r}); from thalweg.common.v1 import common_pb2; print(common_pb2.__file__)"
    assert run(sys.executable, "-c", script).startswith(INSTALLED)


@pytest.mark.slow
@pytest.mark.parametrize("libraries", ["oldest", "newest"])
def test_the_guides_installation_keeps_pinned_libraries_and_runs_on_them(thalweg, tmp_path, libraries):
    run(sys.executable, "-m", "venv", tmp_path / "venv")
    programs = tmp_path / "venv/bin"
    shutil.copy(release_file("*.whl"), tmp_path)
    oldest = dict(re.match(r"(\w+)>=([\d.]+)", requirement).groups() for requirement in metadata.requires("thalweg"))
    pins = [f"{name}=={version}.*" for name, version in oldest.items()] if libraries == "oldest" else []
    if pins:
        run(programs / "pip", "install", "--only-binary=:all:", *pins)

    run(*BASH, BLOCKS["sh wheel"], cwd=tmp_path, env={**os.environ, "PATH": f"{programs}:{os.environ['PATH']}"})

    installed = run(programs / "pip", "freeze")
    assert all(pin.removesuffix("*") in installed for pin in pins), installed
    assert greet(programs / "python", thalweg) == "hello\n"


TYPED = """
async def call(channel: grpc.aio.Channel) -> str:
    return (await producer_pb2_grpc.ProducerStub(channel).Produce(request)).topic

producer_pb2_grpc.ProducerStub(channel).Produce(consumer_pb2.FetchRequest())  # type: ignore[arg-type]
producer_pb2_grpc.ProducerStub(channel).Produce(request).no_such_field  # type: ignore[attr-defined]
"""


@pytest.mark.slow
def test_a_type_checker_accepts_the_guides_program_and_finds_mistakes(tmp_path):
    # With --strict, a comment that ignores no error is an error.
    (tmp_path / "typed.py").write_text(BLOCKS["python"] + TYPED)
    run(CLIENTS / "python/bin/mypy", "--strict", "typed.py", cwd=tmp_path, env={**os.environ, "PYTHONPATH": INSTALLED})
