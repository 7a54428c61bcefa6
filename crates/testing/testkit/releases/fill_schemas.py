"""Fills a server with schemas of each format, records that name them, and reserved ids."""

import trials
from fill import Filler

SCHEMAS = {
    "avro": '{"type":"record","name":"Order","fields":[{"name":"id","type":"int"}]}',
    "protobuf": 'syntax = "proto3"; message Order { int32 id = 1; }',
    "json": '{"type":"object","properties":{"id":{"type":"integer"}}}',
}


def schemas(filler: Filler) -> None:
    thalweg = filler.clients.thalweg
    filler.create("typed", 1, retention_ms=-1)
    for n, (form, text) in enumerate(SCHEMAS.items()):
        thalweg("schema", "add", form, "-", f"--type={form}", given=text)
        thalweg("produce", "typed", f"--encode={form}", given=f'{{"id": {n + 1}}}')
    thalweg("schema", "level", "avro", "--set=full-transitive")
    thalweg("schema", "mode", "protobuf", "--set=readonly")
    thalweg("schema", "delete", "json")
    filler.trial("prints consume typed --decode", '{"id":1} {"id":2} {"id":3}')
    filler.trial("subject avro", "FULL_TRANSITIVE READWRITE")
    filler.trial("subject protobuf", "BACKWARD READONLY")


def ids(filler: Filler) -> None:
    """A subject that normalizes, a topic that takes only its schemas, and reserved ids."""
    clients = filler.clients
    clients.thalweg("schema", "normalize", "pairs", "--set=true")
    pair = int(trials.register(clients, "pairs", "a=1", "b=2").split()[1])
    filler.trial("register pairs b=2 a=1", f"id {pair}")

    filler.create("checked", 1, retention_ms=-1, thalweg_schema_check="value", thalweg_schema_subjects="pair*")
    filler.trial(f"write checked 00{pair:08x}00", "offset 0")
    # This id belongs to the subject `protobuf`.
    filler.trial(f"write checked 00{pair - 2:08x}00", "error 87")

    # A restored server has skipped ids once already, and must not do so again.
    clients.thalweg("schema", "skip-ids", f"--to={pair + 500}")
    filler.trial("register singles a=1", f"id {pair + 501}")
