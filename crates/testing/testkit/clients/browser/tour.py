"""Goes through every page of a cluster's console as a person would, on a wide and on a narrow screen."""

import json
import os
import re
import signal

from playwright.sync_api import expect

from visitor import NARROW, WIDE, Visitor, visit

ORDERS = 300


def orders(numbers: range) -> bytes:
    def line(number: int) -> str:
        order = {"order": number, "customer": {"name": "Ada", "city": "Zürich"}, "items": ["tea", "scones"], "total": 12.5}
        return f"order-{number}={json.dumps(order, ensure_ascii=False)}\n"

    return "".join(map(line, numbers)).encode()


def first_minute(person: Visitor) -> None:
    """An empty cluster says what to do first, and the page shows the result by itself."""
    person.open("/topics")
    person.sees("There is no topic")
    person.run(person.command() + " --replication-factor 3")
    expect(person.row("Topics", "orders")).to_be_visible()
    person.run("thalweg produce orders --key-separator = -H source=shop", orders(range(ORDERS)))
    person.follow("Groups")
    reading = person.command().replace("my-group", "shipping")
    person.start(*reading.split())
    person.run("thalweg group reset billing --topic orders --to 20")
    person.run("thalweg topic create payments --partitions 6 -r 1; thalweg topic create archive -r 1")
    payer = person.start(
        "kcat",
        "-P",
        "-b",
        person.arguments.kafka,
        "-t",
        "payments",
        "-p0",
        "-Xtransactional.id=checkout-1",
        "-Xtransaction.timeout.ms=900000",
    )
    assert payer.stdin is not None
    payer.stdin.write(b"a payment\n" * 500)
    payer.stdin.flush()


def find_records(person: Visitor) -> None:
    person.follow("Topics")
    person.follow("orders")
    times = person.listed("Time")
    assert len(times) == 50 and times == sorted(times, reverse=True)
    person.submit("Show", {"Where": 'value.order % 100 == 17 && headers.source == "shop"'})
    assert sorted(person.listed("Key")) == ["order-117", "order-17", "order-217"]
    person.check()
    assert person.run(person.command()).count("Zürich") == 3
    saved = person.download("Raw JSON lines").splitlines()
    assert sorted(json.loads(line)["key"] for line in saved) == ["order-117", "order-17", "order-217"]
    person.submit("Show", {"Where": "value.ordr == 17"})
    person.sees("No such key: ordr")
    person.submit("Show", {"Where": "order = 17"})
    expect(person.page.get_by_role("alert")).to_contain_text("not valid CEL at column 7")
    person.submit("Show", {"Where": "", "Contains": "ZÜRICH", "Key": "order-17"})
    assert person.listed("Key") == ["order-17"]
    person.page.get_by_role("link", name=re.compile("^[0-9] . [0-9]")).press("Enter")
    person.sees('"city": "Zürich"', "4 fields", "source", "shop")
    person.check()
    assert json.loads(person.run(person.command()))["key"] == "order-17"

    person.follow("Records")
    person.submit("Show", {"Partition": "0", "From": "30"})
    assert person.listed("Partition / offset")[0] == "0 / 30"
    person.follow("Newer →")
    assert person.listed("Partition / offset")[0] == "0 / 80"
    person.submit("Show", {"Partition": "", "From": "1h"})
    assert person.listed("Partition / offset")[0].endswith(" / 0")
    person.check()
    person.submit("Show", {"From": "yesterday"})
    person.sees('"yesterday" is not a position')


def write_and_watch(person: Visitor, width: int) -> None:
    person.follow("Write")
    person.check()
    person.submit("Write the record", {"Key": f"note-{width}", "Value": "it's two\nlines", "Headers": "by=hand"})
    person.notice("The record is written")
    person.follow("See the result")
    person.sees("it's two")
    person.follow("Edit and send")
    again = person.command()
    person.follow("Tail")
    person.sees("Waiting for records")
    person.run(again)
    person.sees(f"note-{width}", "it's two\\nlines", "by=hand")
    person.run("thalweg produce orders --key-separator =", orders(range(ORDERS, ORDERS + 2)))
    person.sees(f"order-{ORDERS}", f"order-{ORDERS + 1}")
    person.check()
    person.submit("Follow", {"Where": "value.order % 100 == 50"})
    person.sees("Waiting for records")
    person.run("thalweg produce orders --key-separator =", orders(range(400, 600)))
    person.sees("order-450", "order-550")
    assert len(person.listed()) == 2


