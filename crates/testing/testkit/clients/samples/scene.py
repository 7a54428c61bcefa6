"""What the tests in this folder share. scripts/dev/test-samples prepares their environment."""

import os
import subprocess
import time
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parents[5]
CLIENTS = REPOSITORY / "target/clients"
RELEASE_FILES = Path(os.environ["THALWEG_RELEASE_FILES"])
# Seconds after which something that did not happen is an error.
PATIENCE = 60


def run(*command, patience=10 * PATIENCE, **options):
    """The standard output of a command that must succeed."""
    ended = subprocess.run(command, capture_output=True, text=True, timeout=patience, check=False, **options)
    assert ended.returncode == 0, f"{command} ended with {ended.returncode}:\n{ended.stdout}\n{ended.stderr}"
    return ended.stdout


def wait_until(what, condition, patience=PATIENCE):
    deadline = time.monotonic() + patience
    while not condition():
        assert time.monotonic() < deadline, f"timed out waiting until {what}"
        time.sleep(0.02)


def release_file(pattern):
    (file,) = RELEASE_FILES.glob(pattern)
    return file
