"""Fills a server with a mirror topic in each state, one that has halted for each cause, and a mirror with owners of each kind."""

from typing import Any, NamedTuple

import trials
from calls import LATEST
from clients import until
from copier import MirrorTopic
from fill import Filler
from trials import TIMESTAMP
from wire import batch, marker

SOURCE = {"clusterId": "east", "topicId": "AQIDBAUGBwgJCgsMDQ4PEA"}
SOURCE_WITHOUT_IDS = {"clusterId": "west"}
SOURCE_WITH_OWNERS = {"clusterId": "north"}
DRAIN, PROMOTE, FORCE = {"step": "STEP_DRAIN"}, {"step": "STEP_PROMOTE"}, {"step": "STEP_FORCE"}
WITH_WAY_BACK = {"step": "STEP_PROMOTE_WITH_WAY_BACK"}
HALTS = {"DIVERGED": [1, 4], "STALE": [2], "UNREADABLE": [3]}

WRITTEN, READ_ONLY, RETRY = "offset ", "error 44", "error 19"
COPIED, FENCED = "end ", "error 95"


class State(NamedTuple):
    """The changes that lead to a state, and the answers that a client and a copier get there."""

    changes: list[dict[str, Any]]
    client: str
    copier: str
    has_open_transaction: bool = False


# The names are those of `thalweg mirror status`.
STATES = {
    "mirroring": State([], READ_ONLY, COPIED, has_open_transaction=True),
    "draining": State([DRAIN], RETRY, COPIED),
    "promoted": State([DRAIN, PROMOTE], WRITTEN, FENCED),
    "forced": State([FORCE], WRITTEN, FENCED, has_open_transaction=True),
    "writing-back": State([DRAIN, WITH_WAY_BACK], WRITTEN, FENCED),
    "demoted": State([DRAIN, PROMOTE, {"demote": SOURCE_WITHOUT_IDS}], READ_ONLY, FENCED),
    "returning": State([DRAIN, WITH_WAY_BACK, {"demote": SOURCE}], READ_ONLY, FENCED),
}


def create(filler: Filler, name: str, partitions: int, source: dict[str, str] = SOURCE) -> MirrorTopic:
    """A mirror topic with a committed and an aborted transaction, a gap and an idempotent producer. Four records are committed."""
    wanted = {"name": name, "partitionCount": partitions, "configs": {"retention.ms": "-1"}, "source": source}
    filler.clients.call("Mirror", "CreateMirrors", topics=[wanted])
    until(f"{name} exists", lambda: filler.partitions(name) == partitions)
    topic = MirrorTopic(filler.clients, name)
    topic.append(batch(0, 0, 0, [b"kept 0", b"kept 1"], TIMESTAMP, transactional=True))
    topic.append(batch(1, 0, 0, [b"aborted"], TIMESTAMP, transactional=True))
    topic.append(marker(0, True, TIMESTAMP))
    topic.append(marker(1, False, TIMESTAMP))
    topic.append(batch(2, 0, 7, [b"kept 2", b"kept 3"], TIMESTAMP), gap=5)
    topic.report(currentAtMs=topic.link["currentAtMs"], recoveryPointMs=TIMESTAMP)
    return topic


def states(filler: Filler) -> None:
    clients = filler.clients
    for word, state in STATES.items():
        name = f"copy.{word}"
        topic = create(filler, name, 1)
        if state.has_open_transaction:
            topic.append(batch(3, 0, 0, [b"open"], TIMESTAMP, transactional=True))
        for change in state.changes:
            MirrorTopic(clients, name).alter(**change)
        assert word in clients.thalweg("mirror", "status", name).split(), name
        filler.trial(f"link {name}", trials.link(clients, name))
        filler.trial(f"write {name}", state.client)
        filler.trial(f"copy {name}", state.copier)
        filler.trial(f"write-back {name}", "allowed" if WITH_WAY_BACK in state.changes else "refused")

    until("the forced promotion has aborted", lambda: clients.offset("copy.forced", 0, LATEST, read_committed=True) == 14)
    filler.trial("read-committed copy.forced 0", "records 5 ")
    # The open transaction holds the copied record back. A promotion aborts it only if the server knows its producer as the source's.
    filler.trial("read-committed copy.mirroring 0", "records 4 ")
    filler.trial("step copy.mirroring STEP_FORCE", "STATE_PROMOTED")
    filler.trial("read-committed copy.mirroring 0", "records 5 ")
    filler.trial("step copy.draining STEP_PROMOTE", "STATE_PROMOTED")
    filler.trial("step copy.returning STEP_FOLLOW", "STATE_MIRRORING")


def halted(filler: Filler) -> None:
    topic = create(filler, "copy.halted", 5)
    for cause, partitions in HALTS.items():
        topic.alter(halt={"cause": f"HALT_CAUSE_{cause}", "partitions": partitions, "reason": f"it is {cause.lower()}"})
    filler.trial(f"link {topic.name}", trials.link(filler.clients, topic.name))
    filler.trial(f"copy {topic.name}", COPIED)
    filler.trial(f"step {topic.name} STEP_DRAIN", "error POLICY_VIOLATION")


def owners(filler: Filler) -> None:
    """A mirror in the middle of its migration. One topic still follows, one is promoted, and one was promoted and then deleted."""
    clients, source = filler.clients, SOURCE_WITH_OWNERS["clusterId"]
    changes: dict[str, list[dict[str, Any]]] = {
        "owned.there": [{"followedConfigs": {"values": {"retention.ms": "-1"}}}, {"keepsHistory": True}],
        "owned.here": [{"followedConfigs": {}}, DRAIN, PROMOTE, {"sourceEnds": {"offsets": [12, -1, 0]}}],
        "owned.deleted": [FORCE],
    }
    for name, steps in changes.items():
        create(filler, name, 3, SOURCE_WITH_OWNERS)
        for change in steps:
            MirrorTopic(clients, name).alter(**change)
    filler.delete("owned.deleted")

    def own(kind: str, owner: str, **names: str) -> str:
        entry = {"kind": f"OWNED_KIND_{kind}", **names, "owner": f"OWNER_{owner}"}
        clients.call("Mirror", "AlterMirrors", owners=[{"sourceClusterId": source, **entry}])
        return " ".join(entry.values())

    entries = [
        # A promotion records these by itself.
        "OWNED_KIND_TOPIC owned.here OWNER_HERE",
        "OWNED_KIND_TOPIC owned.deleted OWNER_HERE",
        own("GROUP", "HERE", topic="owned.here", groupId="moved"),
        own("GROUP", "HERE", topic="owned.there", groupId="moved"),
        own("GROUP", "SOURCE", topic="owned.here", groupId="returned"),
        own("OTHER_GROUPS", "SOURCE"),
        own("RIGHTS", "HERE"),
        own("REGISTRY", "SOURCE"),
    ]
    for owner in ("HERE", "UNSPECIFIED"):
        own("GROUP", owner, topic="owned.here", groupId="forgotten")
    filler.trial(f"owners {source}", ", ".join(sorted(entries)))
    filler.trial("link-details owned.there", "source ends [] followed configs [('retention.ms', '-1')] keeps history True")
    filler.trial("link-details owned.here", "source ends [12, -1, 0] followed configs [] keeps history False")
