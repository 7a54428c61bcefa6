package thalweg;

import java.lang.reflect.Field;
import java.lang.reflect.Modifier;
import java.nio.ByteBuffer;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.apache.kafka.common.message.ApiVersionsResponseData;
import org.apache.kafka.common.protocol.ApiKeys;
import org.apache.kafka.common.protocol.ApiMessage;
import org.apache.kafka.common.protocol.ByteBufferAccessor;
import org.apache.kafka.common.protocol.Message;
import org.apache.kafka.common.requests.RequestHeader;
import org.apache.kafka.common.requests.RequestUtils;
import org.apache.kafka.common.requests.ResponseHeader;

/**
 * Adapts the numbers that the tests take for granted, and that mean nothing to an application:
 * Kafka's fixtures count brokers from 0 and Thalweg from 1, and a new group's first epoch is 2 in Kafka and 1 in Thalweg.
 * It also shows clients the relays' ports, and the transaction.version that the test wants, because that feature cannot be lowered.
 */
final class Translation {
    private static final Set<String> BROKER_IDS = Set.of("addingReplicas", "brokerId", "brokerIds", "controllerId", "eligibleLeaderReplicas",
        "isrNodes", "lastKnownElr", "leaderId", "nodeId", "offlineReplicas", "preferredReadReplica", "removingReplicas", "replicaNodes", "replicas");
    private static final Set<String> EPOCHS = Set.of("assignmentEpoch", "generationId", "generationIdOrMemberEpoch", "groupEpoch", "memberEpoch");
    private static final Map<Class<?>, Map<String, Field>> FIELDS = new ConcurrentHashMap<>();

    private final Cluster cluster;
    /** Streams groups count as in Kafka. So do classic groups, which keep their count when they change the protocol. */
    private final Set<Object> shiftedGroups = ConcurrentHashMap.newKeySet();

    Translation(Cluster cluster) {
        this.cluster = cluster;
    }

    private record Asked(RequestHeader header, Object group) {}

    final class Connection {
        private final String user;
        private final Map<Integer, Asked> pending = new ConcurrentHashMap<>();

        Connection(String user) {
            this.user = user;
        }

        ByteBuffer request(ByteBuffer frame) {
            RequestHeader header;
            ApiMessage body;
            try {
                var rest = frame.duplicate();
                header = RequestHeader.parse(rest);
                body = header.apiKey().messageType.newRequest();
                body.read(new ByteBufferAccessor(rest), header.apiVersion());
            } catch (RuntimeException malformed) {
                // Some tests send such requests on purpose.
                return frame;
            }
            pending.put(header.correlationId(), new Asked(header, get(body, "groupId", "")));
            return translate(body, 1, "") ? RequestUtils.serialize(header.data(), header.headerVersion(), body, header.apiVersion()) : frame;
        }

        ByteBuffer response(ByteBuffer frame) {
            var asked = pending.remove(frame.getInt(0));
            // ApiVersions refuses a version in the format of version 0.
            if (asked == null || asked.header.apiKey() == ApiKeys.API_VERSIONS && frame.getShort(4) != 0) {
                return frame;
            }
            var version = asked.header.apiVersion();
            var rest = frame.duplicate();
            var header = ResponseHeader.parse(rest, asked.header.apiKey().responseHeaderVersion(version));
            var body = asked.header.apiKey().messageType.newResponse();
            body.read(new ByteBufferAccessor(rest), version);
            if (asked.header.apiKey() == ApiKeys.STREAMS_GROUP_HEARTBEAT) {
                shiftedGroups.remove(asked.group);
            } else if (get(body, "memberEpoch", 0).equals(1)) {
                shiftedGroups.add(asked.group);
            } else if (get(body, "generationId", 0).equals(1)) {
                shiftedGroups.remove(asked.group);
            }
            return translate(body, -1, asked.group) ? RequestUtils.serialize(header.data(), header.headerVersion(), body, version) : frame;
        }

        /** The step is 1 towards the server, and -1 towards the client. Returns whether anything has changed. */
        private boolean translate(Object message, int step, Object outerGroup) {
            var group = get(message, "groupId", outerGroup);
            Hooks.Wording.SERVER_TEXTS.add(get(message, "errorMessage", ""));
            var hasChanged = false;
            for (var name : fields(message).keySet()) {
                var value = get(message, name, "");
                var translated = translated(message, name, value, step, group);
                if (translated != value && !translated.equals(value)) {
                    set(message, name, translated);
                    hasChanged = true;
                }
                for (var part : value instanceof Collection<?> parts ? parts : List.of(value)) {
                    hasChanged |= part instanceof Message && translate(part, step, group);
                }
            }
            return hasChanged;
        }

        private Object translated(Object message, String name, Object value, int step, Object group) {
            if (BROKER_IDS.contains(name) && value instanceof List<?> ids) {
                return ids.stream().map(id -> translated(message, name, id, step, group)).toList();
            } else if (BROKER_IDS.contains(name) && value instanceof Integer id) {
                return brokerId(id, step);
            } else if (EPOCHS.contains(name) && value instanceof Integer epoch && epoch > 0 && shiftedGroups.contains(group)) {
                return epoch - step;
            } else if (name.equals("resourceName") && value.toString().matches("\\d{1,9}")) {
                return Integer.toString(brokerId(Integer.parseInt(value.toString()), step));
            } else if (name.equals("port")) {
                var advertised = cluster.brokers.values().stream().filter(it -> value.equals(it.port(Cluster.ADMIN)));
                return advertised.<Object>map(it -> it.port(user)).findAny().orElse(value);
            } else if (message instanceof ApiVersionsResponseData.FinalizedFeatureKey feature && value instanceof Short level) {
                return feature.name().equals("transaction.version") ? cluster.features.getOrDefault(feature.name(), level) : level;
            }
            return value;
        }
    }

    /** A few tests count from 1 themselves. */
    private int brokerId(int id, int step) {
        return id < 0 || id + step < 0 || !cluster.brokers.containsKey(0) ? id : id + step;
    }

    private static Map<String, Field> fields(Object message) {
        return FIELDS.computeIfAbsent(message.getClass(), type -> Stream.of(type.getDeclaredFields())
            .filter(field -> !Modifier.isStatic(field.getModifiers()) && field.trySetAccessible())
            .collect(Collectors.toMap(Field::getName, field -> field)));
    }

    private static Object get(Object message, String name, Object otherwise) {
        var field = fields(message).get(name);
        try {
            return field == null ? otherwise : Objects.requireNonNullElse(field.get(message), otherwise);
        } catch (IllegalAccessException error) {
            throw new IllegalStateException(error);
        }
    }

    private static void set(Object message, String name, Object value) {
        try {
            fields(message).get(name).set(message, value);
        } catch (IllegalAccessException error) {
            throw new IllegalStateException(error);
        }
    }
}
