"""The daily changes in the console of a secured server, by an admin and by a user with few rights.

Most changes are made twice: by their button, and by the command that their page shows.
"""

from pathlib import Path

from playwright.sync_api import expect

from visitor import NARROW, WIDE, Visitor, visit

PASSWORD = "a password of bob's"


def log_in(person: Visitor, user: str, password: str) -> None:
    person.open("/login?next=/topics")
    person.submit("Log in", {"User": user, "Password": password})


def preview(person: Visitor, link: str, fields: dict[str, str], choices: dict[str, str] | None = None) -> None:
    person.follow(link)
    for label, value in (choices or {}).items():
        person.page.get_by_label(label, exact=True).select_option(value)
    person.submit("Preview", fields)


def confirm(person: Visitor, name: str = "") -> str:
    """Returns the command."""
    person.check()
    command = person.command()
    person.submit("Confirm", {"To confirm": name} if name else {})
    expect(person.page.locator("main > .done")).to_be_visible()
    return command


def follow_in_row(person: Visitor, table: str, text: str, link: str) -> None:
    with person.page.expect_navigation():
        person.row(table, text).get_by_role("link", name=link, exact=True).press("Enter")


def a_topic_lives_and_dies(person: Visitor) -> None:
    preview(person, "Create a topic", {"Name": "orders", "Partitions": "2", "Configs": "retention.mss=1d"})
    person.sees("did you mean retention.ms?")
    person.submit("Preview", {"Configs": "retention.ms=1d"})
    person.sees("gets 2 partitions, each with 1 replica")
    assert "orders" not in person.run("thalweg topic list")
    commands = [confirm(person)]
    person.notice("The topic orders is created.")
    assert person.page.url.endswith("/topics"), "it returns to where the user was"
    person.follow("See the result")
    expect(person.page.locator("main > .done")).to_have_count(0)
    preview(person, "Add partitions", {"Partitions": "3"})
    commands.append(confirm(person))
    exported = person.run("thalweg export --only topics")
    assert "partitions = 3" in exported and "86400000" in exported
    person.run("seq 1200 | thalweg produce orders")
    person.follow("Empty")
    person.sees("up to 1,200 records")
    for width in (NARROW, WIDE):
        person.resize(width)
        person.check()
    person.submit("Confirm", {"To confirm": "order"})
    person.sees("Nothing was changed")
    assert person.run("thalweg consume orders | wc -l") == "1200\n"
    commands.append(confirm(person, " orders "))
    assert person.run("thalweg consume orders") == ""
    person.run("thalweg group reset readers --topic orders --to latest")
    person.follow("Delete")
    person.sees("you can restore all of it")
    deleting = confirm(person, "orders")
    person.sees("There is no topic")
    person.run("\n".join(commands))
    assert person.run("thalweg export --only topics") == exported
    assert person.run("thalweg group offsets readers || true") == "", "the offsets go with their topic"
    person.run("thalweg group delete readers || true")
    person.run(deleting)


def a_shorter_retention_is_confirmed(person: Visitor) -> None:
    person.run("thalweg topic create brief; seq 100 | thalweg produce brief")
    person.open("/topic/config?topic=brief&config=retention.ms")
    person.submit("Set", {"New value": "7"})
    person.sees("That removes up to 100 records")
    person.submit("Confirm", {"To confirm": "yes"})
    person.sees("Nothing was changed")
    assert "retention.ms" not in person.run("thalweg export --only topics")
    assert confirm(person, "brief") == "thalweg config set topic brief retention.ms=7 --accept-data-loss"
    assert '"retention.ms" = "7"' in person.run("thalweg export --only topics")
    person.run("thalweg topic delete brief --now")
    person.open("/topics")


def lists_are_filtered_and_sorted(person: Visitor) -> None:
    person.run("""
        for topic in eu.Orders us.orders salaries; do thalweg topic create $topic --partitions 2; done
        seq 7 | thalweg produce us.orders; seq 3 | thalweg produce eu.Orders
        thalweg group reset "it's <b>Billing" --topic eu.Orders --topic us.orders --to earliest
        thalweg group reset audit-billing --topic eu.Orders --to earliest; thalweg group reset other --topic salaries --to earliest
    """)
    names = person.page.get_by_role("rowheader")
    person.submit("Filter", {"Name": "ORDER"})
    expect(names).to_have_text(["eu.Orders", "us.orders"])
    person.follow("Records")
    expect(names).to_have_text(["us.orders", "eu.Orders"])
    expect(person.row("Topics", "us.orders").locator("[data-heading=Records]")).to_have_text("7")
    person.check()
    person.follow("Records")
    expect(names).to_have_text(["eu.Orders", "us.orders"])
    person.follow("Groups")
    person.submit("Filter", {"Name": "billing"})
    person.follow("Lag")
    expect(names).to_have_text(["it's <b>Billing", "audit-billing"])


