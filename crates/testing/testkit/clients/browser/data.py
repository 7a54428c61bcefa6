"""The console as the place to look at data: records as columns and files, dead letters, trends, and what is kept in the bucket."""

import csv
import io
import json
import re
import time
from datetime import UTC, datetime, timedelta
from urllib.parse import urlsplit

from playwright.sync_api import expect

import shop
from visitor import NARROW, WIDE, Visitor, visit

ORDERS = range(1500)
HOUR_S = 3600
ODD_CAUSE = "<img src=x onerror=alert(1)>\r\n'$(echo x)'"


def path(person: Visitor) -> str:
    return urlsplit(person.page.url).path


def table_of(file: bytes) -> list[dict[str, str]]:
    assert file.startswith(b"\xef\xbb\xbf"), "Excel needs the mark"
    return list(csv.DictReader(io.StringIO(file.decode("utf-8-sig"), newline="")))


def add_column(person: Visitor, field: str) -> None:
    with person.page.expect_navigation():
        person.page.get_by_role("button", name=f"Show {field} as a column").click()


def find_large_orders_from_zurich(person: Visitor) -> None:
    wanted = [it for it in map(shop.order, ORDERS) if it["total"] > 395 and it["customer"]["city"] == "Zürich"]
    totals = sorted(str(it["total"]) for it in wanted)
    assert len(totals) > 1
    person.open("/topic/records?topic=orders")
    person.submit("Show", {"Where": shop.FILTER})
    assert sorted(person.listed("value.total")) == totals
    expect(person.page.locator("td mark").filter(has_text="Zürich")).to_have_count(len(totals))
    assert sorted(row["value.total"] for row in table_of(person.download("CSV"))) == totals
    assert sorted((json.loads(it)["value"] for it in person.download("JSON lines").splitlines()), key=str) == sorted(wanted, key=str)

    person.page.get_by_role("button", name="Open partition").first.press("Enter")
    expect(person.page.locator(".opened .marked")).to_have_text([re.compile("Zürich"), re.compile("total")])
    for field in ("value.items[0].sku", 'headers["trace-id"]'):
        add_column(person, field)
    assert set(person.listed('headers["trace-id"]')) == {"7f3a"}
    for width in (NARROW, WIDE):
        person.resize(width)
        expect(person.page.locator(".opened .record")).to_be_visible()
        person.check(audit=True)
    person.submit("Show", {"Contains": "orderplaced"})
    person.page.goto(person.page.url)
    assert sorted(person.listed("value.items[0].sku")) == sorted(it["items"][0]["sku"] for it in wanted), "the address holds it all"
    expect(person.page.locator("[data-heading=Value] mark").first).to_have_text("OrderPlaced")
    person.follow("Remove the column value.items[0].sku")
    assert "value.items[0].sku" not in table_of(person.download("CSV"))[0]
    assert path(person) == "/topic/records"
    assert person.open("/topic/records?topic=orders&column=total") == 400


def add_a_column_without_the_script(person: Visitor) -> None:
    browser = person.page.context.browser
    assert browser is not None
    plain = Visitor(browser.new_context(java_script_enabled=False).new_page(), person.arguments, person.processes)
    plain.open("/topic/records?topic=orders&contains=Chur")
    plain.follow(plain.listed("Partition / offset")[0].strip())
    add_column(plain, "value.customer.city")
    assert set(plain.listed("value.customer.city")) == {"Chur"}
    expect(plain.page.get_by_role("button", name=re.compile("Copy|Open|Local"))).to_have_count(0)
    plain.page.context.close()


def copy_a_record(person: Visitor) -> None:
    person.open("/topic/records?topic=orders&column=value.note")
    person.page.locator("[data-heading=Key]").first.click()
    person.follow("Edit and send")
    assert json.loads(person.page.locator("[name=value]").input_value()) == shop.order(ORDERS[-1])
    person.submit("Write the record", {"Value": '{"note": "=1+2;@SUM(1)"}'})
    person.notice("The record is written")
    assert person.listed("value.note")[:2] == ["=1+2;@SUM(1)", "none"]
    person.submit("Show", {"Where": "has(value.note)"})
    assert [row["value.note"] for row in table_of(person.download("CSV"))] == ["'=1+2;'@SUM(1)"]


