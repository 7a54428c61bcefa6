"""Starts a Thalweg server for a test. With pytest, the fixture `thalweg` does it.

The gRPC stubs are in modules such as `thalweg.producer.v1.producer_pb2_grpc`, and `CHANNEL_OPTIONS` is for their channel.
"""

from thalweg._channel import CHANNEL_OPTIONS, SERVICE_CONFIG
from thalweg._errors import ThalwegError
from thalweg._faults import Fault, FaultKind, Faults
from thalweg._program import program
from thalweg._server import Server, Settings
from thalweg._stubs import SearchPath

__path__ = SearchPath(__path__[0])  # type: ignore[assignment]
__all__ = ["CHANNEL_OPTIONS", "SERVICE_CONFIG", "Fault", "FaultKind", "Faults", "Server", "Settings", "ThalwegError", "program"]