def a_group_loses_its_offsets(person: Visitor) -> None:
    group, offsets = "it's <b>Billing", '''thalweg group offsets "it's <b>Billing"'''
    person.follow(group)
    preview(person, "Delete offsets", {"Topic": "us.orders", "Partition": "0"})
    person.sees("loses its committed offsets in 1 partition")
    command = confirm(person, group)
    person.run(command.replace("--partition 0", "--partition 1"))
    assert person.run(offsets) == "eu.Orders,0,0\neu.Orders,1,0\n"
    person.follow("Delete")
    command = confirm(person, group)
    expect(person.page.get_by_role("rowheader")).to_have_text(["audit-billing", "other"])
    person.run(f'thalweg group reset "{group}" --topic salaries --to earliest; {command}; ! {offsets}')


def rights_are_given_and_taken(person: Visitor) -> None:
    export = "thalweg export --only roles,rules,quotas"
    before = person.run(export)
    person.follow("Security")
    preview(person, "Add a member", {"Role": "staff", "Member": "bob"})
    person.sees("No user with a password has this name")
    person.submit("Confirm", {})
    person.sees("Nothing was changed")
    giving = [confirm(person, "bob")]
    rule = {"Principal": "Role:staff", "Name": "eu.", "From": "127.0.0.0/8"}
    preview(person, "Add an ACL", rule, {"Operation": "Write", "Resource": "group", "Match": "prefix"})
    person.sees("the ACL would do nothing")
    person.page.get_by_label("Resource", exact=True).select_option("topic")
    person.submit("Preview", {})
    giving.append(confirm(person))
    preview(person, "Set a quota", {"User": "*", "Rate": "5MB"})
    giving.append(confirm(person))
    given = person.run(export)
    assert all(line in given for line in ('members = ["User:bob"]', 'topic = "eu."\nprefix = true', "= 5000000")), given
    follow_in_row(person, "Quotas", "each user", "Remove")
    taking = [confirm(person)]
    follow_in_row(person, "ACLs", "Role:staff", "Remove")
    taking.append(confirm(person))
    follow_in_row(person, "Roles", "staff", "Remove a member")
    person.submit("Preview", {"Member": "bobb"})
    person.submit("Confirm", {})
    person.sees("Nothing was removed")
    person.submit("Preview", {"Member": "bob"})
    taking.append(confirm(person))
    assert person.run(export) == before
    assert person.run("\n".join([*giving, export])).endswith(given)
    person.run("\n".join(taking))
    assert person.run(export) == before


def a_user_is_added(person: Visitor) -> None:
    preview(person, "Add a user", {"Name": "bob"})
    person.page.get_by_label("New password").fill("the first password")
    confirm(person)
    follow_in_row(person, "Users", "bob", "Password")
    person.page.get_by_label("New password").fill(PASSWORD)
    person.submit("Confirm", {})
    person.notice("The change is in effect.")
    assert "bob's" not in person.page.content() and "bob" not in person.page.url
    person.run("thalweg acl allow bob read --topic us.orders; thalweg acl allow bob create,delete --topic bob. --prefix")
    person.submit("Log out", {})


def few_rights_allow_few_changes(person: Visitor) -> None:
    log_in(person, "bob", PASSWORD)
    before = person.run("thalweg export")
    preview(person, "Create a topic", {"Name": "mine"})
    person.sees("lacks Create")
    person.submit("Preview", {"Name": "bob.test"})
    confirm(person)
    person.follow("See the result")
    person.follow("Delete")
    confirm(person, "bob.test")
    for path in (
        "/topic/delete?topic=us.orders",
        "/topic/empty?topic=us.orders",
        "/topic/delete?topic=salaries",
        "/topic/add-partitions?topic=us.orders&partitions=9&preview=yes",
        "/group/delete?group=other",
        "/transactions/abort?id=any",
        "/security/set-quota?user=bob&quota=producer_byte_rate&rate=1&preview=yes",
    ):
        assert person.open(path) == 403, path
    for path in ("/security/add-member?role=admin&member=bob&preview=yes", f"/security/delete-user?name={person.arguments.admin}"):
        person.open(path)
        person.submit("Confirm", {"To confirm": person.arguments.admin} if "delete" in path else {})
        person.sees("Log in as a user who has this permission")
    assert person.run("thalweg export") == before
    person.submit("Log out", {})


def main() -> None:
    with visit("--ca", "--admin", "--password-file") as person:
        arguments = person.arguments
        person.environment |= {"THALWEG_CA": arguments.ca, "THALWEG_USER": arguments.admin}
        person.environment["THALWEG_PASSWORD_FILE"] = arguments.password_file
        admin = (arguments.admin, Path(arguments.password_file).read_text())
        log_in(person, *admin)
        a_topic_lives_and_dies(person)
        a_shorter_retention_is_confirmed(person)
        lists_are_filtered_and_sorted(person)
        a_group_loses_its_offsets(person)
        rights_are_given_and_taken(person)
        a_user_is_added(person)
        few_rights_allow_few_changes(person)
        log_in(person, *admin)
        person.follow("Security")
        follow_in_row(person, "Users", "bob", "Delete")
        confirm(person, "bob")
        assert "bob" not in person.run("thalweg user list; thalweg export")


if __name__ == "__main__":
    main()
