"""Confluent's Python serializers behind the requests of clients/README.md. The argument is the registry's URL."""

import json
import sys
from typing import Any

from confluent_kafka.schema_registry import Schema, SchemaReference, SchemaRegistryClient, header_schema_id_serializer
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf.json_format import MessageToDict, ParseDict
from shop.order_pb2 import Order

HEADER = "__value_schema_id"
Request = dict[str, Any]


def schema(request: Request) -> Schema:
    return Schema(request["schema"], request["format"], [SchemaReference(**it) for it in request.get("references", [])])


def register(registry: SchemaRegistryClient, request: Request) -> int:
    return registry.register_schema(request["subject"], schema(request))


def write(registry: SchemaRegistryClient, request: Request) -> dict[str, str]:
    settings = {"schema.id.serializer": header_schema_id_serializer} if request.get("in_header") else {}
    headers: dict[str, Any] = {}
    context, value = SerializationContext(request["topic"], MessageField.VALUE, headers), request["value"]
    match request["format"]:
        case "AVRO":
            data = AvroSerializer(registry, schema(request), conf=settings)(value, context)
        case "JSON":
            data = JSONSerializer(schema(request), registry, conf=settings)(value, context)
        case _:
            data = ProtobufSerializer(Order, registry, settings)(ParseDict(value, Order()), context)
    assert data is not None
    return {"data": data.hex(), "header": headers.get(HEADER, b"").hex()}


def read(registry: SchemaRegistryClient, request: Request) -> object:
    headers: dict[str, Any] = {HEADER: bytes.fromhex(request["header"])} if request.get("header") else {}
    context, data = SerializationContext(request["topic"], MessageField.VALUE, headers), bytes.fromhex(request["data"])
    match request["format"]:
        case "AVRO":
            return AvroDeserializer(registry)(data, context)
        case "JSON":
            return JSONDeserializer(None, schema_registry_client=registry)(data, context)
        case _:
            order = ProtobufDeserializer(Order, schema_registry_client=registry)(data, context)
            assert isinstance(order, Order)
            return MessageToDict(order, preserving_proto_field_name=True)


if __name__ == "__main__":
    client = SchemaRegistryClient({"url": sys.argv[1]})
    for line in sys.stdin:
        request = json.loads(line)
        verb = {"register": register, "write": write, "read": read}[request["verb"]]
        print(json.dumps(verb(client, request)), flush=True)
        # So that every request reaches the registry.
        client.clear_caches()  # type: ignore[no-untyped-call]
