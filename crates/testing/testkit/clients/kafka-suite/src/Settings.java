package thalweg;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.regex.Pattern;
import kafka.server.KafkaConfig;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;

/** Translates a test's broker properties as the manual says. Those that it does not name have no counterpart, and are left out. */
final class Settings {
    private static final Map<String, String> BY_PROPERTY = new HashMap<>(Map.of("broker.rack", "broker.rack"));
    private static final String CONFIGS = page("configs.md").split("## Configs without effect")[0];

    static {
        Pattern.compile("(?m)^\\| `([^`]+)` .*Kafka: `([^`]+)`").matcher(page("configuration.md")).results()
            .forEach(row -> BY_PROPERTY.put(row.group(2), row.group(1)));
        // Tests shorten these to notice a stopped broker sooner. Thalweg notices it by its connection.
        BY_PROPERTY.keySet().removeAll(Set.of("broker.session.timeout.ms", "broker.heartbeat.interval.ms"));
    }

    private Settings() {}

    static Map<String, String> of(Map<String, String> properties) {
        var settings = new HashMap<String, String>();
        // These are Kafka's defaults.
        settings.put("broker.default_replication_factor", "1");
        settings.put("controller.balance.replicas", "false");
        // These make a cluster that starts quickly, and survives a busy machine.
        settings.put("standalone.ballast", "false");
        settings.put("broker.journal.file_bytes", "4194304");
        settings.put("broker.offsets_topic_partitions", "5");
        settings.put("broker.transactions_topic_partitions", "5");
        settings.put("coordinator.groups.initial_rebalance_delay_ms", "0");
        settings.put("broker.return_timeout_ms", "5000");
        for (var listener : List.of("operations", "broker.kafka", "broker.internal", "coordinator.kafka", "coordinator.internal", "gateway.kafka", "gateway.grpc")) {
            settings.put(listener + ".address", "127.0.0.1:0");
        }
        properties.forEach((name, value) -> {
            if (BY_PROPERTY.containsKey(name)) {
                settings.put(BY_PROPERTY.get(name), value);
            }
        });
        // Thalweg wants room for two heartbeats in a session.
        var sessionMs = Integer.parseInt(properties.getOrDefault("group.consumer.session.timeout.ms", "45000"));
        if (sessionMs < 10_000) {
            settings.putIfAbsent("coordinator.groups.consumer_heartbeat_interval_ms", Integer.toString(sessionMs / 2));
        }
        return settings;
    }

    /** The properties that are no settings, but can be set for the running cluster. */
    static List<AlterConfigOp> configs(Map<String, String> properties) {
        return properties.entrySet().stream()
            .filter(it -> !BY_PROPERTY.containsKey(it.getKey()) && CONFIGS.contains("`" + it.getKey() + "`"))
            .filter(it -> KafkaConfig.configDef().names().contains(it.getKey()))
            .map(it -> new AlterConfigOp(new ConfigEntry(it.getKey(), it.getValue()), AlterConfigOp.OpType.SET))
            .toList();
    }

    private static String page(String name) {
        try {
            return Files.readString(Path.of(System.getProperty("thalweg.reference"), name));
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }
}
