"""Starts a Thalweg server for a test. With pytest, the fixture `thalweg` does it."""

from thalweg._errors import ThalwegError
from thalweg._faults import Fault, FaultKind, Faults
from thalweg._program import program
from thalweg._server import Server, Settings

__all__ = ["Fault", "FaultKind", "Faults", "Server", "Settings", "ThalwegError", "program"]
