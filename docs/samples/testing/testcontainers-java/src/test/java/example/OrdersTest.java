package example;

import static org.junit.jupiter.api.Assertions.assertEquals;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.ByteArrayOutputStream;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpRequest.BodyPublishers;
import java.net.http.HttpResponse.BodyHandlers;
import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.avro.Schema;
import org.apache.avro.SchemaBuilder;
import org.apache.avro.generic.GenericDatumReader;
import org.apache.avro.generic.GenericDatumWriter;
import org.apache.avro.generic.GenericRecord;
import org.apache.avro.generic.GenericRecordBuilder;
import org.apache.avro.io.DecoderFactory;
import org.apache.avro.io.EncoderFactory;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;
import org.junit.jupiter.api.Test;
import org.testcontainers.containers.GenericContainer;
import org.testcontainers.containers.Network;
import org.testcontainers.containers.output.OutputFrame.OutputType;
import org.testcontainers.containers.startupcheck.OneShotStartupCheckStrategy;
import org.testcontainers.junit.jupiter.Container;
import org.testcontainers.junit.jupiter.Testcontainers;

/** The tests share one container. THALWEG_IMAGE names its image. */
@Testcontainers
class OrdersTest {
    static final String IMAGE = System.getenv().getOrDefault("THALWEG_IMAGE", "thalweg:latest");
    static final Schema ORDER = SchemaBuilder.record("Order").fields().requiredLong("id").requiredString("item").endRecord();
    static final HttpClient HTTP = HttpClient.newHttpClient();
    static final ObjectMapper JSON = new ObjectMapper();

    @Container
    static final ThalwegContainer THALWEG = new ThalwegContainer(IMAGE).withNetwork(Network.SHARED);

    @Test
    void anOrderTravelsAsAvro() throws Exception {
        GenericRecord order = new GenericRecordBuilder(ORDER).set("id", 7L).set("item", "tea").build();

        produce("orders", serialize("orders-value", order));

        assertEquals(order, deserialize(firstValue("orders")));
    }

    @Test
    void anotherContainerReadsWhatTheTestWrote() throws Exception {
        produce("greetings", "hello".getBytes());

        // Thalweg's command line stands for your application's image.
        try (var application = new GenericContainer<>(IMAGE)) {
            application.withNetwork(Network.SHARED)
                .withCommand("consume", "greetings", "--kafka", THALWEG.getNetworkBootstrapServers())
                .withStartupCheckStrategy(new OneShotStartupCheckStrategy())
                .start();

            assertEquals("hello\n", application.getLogs(OutputType.STDOUT));
        }
    }

    @Test
    void aLostAcknowledgementDoesNotDoubleARecord() throws Exception {
        String faults = THALWEG.getHttpUrl() + "/dev/faults";
        post(faults, Map.of("call", "Produce", "fault", "close-after-applying", "count", 1, "client_id", "payments"));

        long offset = produce("payments", "paid".getBytes());

        assertEquals(1, get(faults + "?client_id=payments").at("/faults/0/struck").asInt());
        assertEquals(0, offset);
    }

    /** Returns the record's offset. The client id is the topic's name, so that a fault strikes only one test. */
    static long produce(String topic, byte[] value) throws Exception {
        Map<String, Object> settings = Map.of("bootstrap.servers", THALWEG.getBootstrapServers(), "client.id", topic);
        try (var producer = new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer())) {
            return producer.send(new ProducerRecord<>(topic, value)).get().offset();
        }
    }

    static byte[] firstValue(String topic) {
        Map<String, Object> settings = Map.of(
            "bootstrap.servers", THALWEG.getBootstrapServers(), "group.id", topic, "auto.offset.reset", "earliest");
        try (var consumer = new KafkaConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
            consumer.subscribe(List.of(topic));
            return consumer.poll(Duration.ofSeconds(30)).iterator().next().value();
        }
    }

    // Confluent's KafkaAvroSerializer and KafkaAvroDeserializer are not on Maven Central, so the next two methods do their work.
    // A value is a zero byte, the schema's id in four bytes, and the data.

    static byte[] serialize(String subject, GenericRecord record) throws Exception {
        String versions = THALWEG.getRegistryUrl() + "/subjects/" + subject + "/versions";
        int id = post(versions, Map.of("schema", record.getSchema().toString())).get("id").asInt();
        var value = new ByteArrayOutputStream();
        value.write(ByteBuffer.allocate(5).put((byte) 0).putInt(id).array());
        new GenericDatumWriter<>(record.getSchema()).write(record, EncoderFactory.get().directBinaryEncoder(value, null));
        return value.toByteArray();
    }

    static GenericRecord deserialize(byte[] value) throws Exception {
        int id = ByteBuffer.wrap(value).getInt(1);
        Schema schema = new Schema.Parser().parse(get(THALWEG.getRegistryUrl() + "/schemas/ids/" + id).get("schema").asText());
        var data = DecoderFactory.get().binaryDecoder(value, 5, value.length - 5, null);
        return new GenericDatumReader<GenericRecord>(schema).read(null, data);
    }

    static JsonNode get(String url) throws Exception {
        return send(HttpRequest.newBuilder(URI.create(url)));
    }

    static JsonNode post(String url, Object body) throws Exception {
        var json = BodyPublishers.ofString(JSON.writeValueAsString(body));
        return send(HttpRequest.newBuilder(URI.create(url)).header("Content-Type", "application/json").POST(json));
    }

    static JsonNode send(HttpRequest.Builder request) throws Exception {
        var response = HTTP.send(request.build(), BodyHandlers.ofString());
        assertEquals(200, response.statusCode(), response.body());
        return JSON.readTree(response.body());
    }
}
