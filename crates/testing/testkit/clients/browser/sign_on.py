"""Single sign-on at two gateways of one cluster, and `thalweg login`. The provider sends the browser back to nginx, which is before the second gateway."""

import json
import os
import re
import stat
import subprocess
import tempfile
import time
from pathlib import Path
from typing import Any
from urllib.parse import urljoin

from playwright.sync_api import expect

from providers import CROWD, LONG_SECONDS, Dex, Keycloak, OidcProvider
from visitor import Visitor, visit

SHORT_SECONDS = 3
# The cluster's sasl.token.clock_skew_ms.
SKEW_SECONDS = 2
SESSION = "__Host-thalweg-session"

AnyProvider = OidcProvider | Keycloak | Dex


def cookie_names(person: Visitor) -> list[str]:
    return [cookie["name"] for cookie in person.page.context.cookies() if "thalweg" in cookie["name"]]


def is_refused(person: Visitor, *texts: str) -> None:
    for text in texts:
        expect(person.page.get_by_role("alert")).to_contain_text(text)
    assert SESSION not in cookie_names(person), texts


def is_carol(person: Visitor) -> None:
    expect(person.page.get_by_role("banner")).to_contain_text("carol")


def a_login_begins_at_one_gateway_and_ends_at_another(person: Visitor, provider: AnyProvider) -> None:
    person.page.goto(person.arguments.other_gateway + "/login/provider?next=%2Ftopic%3Ftopic%3Dsalaries")
    provider.sign_in(person.page)
    is_carol(person)
    assert person.page.url == person.arguments.console + "/topic?topic=salaries"
    assert sorted(cookie_names(person)) == ["__Host-thalweg-provider", SESSION, "__Host-thalweg-token"]
    person.page.goto(person.arguments.other_gateway + "/topics")
    expect(person.row("Topics", "salaries")).to_be_visible()


def a_late_form_keeps_its_values(person: Visitor, provider: AnyProvider) -> None:
    provider.set_lifetime(SHORT_SECONDS)
    person.open("/login/provider?next=%2Ftopic%2Fwrite%3Ftopic%3Dsalaries")
    # It is larger than the form of a stranger may be.
    value = "\n<first> & second\n" + "long " * 20_000
    person.page.locator("textarea[name=value]").fill(value)
    provider.set_lifetime(LONG_SECONDS)
    time.sleep(SHORT_SECONDS + SKEW_SECONDS)
    for button in ("Write the record", "Send again"):
        person.submit(button, {})
        person.sees("Your session has ended", "Nothing was changed")
        expect(person.page.locator("textarea[name=value]")).to_have_value(value)
    person.check()
    assert person.run("thalweg consume salaries") == ""
    with person.page.context.expect_page() as opened:
        person.page.get_by_role("link", name="Log in again").click()
    expect(opened.value.get_by_role("banner")).to_contain_text("carol")
    opened.value.close()
    person.submit("Send again", {})
    person.notice("The record is written")
    assert person.run("thalweg consume salaries") == value + "\n"


def a_live_page_loses_a_group(person: Visitor, provider: OidcProvider | Keycloak) -> None:
    provider.set_lifetime(SHORT_SECONDS)
    person.open("/login/provider?next=/topics")
    expect(person.row("Topics", "salaries")).to_be_visible()
    provider.set_member(False)
    provider.set_lifetime(LONG_SECONDS)
    expect(person.page.get_by_role("rowheader")).to_have_text(["orders"])
    is_carol(person)
    assert person.open("/topic?topic=salaries") == 403


def a_logout_lasts(person: Visitor, provider: AnyProvider) -> None:
    for has_expired in (False, True):
        person.open("/topic/write?topic=orders")
        if has_expired:
            person.page.context.clear_cookies(name=SESSION)
        person.submit("Log out", {})
        assert cookie_names(person) == ["__Host-thalweg-token"]
        person.follow("Topics")
        expect(person.page.get_by_role("heading", level=1)).to_have_text("Log in")
        person.check()
        person.follow(provider.link)
        is_carol(person)
        assert person.page.url == person.arguments.console + "/topics"


