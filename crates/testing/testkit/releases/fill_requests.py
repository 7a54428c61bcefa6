"""Fills a server with writes under request ids, and takes the cursors that a reader of that release would keep."""

import grpc  # type: ignore[import-untyped]

import trials
from fill import Filler
from wire import Reader, varint

TOPIC = "requested"
KEYS = "ann bob cid dee eve fay"
READ = "/thalweg.consumer.v1.Consumer/Read"
CURSOR_FIELD = 9


def write(filler: Filler, question: str, count: int) -> None:
    """Makes the first attempt of a request, and plans its repeat."""
    first = trials.answer(filler.clients, question).split(trials.ANSWERED)[1]
    assert first.endswith("duplicates 0"), first
    filler.trial(question, first.removesuffix("0") + str(count))


def compact_cursor(filler: Filler) -> str:
    """Reads the topic to its end. Only gRPC gives out this form."""
    clients = filler.clients
    roots = clients.roots and grpc.ssl_channel_credentials(clients.roots.read_bytes())
    with grpc.secure_channel(clients.nodes.grpc, roots) if roots else grpc.insecure_channel(clients.nodes.grpc) as channel:
        request = b"\x0a" + varint(len(TOPIC)) + TOPIC.encode()
        *_, last = channel.unary_stream(READ)(request, metadata=list(clients.authorization().items()))
    response = Reader(last)
    while True:
        field, content = response.varint() >> 3, response.take(response.varint())
        if field == CURSOR_FIELD:
            return content.decode()


def ids_and_cursors(filler: Filler) -> None:
    """The topic grows in between, so the first repeats and both cursors are from a time when it had fewer partitions."""
    clients = filler.clients
    filler.create(TOPIC, 2, retention_ms=-1)
    write(filler, f"repeat {TOPIC} before-growth first {KEYS}", 6)
    write(filler, f"repeat-post {TOPIC} posted without-a-key", 1)
    cursors = [compact_cursor(filler), clients.http("GET", f"/v1/topics/{TOPIC}/records")["next"]]
    filler.grow(TOPIC, 5)
    write(filler, f"repeat {TOPIC} after-growth second {KEYS}", 6)
    filler.trial(f"repeat {TOPIC} after-growth other {KEYS}", "error INVALID_REQUEST")
    for cursor in cursors:
        filler.trial(f"read-from {TOPIC} {cursor}", " ".join(f"{key}=second" for key in KEYS.split()))
    filler.trial(f"read-from orders {cursors[0]}", "error INVALID_REQUEST")


def recent_id(filler: Filler) -> None:
    """An id that is in no producers' snapshot if a kill follows."""
    filler.create("requested.late", 1, retention_ms=-1)
    write(filler, "repeat requested.late recent third ann bob", 2)