def read_and_type_local_times(person: Visitor) -> None:
    person.open("/topic/records?topic=orders")
    in_utc = person.listed("Time")[5]
    person.submit("Show", {"From": in_utc})
    assert person.listed("Time")[0] == in_utc
    person.page.get_by_role("button", name="Local time").click()
    local = datetime.fromisoformat(person.listed("Time")[0])
    assert local == datetime.fromisoformat(in_utc[:-4]).replace(tzinfo=UTC) and local.utcoffset() == timedelta(hours=5.5)
    person.submit("Show", {"From": local.replace(tzinfo=None).isoformat(timespec="milliseconds")})
    assert datetime.fromisoformat(person.listed("Time")[0]) == local
    person.page.get_by_role("button", name="Local time").click()


def choose(person: Visitor, button: str, *offsets: int) -> None:
    for offset in offsets:
        person.page.get_by_role("checkbox", name=f"Choose thumbnails / 0 / {offset}").check()
    person.submit(button, {})


def choose_among_similar_causes(person: Visitor) -> None:
    person.run("thalweg queue create mailers --topic mails")
    causes = ["SMTP 451 for request 7", "SMTP 550 for request 0c9e-beef", "SMTP 451 for request req_8x", "SMTP 451 at login"]
    shop.fail_jobs(person, "mailers", "mails", causes)
    person.follow("Queues")
    person.follow("mailers")
    expect(person.row("Causes", "SMTP … for request …").locator("[data-heading=Letters]")).to_have_text("3")
    person.submit("Show", {"Cause contains": "smtp 451"})
    person.follow("SMTP 451 for request …")
    choose(person, "Discard")
    assert person.run(person.command().replace("dlq discard", "dlq list")).count("SMTP") == 2
    person.submit("Confirm", {"To confirm": "mailers"})
    assert shop.letters(person, "mailers") == [1, 3]


def send_failed_jobs_back(person: Visitor) -> None:
    person.run("thalweg queue create resizers --topic thumbnails --no-copies; thalweg group reset archiver --topic thumbnails --to latest")
    shop.fail_jobs(person, "resizers", "thumbnails", ["not a picture", "disk full", ODD_CAUSE, "disk full", "disk full"])
    person.follow("Queues")
    expect(person.row("Queues", "resizers").locator("[data-heading=Dead]")).to_have_text("5")
    person.check()
    person.follow("resizers")
    person.submit("Show", {"Since": "12h"})
    expect(person.row("Causes", "disk full").locator("[data-heading=Letters]")).to_have_text("3")
    expect(person.row("Dead letters", "not a picture")).to_contain_text('"picture": "cat-0.jpg"')
    person.page.get_by_role("button", name="Open thumbnails / 0 / 0").click()
    expect(person.page.locator(".opened")).to_contain_text('"width": 320')
    person.check()
    person.follow("disk full")
    choose(person, "Send back")
    person.sees("This writes 3 jobs to thumbnails", "also archiver")
    person.check(audit=True)
    expect(person.page.locator("[name=count][form=confirm]")).to_have_value("3")
    shop.fail_jobs(person, "resizers", "thumbnails", ["disk full"])
    person.submit("Confirm", {})
    person.notice("Sent back 3 jobs.")
    assert shop.letters(person, "resizers") == [0, 2, 5], "a letter that came after the preview stays"
    assert person.run("thalweg consume thumbnails --from 6 --format '%k '") == "cat-1 cat-3 cat-4 "

    person.follow("Show all causes")
    choose(person, "Discard", 5)
    person.submit("Confirm", {"To confirm": "resizers"})
    person.notice("Discarded 1 dead letter.")
    person.follow(ODD_CAUSE.replace("\r\n", "\\r\\n"))
    choose(person, "Send back")
    assert person.run(person.command()) == "wrote 1 record to thumbnails\n"
    assert path(person) == "/queue" and shop.letters(person, "resizers") == [0]
    person.submit("Confirm", {})
    person.sees("No such dead letter is pending any more")

    person.run("thalweg topic delete-records thumbnails --partition 0 --before 1")
    person.open("/queue?group=resizers")
    expect(person.figure("Dead")).to_have_text("1 job")
    expect(person.figure("Waiting")).to_have_text(f"{json.loads(person.run('thalweg queue list --output json'))[0]['waiting']} jobs")
    expect(person.row("Dead letters", "not a picture")).to_contain_text("has been deleted")
    choose(person, "Send back")
    person.submit("Confirm", {})
    person.sees("Sent back 0 jobs, but not 1 more")
    assert shop.letters(person, "resizers") == [0]
    person.follow("Cancel")
    person.page.get_by_text("Configs", exact=True).click()
    person.follow("share.delivery.count.limit")
    person.submit("Set", {"New value": "7"})
    assert path(person) == "/queue" and "7" in person.run("thalweg queue describe resizers | grep count.limit")
    person.follow("dlq.resizers")
    assert "not a picture offset 0 of thumbnails-0" in person.listed()[-1]