def a_page_that_reloads_at_the_logout_does_not_log_in_again(person: Visitor, provider: AnyProvider) -> None:
    """The logout is sent past the browser, which so keeps its cookies, as it does until the answer arrives."""
    person.open("/topic/tail?topic=orders")
    person.sees("Waiting for records")
    cookies = "; ".join(f"{cookie['name']}={cookie['value']}" for cookie in person.page.context.cookies())
    browser = person.page.context.browser
    assert browser is not None
    other = browser.new_context(ignore_https_errors=True)
    form: dict[str, str | float | bool] = {"token": person.page.locator("[name=token]").input_value()}
    assert other.request.post(person.arguments.other_gateway + "/logout", form=form, headers={"Cookie": cookies}, max_redirects=0).status == 303
    other.close()
    expect(person.page.get_by_role("heading", level=1)).to_have_text("Log in")
    assert cookie_names(person) == ["__Host-thalweg-token"]
    person.follow(provider.link)
    is_carol(person)


def a_person_in_200_groups_logs_in_and_out(person: Visitor, provider: OidcProvider | Dex) -> None:
    context, arguments = person.page.context, person.arguments
    context.clear_cookies()
    provider.set_member(True, CROWD)
    provider.set_lifetime(SHORT_SECONDS if isinstance(provider, OidcProvider) else LONG_SECONDS)
    person.open("/login/provider?next=/topics")
    provider.sign_in(person.page)
    is_carol(person)
    provider.set_lifetime(LONG_SECONDS)
    assert {SESSION, SESSION + "-2", SESSION + "-3"} <= set(cookie_names(person))
    window = context.new_page()
    window.goto(arguments.other_gateway + "/topics")
    # With the short token, both windows renew it at the same moment. Each must then be live again, also behind nginx.
    if isinstance(provider, OidcProvider):
        time.sleep(SHORT_SECONDS + SKEW_SECONDS)
    person.run(f"thalweg topic create crowded; thalweg acl allow Group:{CROWD[-1]} read,write --topic crowded")
    for page in (person.page, window):
        expect(page.get_by_role("rowheader", name="crowded")).to_be_visible()
    person.open("/topic/write?topic=crowded")
    person.page.locator("textarea[name=value]").fill("one")
    person.submit("Write the record", {})
    person.notice("The record is written")

    copies = context.cookies()
    person.submit("Log out", {})
    expect(window.get_by_role("heading", level=1)).to_have_text("Log in")
    window.close()
    assert cookie_names(person) == ["__Host-thalweg-token"]
    for gateway in (arguments.console, arguments.other_gateway):
        context.add_cookies(copies)
        person.page.goto(gateway + "/topics")
        expect(person.page.get_by_role("heading", level=1)).to_have_text("Log in")

    assert context.browser is not None
    with context.browser.new_context(ignore_https_errors=True, java_script_enabled=False) as without_script:
        page = without_script.new_page()
        page.goto(arguments.console + "/login/provider?next=/topics")
        provider.sign_in(page)
        for _ in ("the second cookie", "the third"):
            expect(page.get_by_role("heading", level=1)).to_have_text("Logging in")
            with page.expect_navigation():
                page.get_by_role("button", name="Continue").click()
        expect(page.get_by_role("banner")).to_contain_text("carol")
    provider.set_member(True)


def a_login_returns_only_to_the_console(person: Visitor) -> None:
    for elsewhere in ("//example.com/", "https://example.com/", "/login/provider", "/topics?filter=" + "x" * 5000):
        answer = person.page.request.get(person.arguments.console + "/login/provider", params={"next": elsewhere})
        assert answer.ok and answer.url == person.arguments.console + "/", answer.url