def change_a_config(person: Visitor) -> None:
    person.follow("Configs")
    person.follow("retention.ms")
    person.submit("Set", {"New value": "soon"})
    expect(person.page.get_by_role("alert")).to_contain_text("retention.ms")
    person.submit("Set", {"New value": "3d"})
    person.notice("The config retention.ms is changed.")
    person.follow("retention.ms")
    person.sees("259200000")
    person.check()
    setting = person.command()
    person.submit("Use the default", {})
    expect(person.page.get_by_role("main")).not_to_contain_text("259200000")
    person.run(setting)
    person.follow("Configs")
    own = person.row("Configs", "this topic").filter(has=person.page.get_by_text("this topic", exact=True))
    expect(own).to_contain_text(re.compile("retention.ms.*259200000.*604800000"))
    person.check()


def explain_a_backlog(person: Visitor) -> None:
    person.follow("Groups")
    expect(person.row("Groups", "shipping")).to_contain_text("stable")
    person.check()
    person.follow("shipping")
    expect(person.row("Members", "127.0.0.1")).to_be_visible()
    person.check()
    person.follow("Reset offsets")
    person.submit("Preview", {"To": "earliest", "Topic": "orders"})
    expect(person.page.get_by_role("alert")).to_contain_text("member")
    person.page.get_by_label("Also while it runs").check()
    person.submit("Preview", {})
    person.sees("Its members join again")
    person.check()
    assert "--running" in person.command()
    person.submit("Reset 3 partitions", {})
    person.notice("The offsets are reset.")

    person.follow("Groups")
    person.follow("billing")
    person.follow("Diagnose")
    person.submit("Diagnose", {"Seconds": "1"})
    expect(person.page.get_by_role("list", name="Diagnosis")).to_contain_text("no members")
    person.check()
    person.follow("Reset offsets")
    person.submit("Preview", {"To": "-5"})
    person.sees("Read again15 records", "Skipped0 records", "reads 5 records again")
    person.check()
    assert committed(person) == [20, 20, 20], "a preview changes nothing"
    person.submit("Reset 3 partitions", {})
    person.notice("The offsets are reset.")
    assert committed(person) == [15, 15, 15]
    person.follow("Reset offsets")
    person.submit("Preview", {"To": "20"})
    person.sees("Skipped15 records")
    person.run(person.command())


def committed(person: Visitor) -> list[int]:
    printed = person.run("thalweg group lag billing --output json")
    return [int(offset) for offset in re.findall(r'"committed_offset": ?(\d+)', printed)]


def look_around(person: Visitor) -> None:
    person.follow("Transactions")
    expect(person.row("Open transactions", "checkout-1")).to_contain_text("payments / 0")
    person.check()
    person.follow("Security")
    person.sees("off: everything is allowed", "There are no users.")
    person.check()
    person.follow("Topics")
    reader = person.start("bash", "-c", "while thalweg consume orders; do sleep 1; done")
    expect(person.row("Topics", "orders").locator("[data-heading='Read rate']")).to_contain_text("kB/s")
    reader.kill()
    expect(person.row("Topics", "orders")).to_contain_text(re.compile(r"kB.*records/s.*billing, \d+ behind"))
    person.check()
    person.follow("Clients")
    expect(person.row("Clients", "librdkafka").first).to_contain_text(re.compile(r"ANONYMOUS.*rdkafka.*127\.0\.0\.1:.*Kafka"))
    person.follow("Connected")
    person.check()
    person.submit("Filter", {"Name": "nobody"})
    person.sees("No such client")
    person.follow("Cluster")
    expect(person.row("Brokers", "records/s")).to_have_count(int(person.arguments.broker_count))
    expect(person.row("Groups that are behind", "billing")).to_be_visible()
    person.check()
    person.follow(person.page.get_by_role("table", name="Brokers").get_by_role("rowheader").first.inner_text())
    expect(person.row("Largest topics", "orders")).to_contain_text("B")
    expect(person.figure("Stored")).to_contain_text("B")
    person.check()
    person.follow("Cluster")


