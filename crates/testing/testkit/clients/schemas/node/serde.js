// Confluent's JavaScript serializers behind the requests of clients/README.md. The argument is the registry's URL.

import { createInterface } from "node:readline";

import { createMutableRegistry, fromJson, toJson } from "@bufbuild/protobuf";
// The package's index would load the SDKs of three clouds.
import { SchemaRegistryClient } from "@confluentinc/schemaregistry/dist/schemaregistry-client.js";
import { AvroDeserializer, AvroSerializer } from "@confluentinc/schemaregistry/dist/serde/avro.js";
import { JsonDeserializer, JsonSerializer } from "@confluentinc/schemaregistry/dist/serde/json.js";
import { ProtobufDeserializer, ProtobufSerializer } from "@confluentinc/schemaregistry/dist/serde/protobuf.js";
import { HeaderSchemaIdSerializer, SerdeType } from "@confluentinc/schemaregistry/dist/serde/serde.js";

import { OrderSchema } from "./shop/order_pb.js";

const HEADER = "__value_schema_id";

/** @type {Record<string, (client: SchemaRegistryClient, request: any) => Promise<unknown>>} */
const verbs = {
  register: (client, { subject, format, schema, references }) => client.register(subject, { schemaType: format, schema, references }, false),

  async write(client, { topic, format, value, schema, in_header }) {
    const settings = {
      ...(schema ? { useLatestVersion: true } : { autoRegisterSchemas: true }),
      schemaIdSerializer: in_header ? HeaderSchemaIdSerializer : undefined,
    };
    const serializer =
      format === "AVRO" ? new AvroSerializer(client, SerdeType.VALUE, settings)
      : format === "JSON" ? new JsonSerializer(client, SerdeType.VALUE, { ...settings, validate: true })
      : new ProtobufSerializer(client, SerdeType.VALUE, { ...settings, registry: createMutableRegistry(OrderSchema) });
    /** @type {Record<string, Buffer>} */
    const headers = {};
    const data = await serializer.serialize(topic, format === "PROTOBUF" ? fromJson(OrderSchema, value) : value, headers);
    return { data: data.toString("hex"), header: headers[HEADER]?.toString("hex") ?? "" };
  },

  async read(client, { topic, format, data, header }) {
    const deserializer =
      format === "AVRO" ? new AvroDeserializer(client, SerdeType.VALUE, {})
      : format === "JSON" ? new JsonDeserializer(client, SerdeType.VALUE, { validate: true })
      : new ProtobufDeserializer(client, SerdeType.VALUE, {});
    const value = await deserializer.deserialize(topic, Buffer.from(data, "hex"), header ? { [HEADER]: Buffer.from(header, "hex") } : {});
    return format === "PROTOBUF" ? toJson(OrderSchema, value, { useProtoFieldName: true }) : value;
  },
};

for await (const line of createInterface({ input: process.stdin })) {
  const request = JSON.parse(line);
  // A new client has no cache, so every request reaches the registry.
  const client = new SchemaRegistryClient({ baseURLs: [process.argv[2]] });
  console.log(JSON.stringify(await verbs[request.verb](client, request)));
}
