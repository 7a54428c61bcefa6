"""Names that look like markup, broken and huge records, many partitions and a flood of records: all stay text, within bounds."""

import json
import re
import shlex
import time
from urllib.parse import quote

from playwright.sync_api import expect

from visitor import NARROW, Visitor, visit

NAMES = [
    "<img src=x onerror=alert(1)>",
    "\"'><script>alert(1)</script>",
    "javascript:alert(1)",
    '=HYPERLINK("//example.com")',
    "--dry-run; $(echo x) `echo y` \\' \u202e\x1b[2J",
]
PAGE_BYTES_MAX = 200_000


def stays_small(person: Visitor) -> None:
    person.check()
    assert len(person.page.content()) < PAGE_BYTES_MAX, person.page.url


def names_stay_text(person: Visitor) -> None:
    person.run("thalweg topic create --partitions 1 -- -names")
    kcat = f"kcat -b {person.arguments.kafka}"
    for name in NAMES:
        word = shlex.quote(name)
        person.run(f"{kcat} -P -t -names -k {word} -H x{word}={word}", name.encode())
        person.run(f"thalweg group reset --topic=-names --to earliest -- {word}")
    person.start("kcat", "-b", person.arguments.kafka, "-X", f"client.id={NAMES[0]}", "-G", "watched", "--", "-names")
    for offset, name in enumerate(NAMES):
        shown = name.replace("\u202e", "\\u{202e}").replace("\x1b", "\\u{1b}")
        person.open(f"/topic/search?topic=-names&key={quote(name)}")
        person.follow(f"Partition 0, offset {offset}")
        person.check()
        person.follow("Groups")
        person.follow(shown)
        expect(person.page.get_by_role("heading", level=1)).to_have_text(f"Group {shown}")
        person.follow("Reset offsets")
        person.submit("Preview", {"To": "latest"})
        person.check()
        # The command must reach this very group.
        person.run(person.command())
        person.follow("Lag")
        person.sees("Lag0 records")
        assert person.page.locator("main :is(img, script)").count() == 0
    person.open("/group?group=watched")
    expect(person.row("Members", NAMES[0])).to_be_visible()
    assert person.open(f"/topic?topic={quote(NAMES[1])}") in (400, 404)


def records_stay_bounded(person: Visitor) -> None:
    person.run("thalweg topic create odd --partitions 1 --config max.message.bytes=32MiB")
    person.run("thalweg produce odd --input raw", b"caf\xc3\x28\xff\n" + b"x" * (30 << 20) + b"\n" + b"[" * 30_000 + b"]" * 30_000 + b"\n")
    person.open("/topic/records?topic=odd")
    person.sees("hex 63 61 66 c3 28 ff", "31.46 MB")
    stays_small(person)
    for offset, text in enumerate(["0000  63 61 66 c3 28 ff", "the first 65.54 kB are shown", "JSON, 60.00 kB"]):
        person.open(f"/topic/record?topic=odd&partition=0&offset={offset}")
        person.sees(text)
        stays_small(person)
    for rest, status in [("partition=0&offset=3", 404), ("partition=0&offset=x", 400), ("partition=9&offset=0", 404)]:
        assert person.open(f"/topic/record?topic=odd&{rest}") == status, rest


def a_long_search_goes_on_by_itself(person: Visitor) -> None:
    person.run("thalweg topic create long --partitions 1")
    person.run("thalweg produce long --key-separator =", b"needle=found\n" + b"hay=\n" * 30_000)
    person.open("/topic/search?topic=long&key=needle")
    person.sees("Searched 30,001 of 30,001 offsets", "found")
    person.submit("Find", {"Key": "hay"})
    person.follow("Search older records →")
    expect(person.page.get_by_role("listitem").first).to_contain_text("offset 29975")


def shown(person: Visitor) -> list[str]:
    """The values of the listed records."""
    return person.page.get_by_role("list", name="Records").locator("dd:last-child").all_inner_texts()


def write_spread(person: Visitor, topic: str, partition_count: int, count: int) -> list[str]:
    """Writes records to the partitions in turn, each later than the one before, and returns their values."""
    person.run(f"thalweg topic create {topic} --partitions {partition_count}")
    # One key for each partition.
    person.run(f"thalweg topic create {topic}.keys --partitions {partition_count}")
    person.run(f"seq 1000 | sed 's/$/=/' | thalweg produce {topic}.keys --key-separator =")
    probes = map(json.loads, person.run(f"thalweg consume {topic}.keys --output json").splitlines())
    keys = {probe["partition"]: probe["key"] for probe in probes}
    start_ms = int(time.time() - 600) * 1000
    lines = [json.dumps({"key": keys[n % partition_count], "value": f"v{n}", "timestamp_ms": start_ms + n}) for n in range(count)]
    person.run(f"thalweg produce {topic} --input json", "\n".join(lines).encode())
    return [f"v{n}" for n in range(count)]


