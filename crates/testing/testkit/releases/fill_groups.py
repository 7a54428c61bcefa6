"""Fills a server with a streams group, and with groups that first used a topic before and after it grew."""

from functools import partial

from calls import Server
from clients import until
from fill import Filler

STREAMS, MEMBER = "word-count", "counter-1"
HOUR_MS = 3_600_000


def streams(filler: Filler) -> None:
    """The member stays, with a session that outlasts the check."""
    clients = filler.clients
    filler.create("words", 2, retention_ms=-1)
    clients.produce("words", ["to", "be", "or", "not"], "-p", "1")
    filler.alter("group", STREAMS, streams_session_timeout_ms=HOUR_MS, streams_initial_rebalance_delay_ms=0)
    epoch = 0

    def has_tasks() -> bool:
        nonlocal epoch
        topology = None if epoch else ("words", f"{STREAMS}-counts-changelog")
        epoch = clients.at_group(STREAMS, partial(Server.streams_heartbeat, group=STREAMS, member=MEMBER, epoch=epoch, topology=topology))
        return "[0, 1]" in str(clients.at_group(STREAMS, partial(Server.streams_group, group=STREAMS)))

    until(f"{MEMBER} has its tasks", has_tasks)
    clients.at_group(STREAMS, partial(Server.commit, group=STREAMS, member=MEMBER, epoch=epoch, topic="words", partition=1, offset=3))
    filler.trial(f"streams {STREAMS} {MEMBER} {epoch}", f"epoch {epoch} of Stable ")


def added_partitions(filler: Filler) -> None:
    """Neither group has an offset in partition 1. Only its stored first use tells that one of them is owed its records."""
    filler.create("widened", 1, retention_ms=-1)
    filler.clients.produce("widened", ["before"])
    filler.commit("early", "widened", 0, 1)
    filler.grow("widened", 2)
    filler.clients.produce("widened", ["after"], "-p", "1")
    filler.commit("belated", "widened", 0, 1)
    for group, offset in (("early", 0), ("belated", -1)):
        filler.alter("group", group, thalweg_read_added_partitions="true")
        filler.trial(f"stable-offset {group} widened 1", f"offset {offset} ")
