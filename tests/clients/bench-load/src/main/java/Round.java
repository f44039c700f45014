import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Executors;
import java.util.concurrent.Semaphore;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicReference;
import java.util.concurrent.locks.LockSupport;
import java.util.function.Consumer;
import java.util.stream.Collectors;

/**
 * One round of one load, and the protocol with tests/bench/client.py.
 *
 * <p>A round prints "@ begin" and "@ end" around each measured interval, and waits for a line after
 * each, so that the runner can read the CPU times. Its last line is "@ {json}".
 */
final class Round {
  /** The time limit, in seconds, of unmeasured work such as the writing of a backlog. */
  static final double SET_UP_SECONDS = 300;
  private static final Duration CLOSE_TIME = Duration.ofMillis(100);
  private static final PrintStream OUT = System.out;
  private static final BufferedReader IN =
      new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));

  interface Load {
    void run(Round round) throws Exception;
  }

  interface Step {
    void run(int number) throws Exception;
  }

  /** Starts an operation, which calls `done` with null or its error. */
  interface Start {
    void run(int number, Consumer<Throwable> done) throws Exception;
  }

  final Command command;
  private final List<AutoCloseable> resources = new ArrayList<>();
  private final Map<String, Number> results = new LinkedHashMap<>();
  private final AtomicReference<Throwable> failure = new AtomicReference<>();
  private final Latencies latencies = new Latencies();
  private volatile boolean isMeasuring;
  private long began;
  private long messages;
  private double measuredSeconds;

  private Round(Command command) {
    this.command = command;
  }

  /** Runs a round for each line of input. */
  static void serve(Load load) throws IOException, InterruptedException {
    System.setOut(System.err);
    for (String line = IN.readLine(); line != null; line = IN.readLine()) {
      OUT.println("@ {" + new Round(Command.parse(line)).run(load) + "}");
    }
    Runtime.getRuntime().halt(0);
  }

  /** Returns a name that is unique across restarts of the driver. */
  static String newName(String prefix) {
    return prefix + "-" + System.nanoTime();
  }

  private String run(Load load) throws InterruptedException {
    try {
      load.run(this);
      checkFailure();
      latencies.reportTo(this);
      return results.entrySet().stream()
          .map(result -> "\"" + result.getKey() + "\":" + result.getValue())
          .collect(Collectors.joining(","));
    } catch (Exception error) {
      error.printStackTrace();
      return "\"error\":\"" + error.toString().replaceAll("[\"\\\\\\p{Cntrl}]", " ") + "\"";
    } finally {
      closeResources();
    }
  }

  /** A client that has stopped its work may idle for seconds before it is closed, so that goes on in the background. */
  private void closeResources() throws InterruptedException {
    long deadline = System.nanoTime() + CLOSE_TIME.toNanos();
    var threads = resources.stream().map(resource -> Thread.ofPlatform().start(() -> close(resource))).toList();
    for (Thread thread : threads) {
      thread.join(Duration.ofNanos(deadline - System.nanoTime()));
    }
  }

  private static void close(AutoCloseable resource) {
    try {
      resource.close();
    } catch (Exception error) {
      error.printStackTrace();
    }
  }

  void closeAtEnd(AutoCloseable resource) {
    resources.add(resource);
  }

  void report(String name, Number value) {
    results.put(name, value);
  }

  /** Makes the round fail, from any thread. Null is ignored. */
  void fail(Throwable error) {
    failure.compareAndSet(null, error);
  }

  private void checkFailure() throws ExecutionException {
    if (failure.get() != null) {
      throw new ExecutionException(failure.get());
    }
  }

  void begin() throws IOException {
    OUT.println("@ begin");
    IN.readLine();
    isMeasuring = true;
    began = System.nanoTime();
  }

  /** Returns the seconds since the current interval began. */
  double elapsed() {
    return (System.nanoTime() - began) / 1e9;
  }

  /** Returns the seconds that further intervals may take. */
  double secondsLeft() {
    return command.seconds() - measuredSeconds - (isMeasuring ? elapsed() : 0);
  }

  void end(long count) throws Exception {
    end(count, elapsed());
  }

  /** The rate is computed from `seconds`, while CPU time counts for the whole interval. */
  void end(long count, double seconds) throws Exception {
    isMeasuring = false;
    OUT.println("@ end");
    IN.readLine();
    checkFailure();

    messages += count;
    measuredSeconds += seconds;
    report("messages", messages);
    report("seconds", measuredSeconds);
  }

  /** Repeats a blocking step on several threads, until the count or the time is reached. */
  int blocking(int threads, int most, double seconds, Step step) throws Exception {
    long deadline = System.nanoTime() + (long) (seconds * 1e9);
    var started = new AtomicInteger();
    Callable<Void> work = () -> {
      while (System.nanoTime() < deadline) {
        int number = started.getAndIncrement();
        if (number >= most) {
          break;
        }

        long start = System.nanoTime();
        step.run(number);
        recordLatency(start);
      }
      return null;
    };

    try (var pool = Executors.newFixedThreadPool(threads)) {
      for (var result : pool.invokeAll(Collections.nCopies(threads, work))) {
        result.get();
      }
    }
    return Math.min(started.get(), most);
  }

  /** Keeps operations in flight until the count or the time is reached, at most at the command's `rate`. */
  int pipelined(int inFlight, int most, double seconds, Start operation) throws Exception {
    long first = System.nanoTime();
    long deadline = first + (long) (seconds * 1e9);
    int rate = command.number("rate", 0);
    var free = new Semaphore(inFlight);

    int count = 0;
    while (count < most && System.nanoTime() < deadline && failure.get() == null) {
      Wait.acquire(free, 1);
      if (rate > 0) {
        LockSupport.parkNanos(first + count * 1_000_000_000L / rate - System.nanoTime());
      }

      long start = System.nanoTime();
      operation.run(count++, error -> {
        recordLatency(start);
        fail(error);
        free.release();
      });
    }

    Wait.acquire(free, inFlight);
    checkFailure();
    return count;
  }

  /** Measures blocking calls on the command's `threads`. The first call only opens the connection. */
  void measureCalls(Step step) throws Exception {
    step.run(0);
    begin();
    end(blocking(command.number("threads"), command.most(), command.seconds(), step));
  }

  private void recordLatency(long start) {
    if (isMeasuring) {
      latencies.record(System.nanoTime() - start);
    }
  }
}
