"""Clients that take more than their share. SERVER_PID is the server, which allows PLACES requests and streams; STREAMS are tried."""

import os
import resource
import socket
import time
import unittest
from collections import Counter
from pathlib import Path

from api import LINES, Case, raw_socket

PLACES, STREAMS = int(os.environ["PLACES"]), int(os.environ["STREAMS"])


def resident_mib() -> int:
    pages = int(Path(f"/proc/{os.environ['SERVER_PID']}/statm").read_text().split()[1])
    return pages * resource.getpagesize() >> 20


class Crowds(Case):
    def open(self, head: str) -> socket.socket:
        client = raw_socket()
        self.addCleanup(client.close)
        client.sendall(f"{head}\r\nHost: localhost\r\n\r\n".encode())
        return client

    def follow(self) -> tuple[socket.socket, int]:
        client = self.open(f"GET {self.path} HTTP/1.1\r\nAccept: text/event-stream")
        return client, int(client.recv(12, socket.MSG_WAITALL).split()[1])

    def test_bodies_that_never_end_keep_no_small_request_out(self) -> None:
        self.create()
        before = resident_mib()
        for _ in range(12):
            try:
                self.open(f"POST {self.path} HTTP/1.1\r\nContent-Length: {16 << 20}").sendall(bytes(15 << 20))
            except OSError:
                pass
        self.ok(self.post("small"))
        self.assertLess(resident_mib() - before, 130)
        self.assertEqual(self.values(), ["small"])

    def test_readers_that_stop_reading_hold_little(self) -> None:
        self.create()
        for _ in range(8):
            self.ok(self.post(("1" * 999 + "\n") * 5000, LINES, "as=value"))
        before = resident_mib()
        self.assertEqual({self.follow()[1] for _ in range(20)}, {200})
        time.sleep(2)
        self.assertLess(resident_mib() - before, 100, "20 readers of 40 MB each")
        self.ok(self.post("more"))

    def test_a_crowd_of_streams_is_refused_beyond_the_limit(self) -> None:
        self.create()
        resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
        before, statuses = resident_mib(), Counter[int]()
        for _ in range(STREAMS):
            client, status = self.follow()
            statuses[status] += 1
            if status != 200:
                client.close()
        self.assertEqual(statuses, {200: PLACES, 429: STREAMS - PLACES})
        print(f"{PLACES} idle streams take {resident_mib() - before} MiB")
        self.assertLess(resident_mib() - before, 30 + PLACES // 8)
        self.ok(self.post("a"))
        self.doCleanups()
        deadline = time.monotonic() + 30
        while self.follow()[1] != 200:
            self.assertLess(time.monotonic(), deadline, "a closed stream keeps its place")
            time.sleep(0.1)


if __name__ == "__main__":
    unittest.main()
