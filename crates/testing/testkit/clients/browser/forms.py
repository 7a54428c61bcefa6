"""Every form of the console does what its preview has shown, once. The pages come from the console's own table of routes."""

import re
from pathlib import Path
from urllib.parse import urlencode

from playwright.sync_api import Locator, expect

import shop
from visitor import Visitor, visit

ROUTES = Path(__file__).parents[4] / "program/console/src/route.rs"
FILES_AND_LOGINS = ("/topic/download", "/topic/record/bytes", "/login", "/logout", "/login/provider", "/login/callback")

RULE = "principal=ann&effect=allow&operation=Read&resource=topic&match=literal&name=orders"
# A path without an entry gets a topic and a group. If that is not enough for its page or its form, the test fails.
QUERIES = {
    "/broker": "broker=1",
    "/topic/config": "topic=orders&config=retention.ms",
    "/topic/record": "topic=orders&partition=0&offset=0",
    "/group/reset": "group=billing&to=%2B1",
    "/queue": "group=jobs&do=discard&only=work:0:2",
    "/queue/config": "group=jobs&config=share.auto.offset.reset",
    "/schemas/subject": "subject=carts",
    "/topic/create": "name=new",
    "/topic/add-partitions": "topic=new&partitions=4",
    "/topic/change-config": "topic=full&config=retention.ms&value=1",
    "/topic/empty": "topic=spare",
    "/topic/delete": "topic=spare",
    "/topic/send-again": "topic=orders&partition=0&offset=0&to=orders",
    "/queue/send-back": "group=jobs&only=work:0:0",
    "/queue/discard": "group=jobs&only=work:0:1",
    "/group/delete": "group=idle",
    "/group/delete-offsets": "group=other&topic=orders",
    "/transactions/abort": "id=open",
    "/security/add-user": "name=ann",
    "/security/change-password": "name=ann",
    "/security/delete-user": "name=ann",
    "/security/add-member": "role=staff&member=ann",
    "/security/remove-member": "role=staff&member=ann",
    "/security/add-rule": RULE,
    "/security/remove-rule": RULE,
    "/security/set-quota": "user=ann&quota=producer_byte_rate&rate=1MB",
    "/security/delete-quota": "user=ann&quota=producer_byte_rate",
}
# For the fields that a page leaves empty.
TYPED = {"subject": "carts", "schema": '"string"', "value": "typed", "password": "a password of ann's"}

FORM = {"Content-Type": "application/x-www-form-urlencoded"}


def prepare(person: Visitor) -> None:
    person.run("""
        for topic in orders full spare gone; do thalweg topic create $topic --partitions 1 --config retention.ms=7d; seq 10 | thalweg produce $topic; done
        for group in billing idle other; do thalweg group reset $group --topic orders --to earliest; done
        thalweg queue create jobs --topic work; thalweg topic delete gone; thalweg topic create payments
    """)
    shop.fail_jobs(person, "jobs", "work", ["broken"] * 3)
    writer = person.start("kcat", "-Pb", person.arguments.kafka, "-t", "payments", "-Xtransactional.id=open", "-Xtransaction.timeout.ms=900000")
    assert writer.stdin is not None
    writer.stdin.write(b"a payment\n" * 500)
    writer.stdin.flush()
    person.run("until thalweg txn list --state ongoing | grep -q open; do sleep 0.2; done")
    person.open("/deleted-topics")
    QUERIES["/topic/restore"] = str(person.page.get_by_role("link", name="Restore").get_attribute("href")).partition("?")[2]


def open_filled(person: Visitor, path: str) -> Locator:
    """Returns the buttons that change something."""
    page = person.page
    assert person.open(f"{path}?{QUERIES.get(path, 'topic=orders&group=billing')}&preview=yes") == 200, path
    for field in page.locator("main form[method=post] :is(input, textarea):visible").all():
        name = str(field.get_attribute("name"))
        if name == "confirmation":
            field.fill(page.locator("#confirm label code").inner_text())
        elif name in TYPED and not field.input_value():
            field.fill(TYPED[name])
    if page.locator("#edit[method=post]").count():
        with page.expect_navigation():
            page.locator("#edit button").click()
    return page.locator("main form[method=post]:not(#edit) button")


