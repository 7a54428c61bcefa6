"""The console of a secured server: it asks for a login, and then shows and does only what the rules allow that user."""

import re
import time
from pathlib import Path

from playwright.sync_api import expect

from visitor import NARROW, WIDE, Visitor, visit

PASSWORD = "a password of alice's"


def prepare(person: Visitor) -> None:
    arguments = person.arguments
    person.environment |= {"THALWEG_CA": arguments.ca, "THALWEG_USER": arguments.admin, "THALWEG_PASSWORD_FILE": arguments.password_file}
    person.run("thalweg user add alice", PASSWORD.encode())
    person.run("""
        thalweg topic create orders; thalweg topic create salaries
        thalweg acl allow alice read --topic orders
        thalweg acl deny alice all --topic salaries
        thalweg acl allow Role:analysts read --topic reports. --prefix --host 10.0.0.0/8
        thalweg quota set --for-user alice producer_byte_rate=10MB consumer_byte_rate=20MB
        echo first | thalweg produce orders
        thalweg group reset payroll --topic orders --to earliest
    """)


def a_stranger_logs_in_and_arrives(person: Visitor) -> None:
    person.open("/topic/records?topic=orders")
    expect(person.page.get_by_role("heading", level=1)).to_have_text("Log in")
    person.check()
    assert person.page.request.get(person.page.url, headers={"Accept": "text/event-stream"}).status == 403
    person.submit("Log in", {"User": "alice", "Password": "a guess"})
    expect(person.page.get_by_role("alert")).to_contain_text("password")
    person.submit("Log in", {"Password": PASSWORD})
    person.sees("0 / 0", "first")
    for cookie in person.page.context.cookies():
        assert cookie["httpOnly"] and cookie["secure"] and cookie["sameSite"] == "Lax", cookie


def the_rules_decide(person: Visitor) -> None:
    person.follow("Topics")
    expect(person.row("Topics", "orders")).to_contain_text(" B")
    assert not any(hidden in person.page.content() for hidden in ("salaries", "payroll"))
    person.follow("Home")
    expect(person.row("Topics", "orders")).to_be_visible()
    assert not any(hidden in person.page.content() for hidden in ("salaries", "payroll", "Brokers", "/audit", "/backups"))
    person.check()
    person.open("/topics?sort=Size")
    expect(person.page.get_by_role("rowheader")).to_have_text(["orders"])
    person.sees("Your permissions hide some topics")
    for path in ("/broker?broker=1", "/backups", "/backups/now", "/mirrors", "/audit", "/queue?group=payroll"):
        assert person.open(path) == 403, path
    for path in ("/topic?topic=salaries", "/topic?topic=missing", "/topic/tail?topic=salaries", "/group?group=payroll"):
        assert person.open(path) == 403, path
    person.run("thalweg topic create notes; echo private | thalweg produce notes; thalweg acl allow alice describe --topic notes")
    for page in ("records", "download", "record", "record/bytes", "write", "send-again"):
        assert person.open(f"/topic/{page}?topic=notes&partition=0&offset=0&to=orders&preview=yes") == 403, page
    assert person.open("/clients") == 403
    person.run("thalweg queue create mailers --topic orders; thalweg acl allow alice describe --group mailers")
    person.open("/queue?group=mailers")
    person.sees("Waiting", "lacks Describe")
    expect(person.figure("Dead")).to_have_count(0)
    expect(person.figure("Waiting")).to_have_text("1 job")
    person.run("thalweg group reset mailers --topic salaries --to earliest")
    expect(person.figure("Waiting")).to_have_text("–")
    for action in ("send-back", "discard"):
        assert person.open(f"/queue/{action}?group=mailers") == 403, action
    person.open("/topic/records?topic=orders&contains=FIRST")
    assert b'"first"' in person.download("Raw JSON lines")
    person.follow("0 / 0")
    person.follow("Send again")
    person.submit("Confirm", {})
    person.sees("lacks Write")
    person.open("/topic/write?topic=orders")
    person.submit("Write the record", {"Value": "by alice"})
    person.sees("thalweg acl allow User:alice Write --topic orders")
    person.run("thalweg acl allow alice write --topic orders")
    person.submit("Write the record", {})
    person.follow("See the result")
    person.sees("by alice")


