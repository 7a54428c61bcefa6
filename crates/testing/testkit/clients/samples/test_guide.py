"""Runs the code blocks of docs/guides/testing.md as written, each in a copy of its sample."""

import functools
import http.server
import os
import re
import shutil
import subprocess
import sys
import threading
import uuid

import pytest
from thalweg import program

from scene import CLIENTS, REPOSITORY, release_file, run, wait_until

SAMPLES = REPOSITORY / "docs/samples/testing"
FOUND = re.findall(r"^```(.+?)\n(.*?)^```$", (REPOSITORY / "docs/guides/testing.md").read_text(), re.MULTILINE | re.DOTALL)
BLOCKS = dict(FOUND)
BASH = ["bash", "-euo", "pipefail", "-c"]

slow = pytest.mark.slow
containers = pytest.mark.containers


def shell(script, folder, programs=None, **variables):
    path = f"{programs or program().parent}:{os.environ['PATH']}"
    return run(*BASH, script, cwd=folder, env={**os.environ, "PATH": path, **variables})


def copy_of(sample, tmp_path):
    return shutil.copytree(SAMPLES / sample, tmp_path / sample)


def empty_environment(tmp_path):
    run(sys.executable, "-m", "venv", tmp_path / "venv")
    return tmp_path / "venv/bin"


def test_every_block_and_sample_has_a_test_here():
    samples = ["go", "node", "pytest", "testcontainers-java", "testcontainers-python"]
    assert sorted(path.name for path in SAMPLES.iterdir()) == ["github-workflow.yml", *samples]
    assert sorted(info for info, _ in FOUND) == sorted(["python", "toml", *(f"sh {tag}" for tag in ["command", "faults", *samples])])


def test_a_command_under_dev(tmp_path):
    assert shell(BLOCKS["sh command"], tmp_path).endswith("hello\n")


@slow
def test_faults_with_curl(tmp_path):
    printed = shell('thalweg dev -- bash -euo pipefail -c "$BLOCK"', tmp_path, BLOCK=BLOCKS["sh faults"])
    assert "tea\ntea\n" in printed and '"struck":1' in printed, printed


@slow
def test_go(tmp_path):
    assert re.search(r"^ok\s+example/orders", shell(BLOCKS["sh go"] + "go vet ./...", copy_of("go", tmp_path)), re.MULTILINE)


@slow
def test_node(tmp_path):
    assert " pass 2\n" in shell(BLOCKS["sh node"], copy_of("node", tmp_path))


@slow
def test_pytest_with_the_wheel_in_an_empty_environment(tmp_path):
    folder = copy_of("pytest", tmp_path)
    shutil.copy(release_file("*.whl"), folder)
    (folder / "test_from_the_guide.py").write_text(BLOCKS["python"])
    assert " 3 passed " in shell(BLOCKS["sh pytest"], folder, empty_environment(tmp_path))


@slow
@containers
def test_testcontainers_for_java(tmp_path):
    printed = shell(BLOCKS["sh testcontainers-java"], copy_of("testcontainers-java", tmp_path))
    assert "Tests run: 3, Failures: 0, Errors: 0, Skipped: 0" in printed


@slow
@containers
def test_testcontainers_for_python(tmp_path):
    folder, programs = copy_of("testcontainers-python", tmp_path), empty_environment(tmp_path)
    assert " 2 passed" in shell(BLOCKS["sh testcontainers-python"], folder, programs)
    # scripts/dev/lint does not have this sample's packages.
    run(CLIENTS / "python/bin/mypy", "--strict", f"--python-executable={programs}/python", ".", cwd=folder)


@slow
@containers
def test_the_config_of_a_container(tmp_path):
    name, config = f"thalweg-test-{uuid.uuid4()}", tmp_path / "thalweg.toml"
    config.write_text(BLOCKS["toml"])
    config.chmod(0o644)
    command = [os.environ["THALWEG_IMAGE"], "dev", "--wait-for-config", "/tmp/thalweg.toml"]
    try:
        run("docker", "run", "--detach", "--name", name, "--hostname", "thalweg", *command)
        run("docker", "cp", config, f"{name}:/tmp/thalweg.toml")
        wait_until("it is ready", lambda: "thalweg dev is ready" in run("docker", "logs", name))
        client = ["docker", "exec", "--interactive", name, "thalweg"]
        run(*client, "produce", "greetings", "--create-topic", input="hello\n")
        assert run(*client, "consume", "greetings", "--kafka", "thalweg:9093") == "hello\n"
    finally:
        subprocess.run(["docker", "rm", "--force", name], check=False)


@pytest.fixture(params=["path", "url"])
def archive(request):
    file = release_file("*.tar.gz")
    if request.param == "path":
        yield str(file)
        return
    files = functools.partial(http.server.SimpleHTTPRequestHandler, directory=file.parent)
    with http.server.HTTPServer(("127.0.0.1", 0), files) as server:
        threading.Thread(target=server.serve_forever).start()
        yield f"http://127.0.0.1:{server.server_port}/{file.name}"
        server.shutdown()


@slow
def test_the_commands_of_the_workflow(tmp_path, archive):
    # `make test` does not have it.
    import yaml

    workflow, added = SAMPLES / "github-workflow.yml", tmp_path / "path"
    run(CLIENTS / "actionlint", workflow)
    _, install, test = yaml.safe_load(workflow.read_text())["jobs"]["test"]["steps"]
    folder = copy_of("node", tmp_path)

    shell(install["run"], folder, THALWEG_ARCHIVE=archive, RUNNER_TEMP=str(tmp_path), GITHUB_PATH=str(added))

    programs = added.read_text().strip()
    assert shell("command -v thalweg", folder, programs).startswith(str(tmp_path))
    assert " pass 2\n" in shell(test["run"], folder, programs)
