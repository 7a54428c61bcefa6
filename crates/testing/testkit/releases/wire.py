"""Kafka's wire format: fields, record batches, and a connection with TLS and SCRAM."""

import base64
import hashlib
import hmac
import secrets
import socket
import ssl
import struct
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

# The fields of an answer, in their order.
Row = tuple[Any, ...]

TRANSACTIONAL, CONTROL, DELETE_HORIZON = 0x10, 0x20, 0x40
NO_TAGS = b"\0"
MECHANISMS = {"SCRAM-SHA-256": "sha256", "SCRAM-SHA-512": "sha512"}


class Failure(Exception):
    """The program does not do what the archive needs."""


class LoginRefused(Failure):
    pass


@dataclass(frozen=True)
class Login:
    user: str
    password: str
    mechanism: str = "SCRAM-SHA-256"


class Reader:
    def __init__(self, data: bytes) -> None:
        self.data, self.at = data, 0

    def take(self, n: int) -> bytes:
        piece = self.data[self.at : self.at + n]
        self.at += n
        return piece

    def num(self, form: str) -> int:
        return int(self.nums(form)[0])

    def nums(self, form: str) -> Row:
        return struct.unpack(">" + form, self.take(struct.calcsize(">" + form)))

    def string(self) -> str | None:
        n = self.num("h")
        return None if n < 0 else self.take(n).decode()

    def array[T](self, item: Callable[[Reader], T]) -> list[T]:
        return [item(self) for _ in range(self.num("i"))]

    def varint(self) -> int:
        value = shift = 0
        while True:
            byte = self.num("B")
            value |= (byte & 127) << shift
            shift += 7
            if byte < 128:
                return value

    def compact(self) -> str | None:
        n = self.varint()
        return None if n == 0 else self.take(n - 1).decode()

    def compact_ints(self) -> list[int]:
        return [self.num("i") for _ in range(self.varint() - 1)]

    def structs[T](self, fields: Callable[[Reader], T]) -> list[T]:
        """A compact array of structs. Their tagged fields are skipped."""
        found = []
        for _ in range(self.varint() - 1):
            found.append(fields(self))
            self.tags()
        return found

    def tags(self) -> None:
        for _ in range(self.varint()):
            self.varint()
            self.take(self.varint())


class Connection:
    def __init__(self, address: str, login: Login | None = None, roots: Path | None = None) -> None:
        host, port = address.rsplit(":", 1)
        self.socket, self.last = socket.create_connection((host, int(port)), timeout=60), 0
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if roots:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            context.load_verify_locations(roots)
            self.socket = context.wrap_socket(self.socket, server_hostname=host)
        if login:
            self.log_in(login)

    def call(self, key: int, version: int, body: bytes, flexible: bool = False) -> Reader:
        """In a flexible version, the header and the body each get their empty tagged fields."""
        self.last += 1
        tags = NO_TAGS if flexible else b""
        request = struct.pack(">hhi", key, version, self.last) + string("fixture") + tags + body + tags
        self.socket.sendall(sized(request))
        answer = Reader(self.exactly(Reader(self.exactly(4)).num("i")))
        if answer.num("i") != self.last:
            raise Failure("the answer belongs to another request")
        if flexible:
            answer.tags()
        return answer

    def exactly(self, n: int) -> bytes:
        data = b""
        while len(data) < n:
            piece = self.socket.recv(n - len(data))
            if not piece:
                raise ConnectionError("the server closed the connection")
            data += piece
        return data

    def log_in(self, login: Login) -> None:
        """SCRAM, as in RFC 5802. The server's signature is checked, so both of its stored keys are."""
        digest = MECHANISMS[login.mechanism]
        if error := self.call(17, 1, string(login.mechanism)).num("h"):
            raise Failure(f"{login.mechanism} is not offered: error {error}")
        first = f"n={login.user},r={secrets.token_hex(12)}"
        challenge = self.authenticate(f"n,,{first}")
        fields = dict(field.split("=", 1) for field in challenge.split(","))
        salted = hashlib.pbkdf2_hmac(digest, login.password.encode(), base64.b64decode(fields["s"]), int(fields["i"]))
        final = f"c=biws,r={fields['r']}"
        signed = f"{first},{challenge},{final}".encode()
        key = hmac.digest(salted, b"Client Key", digest)
        proof = bytes(a ^ b for a, b in zip(key, hmac.digest(hashlib.new(digest, key).digest(), signed, digest), strict=True))
        signature = hmac.digest(hmac.digest(salted, b"Server Key", digest), signed, digest)
        if self.authenticate(f"{final},p={base64.b64encode(proof).decode()}") != f"v={base64.b64encode(signature).decode()}":
            raise Failure(f"the server's signature for {login.user} is wrong")

    def authenticate(self, message: str) -> str:
        answer = self.call(36, 1, sized(message.encode()))
        error, reason = answer.num("h"), answer.string()
        if error:
            raise LoginRefused(f"login refused with error {error}: {reason}")
        return answer.take(answer.num("i")).decode()


def string(text: str | None) -> bytes:
    return struct.pack(">h", -1) if text is None else struct.pack(">h", len(text.encode())) + text.encode()


def sized(data: bytes) -> bytes:
    return struct.pack(">i", len(data)) + data


def varint(n: int) -> bytes:
    out = b""
    while n > 127:
        out += bytes([n & 127 | 128])
        n >>= 7
    return out + bytes([n])


def zigzag(n: int) -> bytes:
    return varint((n << 1) ^ (n >> 63))


def compact(value: str | bytes | None) -> bytes:
    if value is None:
        return varint(0)
    data = value.encode() if isinstance(value, str) else value
    return varint(len(data) + 1) + data


def only(item: bytes) -> bytes:
    """A compact array of one item."""
    return varint(2) + item


def crc32c(data: bytes) -> int:
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = (crc >> 1) ^ (0x82F63B78 if crc & 1 else 0)
    return crc ^ 0xFFFFFFFF


def batch(producer: int, epoch: int, sequence: int, values: list[bytes], at: int, transactional: bool = False) -> bytes:
    """An uncompressed batch of records without keys, all with the timestamp `at`."""
    return pack(producer, epoch, sequence, [(None, value) for value in values], at, TRANSACTIONAL if transactional else 0)


def marker(producer: int, commit: bool, at: int) -> bytes:
    """The batch that ends a transaction of a producer with epoch 0."""
    return pack(producer, 0, -1, [(struct.pack(">hh", 0, commit), struct.pack(">hi", 0, 0))], at, TRANSACTIONAL | CONTROL)


def pack(producer: int, epoch: int, sequence: int, records: list[tuple[bytes | None, bytes]], at: int, attributes: int) -> bytes:
    body = b""
    for n, (key, value) in enumerate(records):
        sized_key = zigzag(-1) if key is None else zigzag(len(key)) + key
        record = b"\0" + zigzag(0) + zigzag(n) + sized_key + zigzag(len(value)) + value + zigzag(0)
        body += zigzag(len(record)) + record
    rest = struct.pack(">hiqqqhii", attributes, len(records) - 1, at, at, producer, epoch, sequence, len(records)) + body
    return struct.pack(">qiibI", 0, len(rest) + 9, -1, 2, crc32c(rest)) + rest
