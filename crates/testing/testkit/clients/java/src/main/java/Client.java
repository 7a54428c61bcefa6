import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.TreeSet;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewPartitions;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.header.Header;
import org.apache.kafka.common.header.internals.RecordHeader;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** The Java client with its default settings on the command line; verbs and formats are those of ../README.md. */
public class Client {
    static final Duration PATIENCE = Duration.ofSeconds(60);
    static final int FETCH_BYTES = 1 << 20;

    public static void main(String[] args) throws Exception {
        try {
            run(args[0], args[1], Arrays.copyOfRange(args, 2, args.length));
        } catch (ExecutionException failure) {
            fail(failure.getCause());
        } catch (RuntimeException failure) {
            fail(failure);
        }
    }

    static void run(String bootstrap, String verb, String[] args) throws Exception {
        switch (verb) {
            case "produce" -> produce(bootstrap, args[0], Integer.parseInt(args[1]), args[2]);
            case "produce-one" -> produceOne(bootstrap, args[0], args[1]);
            case "consume" -> consume(bootstrap, partition(args), Long.parseLong(args[2]), Integer.parseInt(args[3]),
                args.length > 4 ? Integer.parseInt(args[4]) : FETCH_BYTES);
            case "count-words" -> new WordCount().run(bootstrap, args[0], args[1], args[2], args.length > 3 ? args[3] : null);
            case "offsets" -> offsets(bootstrap, partition(args), Long.parseLong(args[2]));
            case "inspect" -> new Inspector(bootstrap).run();
            case "logins" -> Logins.run(args[0]);
            case "open" -> open(bootstrap);
            case "group" -> new GroupMember(bootstrap, args[1], args[2], args.length > 3 ? args[3] : "earliest").run(args[0]);
            case "transact" -> new Transactor(bootstrap, args[0]).run(args[1]);
            default -> {
                try (Admin admin = Admin.create(Map.<String, Object>of("bootstrap.servers", bootstrap))) {
                    administer(admin, verb, args);
                }
            }
        }
    }