def callback(person: Visitor) -> str:
    """Where the provider sends a browser that it knows."""
    url = person.arguments.console + "/login/provider"
    while "/login/callback?" not in url:
        url = urljoin(url, person.page.request.get(url, max_redirects=0).headers["location"])
    return url


def a_callback_works_once_and_only_in_its_browser(person: Visitor, provider: AnyProvider) -> None:
    context = person.page.context
    context.clear_cookies(name=re.compile("thalweg"))
    mine, other = callback(person), callback(person)
    kept = [cookie for cookie in context.cookies() if "thalweg-login" in cookie["name"]]
    assert len(kept) == 2 and all(0 < cookie["expires"] - time.time() <= 600 for cookie in kept), kept
    person.page.goto(re.sub("state=[^&]*", "state=forged", mine))
    is_refused(person, "has not begun the login with this state")
    person.check()
    person.page.goto(re.sub(r"\biss=[^&]*", "", other) + "&iss=https://other.example")
    is_refused(person, "calls itself", "other.example")
    assert person.page.request.get(mine).url == person.arguments.console + "/"
    context.clear_cookies(name=re.compile("thalweg"))
    person.page.goto(mine)
    is_refused(person, "that login is finished")
    # Even with its cookie, the code is spent.
    context.add_cookies(kept)
    person.page.goto(mine)
    is_refused(person, "invalid_grant")
    # A provider may end its own session when a code comes twice.
    context.clear_cookies()
    person.open("/login/provider")
    provider.sign_in(person.page)
    is_carol(person)
    person.submit("Log out", {})
    # The code of one login does not fit another's verifier.
    first, second = callback(person), callback(person)
    person.page.goto(re.sub("state=[^&]*", re.findall("state=[^&]*", second)[0], first))
    is_refused(person, "invalid_grant")
    for _ in range(6):
        callback(person)
    assert sum("login" in name for name in cookie_names(person)) == 4
    context.clear_cookies(name=re.compile("thalweg"))


def a_wrong_answer_names_its_cause(person: Visitor, provider: OidcProvider) -> None:
    cases = [
        ({"discovery": {"issuer": "https://other.example"}}, ["calls itself", "other.example", provider.issuer]),
        ({"id_token": {"nonce": "another"}}, ["nonce", '"another"']),
        ({"id_token": {"aud": "another"}}, ["aud", '"another"', "gateway.sso.client_id"]),
        ({"access_token": {"iss": "https://other.example"}}, ["other.example", "sasl.token.issuer", provider.issuer]),
        ({"access_token": {"aud": "account"}}, ['"account"', 'sasl.token.audience is "thalweg']),
        ({"access_token": {"exp": 1000}}, ["has expired", "is 1000", "sasl.token.clock_skew_ms"]),
        ({"access_token": {"preferred_username": 7}}, ["sasl.token.name_claim", "groups"]),
        ({"access_token": "an-opaque-token"}, ["not a JWT", "gateway.sso.token"]),
    ]
    for change, texts in cases:
        provider.control(change=change)
        assert person.open("/login/provider") == 403, change
        is_refused(person, *texts)
    provider.control(change={})
    begun = callback(person)
    provider.control(down=True)
    for url in (begun, person.arguments.console + "/login/provider"):
        person.page.goto(url)
        is_refused(person, "provider cannot be reached at " + provider.issuer)
    provider.control(down=False)
    person.page.context.clear_cookies()
    person.open("/login/provider")
    person.page.get_by_role("button", name="Deny").click()
    is_refused(person, "access_denied: carol said no")


def sessions_that_no_page_accepts_end_in_a_message(person: Visitor) -> None:
    for _ in range(3):
        assert person.page.request.get(callback(person), max_redirects=0).status == 303
        person.page.context.clear_cookies(name=SESSION)
    person.open("/topics")
    is_refused(person, "refused again and again")


