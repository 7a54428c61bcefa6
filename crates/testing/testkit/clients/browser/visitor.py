"""A person at the console with Chromium, and the command line beside it. Checks what every page owes its reader."""

import argparse
import os
import re
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from urllib.parse import urlsplit

from playwright.sync_api import Locator, Page, Route, expect, sync_playwright

WIDE, NARROW = 1400, 400
PATIENCE_MS = 60_000
# The time that a second click gets to send its request.
SECOND_CLICK_MS = 150
# It is always five and a half hours ahead of UTC.
ZONE = "Asia/Kolkata"

# Returns a line for each thing that is wrong with the page.
FAULTS = """() => {
  const faults = [], all = (selector) => [...document.querySelectorAll(selector)];
  for (const landmark of ["main", "h1", "header", "nav[aria-label=Main]"]) {
    if (all(landmark).length !== 1) faults.push(`not one ${landmark}`);
  }
  // The browser lays out the content of a closed <details> only on demand, so its first answer may be from before a resize.
  all("details:not([open]) *").forEach((element) => element.getBoundingClientRect());
  for (const element of all("body *")) {
    const box = element.getBoundingClientRect();
    if (box.right > innerWidth + 1 && !element.closest("thead")) faults.push(`too wide: ${element.outerHTML.slice(0, 120)}`);
  }
  for (const field of all("input:not([type=hidden]), select, textarea")) {
    if (!field.labels.length && !field.ariaLabel) faults.push(`no label: ${field.name}`);
  }
  for (const link of all("a")) {
    if (link.origin !== location.origin) faults.push(`leads elsewhere: ${link.href}`);
  }
  return faults.slice(0, 5);
}"""


# The same for what axe-core finds, by all of its default rules.
VIOLATIONS = """async () => {
  const { violations } = await axe.run({ resultTypes: ["violations"], preload: false });
  return violations.map(({ id, nodes }) => `${id}: ${nodes[0].html.slice(0, 200)} ${nodes[0].failureSummary}`);
}"""


class Visitor:
    def __init__(self, page: Page, arguments: argparse.Namespace, processes: ExitStack) -> None:
        self.page = page
        self.arguments = arguments
        self.processes = processes
        self.complaints: list[str] = []
        self.audited: set[str] = set()
        self.origins: list[str] = [arguments.console]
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
        if not any(url.startswith(origin + "/") for origin in self.origins):
            self.complaints.append(f"loads {url}")

    def run(self, script: str, stdin: bytes = b"") -> str:
        """Runs a line in a shell that has `thalweg`, and returns what it prints."""
        done = subprocess.run(["bash", "-ec", script], input=stdin, env=self.environment, capture_output=True, check=False)
        assert done.returncode == 0, f"{script}: {done.stderr.decode(errors='replace')}"
        return done.stdout.decode(errors="replace")

    def start(self, *command: str) -> subprocess.Popen[bytes]:
        """Starts a client that runs until the visit ends."""
        process = subprocess.Popen(command, env=self.environment, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL)
        self.processes.callback(process.wait)
        self.processes.callback(process.kill)
        return process

    def with_certificate(self, path: str) -> Visitor:
        """Another person, whose browser shows the certificate in this file."""
        browser = self.page.context.browser
        assert browser is not None
        context = browser.new_context(
            ignore_https_errors=True, client_certificates=[{"origin": self.arguments.console, "certPath": path, "keyPath": path}]
        )
        return Visitor(context.new_page(), self.arguments, self.processes)

    def resize(self, width: int) -> None:
        """A narrow screen is also a dark one, so that both schemes are seen."""
        self.page.set_viewport_size({"width": width, "height": 800})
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
            self.page.get_by_role("button", name=button, exact=True).press("Enter")

    def click_twice(self, button: Locator) -> tuple[str, str]:
        """Clicks on a link so slow that the second click comes before any answer. Returns the address and body of the only request."""
        held: list[Route] = []
        self.page.route("**", lambda route: held.append(route) if route.request.method == "POST" else route.continue_())
        button.scroll_into_view_if_needed()
        box = button.bounding_box()
        assert box is not None
        with self.page.expect_navigation():
            with self.page.expect_request(lambda request: request.method == "POST"):
                self.page.mouse.click(box["x"] + 5, box["y"] + 5)
            self.page.mouse.click(box["x"] + 5, box["y"] + 5)
            self.page.wait_for_timeout(SECOND_CLICK_MS)
            assert len(held) == 1, f"{self.page.url}: two clicks have sent {len(held)} requests"
            held[0].continue_()
        self.page.unroute("**")
        return held[0].request.url, held[0].request.post_data or ""

    def sees(self, *texts: str) -> None:
        for text in texts:
            expect(self.page.get_by_role("main")).to_contain_text(text)

    def row(self, table: str, text: str) -> Locator:
        return self.page.get_by_role("table", name=table).get_by_role("row").filter(has_text=text)

    def listed(self, column: str = "Value") -> list[str]:
        """A column of the records, once the search has filled its page."""
        expect(self.page.locator("a[data-follow]")).to_have_count(0)
        return self.page.locator(f".records [data-heading='{column}']").all_inner_texts()

    def notice(self, text: str) -> None:
        """The line that tells of a change."""
        expect(self.page.locator("main > .done")).to_contain_text(text)

    def figure(self, name: str) -> Locator:
        """A key figure, or the latest value of a chart."""
        named = self.page.locator(".figures > div, figcaption").filter(has=self.page.get_by_text(name, exact=True))
        return named.first.locator("> :last-child")

    def download(self, link: str) -> bytes:
        with self.page.expect_download() as download:
            self.page.get_by_role("link", name=link, exact=True).press("Enter")
        return Path(download.value.path()).read_bytes()

    def command(self) -> str:
        """The first command that the page shows."""
        return self.page.locator(".command").first.inner_text()

    def faults(self, audit: bool) -> list[str]:
        """What is wrong with the page at its width. An audit takes a second, so unasked it is done once for each path."""
        faults = self.complaints + self.page.evaluate(FAULTS)
        path = urlsplit(self.page.url).path
        if not faults and (audit or path not in self.audited):
            self.audited.add(path)
            self.page.evaluate(Path(os.environ["THALWEG_AXE"]).read_text() + ";0")
            faults += self.page.evaluate(VIOLATIONS)
        return faults

    def check(self, audit: bool = False) -> None:
        faults = self.faults(audit)
        assert not faults, f"{self.page.url}: {faults}"


@contextmanager
def visit(*more_options: str) -> Iterator[Visitor]:
    parser = argparse.ArgumentParser()
    for option in ("--program", "--console", "--grpc", *more_options):
        parser.add_argument(option, required=True)
    arguments = parser.parse_args()
    expect.set_options(timeout=PATIENCE_MS)
    with sync_playwright() as playwright, ExitStack() as processes:
        # The browser can reach nothing but this machine.
        flags = ["--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE " + str(urlsplit(arguments.console).hostname)]
        browser = playwright.chromium.launch(executable_path=shutil.which("chromium-headless-shell"), args=flags)
        visitor = Visitor(browser.new_context(ignore_https_errors=True, timezone_id=ZONE).new_page(), arguments, processes)
        visitor.resize(WIDE)
        yield visitor
        visitor.check()