    /** Opens every kind of client and closes it again, whether anybody answers or not: all their classes are loaded then. */
    static void open(String bootstrap) {
        Map<String, Object> settings = Map.of("bootstrap.servers", bootstrap);
        Admin.create(settings).close(Duration.ZERO);
        new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer()).close(Duration.ZERO);
        try (var consumer = consumer(bootstrap, FETCH_BYTES)) {
            var partition = new TopicPartition("nowhere", 0);
            consumer.assign(List.of(partition));
            consumer.seek(partition, 0);
            consumer.poll(Duration.ofMillis(200));
        }
    }

    static void produce(String bootstrap, String topic, int partition, String codec) throws Exception {
        Map<String, Object> settings = Map.of(
            "bootstrap.servers", bootstrap, "compression.type", codec,
            "max.request.size", 64 << 20, "buffer.memory", 128L << 20);
        try (var producer = new KafkaProducer<>(Tls.added(settings), new ByteArraySerializer(), new ByteArraySerializer())) {
            List<Future<RecordMetadata>> sent = new ArrayList<>();
            var lines = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
            for (String line = lines.readLine(); line != null; line = lines.readLine()) {
                String[] fields = line.split("\t", -1);
                int index = sent.size();
                sent.add(producer.send(
                    new ProducerRecord<>(topic, partition < 0 ? null : partition, Long.parseLong(fields[0]),
                        fromHex(fields[1]), fromHex(fields[2]), headers(fields[3])),
                    (metadata, error) -> {
                        if (error == null) {
                            System.out.println("ack " + index + " " + metadata.offset());
                        }
                    }));
            }
            producer.flush();
            for (Future<RecordMetadata> answer : sent) {
                answer.get();
            }
        }
    }

    static void produceOne(String bootstrap, String topic, String idempotence) throws Exception {
        Map<String, Object> settings = Map.of("bootstrap.servers", bootstrap, "enable.idempotence", idempotence);
        try (var producer = new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer())) {
            producer.send(new ProducerRecord<>(topic, 0, null, "one".getBytes(StandardCharsets.UTF_8))).get();
        }
    }

    static void consume(String bootstrap, TopicPartition partition, long from, int count, int fetchBytes) {
        try (var consumer = consumer(bootstrap, fetchBytes)) {
            consumer.assign(List.of(partition));
            consumer.seek(partition, from);
            long deadline = System.nanoTime() + PATIENCE.toNanos();
            int left = count;
            while (left > 0) {
                if (System.nanoTime() > deadline) {
                    throw new IllegalStateException(left + " records did not come");
                }
                for (var record : consumer.poll(Duration.ofSeconds(1))) {
                    if (left-- > 0) {
                        print(record);
                    }
                }
            }
        }
    }

    static void print(ConsumerRecord<byte[], byte[]> record) {
        System.out.println(String.join("\t", "" + record.offset(), "" + record.timestamp(),
            toHex(record.key()), toHex(record.value()), headers(record.headers())));
    }

    static void offsets(String bootstrap, TopicPartition partition, long timestamp) {
        try (var consumer = consumer(bootstrap, FETCH_BYTES)) {
            System.out.println("earliest " + consumer.beginningOffsets(List.of(partition)).get(partition));
            System.out.println("latest " + consumer.endOffsets(List.of(partition)).get(partition));
            var found = consumer.offsetsForTimes(Map.of(partition, timestamp)).get(partition);
            System.out.println("timestamp " + (found == null ? -1 : found.offset()));
        }
    }

    static void administer(Admin admin, String verb, String[] args) throws Exception {
        switch (verb) {
            case "create" -> {
                var configs = configs(Arrays.copyOfRange(args, 2, args.length));
                var topic = new NewTopic(args[0], java.util.Optional.of(Integer.parseInt(args[1])), java.util.Optional.empty());
                admin.createTopics(List.of(topic.configs(configs))).all().get();
                System.out.println("created");
            }
            case "describe" -> {
                var description = admin.describeTopics(List.of(args[0])).allTopicNames().get().get(args[0]);
                for (var partition : description.partitions()) {
                    System.out.println("partition " + partition.partition() + " leader " + partition.leader().id()
                        + " replicas " + partition.replicas().size());
                }
            }
            case "configs" -> {
                var resource = new ConfigResource(ConfigResource.Type.TOPIC, args[0]);
                var config = admin.describeConfigs(List.of(resource)).all().get().get(resource);
                config.entries().forEach(entry -> System.out.println(entry.name() + "=" + entry.value()));
            }
            case "grow" -> {
                admin.createPartitions(Map.of(args[0], NewPartitions.increaseTo(Integer.parseInt(args[1])))).all().get();
                System.out.println("grown");
            }
            case "delete" -> {
                admin.deleteTopics(List.of(args[0])).all().get();
                System.out.println("deleted");
            }
            case "list" -> new TreeSet<>(admin.listTopics().names().get()).forEach(System.out::println);
            default -> throw new IllegalArgumentException("no such verb: " + verb);
        }
    }

    static KafkaConsumer<byte[], byte[]> consumer(String bootstrap, int fetchBytes) {
        Map<String, Object> settings = Map.of(
            "bootstrap.servers", bootstrap, "auto.offset.reset", "none", "max.partition.fetch.bytes", fetchBytes);
        return new KafkaConsumer<>(Tls.added(settings), new ByteArrayDeserializer(), new ByteArrayDeserializer());
    }

    static TopicPartition partition(String[] args) {
        return new TopicPartition(args[0], Integer.parseInt(args[1]));
    }

    static Map<String, String> configs(String[] pairs) {
        var configs = new TreeMap<String, String>();
        for (String pair : pairs) {
            String[] parts = pair.split("=", 2);
            configs.put(parts[0], parts[1]);
        }
        return configs;
    }

    static List<Header> headers(String text) {
        List<Header> headers = new ArrayList<>();
        for (String header : text.split(",")) {
            if (!header.isEmpty()) {
                String[] parts = header.split(":", -1);
                headers.add(new RecordHeader(parts[0], fromHex(parts[1])));
            }
        }
        return headers;
    }

    static String headers(Iterable<Header> headers) {
        List<String> texts = new ArrayList<>();
        headers.forEach(header -> texts.add(header.key() + ":" + toHex(header.value())));
        return String.join(",", texts);
    }

    static byte[] fromHex(String text) {
        return text.equals("-") ? null : HexFormat.of().parseHex(text);
    }

    static String toHex(byte[] bytes) {
        return bytes == null ? "-" : HexFormat.of().formatHex(bytes);
    }

    static void fail(Throwable failure) {
        System.err.println("error " + failure.getClass().getSimpleName() + " " + failure.getMessage());
        System.exit(1);
    }
}