def a_header_comes_before_the_cookie(person: Visitor) -> None:
    _code, token, _id_token = Path(person.arguments.secrets, "issued").read_text().split()[-3:]
    request, console = person.page.request, person.arguments.console
    person.open("/login")
    person.submit("Log in", {"User": "admin", "Password": Path(person.environment["THALWEG_PASSWORD_FILE"]).read_text()})
    bearer = {"Authorization": "Bearer " + token}
    shown = request.get(console + "/topic/write?topic=orders", headers=bearer).text()
    assert "carol" in shown and "Log out" not in shown
    form = {"topic": "orders", "value": "by proxy"} | dict(re.findall('name="(token|pass)" value="([^"]+)"', shown))
    for headers, fields, status in (({"Sec-Fetch-Site": "cross-site"}, {}, 403), ({}, {"token": ""}, 403), ({}, {}, 303)):
        assert request.post(console + "/topic/write", headers=bearer | headers, form=form | fields, max_redirects=0).status == status
    assert person.run("thalweg consume orders") == "by proxy\n"
    refused = request.get(console + "/topics", headers={"Authorization": "Bearer " + token[:-4]})
    assert refused.status == 403 and "Authorization" in refused.text() and "orders" not in refused.text()
    assert "admin" in request.get(console + "/topics", headers={"Authorization": "Basic YTpi"}).text()


class Terminal:
    """A machine without a browser."""

    def __init__(self, person: Visitor, provider: AnyProvider) -> None:
        self.person, self.provider = person, provider
        self.home = Path(person.processes.enter_context(tempfile.TemporaryDirectory()))
        self.environment = {"HOME": str(self.home), "PATH": person.environment["PATH"], "THALWEG_CLI_PROFILE": "work"}
        self.folder = self.home / ".config/thalweg"
        self.folder.mkdir(parents=True)
        self.write_profile("")

    def write_profile(self, more: str, client: str = "cli") -> None:
        ca = self.person.environment["THALWEG_CA"]
        keys = {"bootstrap": self.person.arguments.grpc, "ca": ca, "issuer": self.provider.issuer, "issuer_ca": ca, "client_id": client}
        (self.folder / "profiles.toml").write_text("[work]\n" + "".join(f'{key} = "{value}"\n' for key, value in keys.items()) + self.provider.profile + more)

    def start(self, line: str) -> subprocess.Popen[str]:
        pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
        process = subprocess.Popen(["thalweg", *line.split()], env=self.environment, text=True, **pipes)
        self.person.processes.callback(process.kill)
        return process

    def end(self, process: subprocess.Popen[str], code: int, *texts: str) -> None:
        output = "".join(process.communicate(timeout=120))
        assert process.returncode == code and all(text in output for text in texts) and "eyJ" not in output, output

    def run(self, line: str, code: int, *texts: str) -> None:
        self.end(self.start(line), code, *texts)

    def log_in(self) -> subprocess.Popen[str]:
        return self.confirm(self.start("login"))

    def age(self, used: float) -> Any:
        """Lets this part of the stored token's lifetime have passed, and returns the stored login."""
        file = self.folder / "logins/work.json"
        stored = json.loads(file.read_text())
        file.write_text(json.dumps(stored | {"received": time.time() - used * stored["lifetime"]}))
        return stored

    def confirm(self, process: subprocess.Popen[str]) -> subprocess.Popen[str]:
        """Confirms the code on another device."""
        line = process.stderr.readline()
        found = re.fullmatch(r"Open (\S+) on any device, and enter the code (\S+)\n", line)
        assert found, line
        with self.person.page.context.browser.new_context(ignore_https_errors=True) as device:
            page = device.new_page()
            page.goto(found[1])
            self.provider.confirm_device(page, found[2])
        return process