def edit_each_field(person: Visitor) -> int:
    """Every field beside a confirmation must void it, also one of a form that forgot to say that it is previewed."""
    confirmation = person.page.locator("#confirm")
    if not confirmation.count():
        assert not person.page.locator("#edit").count(), "the form leads to no preview"
        return 0
    fields = person.page.locator("main form:not(#confirm) :is(input, textarea, select):visible").all()
    for field in fields:
        before, is_choice = field.input_value(), field.locator("option").count() > 0
        if is_choice:
            field.select_option(next(it for it in field.locator("option").all_inner_texts() if it != before))
        else:
            field.fill(before + "0")
        assert not confirmation.is_visible() and person.page.locator("#outdated").is_visible(), field.get_attribute("name")
        if is_choice:
            field.select_option(before)
        else:
            field.fill(before)
        assert confirmation.is_visible()
    return len(fields)


def every_form_is_edited_and_sent_twice(person: Visitor) -> None:
    routes = re.findall(r'^ +\(Route::(\S+), "(/\S*)"\),$', ROUTES.read_text(), re.MULTILINE)
    assert f"PATHS: [(Route, &str); {len(routes)}]" in ROUTES.read_text()
    edits = clicks = 0
    for route, path in (it for it in routes if it[1] not in FILES_AND_LOGINS):
        print(path, flush=True)
        buttons = open_filled(person, path)
        count = buttons.count()
        assert count or not route.startswith("Change"), path
        edits += edit_each_field(person)
        for index in range(count):
            if index:
                open_filled(person, path)
            address, body = person.click_twice(buttons.nth(index))
            assert person.page.locator("main > .done").is_visible(), person.page.get_by_role("main").inner_text()
            again = person.page.request.post(address, data=body, headers=FORM)
            assert again.status == 409 and "the form was already sent" in again.text(), path
            clicks += 1
    assert edits >= 30 and clicks >= 30, (edits, clicks)
    assert person.run("thalweg consume orders --from 10") == "typed\n1\n"
    assert person.run("thalweg group offsets billing") == "orders,0,1\n"
    assert person.run("thalweg consume work --from 3 | wc -l") == "1\n"


def an_edit_needs_a_new_preview(person: Visitor) -> None:
    person.run("thalweg topic create keyed --partitions 1; echo old=1 | thalweg produce keyed --key-separator =")
    person.open("/topic/add-partitions?topic=keyed&partitions=40&preview=yes")
    person.page.get_by_label("Partitions in all").fill("4")
    expect(person.page.get_by_role("button", name="Confirm")).to_have_count(0)
    person.check()
    person.submit("Preview", {})
    person.submit("Confirm", {})
    person.notice("has 4 partitions now")

    browser = person.page.context.browser
    assert browser is not None
    plain = browser.new_context(java_script_enabled=False).new_page()
    plain.goto(person.arguments.console + "/topic/add-partitions?topic=keyed&partitions=40&preview=yes")
    field, confirm = plain.get_by_label("Partitions in all"), plain.get_by_role("button", name="Confirm")
    assert confirm.is_visible() and not field.is_visible()
    plain.get_by_role("link", name="Edit").press("Enter")
    expect(field).to_be_visible()
    assert not confirm.is_visible()
    plain.context.close()


