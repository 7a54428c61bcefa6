"""Fills a server with schemas of each format, and records that name them."""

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
