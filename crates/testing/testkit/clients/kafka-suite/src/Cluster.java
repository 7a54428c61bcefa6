package thalweg;

import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.concurrent.ConcurrentSkipListMap;
import java.util.stream.Stream;
import kafka.server.KafkaConfig;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.FeatureUpdate;
import org.apache.kafka.clients.admin.ScramCredentialInfo;
import org.apache.kafka.clients.admin.ScramMechanism;
import org.apache.kafka.clients.admin.UpdateFeaturesOptions;
import org.apache.kafka.clients.admin.UserScramCredentialUpsertion;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.utils.Utils;
import org.apache.kafka.metadata.authorizer.StandardAuthorizer;
import org.apache.kafka.test.TestCondition;
import org.apache.kafka.test.TestUtils;

/** The servers of one test. One broker is a standalone node. More brokers, or a gateway, get a controller and a coordinator. */
final class Cluster {
    static final boolean HAS_GATEWAY = Boolean.getBoolean("thalweg.gateway");

    /** The fixture's own user, who is an admin. Its connections never pass a gateway. */
    static final String ADMIN = "fixture";

    final String password = UUID.randomUUID().toString();
    final Map<Integer, Broker> brokers = new ConcurrentSkipListMap<>();
    final Map<String, Short> features;
    final Translation translation = new Translation(this);
    volatile int gatewayPort;

    private final int size;
    private final Map<String, String> properties;
    private final List<Server> servers = new ArrayList<>();
    private final Path directory = TestUtils.tempDirectory().toPath();
    private String controller;
    private boolean isComplete;
    private Admin admin;

    Cluster(int size, Map<String, Short> features, Map<String, String> controllerProperties) {
        this.size = size;
        this.features = features;
        properties = new HashMap<>(controllerProperties);
    }

    static void until(String what, TestCondition condition) throws InterruptedException {
        TestUtils.waitForCondition(condition, 60_000, 20, () -> "the fixture waited until " + what);
    }

    /** Adds a broker, or gives it the config for its next start. */
    Broker broker(KafkaConfig config) {
        var broker = brokers.computeIfAbsent(config.nodeId(), id -> new Broker(this, id));
        broker.config = config;
        broker.properties().forEach(properties::putIfAbsent);
        return broker;
    }

    List<Broker> live() {
        return brokers.values().stream().filter(it -> it.server != null).toList();
    }

    boolean hasAcls() {
        return StandardAuthorizer.class.getName().equals(properties.get("authorizer.class.name"));
    }

    /** Kafka's other switch for the consumer protocol has no counterpart, so it lowers the feature too. */
    boolean hasConsumerProtocol() {
        return features.getOrDefault("group.version", (short) 1) > 0
            && properties.getOrDefault("group.coordinator.rebalance.protocols", "consumer").contains("consumer");
    }

    synchronized Admin admin() {
        if (admin == null) {
            admin = Admin.create(Map.of("bootstrap.servers", "localhost:" + live().get(0).port(ADMIN)));
        }
        return admin;
    }

    /** Brokers get their ids in the order of their first starts, so each start waits for its registration. */
    void start(Broker broker) throws Exception {
        var isStandalone = size == 1 && !HAS_GATEWAY;
        if (!isStandalone && controller == null) {
            startController();
        }
        var own = new HashMap<>(properties);
        own.remove("broker.rack");
        own.putAll(broker.properties());
        var data = directory.resolve("broker-" + broker.id).toString();
        var server = launch(own, broker, isStandalone ? "standalone" : "broker", "--data-dir", data);
        broker.serverPort = server.port("kafka");
        broker.server = server;
        settle();
        if (brokers.size() < size || isComplete) {
            return;
        }
        isComplete = true;
        if (!isStandalone) {
            launch(properties, broker, "coordinator").port("kafka");
            if (HAS_GATEWAY || hasAcls()) {
                server = launch(properties, broker, "gateway");
                gatewayPort = server.port("kafka");
            }
        }
        if (hasAcls()) {
            enforceAcls(server.port("grpc"), broker);
        }
        configure();
    }

