"""Names that look like markup, broken and huge records, many partitions and a flood of records: all stay text, within bounds."""

import json
import re
import shlex
import time
from base64 import b64encode
from urllib.parse import quote

from playwright.sync_api import expect

from visitor import NARROW, WIDE, Visitor, visit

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
        person.open(f"/topic/records?topic=-names&key={quote(name)}")
        person.follow(f"0 / {offset}")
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
    person.follow("Clients")
    expect(person.row("Clients", NAMES[0]).first).to_be_visible()
    person.check()
    assert person.open(f"/topic?topic={quote(NAMES[1])}") in (400, 404)


def records_stay_bounded(person: Visitor) -> None:
    person.run("thalweg topic create odd --partitions 1 --config max.message.bytes=32MiB")
    person.run("thalweg produce odd --input raw", b"caf\xc3\x28\xff\n" + b"x" * (30 << 20) + b"\n" + b"[" * 30_000 + b"]" * 30_000 + b"\n")
    person.open("/topic/records?topic=odd")
    person.sees("63 61 66 c3 28 ff hex", "31.46 MB")
    stays_small(person)
    for offset, text in enumerate(["0000  63 61 66 c3 28 ff", "the first 65.54 kB are shown", "JSON, 60.00 kB"]):
        person.open(f"/topic/record?topic=odd&partition=0&offset={offset}")
        person.sees(text)
        stays_small(person)
    for rest, status in [("partition=0&offset=3", 404), ("partition=0&offset=x", 400), ("partition=9&offset=0", 404)]:
        assert person.open(f"/topic/record?topic=odd&{rest}") == status, rest


def a_record_is_read_copied_and_sent_again(person: Visitor) -> None:
    person.run("thalweg topic create kinds --partitions 1; thalweg topic create kinds.copy --partitions 1")
    packed, hebrew = b"\x82\xa2id\x07\xa4name\xa3Ada", '{"שם": "עדה", "גיל": 36, "cell": "a,=SUM(1)"}'
    records = [((42).to_bytes(8, "big"), packed), (b"=rtl", hebrew.encode()), (b"lines", b"one\r\ntwo")]
    lines = [json.dumps({"key_base64": b64encode(key).decode(), "value_base64": b64encode(value).decode()}) for key, value in records]
    person.run("thalweg produce kinds --input json", "\n".join(lines).encode())
    person.open("/topic/records?topic=kinds&where=key==42 %26%26 value.name=='Ada'")
    assert (person.listed("Key"), person.listed()) == (["42 64-bit integer"], ['{"id":7,"name":"Ada"} MessagePack'])
    person.follow("0 / 0")
    person.sees('"name": "Ada"', "MessagePack, 14 B")
    assert person.download("Download the value") == packed
    person.follow("Raw")
    person.sees("0000  82 a2 69 64")
    person.follow("Send again")
    person.submit("Preview", {"To the topic": "kinds.copy"})
    person.run(person.command())
    person.submit("Confirm", {})
    person.sees("0000  82 a2 69 64")
    person.follow("See the result")
    assert person.listed() == ['{"id":7,"name":"Ada"} MessagePack'] * 2 and person.listed("Key") == ["42 64-bit integer"] * 2

    person.resize(WIDE)
    person.open("/topic/records?topic=kinds")
    places = [word.bounding_box() for word in person.row("Records", "=rtl").locator("bdi").all()]
    assert len(places) == 3 and places == sorted(places, key=lambda box: box["x"] if box else 0), "the members keep their order"
    saved = person.download("Raw JSON lines")
    assert not re.search(rb'[,;"]=', saved)
    person.run("thalweg topic create kinds.saved --partitions 1; thalweg produce kinds.saved --input json", saved)
    assert len({person.run(f"thalweg consume {topic} --format '%T%k%s' | cksum") for topic in ("kinds", "kinds.saved")}) == 1
    person.resize(NARROW)
    person.follow("0 / 1")
    person.page.get_by_role("button", name="Copy the value").press("Enter")
    person.sees("Copied")
    person.follow("Edit and send")
    expect(person.page.locator("[name=key]")).to_have_value("=rtl")
    person.page.locator("[name=value]").press("Control+End")
    person.page.keyboard.press("Control+V")
    expect(person.page.locator("[name=value]")).to_have_value(hebrew * 2)
    assert person.open("/topic/write?topic=kinds&partition=0&offset=2") == 400, "the form would change its line ends"


def a_long_search_goes_on_by_itself(person: Visitor) -> None:
    person.run("thalweg topic create long --partitions 1")
    person.run("thalweg produce long --key-separator =", b"needle=found\n" + b"hay=\n" * 30_000)
    person.open("/topic/records?topic=long&key=needle")
    person.sees("Searched 30,001 of 30,001 offsets", "found")
    person.run("thalweg config set topic long thalweg.key.index=true && thalweg consume long --latest --with-key needle")
    person.submit("Show", {"Key": "needle"})
    expect(person.page.locator("#newest")).to_contain_text("found")
    person.check()
    person.run("thalweg config set topic long thalweg.key.index=auto")
    person.submit("Show", {"Key": "hay"})
    assert len(person.listed()) == 50
    person.follow("Older →")
    assert person.listed("Partition / offset")[0] == "0 / 29950"

    # Each of these takes all the time that a record may.
    person.run("thalweg topic create slow --partitions 1")
    person.run("thalweg produce slow", b"[2]\n" + (json.dumps([1] * 300).encode() + b"\n") * 160 + b"[3]\n")
    endless = "/topic/records?topic=slow&where=value.all(a, value.all(b, value.all(c, value.all(d, a == d))))"
    person.open(endless)
    person.page.get_by_role("button", name="Stop").press("Enter")
    expect(person.page.get_by_role("link", name="Continue searching")).to_be_visible()
    person.open(endless)
    assert person.listed() == ["[3]", "[2]"]
    person.sees("Searched 162 of 162 offsets", "no result for 160 records")
    for rest in ("0.0", "0.-1.5", "x", "0.7fffffffffffffff.5"):
        assert person.open(f"/topic/records?topic=slow&rest={rest}") == 400, rest
    person.open("/topic/records?topic=long")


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


