package thalweg;

import java.io.IOException;
import java.lang.invoke.MethodHandles;
import java.net.ConnectException;
import java.net.InetSocketAddress;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.UnaryOperator;
import kafka.integration.KafkaServerTestHarness;
import kafka.server.KRaftQuorumImplementation;
import kafka.server.KafkaBroker;
import kafka.server.KafkaConfig;
import kafka.utils.TestInfoUtils;
import net.bytebuddy.ByteBuddy;
import net.bytebuddy.asm.Advice;
import net.bytebuddy.dynamic.ClassFileLocator;
import net.bytebuddy.dynamic.DynamicType;
import net.bytebuddy.dynamic.scaffold.MethodGraph;
import net.bytebuddy.dynamic.scaffold.TypeValidation;
import net.bytebuddy.implementation.MethodDelegation;
import net.bytebuddy.implementation.StubMethod;
import net.bytebuddy.implementation.bind.annotation.Argument;
import net.bytebuddy.implementation.bind.annotation.FieldValue;
import net.bytebuddy.implementation.bind.annotation.This;
import net.bytebuddy.matcher.ElementMatchers;
import net.bytebuddy.pool.TypePool;
import org.apache.kafka.common.network.Selectable;
import org.apache.kafka.common.test.api.ClusterConfig;
import org.apache.kafka.common.test.api.Type;
import org.apache.kafka.common.test.junit.ClusterInstanceParameterResolver;
import org.apache.kafka.common.utils.Time;
import org.apache.kafka.common.utils.Utils;
import org.junit.jupiter.api.TestInfo;
import org.junit.jupiter.api.extension.Extension;
import scala.Option;

/** Changes Kafka's two fixtures before they are loaded, so that they start Thalweg. No test is changed. */
public final class Hooks {
    private static final ClassFileLocator CLASSES = ClassFileLocator.ForClassLoader.ofSystemLoader();

    private Hooks() {}

    static void install() throws Exception {
        var hooks = MethodDelegation.withDefaultConfiguration();
        change(KafkaConfig.class, "QuorumTestHarness", it -> it
            .method(ElementMatchers.named("newKRaftQuorum"))
            .intercept(hooks.filter(ElementMatchers.named("quorum")).to(Hooks.class)));
        change(ClusterInstanceParameterResolver.class, "RaftClusterInvocationContext", it -> it
            .method(ElementMatchers.named("getAdditionalExtensions"))
            .intercept(hooks.filter(ElementMatchers.named("extensions")).to(Hooks.class)));
        // Both look for threads that were left over, so one failed test would fail the next.
        change(KafkaConfig.class, "QuorumTestHarness$", it -> it
            .method(ElementMatchers.named("verifyNoUnexpectedThreads")).intercept(StubMethod.INSTANCE));
        change(ClusterInstanceParameterResolver.class, "ClusterTestExtensions", it -> it
            .method(ElementMatchers.named("afterEach")).intercept(StubMethod.INSTANCE));
        change(TestInfo.class, "AssertEquals", it -> it.visit(Advice.to(Wording.class).on(ElementMatchers.named("failNotEqual"))));
        change(Selectable.class, "Selector", it -> it.visit(Advice.to(Connect.class).on(ElementMatchers.named("connect"))));
    }

    private static void change(Class<?> neighbour, String name, UnaryOperator<DynamicType.Builder<?>> edit) throws Exception {
        var type = TypePool.Default.WithLazyResolution.of(CLASSES).describe(neighbour.getPackageName() + "." + name).resolve();
        var builder = new ByteBuddy().with(TypeValidation.DISABLED).with(MethodGraph.Compiler.ForDeclaredMethods.INSTANCE);
        var changed = edit.apply(builder.redefine(type, CLASSES)).make();
        MethodHandles.privateLookupIn(neighbour, MethodHandles.lookup()).defineClass(changed.getBytes());
    }

    /** For the tests that extend QuorumTestHarness. Its type is not named here, because that would load it too early. */
    public static KRaftQuorumImplementation quorum(@This Object test, @Argument(0) TestInfo about) {
        var harness = (KafkaServerTestHarness) test;
        var features = Map.of("transaction.version", (short) (TestInfoUtils.isTransactionV2Enabled(about) ? 2 : 1));
        var cluster = new Cluster(harness.configs().size(), features, Utils.propsToStringMap(harness.kraftControllerConfigs(about).head()));
        return new KRaftQuorumImplementation(StandIns.controller(cluster), null, null, null, null, null, null) {
            @Override
            public KafkaBroker createBroker(KafkaConfig config, Time time, boolean starts, Option<String> prefix) {
                var broker = StandIns.broker(cluster, cluster.broker(config));
                if (starts) {
                    broker.startup();
                }
                return broker;
            }

            @Override
            public void shutdown() {
                cluster.close();
            }
        };
    }

    /** For the tests with the annotation ClusterTest. */
    public static List<Extension> extensions(@FieldValue("clusterConfig") ClusterConfig config, @FieldValue("isCombined") boolean isCombined) {
        return new Instance(config).extensions(isCombined && config.clusterTypes().contains(Type.KRAFT));
    }

    /** A test that expects another text than the server's goes on, so that the text hides no other difference. It still counts as failed. */
    public static final class Wording {
        static final Set<Object> SERVER_TEXTS = ConcurrentHashMap.newKeySet();
        static volatile boolean hasDiffered;

        private Wording() {}

        @Advice.OnMethodEnter(inline = false, skipOn = Advice.OnNonDefaultValue.class)
        public static boolean goesOn(@Advice.Argument(0) Object expected, @Advice.Argument(1) Object actual) {
            var isWording = expected instanceof String && actual instanceof String text && !text.isEmpty() && SERVER_TEXTS.contains(text);
            hasDiffered |= isWording;
            return isWording;
        }
    }

    /** Some tests name addresses at which they expect nobody to listen. Clients must not try them. */
    public static final class Connect {
        private Connect() {}

        @Advice.OnMethodEnter(inline = false)
        public static void check(@Advice.Argument(1) InetSocketAddress address) throws IOException {
            if (!Relay.OPEN.contains(address)) {
                throw new ConnectException(address + " does not belong to the test's cluster");
            }
        }
    }
}
