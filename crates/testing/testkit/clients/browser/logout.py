"""Two gateways of a secured cluster: a logout ends that login at both, and a form that reaches both is carried out once."""

import ssl
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPSConnection
from pathlib import Path
from urllib.parse import urlencode, urlsplit

from playwright.sync_api import Page, expect

from visitor import Visitor, visit

# It is generous for a busy machine. Without the logout, the tail would never stop.
STOP_SECONDS_MAX = 10


def log_in(person: Visitor) -> str:
    """Returns the browser's cookies, as somebody who copies them would have them."""
    person.open("/login?next=/topics")
    person.submit("Log in", {"User": "admin", "Password": Path(person.arguments.secrets, "admin.password").read_text()})
    return "; ".join(f"{cookie['name']}={cookie['value']}" for cookie in person.page.context.cookies())


def ask(person: Visitor, gateway: str, cookies: str, path: str, form: dict[str, str] | None = None) -> tuple[int, str]:
    connection = HTTPSConnection(urlsplit(gateway).netloc, context=ssl.create_default_context(cafile=f"{person.arguments.secrets}/ca.pem"))
    connection.request("POST" if form else "GET", path, urlencode(form) if form else None, {"Cookie": cookies})
    answer = connection.getresponse()
    return answer.status, answer.read().decode()


def window(person: Visitor, address: str) -> Page:
    page = person.page.context.new_page()
    page.goto(address)
    return page


def a_form_that_reaches_both_gateways_is_carried_out_once(person: Visitor, cookies: str) -> None:
    person.open("/topic/write?topic=orders")
    form = {name: person.page.locator(f"main [name={name}]").input_value() for name in ("token", "pass", "topic")} | {"value": "once"}
    gateways = [person.arguments.console, person.arguments.other_gateway] * 2
    with ThreadPoolExecutor() as threads:
        statuses = threads.map(lambda gateway: ask(person, gateway, cookies, "/topic/write", form)[0], gateways)
    assert sorted(statuses) == [303, 409, 409, 409]
    status, page = ask(person, gateways[0], cookies, "/topic/write", form | {"pass": "1.1", "value": "from yesterday"})
    assert status == 409 and "the form is too old" in page and "from yesterday" in page
    assert person.run("thalweg consume orders") == "once\n"


def a_logout_ends_the_login_everywhere(person: Visitor, cookies: str) -> None:
    console, other = person.arguments.console, person.arguments.other_gateway
    tail, topics, draft = (window(person, other + path) for path in ("/topic/tail?topic=orders", "/topics", "/topic/write?topic=orders"))
    expect(tail.get_by_role("main")).to_contain_text("Waiting for records")
    person.run("echo before | thalweg produce orders")
    expect(tail.get_by_role("main")).to_contain_text("before")

    person.click_twice(person.page.get_by_role("button", name="Log out"))
    assert not person.page.locator("main > .done").count()
    for page in (tail, topics):
        expect(page.get_by_role("heading", level=1)).to_have_text("Log in", timeout=STOP_SECONDS_MAX * 1000)
    for gateway in (console, other):
        assert ask(person, gateway, cookies, "/topic/records?topic=orders") == (303, "")

    draft.get_by_label("Value", exact=True).fill("typed before the logout")
    with draft.expect_navigation():
        draft.get_by_role("button", name="Write the record").press("Enter")
    expect(draft.get_by_role("alert")).to_contain_text("Your session has ended")
    expect(draft.locator("textarea[name=value]")).to_have_value("typed before the logout")
    assert person.run("thalweg consume orders") == "once\nbefore\n"


def main() -> None:
    with visit("--other-gateway", "--secrets") as person:
        secrets = person.arguments.secrets
        person.environment |= {"THALWEG_CA": f"{secrets}/ca.pem", "THALWEG_USER": "admin", "THALWEG_PASSWORD_FILE": f"{secrets}/admin.password"}
        person.run("thalweg topic create orders --partitions 1")
        elsewhere = log_in(person)
        person.page.context.clear_cookies()
        ended = log_in(person)
        a_form_that_reaches_both_gateways_is_carried_out_once(person, ended)
        a_logout_ends_the_login_everywhere(person, ended)
        # The test tries both again after a restart.
        Path(secrets, "ended.cookies").write_text(ended)
        Path(secrets, "other.cookies").write_text(elsewhere)


if __name__ == "__main__":
    main()