def a_list_is_complete_or_says_what_it_leaves_out(person: Visitor) -> None:
    values = write_spread(person, "spread", 40, 400)
    newest = values[::-1]
    for start, expected, note in [
        ("-2", newest[:80], None),
        ("-3", newest[:100], "Earlier records are not shown. They continue in partition 0, 1, 2"),
        ("", newest[:25], "Earlier records are not shown."),
        ("9", values[360:385], "Later records are not shown. They continue in partition 25, 26"),
    ]:
        # A busy server may run out of time, and then says so.
        for _ in range(10):
            person.open(f"/topic/records?topic=spread&from={start}")
            if "may be missing" not in person.page.get_by_role("main").inner_text():
                break
        assert shown(person) == expected, (start, shown(person))
        if note:
            person.sees(note)
        else:
            expect(person.page.get_by_role("main")).not_to_contain_text(re.compile("not shown|may be missing"))
        stays_small(person)
    person.follow("25")
    assert shown(person) == ["v385"]

    # Each record is followed by the marker of its transaction.
    person.run("thalweg topic create marked --partitions 1")
    for value in ("a", "b", "c"):
        person.run(f"kcat -b {person.arguments.kafka} -P -t marked -X transactional.id=marker", value.encode())
    person.open("/topic/records?topic=marked&from=-3")
    assert shown(person) == ["c", "b", "a"]


def a_search_finds_what_any_partitioner_wrote(person: Visitor) -> None:
    person.run("thalweg topic create mixed --partitions 6")
    person.run("thalweg produce mixed --key-separator =", b"c6=java\n")
    person.run(f"kcat -b {person.arguments.kafka} -P -t mixed -k c6", b"librdkafka\n" * 30)
    used = {json.loads(line)["partition"] for line in person.run("thalweg consume mixed --output json").splitlines()}
    assert len(used) == 2, "the two hash this key differently"
    person.run(f"thalweg produce mixed --key-separator = --partition {max(set(range(6)) - used)}", b"c6=chosen\n")
    person.open("/topic/search?topic=mixed&key=c6")
    found = []
    # A busy server takes more pages for the same records.
    while True:
        expect(person.page.locator("main:has(progress):not(:has(a[data-follow]))")).to_be_visible()
        found += shown(person)
        links = person.page.get_by_role("link", name=re.compile("^Search ")).all_inner_texts()
        if not links:
            break
        person.sees("Not searched yet")
        person.follow(links[0])
    assert found == ["java"] + ["librdkafka"] * 30 + ["chosen"], found


def the_tail_forgets(person: Visitor) -> None:
    person.follow("Tail")
    person.sees("Waiting for records")
    person.run("thalweg produce long", b"flood\n" * 5000)
    person.sees("records not shown.")
    # What a day would bring.
    person.page.evaluate("document.getElementById('tail').append(...Array.from({length: 1000}, () => document.createElement('li')))")
    person.run("thalweg produce long", b"one more\n")
    person.sees("one more")
    expect(person.page.get_by_role("listitem")).to_have_count(200)


def long_lists_come_in_pages(person: Visitor) -> None:
    name, count = "w" * 249, int(person.arguments.partitions)
    person.run(f"thalweg topic create {name} --partitions {count}")
    person.open("/topics?prefix=w")
    stays_small(person)
    person.follow(name)
    person.follow("Next →")
    person.sees(f"51 to 100 of {count:,}")
    stays_small(person)
    person.follow("Tail")
    person.sees("Waiting for records")
    person.run(f"thalweg produce {name} --key-separator =", b"wide=the only record\n")
    person.sees("the only record")
    for path in ("search?key=wide", "records?from=1h"):
        person.open(f"/topic/{path}&topic={name}")
        person.sees("the only record")
        stays_small(person)


def other_sites_get_nothing(person: Visitor) -> None:
    person.open("/topic/write?topic=odd")
    token = person.page.locator("[name=token]").input_value()
    http, address = person.page.request, person.arguments.console + "/topic/write"
    form: dict[str, str | float | bool] = {"topic": "odd", "value": "forged"}
    assert http.post(address, form=form).status == 403
    assert http.post(address, form=form | {"token": token}, headers={"Origin": "http://127.0.0.1:1"}).status == 403
    assert http.get(address + "?topic=odd", headers={"Host": "site.example"}).status == 403
    assert person.open("/topic/record?topic=odd&partition=0&offset=3") == 404
    written = http.post(address, form=form | {"token": token})
    assert "The record is written." in written.text()
    assert re.match("default-src 'none'", written.headers["content-security-policy"])


def main() -> None:
    with visit("--kafka", "--partitions") as person:
        person.resize(NARROW)
        names_stay_text(person)
        records_stay_bounded(person)
        a_long_search_goes_on_by_itself(person)
        the_tail_forgets(person)
        a_list_is_complete_or_says_what_it_leaves_out(person)
        a_search_finds_what_any_partitioner_wrote(person)
        long_lists_come_in_pages(person)
        other_sites_get_nothing(person)


if __name__ == "__main__":
    main()
