"""How the samples connect, apart from orders.py.

Like the command line, they read THALWEG_CA, THALWEG_USER, THALWEG_PASSWORD_FILE and
THALWEG_TOKEN_FILE.
"""

import base64
import os
import signal
import sys
import time
from collections.abc import Callable
from pathlib import Path
from queue import SimpleQueue

import grpc

OPTIONS = [
    # Without these pings, a connection that has gone silent is waited on for ever.
    ("grpc.keepalive_time_ms", 5000),
    ("grpc.keepalive_timeout_ms", 5000),
    ("grpc.http2.ping_timeout_ms", 5000),
    ("grpc.http2.max_pings_without_data", 0),
    ("grpc.max_reconnect_backoff_ms", 1000),
    ("grpc.max_receive_message_length", 64 << 20),
]


class Conflict(Exception):
    """Somebody else has changed the key that a write expected to be unchanged."""


class Login(grpc.AuthMetadataPlugin):
    """It reads its file for each call, because a token is replaced before it expires."""

    def __call__(
        self, context: grpc.AuthMetadataContext, callback: grpc.AuthMetadataPluginCallback
    ) -> None:
        callback((("authorization", authorization()),), None)


def arguments(*names: str) -> list[str]:
    if len(sys.argv) != 1 + len(names):
        sys.exit(f"usage: {Path(sys.argv[0]).name} {' '.join(names)}")
    return sys.argv[1:]


def open_channel(address: str) -> grpc.Channel:
    """A login is only ever sent over TLS."""
    try:
        roots = Path(file).read_bytes() if (file := os.getenv("THALWEG_CA")) else None
        login = authorization()
    except KeyError as variable:
        sys.exit(f"set {variable}")
    except OSError as error:
        sys.exit(str(error))
    if roots is None and not login:
        return grpc.insecure_channel(address, OPTIONS)
    credentials = grpc.ssl_channel_credentials(roots)
    if login:
        of_calls = grpc.metadata_call_credentials(Login())
        credentials = grpc.composite_channel_credentials(credentials, of_calls)
    return grpc.secure_channel(address, credentials, OPTIONS)


def authorization() -> str:
    if user := os.getenv("THALWEG_USER"):
        password = Path(os.environ["THALWEG_PASSWORD_FILE"]).read_text("utf-8-sig").rstrip("\r\n")
        return "Basic " + base64.b64encode(f"{user}:{password}".encode()).decode()
    token_file = os.getenv("THALWEG_TOKEN_FILE")
    return "Bearer " + Path(token_file).read_text("utf-8-sig").strip() if token_file else ""


def repeat[Response](call: Callable[..., Response], request: object) -> Response:
    """Makes a call again after a passing error. A write must have a request id or a token."""
    while True:
        try:
            return call(request, timeout=60)
        except grpc.RpcError as error:
            if ("thalweg-error", "INVALID_UPDATE_VERSION") in (error.trailing_metadata() or ()):
                raise Conflict from error
            # An error of the connection has no such metadata.
            if ("thalweg-retriable", "false") in (error.trailing_metadata() or ()):
                sys.exit(error.details())
            print("repeating:", error.details(), file=sys.stderr)
            time.sleep(0.5)


def connect(address: str, work: Callable[[grpc.Channel, SimpleQueue], None]) -> None:
    """Runs `work` with a queue for the requests of its stream, and again after a passing error."""
    channel = open_channel(address)
    while True:
        requests: SimpleQueue = SimpleQueue()
        try:
            return work(channel, requests)
        except grpc.RpcError as error:
            # An error of the connection has no such metadata.
            if ("thalweg-retriable", "false") in (error.trailing_metadata() or ()):
                sys.exit(error.details())
            print("starting over:", error.details(), file=sys.stderr)
        finally:
            requests.put(None)
            signal.signal(signal.SIGTERM, signal.SIG_DFL)
        time.sleep(0.5)
