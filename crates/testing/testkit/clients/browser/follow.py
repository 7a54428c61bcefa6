"""A page of another site follows a topic while its gateway is stopped and killed: follow.py OTHER_GATEWAY COMMAND...

OTHER_GATEWAY is the HTTP address through which records are written meanwhile. COMMAND starts a gateway.
"""

import os
import shutil
import signal
import socket
import subprocess
import sys
import threading
import time
import urllib.request
from contextlib import ExitStack
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from playwright.sync_api import sync_playwright

PATH = "/v1/topics/followed/records"
FOLLOW = """(url) => new Promise((opened, failed) => {
  window.seen = [];
  const source = new EventSource(url);
  source.onmessage = (event) => seen.push(JSON.parse(event.data).value.n);
  source.onopen = opened;
  source.onerror = () => source.readyState === EventSource.CLOSED && failed(new Error("closed"));
})"""
POST = "(url) => fetch(url, {method: 'POST', mode: 'no-cors', body: '{\"n\": -1}'}).then(() => null)"


class Site(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.send_response(200)
        self.end_headers()
        self.wfile.write(b"<!doctype html><title>A site</title>")


def start_site(port: int = 0) -> str:
    server = ThreadingHTTPServer(("127.0.0.1", port), Site)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return f"http://127.0.0.1:{server.server_port}"


def post(address: str, path: str, body: str) -> None:
    urllib.request.urlopen(urllib.request.Request(f"http://{address}{path}", body.encode(), {"Content-Type": "application/json"}))


def is_ready(address: str) -> bool:
    try:
        return bool(urllib.request.urlopen(f"http://{address}/readyz").status == 200)
    except OSError:
        return False


def main(other: str, *command: str) -> None:
    named, stranger, count = start_site(), start_site(), 0
    with socket.create_server(("127.0.0.1", 0)) as free:
        address = f"127.0.0.1:{free.getsockname()[1]}"
    command = (*(word for word in command if not word.startswith("--http-address")), f"--http-address={address}")

    def start() -> subprocess.Popen[bytes]:
        process = subprocess.Popen(command, env=os.environ | {"THALWEG__GATEWAY__HTTP__ORIGINS": named}, stdout=subprocess.DEVNULL)
        processes.callback(process.wait)
        processes.callback(process.kill)
        return process

    def write(records: int) -> None:
        nonlocal count
        for n in range(count, count := count + records):
            post(other, f"{PATH}?as=value&key={n}", f'{{"n": {n}}}')

    post(other, "/thalweg.admin.v1.Admin/CreateTopics", '{"topics": [{"name": "followed", "partitionCount": 3}]}')
    with sync_playwright() as playwright, ExitStack() as processes:
        gateway = start()
        # The browser can reach nothing but this machine.
        flags = ["--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"]
        page = playwright.chromium.launch(executable_path=shutil.which("chromium-headless-shell"), args=flags).new_page()
        while not is_ready(address):
            assert gateway.poll() is None
            time.sleep(0.05)
        page.goto(stranger)
        page.evaluate(POST, f"http://{address}{PATH}")
        assert page.evaluate(f"(url) => ({FOLLOW})(url).then(() => 'open', () => 'closed')", f"http://{address}{PATH}") == "closed"
        page.goto(named)
        page.evaluate(FOLLOW, f"http://{address}{PATH}?from=latest")
        # The first stop comes before any record, so only the stream's first id says where to resume.
        for stop in (signal.SIGKILL, signal.SIGTERM, signal.SIGKILL):
            assert gateway.poll() is None, "the gateway has ended by itself"
            gateway.send_signal(stop)
            write(20)
            gateway.wait()
            gateway = start()
            write(20)
            page.wait_for_function(f"seen.length >= {count}", timeout=60_000)
            write(20)
        page.wait_for_function(f"seen.length >= {count}", timeout=60_000)
        assert sorted(page.evaluate("seen")) == list(range(count))
    stored = urllib.request.urlopen(f"http://{other}{PATH}?limit=1000").read().decode()
    assert stored.count('"n"') == count, "the other site has written"


if __name__ == "__main__":
    main(*sys.argv[1:])