def an_open_page_loses_its_rights(person: Visitor) -> None:
    person.follow("Tail")
    person.sees("Waiting for records")
    person.run("thalweg acl remove alice read --topic orders; echo secret | thalweg produce orders")
    expect(person.page.get_by_role("status")).to_contain_text("lacks Read")
    assert "secret" not in person.page.content()
    person.run("thalweg user passwd alice", b"another password")
    person.follow("Topics")
    expect(person.page.get_by_role("heading", level=1)).to_have_text("Log in")


def added_acls(person: Visitor) -> list[str]:
    """The topics of dave's ACLs, from all pages of the audit log."""
    person.open("/audit?contains=dave")
    seen = re.findall(r"\bt\d+", person.page.get_by_role("main").inner_text())
    while person.page.get_by_role("link", name="Older →").count():
        person.follow("Older →")
        seen += re.findall(r"\bt\d+", person.page.get_by_role("main").inner_text())
    return seen


def an_administrator_sees_all(person: Visitor) -> None:
    person.open("/login?next=//example.com/")
    person.submit("Log in", {"User": person.arguments.admin, "Password": Path(person.arguments.password_file).read_text()})
    person.sees("Brokers")
    person.start("thalweg", "consume", "orders", "--follow", "--contains", "x")
    person.follow("Clients")
    expect(person.row("Clients", "thalweg-consume").first).to_contain_text(person.arguments.admin)
    person.follow("Security")
    expect(person.row("ACLs", "salaries")).to_contain_text("deny")
    expect(person.row("Quotas", "alice")).to_contain_text("write 10.00 MB/s")
    for width in (NARROW, WIDE):
        person.resize(width)
        person.check()
    person.follow("Audit")
    person.page.get_by_label("Kind").select_option("refused")
    person.submit("Show", {"Contains": "SALARIES"})
    expect(person.row("Events", "User:alice").first).to_contain_text("on topic salaries")
    person.check()
    person.run("for number in $(seq 60); do echo --topic=t$number; done | xargs thalweg acl allow dave read")
    while len(seen := added_acls(person)) < 60:
        time.sleep(0.5)
    assert seen == [f"t{number}" for number in range(60, 0, -1)], seen
    person.submit("Show", {"Until": "1h"})
    person.sees("There is no such event.")
    person.submit("Log out", {})
    person.follow("Topics")
    expect(person.page.get_by_role("heading", level=1)).to_have_text("Log in")
    plain = person.page.request.get(person.arguments.console.replace("https", "http") + "/login")
    assert plain.status == 403


def a_token_brings_its_groups(person: Visitor) -> None:
    person.run("thalweg acl allow Group:department-00000000000000000199 read --topic salaries")
    person.open("/topics")
    person.submit("Log in", {"Or an OAuth token": person.arguments.foreign_token})
    expect(person.page.get_by_role("alert")).to_contain_text("key")
    person.submit("Log in", {"Or an OAuth token": f" {person.arguments.token} "})
    expect(person.page.get_by_role("banner")).to_contain_text("carol")
    expect(person.row("Topics", "salaries")).to_be_visible()
    assert person.open("/topic?topic=orders") == 403
    person.submit("Log out", {})
    assert [cookie["name"] for cookie in person.page.context.cookies()] == ["__Host-thalweg-token"]


def a_certificate_needs_no_login(person: Visitor) -> None:
    person.run("thalweg acl allow User:CN=alice read,write --topic orders")
    holder = person.with_certificate(person.arguments.certificate)
    holder.open("/topic/write?topic=orders")
    expect(holder.page.get_by_role("banner")).to_contain_text("CN=alice")
    holder.submit("Write the record", {"Value": "by certificate"})
    holder.notice("The record is written")
    assert holder.open("/topic?topic=salaries") == 403
    holder.check()


def main() -> None:
    with visit("--ca", "--admin", "--password-file", "--token", "--foreign-token", "--certificate") as person:
        prepare(person)
        a_stranger_logs_in_and_arrives(person)
        the_rules_decide(person)
        an_open_page_loses_its_rights(person)
        an_administrator_sees_all(person)
        a_token_brings_its_groups(person)
        a_certificate_needs_no_login(person)


if __name__ == "__main__":
    main()
