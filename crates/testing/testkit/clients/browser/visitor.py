"""A person at the console with Chromium, and the command line beside it. Checks what every page owes its reader."""

import argparse
import os
import re
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from playwright.sync_api import Locator, Page, expect, sync_playwright

WIDE, NARROW = 2000, 400
# The content is centred, so a picture of the wide page leaves out its margins.
PICTURE_WIDTH = 1400
PICTURE_HEIGHT_MAX = 1300
NARROW_PICTURES = ("cluster",)
PATIENCE_MS = 60_000

# Returns a line for each thing that is wrong with the page.
FAULTS = """() => {
  const faults = [], all = (selector) => [...document.querySelectorAll(selector)];
  for (const landmark of ["main", "h1", "header", "nav[aria-label=Main]"]) {
    if (all(landmark).length !== 1) faults.push(`not one ${landmark}`);
  }
  for (const element of all("body *")) {
    const box = element.getBoundingClientRect();
    if (box.right > innerWidth + 1 && !element.closest("thead")) faults.push(`too wide: ${element.outerHTML.slice(0, 120)}`);
  }
  for (const field of all("input:not([type=hidden]), select, textarea")) {
    if (!field.labels.length) faults.push(`no label: ${field.name}`);
  }
  for (const link of all("a")) {
    if (link.origin !== location.origin) faults.push(`leads elsewhere: ${link.href}`);
  }
  return faults.slice(0, 5);
}"""


class Visitor:
    def __init__(self, page: Page, arguments: argparse.Namespace, processes: ExitStack) -> None:
        self.page = page
        self.arguments = arguments
        self.processes = processes
        self.complaints: list[str] = []
        page.context.set_default_timeout(PATIENCE_MS)
        page.on("pageerror", lambda error: self.complaints.append(str(error)))
        page.on("dialog", lambda dialog: self.complaints.append(f"a script ran: {dialog.message}"))
        page.on("console", lambda message: self.complaints.append(message.text) if "Policy" in message.text else None)
        page.on("request", lambda request: self._check_origin(request.url))
        program = Path(arguments.program)
        self.environment = os.environ | {
            "PATH": f"{program.parent}:{os.environ['PATH']}",
            "THALWEG_BOOTSTRAP": arguments.grpc,
        }

    def _check_origin(self, url: str) -> None:
        if not url.startswith(self.arguments.console + "/"):
            self.complaints.append(f"loads {url}")

    def run(self, script: str, stdin: bytes = b"") -> str:
        """Runs a line in a shell that has `thalweg`, and returns what it prints."""
        done = subprocess.run(["bash", "-ec", script], input=stdin, env=self.environment, capture_output=True, check=False)
        assert done.returncode == 0, f"{script}: {done.stderr.decode(errors='replace')}"
        return done.stdout.decode(errors="replace")

    def start(self, *command: str) -> "subprocess.Popen[bytes]":
        """Starts a client that runs until the visit ends."""
        process = subprocess.Popen(
            command, env=self.environment, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL
        )
        self.processes.callback(process.wait)
        self.processes.callback(process.kill)
        return process

    def with_certificate(self, path: str) -> "Visitor":
        """Another person, whose browser shows the certificate in this file."""
        browser = self.page.context.browser
        assert browser is not None
        context = browser.new_context(
            ignore_https_errors=True, client_certificates=[{"origin": self.arguments.console, "certPath": path, "keyPath": path}]
        )
        return Visitor(context.new_page(), self.arguments, self.processes)

    def resize(self, width: int) -> None:
        """A narrow screen is also a dark one, so that both schemes are seen."""
        self.page.set_viewport_size({"width": width, "height": 400})
        self.page.emulate_media(color_scheme="dark" if width == NARROW else "light")

    def open(self, path: str) -> int:
        response = self.page.goto(self.arguments.console + path)
        assert response is not None
        return response.status

    def follow(self, name: str) -> None:
        """Follows a link by keyboard."""
        with self.page.expect_navigation():
            self.page.get_by_role("link", name=name, exact=True).first.press("Enter")

    def submit(self, button: str, fields: dict[str, str]) -> None:
        """Fills in the fields whose labels begin like the keys, and presses the button by keyboard."""
        for label, text in fields.items():
            self.page.locator("main form").get_by_label(re.compile(rf"^{label}\b")).fill(text)
        with self.page.expect_navigation():
            self.page.get_by_role("button", name=button).press("Enter")

    def sees(self, *texts: str) -> None:
        for text in texts:
            expect(self.page.get_by_role("main")).to_contain_text(text)

    def row(self, table: str, text: str) -> Locator:
        return self.page.get_by_role("table", name=table).get_by_role("row").filter(has_text=text)

    def listed(self, column: str = "Value") -> list[str]:
        """A column of the records, once the search has filled its page."""
        expect(self.page.locator("a[data-follow]")).to_have_count(0)
        return self.page.locator(f".records [data-heading='{column}']").all_inner_texts()

    def download(self, link: str) -> bytes:
        with self.page.expect_download() as download:
            self.page.get_by_role("link", name=link).press("Enter")
        return Path(download.value.path()).read_bytes()

    def command(self) -> str:
        """The first command that the page shows."""
        return self.page.locator(".command").first.inner_text()

    def check(self, picture: str = "") -> None:
        """Fails if the page is malformed at its width. Takes a picture if it is given a name."""
        faults = self.complaints + self.page.evaluate(FAULTS)
        assert not faults, f"{self.page.url}: {faults}"
        width, height = self.page.evaluate("[innerWidth, document.body.offsetHeight]")
        if picture and (width == WIDE or picture in NARROW_PICTURES):
            shown = min(width, PICTURE_WIDTH)
            self.page.screenshot(
                path=Path(self.arguments.pictures) / f"{picture}{'-narrow' if width == NARROW else ''}.png",
                full_page=True,
                clip={"x": (width - shown) / 2, "y": 0, "width": shown, "height": min(height, PICTURE_HEIGHT_MAX)},
            )


@contextmanager
def visit(*more_options: str) -> Iterator[Visitor]:
    parser = argparse.ArgumentParser()
    for option in ("--program", "--pictures", "--console", "--grpc", *more_options):
        parser.add_argument(option, required=True)
    arguments = parser.parse_args()
    expect.set_options(timeout=PATIENCE_MS)
    with sync_playwright() as playwright, ExitStack() as processes:
        # The browser can reach nothing but this machine.
        flags = ["--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"]
        browser = playwright.chromium.launch(executable_path=shutil.which("chromium-headless-shell"), args=flags)
        visitor = Visitor(browser.new_context(ignore_https_errors=True).new_page(), arguments, processes)
        visitor.resize(WIDE)
        yield visitor
        visitor.check()
