package thalweg;

import java.time.Duration;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.stream.Collectors;
import kafka.cluster.Partition;
import kafka.network.SocketServer;
import kafka.raft.KafkaRaftManager;
import kafka.server.BrokerServer;
import kafka.server.ControllerServer;
import kafka.server.KafkaApis;
import kafka.server.KafkaBroker;
import kafka.server.ReplicaManager;
import kafka.server.SharedServer;
import org.apache.kafka.common.Node;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.acl.AclBinding;
import org.apache.kafka.common.acl.AclBindingFilter;
import org.apache.kafka.common.internals.Plugin;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.controller.Controller;
import org.apache.kafka.controller.ResultOrError;
import org.apache.kafka.coordinator.group.GroupCoordinator;
import org.apache.kafka.image.loader.MetadataLoader;
import org.apache.kafka.metadata.BrokerState;
import org.apache.kafka.metadata.KRaftMetadataCache;
import org.apache.kafka.metadata.LeaderAndIsr;
import org.apache.kafka.metadata.LeaderRecoveryState;
import org.apache.kafka.raft.LogOffsetMetadata;
import org.apache.kafka.raft.RaftLog;
import org.apache.kafka.server.authorizer.AclCreateResult;
import org.apache.kafka.server.authorizer.AclDeleteResult;
import org.apache.kafka.server.authorizer.Authorizer;
import org.apache.kafka.storage.internals.log.UnifiedLog;
import org.junit.platform.commons.support.ReflectionSupport;
import org.mockito.MockMakers;
import org.mockito.Mockito;
import scala.Option;

/** The objects of Kafka's server that tests look into. They answer by asking Thalweg, and any other call fails the test. */
final class StandIns {
    private StandIns() {}

    /** An object whose calls go to the method of the same name and arity in the answers. */
    static <T> T of(Class<T> type, Object answers) {
        return Mockito.mock(type, Mockito.withSettings().mockMaker(MockMakers.SUBCLASS).stubOnly().defaultAnswer(call -> {
            var name = call.getMethod().getName();
            for (var method : answers.getClass().getDeclaredMethods()) {
                if (method.getName().equals(name) && method.getParameterCount() == call.getRawArguments().length) {
                    return ReflectionSupport.invokeMethod(method, answers, call.getRawArguments());
                }
            }
            if (name.equals("toString")) {
                return type.getSimpleName();
            } else if (call.getMethod().isDefault()) {
                return call.callRealMethod();
            }
            throw new Unfit(type.getSimpleName() + "." + name);
        }));
    }

    static KafkaBroker broker(Cluster cluster, Broker broker) {
        return of(BrokerServer.class, new Object() {
            Object config() { return broker.config; }
            Object clusterId() { return broker.metadata().clusterId(); }
            Object brokerState() { return isShutdown() ? BrokerState.NOT_RUNNING : BrokerState.RUNNING; }
            boolean isShutdown() { return broker.server == null; }
            void shutdown() throws InterruptedException { broker.stop(); }
            void shutdown(Duration timeout) throws InterruptedException { broker.stop(); }
            void awaitShutdown() {}
            int boundPort(ListenerName listener) { return broker.port(broker.user(listener)); }
            Object socketServer() { return of(SocketServer.class, this); }
            Object authorizerPlugin() { return authorizer(cluster); }
            Object metadataCache() { return metadata(broker); }
            Object replicaManager() { return replicas(broker); }

            Object dataPlaneRequestProcessor() { return of(KafkaApis.class, this); }
            int brokerId() { return broker.id; }
            boolean isConsumerGroupProtocolEnabled() { return cluster.hasConsumerProtocol(); }

            Object sharedServer() { return of(SharedServer.class, this); }
            Object loader() { return isShutdown() ? null : of(MetadataLoader.class, this); }
            long lastAppliedOffset() { return broker.metadataIndex(); }

            // Thalweg gives its internal topics their configs itself.
            Object groupCoordinator() { return of(GroupCoordinator.class, this); }
            Object groupMetadataTopicConfigs() { return Map.of(); }

            void startup() throws Exception {
                if (isShutdown()) {
                    cluster.start(broker);
                }
            }
        });
    }