def watch_a_move(person: Visitor) -> None:
    person.run("thalweg produce archive", (b"x" * 1000 + b"\n") * 8000)
    holder = re.findall(r'"leader": ?(\d+)', person.run("thalweg topic describe archive --output json"))[0]
    brokers = person.page.get_by_role("table", name="Brokers").get_by_role("rowheader").all_inner_texts()
    target = next(broker for broker in brokers if broker != holder)
    person.run("thalweg config set cluster follower.replication.throttled.rate=300000")
    person.run(f"thalweg cluster reassign archive:0={target}")
    expect(person.row("Moves", "archive / 0")).to_contain_text(re.compile(r"manual.* of 8\.\d+ MB\d.*s$"))
    expect(person.row("Brokers", "%")).to_have_count(len(brokers))
    person.check()
    person.run("thalweg cluster reassign --cancel archive:0; thalweg topic delete archive")


def abort_a_transaction(person: Visitor) -> None:
    person.follow("Transactions")
    person.follow("Abort")
    person.sees("checkout-1 has written to 1 partition")
    assert person.command() == "thalweg txn abort checkout-1 --accept-data-loss"
    person.submit("Confirm", {"To confirm": "checkout-1"})
    person.notice("The transaction is aborted.")
    assert "checkout-1" not in person.run("thalweg txn list --state ongoing")


def read_the_first_screen(person: Visitor) -> None:
    verdict, findings = person.page.locator("#findings > summary"), person.page.get_by_role("listitem")
    story = re.compile(r"^\d+ of \d+ partitions take no writes\..* Start broker (\d+) again\.Broker \1 is down\.")
    expect(person.page.locator("#story")).to_contain_text(story)
    count = int(person.arguments.broker_count)
    expect(person.figure("Brokers").filter(has=person.page.get_by_role("img", name="bad"))).to_have_text(f"{count - 1} of {count}")
    expect(findings).to_have_count(0)
    expect(person.page.get_by_role("table", name="Brokers")).to_be_in_viewport()
    verdict.press("Enter")
    findings.first.get_by_role("button", name="Copy").first.press("Enter")
    person.check(audit=True)
    expect(findings.filter(has_text="no leader").get_by_role("link").first).to_have_attribute("href", "/topic?topic=payments")
    with person.page.expect_navigation():
        findings.first.get_by_role("link").press("Enter")
    expect(person.figure("State")).to_have_text("down")
    expect(findings.first).to_contain_text("is offline")
    person.follow("Topics")
    person.page.get_by_label("Name contains").press("Control+V")
    expect(person.page.get_by_label("Name contains")).to_have_value("thalweg cluster replace-broker ID")


def lose_a_broker(person: Visitor) -> None:
    """While a broker is silent, pages load with what the others know, and say what is missing."""
    pid = int(person.arguments.broker_pid)
    os.kill(pid, signal.SIGSTOP)
    try:
        assert person.open("/topic?topic=orders") == 200
        person.sees("billing")
        expect(person.page.get_by_role("img", name=re.compile("out of sync"))).to_have_count(3)
        for width in (NARROW, WIDE):
            person.resize(width)
            person.check()
        assert person.open("/topic?topic=payments") == 200
        expect(person.row("Partitions", "no leader")).to_have_count(2)
        person.follow("Records")
        person.sees("has no leader")
        person.follow("Cluster")
        expect(person.row("Brokers", "down")).to_have_count(1)
        read_the_first_screen(person)
    finally:
        os.kill(pid, signal.SIGCONT)


def main() -> None:
    with visit("--kafka", "--broker-pid", "--broker-count") as person:
        first_minute(person)
        for width in (WIDE, NARROW):
            person.resize(width)
            find_records(person)
            write_and_watch(person, width)
            change_a_config(person)
            explain_a_backlog(person)
            look_around(person)
        watch_a_move(person)
        abort_a_transaction(person)
        lose_a_broker(person)


if __name__ == "__main__":
    main()
