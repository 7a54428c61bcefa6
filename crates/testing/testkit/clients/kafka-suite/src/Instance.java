package thalweg;

import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeMap;
import java.util.stream.Collectors;
import kafka.server.ControllerServer;
import kafka.server.KafkaBroker;
import kafka.server.KafkaConfig;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.common.security.auth.SecurityProtocol;
import org.apache.kafka.common.test.ClusterInstance;
import org.apache.kafka.common.test.api.ClusterConfig;
import org.apache.kafka.common.test.api.Type;
import org.junit.jupiter.api.extension.AfterEachCallback;
import org.junit.jupiter.api.extension.BeforeEachCallback;
import org.junit.jupiter.api.extension.ConditionEvaluationResult;
import org.junit.jupiter.api.extension.ExecutionCondition;
import org.junit.jupiter.api.extension.Extension;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.ParameterContext;
import org.junit.jupiter.api.extension.support.TypeBasedParameterResolver;

/** A cluster as the tests with the annotation ClusterTest see it. Its methods answer for those of ClusterInstance. */
final class Instance {
    private static final int CONTROLLER_ID = 3000;

    private final ClusterConfig config;
    private final Cluster cluster;
    private final Map<Integer, KafkaBroker> brokers = new TreeMap<>();

    Instance(ClusterConfig config) {
        this.config = config;
        var features = new HashMap<String, Short>();
        config.features().forEach((feature, level) -> features.put(feature.featureName(), level));
        cluster = new Cluster(config.numBrokers(), features, config.serverProperties());
    }

    List<Extension> extensions(boolean isRepetition) {
        ExecutionCondition once = context -> isRepetition
            ? ConditionEvaluationResult.disabled("it would run twice on the same kind of cluster")
            : ConditionEvaluationResult.enabled(null);
        var instance = StandIns.of(ClusterInstance.class, this);
        BeforeEachCallback start = context -> {
            if (config.isAutoStart()) {
                start();
            }
        };
        var resolver = new TypeBasedParameterResolver<ClusterInstance>() {
            @Override
            public ClusterInstance resolveParameter(ParameterContext parameter, ExtensionContext context) {
                return instance;
            }
        };
        return List.of(once, start, (AfterEachCallback) context -> cluster.close(), resolver);
    }

    void start() {
        if (config.brokerSecurityProtocol() != SecurityProtocol.PLAINTEXT) {
            throw new Unfit("Kafka's set-up of " + config.brokerSecurityProtocol());
        }
        for (int id = brokers.size(); id < config.numBrokers(); id++) {
            var listener = clientListener().value();
            var properties = new HashMap<>(Map.of(
                "node.id", Integer.toString(id),
                "process.roles", "broker",
                "listeners", listener + "://localhost:0",
                "inter.broker.listener.name", listener,
                "listener.security.protocol.map", listener + ":PLAINTEXT,CONTROLLER:PLAINTEXT",
                "controller.listener.names", "CONTROLLER",
                "controller.quorum.voters", CONTROLLER_ID + "@localhost:0"));
            properties.putAll(config.serverProperties());
            properties.putAll(config.perServerOverrideProperties().getOrDefault(id, Map.of()));
            // Thalweg assigns at once, whatever this says, and tests read it to know what to expect.
            properties.put("group.consumer.assignment.interval.ms", "0");
            brokers.put(id, StandIns.broker(cluster, cluster.broker(new KafkaConfig(properties, false))));
            startBroker(id);
        }
    }

    ClusterConfig config() { return config; }
    Type type() { return Type.KRAFT; }
    String clusterId() { return cluster.live().get(0).metadata().clusterId(); }
    ListenerName clientListener() { return config.brokerListenerName(); }
    Set<Integer> controllerIds() { return Set.of(CONTROLLER_ID); }
    Map<Integer, KafkaBroker> brokers() { return brokers; }
    Map<Integer, ControllerServer> controllers() { return Map.of(CONTROLLER_ID, StandIns.controller(cluster)); }
    Map<String, Object> setClientSslConfig(Map<String, Object> configs) { return configs; }
    void startBroker(int id) { brokers.get(id).startup(); }
    void shutdownBroker(int id) { brokers.get(id).shutdown(); }
    void waitForReadyBrokers() throws InterruptedException { cluster.settle(); }

    String bootstrapServers() {
        return brokers.values().stream().map(it -> "localhost:" + it.boundPort(clientListener())).collect(Collectors.joining(","));
    }

    void waitTopicDeletion(String topic) throws InterruptedException {
        Cluster.until(topic + " is deleted", () -> cluster.live().stream().allMatch(it -> it.topic(topic).isEmpty()));
    }
}