def see_whether_a_group_catches_up(person: Visitor) -> None:
    person.open("/")
    expect(person.page.locator("#findings > summary")).to_contain_text("Over an hour behind: 1 group")
    person.follow("billing")
    expect(person.figure("Behind by").get_by_role("img", name="bad")).to_be_visible()
    outlook, deadline = person.figure("Catches up"), time.monotonic() + 120
    expect(outlook).to_contain_text("no ")
    # The focus is inside the part that is kept current.
    link = person.row("Partitions", "orders / 0").get_by_role("link").first
    link.focus()
    while "in about" not in outlook.inner_text():
        assert time.monotonic() < deadline
        person.run("thalweg group reset billing --shift 5")
        time.sleep(1)
    expect(link).to_be_focused()
    expect(person.page.locator(".forecast")).to_have_count(1)
    person.check()

    chart, reading = person.page.get_by_role("img", name="Lag since"), person.page.locator(".cursor")
    chart.hover(position={"x": 1, "y": 20})
    expect(reading).to_have_text(re.compile(r"^1,50\d records\s\d\d:\d\d:\d\d UTC$"))
    person.page.mouse.move(0, 0)
    expect(reading).to_be_hidden()
    chart.press("ArrowLeft")
    expect(reading).to_contain_text(re.compile(r"^1,[0-4]\d\d records"))

    person.figure("Lag").select_text()
    person.run("thalweg group reset billing --to latest")
    expect(person.page.locator("#connection")).to_contain_text("paused")
    person.page.evaluate("getSelection().empty()")
    expect(outlook).to_have_text("it keeps up")
    expect(person.page.locator("#connection")).to_be_hidden()


def back_up_delete_and_restore(person: Visitor) -> None:
    person.follow("Backups")
    person.sees("There are no backups.")
    person.run(person.command())
    person.follow("Take a backup")
    person.submit("Confirm", {})
    person.notice("The backup is complete")
    expect(person.row("Backups", "complete").first).to_be_visible()
    person.check()
    person.open("/topic?topic=orders")
    for size in ("On disk", "In the bucket", "Size on disk"):
        expect(person.figure(size)).to_contain_text("kB")
    person.follow("Delete")
    person.submit("Confirm", {"To confirm": "orders"})
    person.follow("Deleted topics")
    person.check()
    person.follow("Restore")
    person.submit("Preview", {"Under the name": "orders.old"})
    person.submit("Confirm", {})
    person.sees("The topic orders.old is restored.", "There is no deleted topic")
    assert person.run("thalweg consume orders.old | wc -l") == f"{len(ORDERS) + 1}\n"


def main() -> None:
    with visit() as person:
        person.run("thalweg topic create orders --partitions 3")
        shop.write_orders(person, "orders", ORDERS, age_s=2 * HOUR_S)
        person.run("thalweg group reset billing --topic orders --to earliest")
        find_large_orders_from_zurich(person)
        add_a_column_without_the_script(person)
        read_and_type_local_times(person)
        copy_a_record(person)
        send_failed_jobs_back(person)
        see_whether_a_group_catches_up(person)
        back_up_delete_and_restore(person)
        choose_among_similar_causes(person)


if __name__ == "__main__":
    main()
