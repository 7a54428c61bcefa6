package thalweg;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.net.InetAddress;
import java.net.Socket;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.IntSupplier;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import kafka.server.KafkaConfig;
import org.apache.kafka.common.message.ApiVersionsResponseData;
import org.apache.kafka.common.message.MetadataResponseData;
import org.apache.kafka.common.network.ChannelBuilders;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.common.protocol.ApiMessage;
import org.apache.kafka.common.requests.AbstractRequest;
import org.apache.kafka.common.requests.ApiVersionsRequest;
import org.apache.kafka.common.requests.MetadataRequest;
import org.apache.kafka.common.security.auth.PlaintextAuthenticationContext;
import org.apache.kafka.common.utils.Utils;
import org.apache.kafka.server.IntegrationTestUtils;

/** One broker under the id that the test knows, with the relays that lead to it. They keep their ports when it restarts. */
final class Broker {
    final int id;
    volatile KafkaConfig config;
    /** Null while the broker is stopped. */
    volatile Server server;
    volatile int serverPort;

    private final Cluster cluster;
    private final Map<String, Relay> relays = new ConcurrentHashMap<>();
    private Socket connection;

    Broker(Cluster cluster, int id) {
        this.cluster = cluster;
        this.id = id;
    }

    Map<String, String> properties() {
        return config.originals().entrySet().stream().collect(Collectors.toMap(Map.Entry::getKey, it -> String.valueOf(it.getValue())));
    }

    /** The port at which every client is this user. */
    int port(String user) {
        IntSupplier target = () -> server == null ? 0 : Cluster.HAS_GATEWAY && !user.equals(Cluster.ADMIN) ? cluster.gatewayPort : serverPort;
        return relays.computeIfAbsent(user, it -> new Relay(cluster, user, target)).port();
    }

    /** Kafka's tests of ACLs derive a client's name from its listener. */
    String user(ListenerName listener) {
        if (!cluster.hasAcls()) {
            return "client";
        }
        var builder = ChannelBuilders.createPrincipalBuilder(config.values(), null, null);
        var principal = builder.build(new PlaintextAuthenticationContext(InetAddress.getLoopbackAddress(), listener.value()));
        var superUsers = List.of(properties().getOrDefault("super.users", "").split(";"));
        return superUsers.contains(principal.toString()) ? Cluster.ADMIN : principal.getName().toLowerCase(Locale.ROOT);
    }

    /** The users of all listeners, without the admin. */
    List<String> users() {
        var listeners = Stream.of(properties().get("listeners").split(",")).map(it -> new ListenerName(it.split(":")[0]));
        return listeners.map(this::user).filter(it -> !it.equals(Cluster.ADMIN)).toList();
    }

    MetadataResponseData metadata() {
        return (MetadataResponseData) call(MetadataRequest.Builder.allTopics().build((short) 12));
    }

    long metadataIndex() {
        return ((ApiVersionsResponseData) call(new ApiVersionsRequest.Builder().build((short) 3))).finalizedFeaturesEpoch();
    }

    Optional<MetadataResponseData.MetadataResponseTopic> topic(String name) {
        return Optional.ofNullable(metadata().topics().find(name));
    }

    Optional<MetadataResponseData.MetadataResponsePartition> partition(String topic, int index) {
        return topic(topic).flatMap(found -> found.partitions().stream().filter(it -> it.partitionIndex() == index).findAny());
    }

    void stop() throws InterruptedException {
        var stopping = server;
        server = null;
        if (stopping != null) {
            stopping.stop();
        }
    }

    void close() {
        Utils.closeQuietly(connection, "connection");
        relays.values().forEach(Relay::close);
    }

    private synchronized ApiMessage call(AbstractRequest request) {
        try {
            if (connection == null) {
                connection = IntegrationTestUtils.connect(port(Cluster.ADMIN));
            }
            return Relay.call(connection, request).data();
        } catch (IOException error) {
            Utils.closeQuietly(connection, "connection");
            connection = null;
            throw new UncheckedIOException(error);
        }
    }
}
