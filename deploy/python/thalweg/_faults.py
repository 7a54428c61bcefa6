"""Orders faults through the route /dev/faults."""

import json
from contextlib import closing
from dataclasses import dataclass, fields
from http.client import HTTPConnection, HTTPException
from typing import Any, Literal
from urllib.parse import urlencode, urlsplit

from thalweg._errors import ThalwegError

FaultKind = Literal["silent", "silent-after-applying", "close", "close-after-applying", "delay", "error", "error-after-applying"]

_TIMEOUT_SECONDS = 30


@dataclass(frozen=True)
class Fault:
    """An order, and how often it had struck when the server was asked."""

    id: int
    call: str
    fault: FaultKind
    struck: int
    count: int | None = None
    client_id: str | None = None
    error: str | None = None
    delay_ms: int | None = None


class Faults:
    """The faults of the `thalweg dev` whose HTTP listener is at the URL `http`."""

    def __init__(self, http: str) -> None:
        self._address = urlsplit(http).netloc

    def order(
        self,
        call: str,
        fault: FaultKind,
        *,
        count: int | None = None,
        client_id: str | None = None,
        error: str | None = None,
        delay_ms: int | None = None,
    ) -> Fault:
        """Makes the next `count` calls fail, or all until `clear`. `call` is like "Produce" for Kafka, or "Producer/Produce" for gRPC."""
        order = {"call": call, "fault": fault, "count": count, "client_id": client_id, "error": error, "delay_ms": delay_ms}
        body = json.dumps({name: value for name, value in order.items() if value is not None})
        return _fault(json.loads(self._request("POST", body=body)))

    def list(self, *, client_id: str | None = None) -> list[Fault]:
        """All orders, spent ones included, or those for one client id."""
        return [_fault(order) for order in json.loads(self._request("GET", client_id=client_id))["faults"]]

    def clear(self, *, client_id: str | None = None) -> None:
        """Removes all orders, or those for one client id."""
        self._request("DELETE", client_id=client_id)

    def _request(self, method: str, *, client_id: str | None = None, body: str | None = None) -> str:
        query = "" if client_id is None else "?" + urlencode({"client_id": client_id})
        try:
            # Unlike urllib, http.client ignores the environment's proxy, which could not reach this machine's loopback.
            with closing(HTTPConnection(self._address, timeout=_TIMEOUT_SECONDS)) as connection:
                connection.request(method, f"/dev/faults{query}", body, {"Content-Type": "application/json"})
                response = connection.getresponse()
                text = response.read().decode(errors="replace")
        except (OSError, HTTPException) as error:
            raise ThalwegError(f"no answer from {self._address}: {error}") from error
        if response.status >= 300:
            raise ThalwegError(f"{method} /dev/faults was answered with {response.status}: {_message(text)}")
        return text


def _fault(order: dict[str, Any]) -> Fault:
    return Fault(**{field.name: order[field.name] for field in fields(Fault) if field.name in order})


def _message(answer: str) -> str:
    try:
        return str(json.loads(answer)["message"])
    except (ValueError, KeyError, TypeError):
        return answer.strip()