def all_pages(person: Visitor) -> list[str]:
    values = person.listed()
    while links := person.page.get_by_role("link", name=re.compile("^(Older|Newer) →")).all_inner_texts():
        stays_small(person)
        person.follow(links[0])
        values += person.listed()
    return values


def pages_cover_all_partitions(person: Visitor) -> None:
    values = write_spread(person, "spread", 40, 200)
    for query, expected in [("", values[::-1]), ("from=-2", values[:-81:-1]), ("from=1&until=3", values[40:120])]:
        # A busy server runs out of time, and then keeps the order only within each partition.
        for _ in range(5):
            person.open(f"/topic/records?topic=spread&{query}")
            found = all_pages(person)
            assert sorted(found) == sorted(expected), query
            if found == expected:
                break
        assert found == expected, query

    # Each record is followed by the marker of its transaction.
    person.run("thalweg topic create marked --partitions 1")
    for value in ("a", "b", "c"):
        person.run(f"kcat -b {person.arguments.kafka} -P -t marked -X transactional.id=marker", value.encode())
    person.open("/topic/records?topic=marked&from=-3")
    assert person.listed() == ["c", "b", "a"]


def a_search_finds_what_any_partitioner_wrote(person: Visitor) -> None:
    person.run("thalweg topic create mixed --partitions 6")
    person.run("thalweg produce mixed --key-separator =", b"c6=java\n")
    person.run(f"kcat -b {person.arguments.kafka} -P -t mixed -k c6", b"librdkafka\n" * 30)
    used = {json.loads(line)["partition"] for line in person.run("thalweg consume mixed --output json").splitlines()}
    assert len(used) == 2, "the two hash this key differently"
    person.run(f"thalweg produce mixed --key-separator = --partition {max(set(range(6)) - used)}", b"c6=chosen\n")
    person.open("/topic/records?topic=mixed&key=c6")
    assert person.listed() == ["librdkafka"] * 30 + ["java"]
    person.follow("Search all partitions")
    assert sorted(person.listed()) == ["chosen", "java"] + ["librdkafka"] * 30


def the_tail_forgets(person: Visitor) -> None:
    person.follow("Tail")
    person.sees("Waiting for records")
    person.run("thalweg produce long", b"flood\n" * 5000)
    person.sees("records not shown.")
    # What a day would bring.
    person.page.evaluate("document.querySelector('#tail tbody').append(...Array.from({length: 999}, () => document.createElement('tr')))")
    person.run("thalweg produce long", b"one more\n")
    person.sees("one more")
    expect(person.page.locator("#tail tbody tr")).to_have_count(200)


def long_lists_come_in_pages(person: Visitor) -> None:
    name, count = "w" * 249, int(person.arguments.partitions)
    person.run(f"thalweg topic create {name} --partitions {count}")
    person.open("/topics?name=www")
    stays_small(person)
    person.follow(name)
    person.follow("Overview")
    person.follow("Next →")
    person.sees(f"51 to 100 of {count:,}")
    stays_small(person)
    person.follow("Tail")
    person.sees("Waiting for records")
    person.run(f"thalweg produce {name} --key-separator =", b"wide=the only record\n")
    person.sees("the only record")
    for path in ("records?key=wide", "records?from=1h"):
        person.open(f"/topic/{path}&topic={name}")
        person.sees("the only record")
        stays_small(person)


def other_sites_get_nothing(person: Visitor) -> None:
    person.open("/topic/write?topic=odd")
    token = person.page.locator("[name=token]").input_value()
    http, address = person.page.request, person.arguments.console + "/topic/write"
    form: dict[str, str | float | bool] = {"topic": "odd", "value": "forged", "pass": person.page.locator("[name=pass]").input_value()}
    assert http.post(address, form=form).status == 403
    assert http.post(address, form=form | {"token": token}, headers={"Origin": "http://127.0.0.1:1"}).status == 403
    assert http.get(address + "?topic=odd", headers={"Host": "site.example"}).status == 403
    assert person.open("/topic/record?topic=odd&partition=0&offset=3") == 404
    written = http.post(address, form=form | {"token": token})
    assert "The record is written" in written.text()
    assert re.match("default-src 'none'", written.headers["content-security-policy"])


def main() -> None:
    with visit("--kafka", "--partitions") as person:
        person.resize(NARROW)
        names_stay_text(person)
        records_stay_bounded(person)
        a_long_search_goes_on_by_itself(person)
        the_tail_forgets(person)
        a_record_is_read_copied_and_sent_again(person)
        pages_cover_all_partitions(person)
        a_search_finds_what_any_partitioner_wrote(person)
        long_lists_come_in_pages(person)
        other_sites_get_nothing(person)


if __name__ == "__main__":
    main()
