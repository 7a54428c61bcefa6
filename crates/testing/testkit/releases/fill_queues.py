"""Fills a server with a share group that has done a part of its work, and one with dead letters."""

from calls import LATEST
from clients import until
from fill import Filler

# Enough for marks in two bytes of the bitmap.
LETTERS = 12
HANDLED = {0: "discard", 2: "redrive", 4: "discard", 9: "discard", 10: "redrive"}


def jobs(filler: Filler) -> None:
    filler.clients.thalweg("config", "set", "cluster", "group.share.delivery.count.limit=7")
    filler.create("jobs", 1, retention_ms=-1)
    filler.alter("group", "workers", share_auto_offset_reset="earliest", thalweg_share_order="key", thalweg_share_schedule="true")
    produce = filler.clients.produce
    # A record that waits keeps the start of the queue below those that are finished.
    produce("jobs", ["late:never"], "-K:", "-H", f"thalweg.deliver.at={2**62}")
    produce("jobs", [f"soon:job-{n}" for n in range(6)], "-K:")
    assert filler.clients.thalweg("consume", "jobs", "--queue=workers", "--count=4").split() == [f"job-{n}" for n in range(4)]
    filler.trial("prints consume jobs --queue=workers --count=2", "job-4 job-5")


def dead_letters(filler: Filler) -> None:
    """Dead letters of which some were redriven or discarded ahead of older ones."""
    clients = filler.clients
    filler.create("mails", 1, retention_ms=-1)
    filler.create("dlq.mailers", 1, retention_ms=-1, errors_deadletterqueue_group_enable="true")
    clients.thalweg("queue", "create", "mailers", "--topic=mails")
    for n in range(LETTERS):
        clients.produce("mails", [f"mail-{n}"])
        (taken,) = clients.call("Queue", "Take", groupId="mailers", topics=["mails"], maxWaitMs=30_000)["deliveries"]
        rejection = {"token": taken["token"], "verdict": "VERDICT_REJECT", "cause": "no such address"}
        clients.call("Queue", "Settle", groupId="mailers", settlements=[rejection])
    until("the dead letters are written", lambda: clients.offset("dlq.mailers", 0, LATEST) == LETTERS)
    for n, command in HANDLED.items():
        clients.thalweg("dlq", command, "mailers", f"--only=mails:0:{n}")
    filler.trial("redrive mailers mails", str([f"mail-{n}" for n in range(LETTERS) if n not in HANDLED]))
