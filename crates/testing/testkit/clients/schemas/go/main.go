// Confluent's Go serializers behind the requests of clients/README.md. The argument is the registry's URL.
package main

import (
	"encoding/hex"
	"encoding/json"
	"log"
	"os"

	"github.com/confluentinc/confluent-kafka-go/v2/kafka"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/avrov2"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/jsonschema"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/protobuf"
	"google.golang.org/protobuf/encoding/protojson"

	"thalweg/testkit/schemas/shop"
)

type request struct {
	Verb, Format, Subject, Topic, Schema, Data, Header string
	References                                         []schemaregistry.Reference
	Value                                              json.RawMessage
	InHeader                                           bool `json:"in_header"`
}

type Money struct {
	Currency string `avro:"currency" json:"currency"`
	Cents    int32  `avro:"cents" json:"cents"`
}

type Line struct {
	Item  string `avro:"item" json:"item"`
	Price Money  `avro:"price" json:"price"`
}

// The library derives an invalid Avro schema from a struct that has one type in two places.
type Total Money

type Order struct {
	ID     string            `avro:"id" json:"id"`
	Lines  []Line            `avro:"lines" json:"lines"`
	Total  Total             `avro:"total" json:"total"`
	Labels map[string]string `avro:"labels" json:"labels"`
	Note   *string           `avro:"note" json:"note"`
}

func main() {
	for input := json.NewDecoder(os.Stdin); input.More(); {
		var it request
		check(input.Decode(&it))
		// A new client has no cache, so every request reaches the registry.
		client := must(schemaregistry.NewClient(schemaregistry.NewConfig(os.Args[1])))
		var answer any
		switch it.Verb {
		case "register":
			schema := schemaregistry.SchemaInfo{Schema: it.Schema, SchemaType: it.Format, References: it.References}
			answer = must(client.Register(it.Subject, schema, false))
		case "write":
			answer = write(client, it)
		case "read":
			answer = read(client, it)
		case "franz-go":
			answer = manage(os.Args[1], it.Subject)
		default:
			log.Panicf("no verb %q", it.Verb)
		}
		check(json.NewEncoder(os.Stdout).Encode(answer))
	}
}

func write(client schemaregistry.Client, it request) map[string]string {
	settings := *serde.NewSerializerConfig()
	settings.AutoRegisterSchemas, settings.UseLatestVersion = it.Schema == "", it.Schema != ""
	var (
		serializer serde.Serializer
		base       *serde.BaseSerializer
	)
	switch it.Format {
	case "AVRO":
		made := must(avrov2.NewSerializer(client, serde.ValueSerde, &avrov2.SerializerConfig{SerializerConfig: settings}))
		serializer, base = made, &made.BaseSerializer
	case "JSON":
		validating := &jsonschema.SerializerConfig{SerializerConfig: settings, EnableValidation: true}
		made := must(jsonschema.NewSerializer(client, serde.ValueSerde, validating))
		serializer, base = made, &made.BaseSerializer
	default:
		made := must(protobuf.NewSerializer(client, serde.ValueSerde, &protobuf.SerializerConfig{SerializerConfig: settings}))
		serializer, base = made, &made.BaseSerializer
	}
	if it.InHeader {
		base.SchemaIDSerializer = serde.HeaderSchemaIDSerializer
	}
	var value any = &Order{}
	if it.Format == "PROTOBUF" {
		order := &shop.Order{}
		check(protojson.Unmarshal(it.Value, order))
		value = order
	} else {
		check(json.Unmarshal(it.Value, value))
	}
	headers, data, err := serializer.SerializeWithHeaders(it.Topic, value)
	check(err)
	written := map[string]string{"data": hex.EncodeToString(data), "header": ""}
	for _, header := range headers {
		written["header"] = hex.EncodeToString(header.Value)
	}
	return written
}

func read(client schemaregistry.Client, it request) any {
	var headers []kafka.Header
	if it.Header != "" {
		headers = []kafka.Header{{Key: "__value_schema_id", Value: must(hex.DecodeString(it.Header))}}
	}
	data := must(hex.DecodeString(it.Data))
	var deserializer serde.Deserializer
	switch it.Format {
	case "AVRO":
		deserializer = must(avrov2.NewDeserializer(client, serde.ValueSerde, avrov2.NewDeserializerConfig()))
	case "JSON":
		deserializer = must(jsonschema.NewDeserializer(client, serde.ValueSerde, &jsonschema.DeserializerConfig{EnableValidation: true}))
	default:
		// It finds the type by the name that the registry's schema has at the record's message index.
		byName := must(protobuf.NewDeserializer(client, serde.ValueSerde, protobuf.NewDeserializerConfig()))
		check(byName.ProtoRegistry.RegisterMessage((&shop.Order{}).ProtoReflect().Type()))
		order := must(byName.DeserializeWithHeaders(it.Topic, headers, data)).(*shop.Order)
		return json.RawMessage(must(protojson.MarshalOptions{UseProtoNames: true}.Marshal(order)))
	}
	var order map[string]any
	check(deserializer.DeserializeWithHeadersInto(it.Topic, headers, data, &order))
	// In a map, the library wraps the value of a union in the name of its branch.
	if union, ok := order["note"].(map[string]any); ok {
		order["note"] = union["string"]
	}
	return order
}

func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}
