import java.io.PrintStream;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;

/**
 * Runs scenarios against a cluster: {@code Scenarios NAMESRV NAME...}. Prints
 * {@code ok NAME} or {@code FAILED NAME} for each. The classes in {@code v5/} do not compile against
 * 4.9.8, so their scenarios are named {@code CLASS.METHOD}.
 */
public final class Scenarios {
  /** Scenarios that run at a time. Most of their time is waiting. */
  private static final int AT_ONCE = 6;

  interface Scenario {
    void run(Stage stage) throws Exception;
  }

  private static final Map<String, Scenario> ALL =
      Map.ofEntries(
          Map.entry("sends", Producing::sends),
          Map.entry("creation", Producing::creation),
          Map.entry("delays", Producing::delays),
          Map.entry("recall", Producing::recall),
          Map.entry("transactions", Producing::transactions),
          Map.entry("reply", Producing::reply),
          Map.entry("trace", Producing::trace),
          Map.entry("compression", Producing::compression),
          Map.entry("filters", Consuming::filters),
          Map.entry("seek", Consuming::seek),
          Map.entry("pull", Consuming::pull),
          Map.entry("rebalance", Consuming::rebalance),
          Map.entry("broadcast", Consuming::broadcast),
          Map.entry("retries", Consuming::retries),
          Map.entry("orderly", Consuming::orderly),
          Map.entry("timestamp", Consuming::timestamp),
          Map.entry("reset", Consuming::reset),
          Map.entry("discovery", Addressing::discovery),
          Map.entry("namespaces", Addressing::namespaces),
          Map.entry("deliveries", Observing::deliveries),
          Map.entry("limits", Observing::limits),
          Map.entry("edges", Observing::edges),
          Map.entry("lookups", Observing::lookups),
          Map.entry("dashboard", Dashboard::pages),
          Map.entry("pop", Popping::pop),
          Map.entry("direct", Administering::direct),
          Map.entry("broadcastReset", Administering::broadcastReset),
          Map.entry("tools", Tools::tour),
          Map.entry("users", Tools::users));

  private Scenarios() {}

  public static void main(String[] args) throws Exception {
    // The tools scenarios redirect System.out.
    PrintStream out = System.out;
    var threads = Executors.newFixedThreadPool(AT_ONCE);
    List<Future<Boolean>> results = new ArrayList<>();
    for (String name : List.of(args).subList(1, args.length)) {
      results.add(threads.submit(() -> run(args[0], name, out)));
    }
    boolean passed = true;
    for (Future<Boolean> result : results) {
      passed &= result.get();
    }
    out.flush();
    Runtime.getRuntime().halt(passed ? 0 : 1);
  }

  private static boolean run(String nameServer, String name, PrintStream out) {
    long start = System.currentTimeMillis();
    Stage stage = new Stage(nameServer, name.substring(name.indexOf('.') + 1));
    try {
      if (ALL.containsKey(name)) {
        ALL.get(name).run(stage);
      } else {
        Class<?> owner = Class.forName(name.substring(0, name.indexOf('.')));
        owner.getDeclaredMethod(stage.name, Stage.class).invoke(null, stage);
      }
      out.println("ok " + name + " " + (System.currentTimeMillis() - start) + " ms");
      return true;
    } catch (Exception | AssertionError failure) {
      out.println("FAILED " + name);
      failure.printStackTrace(out);
      return false;
    } finally {
      stage.shutdown();
    }
  }
}
