"""Fills a server with compacted logs."""

from fill import CODECS, Filler
from fill_transactions import librdkafka

PRICES = "prices"
THOUSAND_YEARS_MS = 1000 * 365 * 86_400_000


def prices(filler: Filler) -> None:
    """A log with holes, erased tombstones, tombstones that stay, compacted transactions, and a dirty end."""
    clients = filler.clients
    # The last value of each key. An empty one is a tombstone.
    last: dict[str, str] = {}

    def write(records: dict[str, str], codec: str = "none") -> None:
        clients.produce(PRICES, [f"{key}:{value}" for key, value in records.items()], "-K:", "-Z", "-z", codec)
        last.update(records)

    def compact() -> bool:
        """Whether the log holds just the last values then."""
        clients.thalweg("topic", "compact", PRICES)
        return sorted(clients.records(PRICES, 0, form="%k:%s")) == sorted(f"{key}:{value}".encode() for key, value in last.items())

    filler.create(PRICES, 1, cleanup_policy="compact", delete_retention_ms=0)
    write({f"erased-{n}": "soon gone" for n in range(5)})
    write({f"erased-{n}": "" for n in range(5)})
    last.clear()
    write({"oldest": "stays"})
    assert any(compact() for _ in range(5)), "the tombstones are not erased"

    filler.alter("topic", PRICES, delete_retention_ms=THOUSAND_YEARS_MS)
    for turn, codec in enumerate(CODECS):
        write({"replaced": f"a whole batch {turn}"})
        write({f"item-{n}": f"{codec} price {n} " + "x" * 40 for n in range(turn * 6, 40)}, codec)
    write({f"item-{n}": "" for n in range(0, 40, 7)})
    librdkafka(filler, "pricing", PRICES, [(True, [("item-1", "committed")]), (False, [("item-2", "aborted")])])
    last["item-1"] = "committed"
    write({"newest": "stays"})
    assert compact(), "the log is not compacted"

    # No later round may change what a reader finds.
    filler.alter("topic", PRICES, min_compaction_lag_ms=THOUSAND_YEARS_MS)
    clean = len(last)
    write({"item-3": "dirty", "item-4": ""})
    filler.trial(f"read-committed {PRICES} 0", f"records {clean + 2} ")


def internal(filler: Filler) -> None:
    for topic in ("__consumer_offsets", "__transaction_state"):
        filler.clients.thalweg("topic", "compact", topic)