    static ControllerServer controller(Cluster cluster) {
        return of(ControllerServer.class, new Object() {
            Object authorizerPlugin() { return authorizer(cluster); }

            // Thalweg's controllers have no Kafka listener, and every broker passes their requests on.
            Object socketServer() { return broker(cluster, cluster.live().get(0)).socketServer(); }

            Object raftManager() { return of(KafkaRaftManager.class, this); }
            Object raftLog() { return of(RaftLog.class, this); }
            Object endOffset() { return new LogOffsetMetadata(cluster.metadataIndex() + 1); }

            Object controller() { return of(Controller.class, this); }
            boolean isActive() { return true; }

            CompletableFuture<Map<String, Uuid>> findAllTopicIds(Object context) throws InterruptedException {
                cluster.settle();
                var topics = cluster.live().get(0).metadata().topics().stream();
                return CompletableFuture.completedFuture(topics.collect(Collectors.toMap(it -> it.name(), it -> it.topicId())));
            }

            Object findTopicIds(Object context, Collection<String> names) throws InterruptedException {
                return findAllTopicIds(context).thenApply(ids -> names.stream().collect(Collectors.toMap(it -> it, it -> ResultOrError.of(ids.get(it)))));
            }
        });
    }

    private static Object metadata(Broker broker) {
        return of(KRaftMetadataCache.class, new Object() {
            Object numPartitions(String topic) { return broker.topic(topic).map(it -> it.partitions().size()); }
            Object getTopicId(String topic) { return broker.topic(topic).map(it -> it.topicId()).orElse(Uuid.ZERO_UUID); }
            boolean hasAliveBroker(int id) { return broker.metadata().brokers().find(id) != null; }

            boolean contains(Object wanted) {
                return (wanted instanceof TopicPartition at ? broker.partition(at.topic(), at.partition()) : broker.topic((String) wanted)).isPresent();
            }

            Object getLeaderAndIsr(String topic, int index) {
                return broker.partition(topic, index).map(it -> new LeaderAndIsr(it.leaderId(), it.leaderEpoch(), it.isrNodes(), LeaderRecoveryState.RECOVERED, 0));
            }

            Object getPartitionLeaderEndpoint(String topic, int index, ListenerName listener) {
                return broker.partition(topic, index).map(it -> Optional.ofNullable(broker.metadata().brokers().find(it.leaderId()))
                    .map(leader -> new Node(leader.nodeId(), leader.host(), leader.port())).orElse(Node.noNode()));
            }
        });
    }

    private static Object replicas(Broker broker) {
        return of(ReplicaManager.class, new Object() {
            Object onlinePartition(TopicPartition at) {
                var found = broker.server == null ? null : broker.partition(at.topic(), at.partition()).orElse(null);
                if (found == null || !found.replicaNodes().contains(broker.id)) {
                    return Option.empty();
                }
                return Option.apply(of(Partition.class, new Object() {
                    int getLeaderEpoch() { return found.leaderEpoch(); }
                    Object leaderReplicaIdOpt() { return Option.apply(found.leaderId()); }
                    Object leaderLogIfLocal() { return Option.apply(found.leaderId() == broker.id ? of(UnifiedLog.class, this) : null); }
                }));
            }
        });
    }

    private static Object authorizer(Cluster cluster) {
        var authorizer = of(Authorizer.class, new Object() {
            Object acls(AclBindingFilter filter) throws Exception {
                return cluster.admin().describeAcls(filter).values().get();
            }

            Object createAcls(Object context, List<AclBinding> acls) throws Exception {
                cluster.admin().createAcls(acls).all().get();
                return acls.stream().map(it -> CompletableFuture.completedFuture(AclCreateResult.SUCCESS)).toList();
            }

            Object deleteAcls(Object context, List<AclBindingFilter> filters) throws Exception {
                var deleted = cluster.admin().deleteAcls(filters).all().get().stream().map(AclDeleteResult.AclBindingDeleteResult::new);
                return List.of(CompletableFuture.completedFuture(new AclDeleteResult(deleted.toList())));
            }
        });
        return Option.apply(cluster.hasAcls() ? Plugin.wrapInstance(authorizer, null, "authorizer.class.name") : null);
    }
}
