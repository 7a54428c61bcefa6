"""Fills a server with a share group that has done a part of its work."""

from fill import Filler


def jobs(filler: Filler) -> None:
    filler.create("jobs", 1, retention_ms=-1)
    filler.alter("group", "workers", share_auto_offset_reset="earliest", thalweg_share_order="key", thalweg_share_schedule="true")
    produce = filler.clients.produce
    # A record that waits keeps the start of the queue below those that are finished.
    produce("jobs", ["late:never"], "-K:", "-H", f"thalweg.deliver.at={2**62}")
    produce("jobs", [f"soon:job-{n}" for n in range(6)], "-K:")
    assert filler.clients.thalweg("consume", "jobs", "--queue=workers", "--count=4").split() == [f"job-{n}" for n in range(4)]
    filler.trial("prints consume jobs --queue=workers --count=2", "job-4 job-5")
