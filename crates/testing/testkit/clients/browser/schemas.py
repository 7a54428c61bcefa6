"""Subjects, their differences and their next versions, and records with a schema: shown, searched and written."""

import json

from playwright.sync_api import expect

from visitor import NARROW, WIDE, Visitor, visit

ODD = "<img src=x onerror=alert(1)>/'\""


def order(*more: dict[str, object]) -> bytes:
    fields = [{"name": "id", "type": "long"}, {"name": "total", "type": "double"}, *more]
    return json.dumps({"type": "record", "name": "Order", "namespace": "shop", "fields": fields}).encode()


def subjects(person: Visitor) -> None:
    person.open("/schemas")
    person.sees("There are no schemas yet.")
    person.check()
    for schema in (order(), order({"name": "coupon", "type": ["null", "string"], "default": None})):
        person.run("thalweg schema add orders-value - --type avro", schema)
    person.run('read -r subject; thalweg schema add "$subject" - --type json', f"{ODD}\n{json.dumps({'title': ODD})}".encode())
    for width in (NARROW, WIDE):
        person.resize(width)
        person.open("/schemas")
        expect(person.row("Subjects", "orders-value")).to_contain_text("BACKWARD")
        person.check()
        person.follow(ODD)
        person.check()
        assert json.loads(person.run(person.command())) == {"title": ODD}
        person.open("/schemas?name=ORDER")
        person.follow("orders-value")
        person.sees("Changes from version 1 to version 2")
        expect(person.page.locator("ins").filter(has_text="coupon")).to_have_count(1)
        expect(person.page.locator("del")).to_have_count(0)
        person.check()
    person.follow("Version 1")
    person.follow("to version 1")
    expect(person.page.locator("del").filter(has_text="coupon")).to_have_count(1)
    assert person.open("/schemas/subject?subject=absent") == 404


def records(person: Visitor) -> None:
    person.run("thalweg topic create orders; thalweg produce orders --encode", b'{"id": 1, "total": 5}\n{"id": 2, "total": 500}\n')
    person.run("thalweg produce orders --input whole", b"\0\0\0\0\1 is no order")
    person.open("/topic/records?topic=orders&where=value.total>100")
    person.sees("Avro, schema 2")
    assert [json.loads(it.split(" Avro")[0])["id"] for it in person.listed()] == [2], person.listed()
    person.open("/topic/record?topic=orders&partition=0&offset=2")
    person.sees("Not decoded: it does not fit schema 1")
    person.open("/topic/write?topic=orders")
    person.submit("Write the record", {"Value": '{"id": 3}'})
    person.sees("total")
    assert "--encode=orders-value" in person.command()
    person.check()
    person.submit("Write the record", {"Value": '{"id": 3, "total": 1.5}'})
    person.follow("See the result")
    person.sees("Avro, schema 2")
    assert json.loads(person.run("thalweg consume orders --from -1 --decode")) == {"id": 3, "total": 1.5, "coupon": None}
    person.follow("Edit and send")
    expect(person.page.get_by_label("Encode the JSON")).to_have_value("orders-value")
    person.submit("Write the record", {})
    assert len(set(person.run("thalweg consume orders --from -2 --output json | grep -o '\"value[^,]*'").splitlines())) == 1
    person.open("/topic/records?topic=orders&where=value.total>100&column=value.id")
    assert person.listed("value.id") == ["2"]
    assert json.loads(person.download("JSON lines"))["value"] == {"id": 2, "total": 500, "coupon": None}


def a_version_is_checked_and_added(person: Visitor) -> None:
    def versions() -> str:
        return person.run("thalweg schema show orders-value --output json")

    person.open("/schemas/subject?subject=orders-value")
    person.follow("Add a version")
    person.submit("Check", {})
    person.sees("this is version 2 already")
    before, coupon = versions(), {"name": "coupon", "type": ["null", "string"], "default": None}
    person.submit("Check", {"Schema": "{"})
    expect(person.page.get_by_role("alert")).to_be_visible()
    person.submit("Check", {"Schema": order(coupon, {"name": "city", "type": "string"}).decode()})
    person.sees("not compatible at the level BACKWARD", "city")
    expect(person.page.get_by_role("button", name="Save")).to_have_count(0)
    person.submit("Check", {"Schema": "\ufeff" + order(coupon, {"name": "city", "type": "string", "default": "Zürich"}).decode()})
    expect(person.page.locator("ins").filter(has_text="Zürich")).to_have_count(1)
    expect(person.page.locator("del")).to_have_count(0)
    person.check()
    assert versions() == before, "a check saves nothing"
    person.run("thalweg schema add orders-value - --type avro", order(coupon, {"name": "note", "type": "string", "default": ""}))
    person.submit("Save", {})
    person.sees("the preview is out of date", "Changes from version 3")
    person.submit("Save", {})
    person.notice("saved as version 4")
    person.sees("Changes from version 3 to version 4")

    person.follow("Schemas")
    person.follow("Add a schema")
    person.page.get_by_label("Type").select_option("PROTOBUF")
    person.submit("Check", {"Subject": "carts-value", "Schema": 'syntax = "proto3";\nmessage Cart { string id = 1; }'})
    person.page.get_by_text("The same on the command line").click()
    person.run(person.command().replace("carts-value", "baskets-value"))
    person.submit("Save", {})
    assert len({person.row("Subjects", name).get_by_role("cell").last.inner_text() for name in ("carts", "baskets")}) == 1


def main() -> None:
    with visit() as person:
        subjects(person)
        records(person)
        a_version_is_checked_and_added(person)


if __name__ == "__main__":
    main()