def the_command_line_logs_in_and_stays_so(person: Visitor, provider: AnyProvider) -> None:
    terminal, lifetime = Terminal(person, provider), provider.brief_seconds
    terminal.run("whoami", 2, "not logged in", "thalweg login --profile work")
    provider.set_lifetime(lifetime)
    terminal.end(terminal.log_in(), 0, "logged in as User:carol")
    stored = terminal.folder / "logins/work.json"
    assert [stat.S_IMODE(os.stat(it).st_mode) for it in (stored, stored.parent)] == [0o600, 0o700]

    # These outlive their token, and renew it at the same moment with a refresh token that works only once.
    person.run("thalweg topic create events; thalweg acl allow carol produce,consume --topic events --group readers")
    readers = [terminal.start(f"consume events --from earliest --count 2 {how}") for how in ("--follow", "--group readers")]
    writer = terminal.start("produce events")
    print("before", file=writer.stdin, flush=True)
    assert [reader.stdout.readline() for reader in readers] == ["before\n"] * 2
    provider.set_lifetime(LONG_SECONDS)
    time.sleep(lifetime + SKEW_SECONDS)
    print("after", file=writer.stdin, flush=True)
    terminal.end(writer, 0)
    for reader in readers:
        terminal.end(reader, 0, "after")

    # As on the next morning.
    expired = re.sub(r'"received":[0-9.]+', '"received":1', stored.read_text())
    stored.write_text(expired)
    for process in [terminal.start("whoami") for _ in range(3)]:
        terminal.end(process, 0, "User:carol")
    terminal.write_profile("", client="other")
    terminal.run("whoami", 2, "another issuer or client id")
    terminal.write_profile('user = "carol"')
    terminal.run("login", 2, "only one of them")
    terminal.write_profile("")
    expired = re.sub(r'"received":[0-9.]+', '"received":1', stored.read_text())
    if isinstance(provider, Dex):
        terminal.run("logout", 1, "no endpoint that revokes tokens")
        assert not stored.exists()
    else:
        terminal.run("logout", 0, "logged out")
        assert not stored.exists()
        stored.write_text(expired)
        terminal.run("whoami", 2, "the login has ended", "invalid_grant")
    stored.write_text("{")
    terminal.run("whoami", 2, "damaged")
    terminal.run("logout", 0, "logged out")
    if isinstance(provider, OidcProvider):
        provider.control(change={"access_token": {"aud": "account"}})
        terminal.end(terminal.log_in(), 1, "another audience", '"account"', "sasl.token.audience")
        provider.control(change={}, down=True)
        terminal.run("login", 1, "cannot be reached")
        provider.control(down=False)
        assert not stored.exists()


def await_state(provider: OidcProvider, name: str, value: int, cause: subprocess.Popen[str]) -> None:
    while provider.control()[name] != value:
        assert cause.poll() is None, cause.communicate()
        time.sleep(0.05)


