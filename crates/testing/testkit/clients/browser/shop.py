"""The orders and jobs of a small shop, for the tests that need realistic data."""

import json
import time
import urllib.request
from typing import Any

from visitor import Visitor

CITIES = ("Zürich", "Bern", "Genève", "Basel", "Lugano", "Luzern", "Chur")
FILTER = 'value.total > 395 && value.customer.city == "Zürich"'


def order(number: int) -> dict[str, Any]:
    return {
        "event_id": f"{number * 0x9E3779B97F4A7C15 % 2**64:016x}-4606-8cb5-442578348b7a",
        "type": "OrderPlaced",
        "customer": {"id": number % 97, "name": ("Ada", "Grace", "Linus")[number % 3], "city": CITIES[number % 7]},
        "items": [{"sku": f"tea-{number % 13}", "count": 1 + number % 4}],
        "total": number * 37 % 400 + 0.5,
    }


def write_orders(person: Visitor, topic: str, numbers: range, age_s: int = 0) -> None:
    start_ms = int(time.time() - age_s) * 1000 - len(numbers)
    headers = [{"key": "source", "value": "web"}, {"key": "trace-id", "value": "7f3a"}]
    records = (
        {"key": f"customer-{number % 97}", "value": json.dumps(order(number), ensure_ascii=False), "headers": headers, "timestamp_ms": start_ms + at}
        for at, number in enumerate(numbers)
    )
    person.run(f"thalweg produce {topic} --input json", "\n".join(map(json.dumps, records)).encode())


def queue_call(person: Visitor, method: str, request: dict[str, object]) -> Any:
    address = f"{person.arguments.console}/thalweg.queue.v1.Queue/{method}"
    call = urllib.request.Request(address, json.dumps(request).encode(), {"Content-Type": "application/json"})
    return json.load(urllib.request.urlopen(call))


def fail_jobs(person: Visitor, queue: str, topic: str, causes: list[str]) -> None:
    """Writes a job for each cause and rejects it with that cause."""
    jobs = "".join(f'cat-{at}={{"picture": "cat-{at}.jpg", "width": 320}}\n' for at in range(len(causes)))
    person.run(f"thalweg produce {topic} --key-separator = --partition 0", jobs.encode())
    dead, left = len(letters(person, queue)) + len(causes), list(causes)
    while left:
        taken = queue_call(person, "Take", {"groupId": queue, "topics": [topic], "maxRecords": len(left), "maxWaitMs": 30_000})
        verdicts = [{"token": it["token"], "verdict": "VERDICT_REJECT", "cause": left.pop(0)} for it in taken.get("deliveries", [])]
        queue_call(person, "Settle", {"groupId": queue, "settlements": verdicts})
    while len(letters(person, queue)) < dead:
        time.sleep(0.2)


def letters(person: Visitor, queue: str) -> list[int]:
    """The offsets of the jobs whose dead letters are pending."""
    return [letter["offset"] for letter in json.loads(person.run(f"thalweg dlq list {queue} --output json 2>/dev/null || echo []"))]
