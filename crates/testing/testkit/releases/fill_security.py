"""Fills a server with users, roles, rules, quotas and audit events."""

import itertools
import json

import trials
from calls import LATEST
from clients import until
from fill import Filler
from trials import AUDIT
from wire import MECHANISMS

AUDITED = {"login", "login-failed", "refused", "rehearsed", "change"}
SNAPSHOTS = "snapshots/*.snapshot"
REFUSED_BY_RULES = "error 29"

RULES = """
acl allow alice produce,consume --topic orders --group billing
acl allow alice create,delete,describe-configs --topic alice. --prefix
acl allow alice produce --topic ledger --transactional-id alice- --prefix
acl allow alice describe --cluster
acl allow bob read --topic *
acl deny bob read --topic payments
acl deny bob all --topic tri --prefix
acl deny * all --topic orders --host 192.0.2.0/24
acl allow dave read --topic grown --host 127.0.0.1
acl allow dave read --topic large --host 192.0.2.7
acl allow Group:finance describe --group *
acl allow Role:analysts consume --topic re --group analysis. --prefix
acl allow alice read --topic payments
acl remove alice read --topic payments
acl allow erin read --topic orders
role add analysts alice bob erin Group:finance
role remove analysts bob
role add admin carol
user delete erin
"""

# Far above what a check uses.
QUOTAS = """
quota set --for-user alice producer_byte_rate=10MB consumer_byte_rate=20MB request_percentage=250
quota delete --for-user alice request_percentage
quota set --for-user bob --for-client-id reports consumer_byte_rate=5MB
quota set --for-user * controller_mutation_rate=1000.5
quota set --for-client-id * producer_byte_rate=900MB
quota set --for-client-id batch request_percentage=50
quota set --for-ip 192.0.2.7 connection_creation_rate=20
"""


def rights(filler: Filler) -> None:
    thalweg = filler.clients.thalweg
    thalweg("user", "add", "alice", given="alice-secret")
    thalweg("user", "add", "bob", given="bob-before")
    thalweg("user", "passwd", "bob", given="bob-secret")
    thalweg("user", "add", "carol", "--iterations=8192", given="carol-\u00fc-secret")
    thalweg("user", "add", "erin", given="erin-secret")
    # Kafka's call can set the password of one mechanism alone.
    filler.clients.server().set_sha256_password("dave", "dave-secret", iterations=5000)
    for command in (RULES + QUOTAS).splitlines():
        if command:
            thalweg(*command.split())

    for mechanism in MECHANISMS:
        for known in ("alice alice-secret", "bob bob-secret", "carol carol-\u00fc-secret"):
            filler.trial(f"login {known} {mechanism}", "accepted")
        filler.trial(f"login alice wrong {mechanism}", "refused")
    filler.trial("login bob bob-before SCRAM-SHA-256", "refused")
    filler.trial("login erin erin-secret SCRAM-SHA-512", "refused")
    filler.trial("login dave dave-secret SCRAM-SHA-512", "refused")

    for user, allowed, refused in (
        ("alice alice-secret", ["orders", "reborn"], ["payments"]),
        ("bob bob-secret", ["orders"], ["payments", "trimmed"]),
        ("carol carol-\u00fc-secret", ["payments"], []),
        ("dave dave-secret", ["grown"], ["large"]),
    ):
        for topic in allowed + refused:
            filler.trial(f"fetch {user} {topic}", "allowed" if topic in allowed else REFUSED_BY_RULES)


def snapshot(filler: Filler) -> None:
    """Makes the controllers take a snapshot of all that is there, and changes some of it afterwards."""
    folders = list(filler.clients.nodes.folder.glob("*/metadata"))
    earlier = {file for folder in folders for file in folder.glob(SNAPSHOTS)}
    sizes = itertools.count(100000)

    def change() -> bool:
        filler.alter("topic", "empty", max_message_bytes=next(sizes))
        return all(set(folder.glob(SNAPSHOTS)) - earlier for folder in folders)

    # Further changes would bring the next snapshot closer, and that one would replace this one.
    until("each controller has a new snapshot", change)
    thalweg = filler.clients.thalweg
    thalweg("user", "add", "grace", given="grace-secret")
    thalweg("role", "add", "analysts", "grace")
    thalweg("acl", "allow", "grace", "read", "--topic", "empty")
    thalweg("quota", "set", "--for-user", "grace", "consumer_byte_rate=30MB")
    filler.trial("fetch grace grace-secret empty", "allowed")
    filler.trial("fetch grace grace-secret reborn", "allowed")


def audit(filler: Filler) -> None:
    """Causes an event of each kind, and waits until they are stored."""
    clients = filler.clients
    filler.alter("topic", AUDIT, retention_ms=-1)
    forbidden = "fetch alice alice-secret payments"
    clients.thalweg("acl", "mode", "rehearse")
    until("rules are rehearsed", lambda: trials.answer(clients, forbidden).endswith("allowed"))
    clients.thalweg("acl", "mode", "on")
    until("rules are enforced", lambda: trials.answer(clients, forbidden).endswith(REFUSED_BY_RULES))
    trials.answer(clients, "login alice wrong SCRAM-SHA-256")
    until("the events are stored", lambda: AUDITED <= {json.loads(value)["kind"] for value in clients.records(AUDIT, 0, form="%s")})
    count = clients.offset(AUDIT, 0, LATEST)
    filler.trial(f"head {AUDIT} 0 {count}", f"records {count} ")
    filler.trial(f"audit {count}", "intact")
