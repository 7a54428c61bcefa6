"""Every page of a shop's cluster with fifty topics and a dead broker: wide and narrow, light and dark. Each is audited and photographed."""

import json
import os
import signal
import time
from itertools import product
from pathlib import Path
from urllib.parse import quote

from playwright.sync_api import expect

import shop
from visitor import NARROW, WIDE, Visitor, visit

MANUAL_HEIGHT_MAX = 1200
ORDER_SCHEMA = {"type": "record", "name": "Invoice", "fields": [{"name": "id", "type": "long"}, {"name": "total", "type": "double"}]}

# The pictures that the manual shows.
IN_MANUAL = ("cluster", "cluster-narrow", "trouble", "topics", "topic", "search", "group", "reset", "queue", "add-schema")

PAGES = {
    "cluster": "/",
    "topics": "/topics?sort=Records",
    "topic": "/topic?topic=orders",
    "records": "/topic/records?topic=orders",
    "search": f"/topic/records?topic=orders&where={quote(shop.FILTER)}&column=value.customer.name",
    "record": "/topic/record?topic=orders&partition=0&offset=0",
    "letters-topic": "/topic/records?topic=dlq.resizers",
    "tail": "/topic/tail?topic=orders",
    "write": "/topic/write?topic=orders",
    "configs": "/topic/configs?topic=orders",
    "config": "/topic/config?topic=orders&config=retention.ms",
    "create": "/topic/create?name=returns&replicas=2&preview=yes",
    "delete": "/topic/delete?topic=orders",
    "deleted": "/deleted-topics",
    "groups": "/groups",
    "group": "/group?group=billing",
    "diagnosis": "/group/diagnosis?group=billing&seconds=1",
    "reset": "/group/reset?group=billing&to=-100",
    "queues": "/queues",
    "queue": "/queue?group=resizers",
    "send-back": "/queue?group=resizers&do=send-back&cause=disk+full",
    "schemas": "/schemas",
    "subject": "/schemas/subject?subject=invoices-value",
    "add-schema": "/schemas/add?subject=invoices-value",
    "transactions": "/transactions",
    "clients": "/clients",
    "backups": "/backups",
    "mirrors": "/mirrors",
    "security": "/security",
    "audit": "/audit",
    "login": "/login",
    "missing": "/topic?topic=absent",
}


def invoice(*more: str) -> str:
    fields = [{"name": name, "type": "string", "default": ""} for name in more]
    return json.dumps(ORDER_SCHEMA | {"fields": [*ORDER_SCHEMA["fields"], *fields]})


def open_the_shop(person: Visitor) -> None:
    areas = ("billing", "catalogue", "checkout", "inventory", "search", "shipping", "users", "fraud-detection", "recommendations")
    names = [f"com.example.{area}.{kind}.v1" for area, kind in product(areas, ("commands", "created", "updated", "deleted", "audit"))]
    topics = [f'[[topics]]\nname = "{name}"\npartitions = {1 + at % 3}\n' for at, name in enumerate(names)]
    person.run("thalweg apply /dev/stdin", "".join(topics).encode())
    person.run("""
        thalweg topic create orders --partitions 6 -r 3 --config remote.storage.enable=true
        thalweg topic create clicks --partitions 6 -r 1; thalweg topic create invoices; thalweg topic create scratch
        thalweg topic delete scratch; thalweg queue create resizers --topic thumbnails
        thalweg acl allow alice read --topic orders; thalweg role add analysts bob; thalweg quota set --for-user alice producer_byte_rate=5MB
    """)
    for schema in (invoice(), invoice("coupon")):
        person.run("thalweg schema add invoices-value - --type avro", schema.encode())
    shop.write_orders(person, "orders", range(3000), age_s=5000)
    for at, name in enumerate(names[::6]):
        shop.write_orders(person, name, range(40 * at + 9))
    person.run("thalweg group reset billing --topic orders --to earliest; thalweg backup now")
    person.start("thalweg", "consume", "orders", "--group", "shipping")
    shop.fail_jobs(person, "resizers", "thumbnails", ["disk full", "not a picture: unknown format HEIC", "disk full", "disk full"])
    person.run("seq 40 | thalweg produce thumbnails")


def trade(person: Visitor, seconds: int) -> None:
    """Orders arrive in waves, while the group that is behind works them off."""
    for second in range(seconds):
        shop.write_orders(person, "orders", range(3 + second % 20))
        person.run("thalweg group reset billing --shift 7")
        time.sleep(1)


def unfold(person: Visitor, name: str) -> None:
    if name == "search":
        person.page.get_by_role("button", name="Open partition").nth(1).click()
        expect(person.page.locator(".opened .record")).to_be_visible()
    elif name == "trouble":
        person.page.locator("#findings > summary").click()
    elif name == "add-schema":
        person.submit("Check", {"Schema": invoice("coupon", "currency")})


def photograph(person: Visitor, name: str, path: str, folder: Path) -> list[str]:
    """Returns what is wrong with the page."""
    faults = []
    person.open(path)
    unfold(person, name)
    for width, scheme in product((WIDE, NARROW), ("light", "dark")):
        person.resize(width)
        person.page.emulate_media(color_scheme="light" if scheme == "light" else "dark")
        person.page.screenshot(path=folder / f"{name}-{width}-{scheme}.png", full_page=True)
        faults += [f"{name}, {width}, {scheme}: {fault}" for fault in person.faults(audit=True)]
    return faults


def photograph_for_manual(person: Visitor, picture: str) -> None:
    name, width = picture.removesuffix("-narrow"), NARROW if picture.endswith("-narrow") else WIDE
    person.resize(width)
    person.open(PAGES.get(name, "/"))
    unfold(person, name)
    height = min(person.page.evaluate("document.body.offsetHeight"), MANUAL_HEIGHT_MAX)
    path = Path(person.arguments.manual) / f"{picture}.png"
    person.page.screenshot(path=path, full_page=True, clip={"x": 0, "y": 0, "width": width, "height": height})


def main() -> None:
    with visit("--kafka", "--broker-pid", "--pictures", "--manual") as person:
        open_the_shop(person)
        person.open("/")
        trade(person, 45)
        for picture in (it for it in IN_MANUAL if it != "trouble"):
            photograph_for_manual(person, picture)
        os.kill(int(person.arguments.broker_pid), signal.SIGKILL)
        person.open("/")
        expect(person.figure("Brokers")).to_have_text("2 of 3")
        brokers = {state: person.row("Brokers", state).get_by_role("link").first.get_attribute("href") or "" for state in ("up", "down")}
        trade(person, 10)
        photograph_for_manual(person, "trouble")
        pages = PAGES | {"trouble": "/", "broker": brokers["up"], "dead-broker": brokers["down"]}
        faults = [fault for name, path in pages.items() for fault in photograph(person, name, path, Path(person.arguments.pictures))]
        assert not faults, "\n".join(faults)


if __name__ == "__main__":
    main()