def the_command_line_bears_the_habits_of_providers(person: Visitor, provider: OidcProvider) -> None:
    terminal, secrets = Terminal(person, provider), person.arguments.secrets
    terminal.write_profile("", client="confidential")
    terminal.run("login", 1, "invalid_client", "client_secret_file")
    profile = terminal.folder / "profiles.toml"
    profile.write_text(re.sub("issuer_ca.*", "", profile.read_text()))
    terminal.run("login", 1, "not signed by a trusted CA", "issuer_ca")
    with_secret = f'client_secret_file = "{secrets}/client.secret"\n'
    terminal.write_profile(with_secret, client="confidential")
    provider.control(change={"access_token": {"iat": int(time.time()) - 300}})
    terminal.end(terminal.log_in(), 0, "logged in as User:carol")
    assert terminal.age(0.6)["lifetime"] <= LONG_SECONDS

    # The two waits overlap. If the slow answer were lost, the next refresh would send a spent token.
    provider.control(change={}, busy=1, polls=[], delay=4500)
    slowed = Terminal(person, provider).start("login")
    terminal.run("whoami", 0, "User:carol")
    assert terminal.age(0.6)["received"] > time.time() - LONG_SECONDS / 2
    await_state(provider, "busy", 0, slowed)
    terminal.end(terminal.confirm(slowed), 0, "logged in")
    polls = provider.control(delay=0)["polls"]
    assert polls[1] - polls[0] > 5000, polls

    # A refresh without the wanted token is not repeated while the old token is valid, and its refresh token is kept.
    terminal.write_profile(with_secret + 'token_kind = "id"', client="confidential")
    provider.control(change={"id_token": None}, refreshes=0)
    for _ in range(2):
        terminal.run("whoami", 0, "User:carol")
    assert provider.control()["refreshes"] == 1
    terminal.age(1.1)
    terminal.run("whoami", 2, "no ID token", "thalweg login")
    terminal.write_profile(with_secret, client="confidential")
    terminal.run("whoami", 0, "User:carol")

    # The same holds if the answer is lost, here because the command ends.
    token = terminal.age(0.6)["token"]
    provider.control(change={}, delay=60_000, refreshes=0)
    interrupted = terminal.start("whoami")
    await_state(provider, "refreshes", 1, interrupted)
    interrupted.kill()
    terminal.run("whoami", 0, "User:carol")
    assert provider.control(delay=0)["refreshes"] == 1

    # A signature that no known key has made lets the gateway read the keys again.
    provider.control(keysDown=True, change={"access_token": token[:-8] + "A" * 8})
    output = "".join(terminal.log_in().communicate(timeout=120))
    assert "stored, but untested" in output and "sasl.token.keys" in output and "audience" not in output, output


def main() -> None:
    with visit("--other-gateway", "--issuer", "--secrets", "--provider-pid") as person:
        arguments = person.arguments
        ca = f"{arguments.secrets}/ca.pem"
        kind = Keycloak if "/realms/" in arguments.issuer else Dex if arguments.issuer.endswith("/dex") else OidcProvider
        provider = kind(arguments.issuer, ca)
        if isinstance(provider, Dex):
            provider.take_over(int(arguments.provider_pid), arguments.secrets, person.processes)
        if isinstance(provider, Keycloak):
            provider.prepare(arguments.console, Path(arguments.secrets, "client.secret").read_text())
        provider.set_member(True)
        provider.set_lifetime(LONG_SECONDS)
        person.origins += [arguments.other_gateway, provider.origin]
        person.environment |= {"THALWEG_CA": ca, "THALWEG_USER": "admin", "THALWEG_PASSWORD_FILE": f"{arguments.secrets}/admin.password"}
        person.run(f"""
            thalweg topic create orders; thalweg topic create salaries
            thalweg acl allow carol read,write --topic orders
            thalweg acl allow Group:{provider.group} read,write --topic salaries
        """)
        a_login_begins_at_one_gateway_and_ends_at_another(person, provider)
        a_late_form_keeps_its_values(person, provider)
        if not isinstance(provider, Dex):
            a_live_page_loses_a_group(person, provider)
        if isinstance(provider, Keycloak):
            provider.rotate_keys()
        a_logout_lasts(person, provider)
        a_page_that_reloads_at_the_logout_does_not_log_in_again(person, provider)
        a_login_returns_only_to_the_console(person)
        sessions_that_no_page_accepts_end_in_a_message(person)
        if isinstance(provider, OidcProvider):
            a_header_comes_before_the_cookie(person)
        a_callback_works_once_and_only_in_its_browser(person, provider)
        if isinstance(provider, OidcProvider):
            a_wrong_answer_names_its_cause(person, provider)
        if not isinstance(provider, Keycloak):
            a_person_in_200_groups_logs_in_and_out(person, provider)
        the_command_line_logs_in_and_stays_so(person, provider)
        if isinstance(provider, OidcProvider):
            the_command_line_bears_the_habits_of_providers(person, provider)
        person.open("/login")


if __name__ == "__main__":
    main()
