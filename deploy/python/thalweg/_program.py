"""Finds the program that was installed with this package."""

from importlib import metadata
from pathlib import Path

from thalweg._errors import ThalwegError


def program() -> Path:
    """The path of the wheel's own `thalweg`. PATH is not used, because it may lack that program or name another version."""
    site = Path(__file__).parent.parent
    # `pip install --target` moves the program here, and leaves its old path in the list of installed files.
    candidates = [site / "bin" / "thalweg"]
    for distribution in metadata.distributions(name="thalweg", path=[str(site)]):
        candidates += [site / file for file in distribution.files or () if file.name == "thalweg"]
    for candidate in candidates:
        if candidate.is_file():
            return candidate.resolve()
    raise ThalwegError(f"the package in {site} has no program `thalweg`; install the wheel again")