def an_outdated_preview_changes_nothing(person: Visitor) -> None:
    cases = (
        ("/topic/add-partitions?topic=keyed&partitions=9&preview=yes", "thalweg topic add-partitions keyed --partitions 8", "Confirm", {}),
        ("/topic/add-partitions?topic=new&partitions=9&preview=yes", "thalweg config set topic new cleanup.policy=compact", "Confirm", {}),
        ("/topic/delete?topic=full", "thalweg topic delete full --now; thalweg topic create full", "Confirm", {"To confirm": "full"}),
        ("/group/reset?group=billing&to=%2B1", "thalweg group reset billing --shift 1", "Reset 1 partition", {}),
        ("/group/reset?group=billing&to=earliest", "thalweg topic delete-records orders --partition 0 --before 1", "Reset 1 partition", {}),
    )
    state = "thalweg export --only topics; thalweg group offsets billing"
    for address, meanwhile, button, fields in cases:
        person.open(address)
        person.run(meanwhile)
        before = person.run(state)
        person.submit(button, fields)
        person.sees("Nothing was changed, because the preview is out of date")
        assert person.run(state) == before, address
    person.submit("Reset 1 partition", {})
    assert person.run("thalweg group offsets billing") == "orders,0,1\n", "the new preview can be confirmed"


def later_records_are_neither_skipped_nor_deleted(person: Visitor) -> None:
    person.open("/group/reset?group=billing&to=latest")
    expect(person.figure("Skipped")).to_have_text("11 records")
    person.run("seq 28 | thalweg produce orders")
    person.submit("Reset 1 partition", {})
    assert person.run("thalweg group offsets billing") == "orders,0,12\n"

    person.open("/topic/empty?topic=orders")
    person.sees("up to 39 records")
    person.run("echo later | thalweg produce orders")
    person.submit("Confirm", {"To confirm": "orders"})
    person.notice("but for the records written since the preview")
    assert person.run("thalweg consume orders") == "later\n"

    person.run("thalweg topic create tasks --partitions 1; thalweg queue create doers --topic tasks; seq 2 | thalweg produce tasks")
    person.open("/group/reset?group=doers&to=latest&topic=tasks")
    person.run("echo later | thalweg produce tasks")
    person.submit("Reset 1 partition", {})
    taken = shop.queue_call(person, "Take", {"groupId": "doers", "topics": ["tasks"], "maxRecords": 9, "maxWaitMs": 30_000})
    assert len(taken["deliveries"]) == 1, taken


def partitions_without_a_commit_are_reset_and_counted(person: Visitor) -> None:
    person.run("""
        thalweg topic create wide --partitions 2; seq 15 | thalweg produce wide --partition 0; seq 25 | thalweg produce wide --partition 1
        thalweg group reset half --partition wide:0 --to earliest
    """)
    person.open("/group/reset?" + urlencode({"group": "half", "to": "+1"}))
    person.sees("no offset to shift in 1 other partition")
    person.submit("Preview", {"To": "20"})
    expect(person.figure("Skipped")).to_have_text("35 records")
    expect(person.figure("Read after a first commit")).to_have_text("5 records")
    assert person.command() == "thalweg group reset half --topic wide --to 20"
    person.submit("Reset 2 partitions", {})
    assert person.run("thalweg group offsets half") == "wide,0,15\nwide,1,20\n"


def a_key_is_found_after_partitions_were_added(person: Visitor) -> None:
    person.open("/topic/records?topic=keyed&key=old")
    person.submit("Show", {"Until": "now"})
    assert person.listed() == ["1"]
    assert b'"old"' in person.download("Raw JSON lines")


def main() -> None:
    with visit("--kafka") as person:
        person.open("/audit")
        person.sees("This cluster keeps no audit log.")
        prepare(person)
        every_form_is_edited_and_sent_twice(person)
        an_edit_needs_a_new_preview(person)
        an_outdated_preview_changes_nothing(person)
        later_records_are_neither_skipped_nor_deleted(person)
        partitions_without_a_commit_are_reset_and_counted(person)
        a_key_is_found_after_partitions_were_added(person)


if __name__ == "__main__":
    main()
