package thalweg;

import java.io.PrintStream;
import java.lang.reflect.Method;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.regex.Pattern;
import java.util.stream.Stream;
import kafka.server.QuorumTestHarness;
import org.apache.kafka.common.test.api.ClusterTemplate;
import org.apache.kafka.common.test.api.ClusterTest;
import org.apache.kafka.common.test.api.ClusterTests;
import org.apache.kafka.common.utils.internals.Exit;
import org.junit.platform.commons.annotation.Testable;
import org.junit.platform.commons.support.AnnotationSupport;
import org.junit.platform.commons.support.HierarchyTraversalMode;
import org.junit.platform.commons.support.ReflectionSupport;
import org.junit.platform.engine.TestExecutionResult;
import org.junit.platform.engine.discovery.DiscoverySelectors;
import org.junit.platform.launcher.TestExecutionListener;
import org.junit.platform.launcher.TestIdentifier;
import org.junit.platform.launcher.core.LauncherDiscoveryRequestBuilder;
import org.junit.platform.launcher.core.LauncherFactory;

/** One worker of scripts/dev/test-kafka-suite. It runs each test method that no other worker has taken, and writes a file of outcomes for it. */
public final class Suite {
    private Suite() {}

    /** The arguments are a pattern of the methods to run, as CLASS.METHOD, and the classes. */
    public static void main(String[] arguments) throws Exception {
        Hooks.install();
        // After this, a tool that exits throws instead. Some tests rely on an earlier test of their worker to have called it.
        Exit.resetExitProcedure();
        Runtime.getRuntime().addShutdownHook(new Thread(Suite::endServers));
        var wanted = Pattern.compile(arguments[0]);
        var launcher = LauncherFactory.create();
        for (var className : Arrays.copyOfRange(arguments, 1, arguments.length)) {
            var type = Class.forName(className);
            for (var method : ReflectionSupport.findMethods(type, it -> usesCluster(type, it), HierarchyTraversalMode.TOP_DOWN)) {
                var name = type.getSimpleName() + "." + method.getName();
                var taken = Path.of(name + ".outcomes").toFile();
                if (!wanted.matcher(name).matches() || !taken.createNewFile()) {
                    continue;
                }
                var request = LauncherDiscoveryRequestBuilder.request()
                    .selectors(DiscoverySelectors.selectMethod(type, method))
                    .configurationParameter("junit.jupiter.extensions.autodetection.enabled", "true")
                    .configurationParameter("junit.jupiter.execution.timeout.default", "5 m");
                var outcomes = new ArrayList<String>();
                try (var log = new PrintStream(name + ".log")) {
                    System.setOut(log);
                    System.setErr(log);
                    Server.log = Path.of(name + ".servers.log");
                    launcher.execute(request.build(), listener(outcomes, log));
                }
                endServers();
                Files.write(taken.toPath(), outcomes.isEmpty() ? List.of("disabled") : outcomes);
            }
        }
        // A failed test may have left the threads of its clients.
        System.exit(0);
    }

    private static boolean usesCluster(Class<?> type, Method method) {
        return QuorumTestHarness.class.isAssignableFrom(type)
            ? AnnotationSupport.isAnnotated(method, Testable.class)
            : Stream.of(ClusterTest.class, ClusterTests.class, ClusterTemplate.class).anyMatch(method::isAnnotationPresent);
    }

    private static TestExecutionListener listener(List<String> outcomes, PrintStream log) {
        return new TestExecutionListener() {
            @Override
            public void executionFinished(TestIdentifier test, TestExecutionResult result) {
                var failure = result.getThrowable().orElse(null);
                if (failure != null) {
                    failure.printStackTrace(log);
                    outcomes.add(failure.toString().replaceAll("\\s+", " "));
                } else if (test.isTest()) {
                    outcomes.add(Hooks.Wording.hasDiffered ? "wording" : "passed");
                }
                Hooks.Wording.hasDiffered = false;
            }
        };
    }

    private static void endServers() {
        ProcessHandle.current().children().forEach(ProcessHandle::destroyForcibly);
    }
}
