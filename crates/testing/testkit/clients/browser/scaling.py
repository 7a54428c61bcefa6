"""The first screen under a steady load, while replicas move to a new broker and then an old broker dies."""

import os
import re
import signal

from playwright.sync_api import Locator, expect

from visitor import NARROW, Visitor, visit


def broker_cell(person: Visitor, broker: str, column: str) -> Locator:
    named = person.page.get_by_role("rowheader").get_by_role("link", name=broker, exact=True)
    return person.row("Brokers", "").filter(has=named).locator(f"[data-heading='{column}']")


def watch_a_broker_join(person: Visitor, first_line: Locator) -> None:
    new = person.arguments.new_broker
    expect(first_line).to_contain_text(re.compile(rf"^Broker {new} has joined\. Replicas are moving to it.*in progress.*to copy"))
    expect(first_line.get_by_role("progressbar")).to_be_visible()
    expect(broker_cell(person, new, "State")).to_have_text("new")
    expect(broker_cell(person, new, "Replicas")).to_contain_text("copying")
    expect(person.row("Brokers", "out of sync")).to_have_count(0)
    expect(person.figure("Records written")).to_have_text(re.compile(r"^[1-9].* records/s"))
    person.check()
    person.page.screenshot(path=person.arguments.picture)
    person.open("/topic?topic=orders")
    expect(person.page.get_by_role("img", name=f"broker {new}, being copied").first).to_be_visible()
    expect(person.page.get_by_role("img", name="out of sync")).to_have_count(0)
    person.open("/topics")
    expect(person.row("Topics", "orders").locator("[data-heading='Replicas']")).to_have_text("2")


def watch_a_broker_die(person: Visitor, first_line: Locator) -> None:
    old = person.arguments.old_broker
    os.kill(int(person.arguments.old_broker_pid), signal.SIGKILL)
    person.open("/")
    expect(first_line).to_contain_text(re.compile(rf"^\d+ of \d+ partitions take no writes\..* Start broker {old} again\."))
    person.sees(f"Broker {old} is down.", "within the repair delay")
    expect(person.figure("Writable partitions")).to_contain_text(" of ")
    expect(broker_cell(person, old, "State")).to_have_text("down")
    for column in ("Record rate", "Share of traffic"):
        expect(broker_cell(person, old, column)).to_have_text("–")
    person.resize(NARROW)


def main() -> None:
    with visit("--new-broker", "--old-broker", "--old-broker-pid", "--picture") as person:
        producer = "thalweg produce orders < <(while echo order; do sleep 0.1; done)"
        person.start("bash", "-c", f"exec {producer}")
        person.open("/")
        first_line = person.page.locator("#story .verdict").first
        watch_a_broker_join(person, first_line)
        watch_a_broker_die(person, first_line)


if __name__ == "__main__":
    main()
