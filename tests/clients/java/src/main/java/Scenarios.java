import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;

/**
 * Runs the scenarios for priorities, lite topics and namespaces: {@code Scenarios HOST:PORT}.
 *
 * <p>Prints {@code saw NAME -> OUTCOME} lines and checks nothing, so that it runs against any server.
 * tests/tests/large_clients/grpc_differential.rs creates the topics and groups, and checks the outcomes.
 */
public final class Scenarios {
    /** Most of a scenario's time is waiting. */
    private static final int THREADS = 4;
    private static final int TIMEOUT_S = 300;

    private interface Scenario {
        void run(Fixture fixture) throws Exception;
    }

    private Scenarios() {}

    private static Callable<Void> task(Fixture fixture, String name, Scenario scenario) {
        return () -> {
            try {
                scenario.run(fixture);
            } catch (Exception error) {
                Fixture.saw(name, "failed: " + Fixture.describe(error));
                error.printStackTrace();
            }
            return null;
        };
    }

    public static void main(String[] arguments) {
        try {
            var fixture = new Fixture(arguments[0]);
            var tasks = List.of(
                task(fixture, "priority", Priorities::run),
                task(fixture, "offset", LiteTopics::offsetOptions),
                task(fixture, "push", LiteTopics::pushConsumer),
                task(fixture, "simple", LiteTopics::simpleConsumer),
                task(fixture, "exclusive", LiteTopics::exclusive),
                task(fixture, "shared", LiteTopics::shared),
                task(fixture, "quota", LiteTopics::quota),
                task(fixture, "suspend", LiteTopics::suspend),
                task(fixture, "mismatch", LiteTopics::mismatches),
                task(fixture, "namespace", Namespaces::run));
            Executors.newFixedThreadPool(THREADS).invokeAll(tasks, TIMEOUT_S, TimeUnit.SECONDS);
        } catch (Exception error) {
            error.printStackTrace();
        }
        // Closing a push consumer would wait for its long poll.
        Runtime.getRuntime().halt(0);
    }
}