    /** Waits until every running broker lists all the others, and has the metadata that any of them had. */
    void settle() throws InterruptedException {
        until("the brokers know each other", () -> live().stream().map(it -> it.metadata().brokers())
            .allMatch(listed -> live().stream().allMatch(it -> listed.find(it.id) != null)));
        var newest = metadataIndex();
        until("the brokers agree", () -> live().stream().allMatch(it -> it.metadataIndex() >= newest));
    }

    /** A change is confirmed only after the broker that took it has applied it, so this covers all that a test has changed. */
    long metadataIndex() {
        return live().stream().mapToLong(Broker::metadataIndex).max().orElse(0);
    }

    void close() {
        if (admin != null) {
            admin.close(Duration.ZERO);
        }
        brokers.values().forEach(Broker::close);
        servers.forEach(Server::kill);
        Utils.closeQuietly(() -> Utils.delete(directory.toFile()), "the cluster's files");
    }

    private void startController() throws IOException {
        try (var free = new ServerSocket(0, 1, InetAddress.getLoopbackAddress())) {
            controller = "127.0.0.1:" + free.getLocalPort();
        }
        var settings = settings(properties);
        settings.putAll(Map.of("controller.node_id", "1", "controller.voters", "1@" + controller, "controller.internal.address", controller));
        servers.add(new Server(settings, "controller", "--data-dir", directory.resolve("controller").toString()));
    }

    private Server launch(Map<String, String> own, Broker advertised, String... arguments) throws IOException {
        var settings = settings(own);
        var listener = arguments[0].equals("gateway") ? "gateway.kafka" : "broker.kafka";
        settings.put(listener + ".advertised_host", "localhost");
        settings.put(listener + ".advertised_port", Integer.toString(advertised.port(ADMIN)));
        if (controller != null) {
            settings.put("cluster.controllers", controller);
        }
        var server = new Server(settings, arguments);
        servers.add(server);
        return server;
    }

    private Map<String, String> settings(Map<String, String> own) throws IOException {
        var settings = Settings.of(own);
        if (hasAcls()) {
            settings.put("security.first_user", "file:" + secret(ADMIN + ":" + password));
            Stream.of("broker.kafka", "gateway.kafka", "gateway.grpc").forEach(it -> settings.put(it + ".protocol", "SASL_PLAINTEXT"));
        }
        return settings;
    }

    private String secret(String text) throws IOException {
        return Files.writeString(Files.createTempFile(directory, "secret", ""), text).toString();
    }

    private void enforceAcls(int grpcPort, Broker broker) throws Exception {
        for (var user : broker.users()) {
            var credential = new UserScramCredentialUpsertion(user, new ScramCredentialInfo(ScramMechanism.SCRAM_SHA_256, 4096), password);
            admin().alterUserScramCredentials(List.of(credential)).all().get();
        }
        new Server(Map.of(), "acl", "mode", "on", "--bootstrap", "127.0.0.1:" + grpcPort, "--user", ADMIN, "--password-file", secret(password),
            "--allow-everyone-if-no-acl-found", properties.getOrDefault("allow.everyone.if.no.acl.found", "false")).awaitSuccess();
    }

    private void configure() throws Exception {
        // Thalweg's default is 2 for three replicas.
        if (size >= 3) {
            properties.putIfAbsent("min.insync.replicas", "1");
        }
        var configs = Settings.configs(properties);
        if (!configs.isEmpty()) {
            admin().incrementalAlterConfigs(Map.of(new ConfigResource(ConfigResource.Type.BROKER, ""), configs)).all().get();
        }
        if (!hasConsumerProtocol()) {
            var off = new FeatureUpdate((short) 0, FeatureUpdate.UpgradeType.SAFE_DOWNGRADE);
            admin().updateFeatures(Map.of("group.version", off), new UpdateFeaturesOptions()).all().get();
        }
        settle();
    }
}
