"""The calls that a mirror's copier and its commands make. No server connects to a source, so none has to run."""

import base64
import struct
from typing import Any

from calls import LATEST, expect
from clients import Clients, again
from wire import Failure


class MirrorTopic:
    """A mirror topic, and its link as the controller has it now."""

    def __init__(self, clients: Clients, name: str) -> None:
        self.clients, self.name = clients, name
        found = [topic for topic in self.call("DescribeMirrors").get("topics", []) if topic["name"] == name]
        if not found:
            raise Failure(f"{name} is no mirror topic")
        self.id, self.link = found[0]["topicId"], found[0]["link"]

    def call(self, method: str, **request: Any) -> Any:
        return self.clients.call("Mirror", method, **request)

    def alter(self, **change: Any) -> None:
        self.call("AlterMirrors", changes=[{"topicId": self.id, "epoch": self.link["epoch"], **change}])

    def report(self, **progress: Any) -> bool:
        """Gives whether the copier may write the topic back to its source."""
        answer = self.call("ReportProgress", copierId=1, topics=[{"topicId": self.id, "epoch": self.link["epoch"], **progress}])
        return self.id in answer.get("writableTopicIds", [])

    def append(self, batch: bytes, gap: int = 0) -> int:
        """Appends a batch to partition 0, `gap` offsets after its end. Gives the new end."""
        end = self.clients.offset(self.name, 0, LATEST)
        placed = base64.b64encode(struct.pack(">q", end + gap) + batch[8:]).decode()
        request = {"log": {"topicId": self.id}, "epoch": self.link["epoch"], "expectedEndOffset": end, "batches": placed}

        def attempt() -> int:
            log = self.call("Append", logs=[request])["logs"][0]
            expect(log.get("error", {}).get("code", 0), f"Append to {self.name}")
            return int(log["logEndOffset"])

        return again(attempt)
