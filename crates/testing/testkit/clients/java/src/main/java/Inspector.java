import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.ListConsumerGroupOffsetsSpec;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.admin.OffsetSpec;
import org.apache.kafka.clients.admin.RecordsToDelete;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.errors.TimeoutException;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

/** Answers many questions about one cluster in one process, because a JVM for each would take longer than the test. */
final class Inspector {
    private final String bootstrap;
    private final Admin admin;

    Inspector(String bootstrap) {
        this.bootstrap = bootstrap;
        admin = Admin.create(Map.<String, Object>of("bootstrap.servers", bootstrap));
    }

    void run() throws Exception {
        var steps = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String step = steps.readLine(); step != null; step = steps.readLine()) {
            String[] words = step.split(" ");
            try {
                take(words[0], Arrays.copyOfRange(words, 1, words.length));
                System.out.println("done");
            } catch (ExecutionException | KafkaException failure) {
                System.out.println("error " + failure.toString().replace('\n', ' '));
            }
        }
        admin.close();
    }

    private void take(String step, String[] args) throws Exception {
        switch (step) {
            case "create" -> create(args[0], args[1].split("/"), Arrays.copyOfRange(args, 2, args.length));
            case "trim" -> admin.deleteRecords(Map.of(Client.partition(args), RecordsToDelete.beforeOffset(Long.parseLong(args[2])))).all().get();
            case "leaders" -> {
                for (var partition : admin.describeTopics(List.of(args[0])).allTopicNames().get().get(args[0]).partitions()) {
                    System.out.println((partition.leader() == null ? -1 : partition.leader().id()) + " " + partition.isr().size());
                }
            }
            case "bounds" -> System.out.println(
                offset(Client.partition(args), OffsetSpec.earliest()) + " " + offset(Client.partition(args), OffsetSpec.latest()));
            case "read" -> read(Client.partition(args), args[2], args.length > 3 ? Long.valueOf(args[3]) : null);
            case "commits" -> commits();
            case "commit" -> admin.alterConsumerGroupOffsets(
                args[2], Map.of(Client.partition(args), new OffsetAndMetadata(Long.parseLong(args[3])))).all().get();
            case "forget" -> admin.deleteConsumerGroups(List.of(args[0])).all().get();
            case "delete" -> admin.deleteTopics(List.of(args[0])).all().get();
            case "configure" -> admin.incrementalAlterConfigs(
                Map.of(topic(args), List.of(new AlterConfigOp(new ConfigEntry(args[1], args[2]), AlterConfigOp.OpType.SET)))).all().get();
            case "config" -> System.out.println(admin.describeConfigs(List.of(topic(args))).all().get().get(topic(args)).get(args[1]).value());
            default -> throw new IllegalArgumentException("no such step: " + step);
        }
    }

    private static ConfigResource topic(String[] args) {
        return new ConfigResource(ConfigResource.Type.TOPIC, args[0]);
    }

    private void create(String topic, String[] partitions, String[] configs) throws Exception {
        var replicas = new HashMap<Integer, List<Integer>>();
        for (String nodes : partitions) {
            replicas.put(replicas.size(), Arrays.stream(nodes.split(",")).map(Integer::valueOf).toList());
        }
        admin.createTopics(List.of(new NewTopic(topic, replicas).configs(Client.configs(configs)))).all().get();
    }

    private long offset(TopicPartition partition, OffsetSpec which) throws Exception {
        return admin.listOffsets(Map.of(partition, which)).partitionResult(partition).get().offset();
    }

    private void read(TopicPartition partition, String isolation, Long from) {
        Map<String, Object> settings = Map.of(
            "bootstrap.servers", bootstrap, "isolation.level", isolation, "auto.offset.reset", "none",
            "allow.auto.create.topics", false,
            // Closing waits for the last fetch.
            "fetch.max.wait.ms", 20);
        try (var consumer = new KafkaConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
            consumer.assign(List.of(partition));
            consumer.seek(partition, from != null ? from : consumer.beginningOffsets(List.of(partition)).get(partition));
            long end = consumer.endOffsets(List.of(partition)).get(partition);
            long deadline = System.nanoTime() + Client.PATIENCE.toNanos();
            while (consumer.position(partition) < end) {
                if (System.nanoTime() > deadline) {
                    throw new TimeoutException("stuck at offset " + consumer.position(partition) + " of " + end);
                }
                consumer.poll(Duration.ofMillis(100)).forEach(Client::print);
            }
        }
    }

    private void commits() throws Exception {
        var groups = new HashMap<String, ListConsumerGroupOffsetsSpec>();
        admin.listGroups().all().get().forEach(group -> groups.put(group.groupId(), new ListConsumerGroupOffsetsSpec()));
        admin.listConsumerGroupOffsets(groups).all().get().forEach((group, offsets) ->
            offsets.forEach((partition, committed) -> System.out.println(group + " " + partition + " " + committed.offset())));
    }
}
