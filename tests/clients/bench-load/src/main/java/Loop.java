import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.util.Arrays;
import java.util.Random;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.BooleanSupplier;
import java.util.function.Consumer;
import java.util.function.IntConsumer;

/**
 * Closed-loop benchmark loads over any client library. Reads a command a line, prints "@ begin" and
 * "@ end" around the measured time, and then "@ {json}". One JVM serves a whole run, so it stays warm.
 * The binary bench_peers does the same over the Rust SDK.
 */
abstract class Loop {
  static final int REPLICAS = 3;
  static final int QUEUES = 8;
  private static final long TIMEOUT_NANOS = TimeUnit.SECONDS.toNanos(60);
  /** Sends pause while the consumer is this many messages behind. */
  private static final int MAX_LAG = 4096;
  /** The latest sends whose latency is kept. */
  private static final int LATENCIES = 1 << 16;

  private final PrintStream out = System.out;
  private final AtomicReference<Throwable> failure = new AtomicReference<>();

  /** Sends `count` messages together, and calls `done` with null or the error. */
  abstract void send(String topic, byte[] body, int count, Consumer<Throwable> done) throws Exception;

  /**
   * Consumes the topic from its start as a new group, until the result is closed: with an ack for
   * each message, or by offset.
   */
  abstract AutoCloseable consume(String topic, boolean ack, IntConsumer received) throws Exception;

  /** Fails until all replicas are up and the topic takes messages. */
  abstract void createTopic(String topic) throws Exception;

  /** Called before each load. */
  void prepare(String topic) throws Exception {}

  /** A command of one system alone. */
  void configure(String command) throws Exception {
    throw new IllegalArgumentException("unknown command " + command);
  }

  /** Makes the current load fail. */
  final void fail(Throwable error) {
    failure.set(error);
  }

  /** For a library without batches: a callback for each of `count` sends. */
  static Consumer<Throwable> afterAll(int count, Consumer<Throwable> done) {
    if (count == 1) {
      return done;
    }
    var left = new AtomicInteger(count);
    var first = new AtomicReference<Throwable>();
    return error -> {
      first.compareAndSet(null, error);
      if (left.decrementAndGet() == 0) {
        done.accept(first.get());
      }
    };
  }

  private final class Sender {
    private final String topic;
    private final byte[] body;
    private final int batch;
    private final int inFlight;
    private final Semaphore free;
    private final long[] latencies = new long[LATENCIES];
    private int requests;
    private long sent;

    Sender(String topic, int size, int batch, int inFlight) {
      this.topic = topic;
      this.batch = batch;
      this.inFlight = inFlight;
      body = new byte[size];
      new Random().nextBytes(body);
      free = new Semaphore(inFlight);
    }

    void sendOne() throws Exception {
      acquire(1);
      int slot = requests++ % LATENCIES;
      long began = System.nanoTime();
      send(topic, body, batch, error -> {
        latencies[slot] = System.nanoTime() - began;
        if (error != null) {
          fail(error);
        }
        free.release();
      });
      sent += batch;
    }

    void acquire(int permits) throws Exception {
      if (!free.tryAcquire(permits, TIMEOUT_NANOS, TimeUnit.NANOSECONDS)) {
        throw new TimeoutException("sends do not complete");
      }
    }

    double p50Millis() {
      long[] sorted = Arrays.copyOf(latencies, Math.min(requests, LATENCIES));
      Arrays.sort(sorted);
      return sorted[sorted.length / 2] / 1e6;
    }
  }

  private String produce(Sender sender, double seconds, long most) throws Exception {
    long began = begin();
    while (sender.sent < most && isWithin(began, seconds)) {
      sender.sendOne();
    }
    sender.acquire(sender.inFlight);
    return end(sender.sent, began) + ",\"p50_ms\":" + sender.p50Millis();
  }

  /** The clock starts at the first message, so joining the group is not counted. */
  private String drain(String topic, boolean ack, double seconds, long most) throws Exception {
    var received = new AtomicLong();
    AutoCloseable consumer = consume(topic, ack, received::addAndGet);
    try {
      await(() -> received.get() > 0);
      long began = begin();
      long first = received.get();
      await(() -> received.get() >= most || !isWithin(began, seconds));
      return end(received.get() - first, began);
    } finally {
      consumer.close();
    }
  }

  /** Counts the messages that were sent, received and acknowledged, once the lag has settled. */
  private String roundTrip(Sender sender, double seconds) throws Exception {
    var received = new AtomicLong();
    AutoCloseable consumer = consume(sender.topic, true, received::addAndGet);
    try {
      sender.sendOne();
      await(() -> received.get() > 0);
      sendBehind(sender, received, seconds / 3);
      long began = begin();
      long first = received.get();
      sendBehind(sender, received, seconds);
      String result = end(received.get() - first, began);
      sender.acquire(sender.inFlight);
      return result;
    } finally {
      consumer.close();
    }
  }

  private static void sendBehind(Sender sender, AtomicLong received, double seconds) throws Exception {
    for (long began = System.nanoTime(); isWithin(began, seconds); ) {
      if (sender.sent - received.get() > MAX_LAG) {
        Thread.sleep(1);
      } else {
        sender.sendOne();
      }
    }
  }

  private static boolean isWithin(long began, double seconds) {
    return System.nanoTime() - began < seconds * 1e9;
  }

  private static void await(BooleanSupplier condition) throws Exception {
    for (long began = System.nanoTime(); !condition.getAsBoolean(); Thread.sleep(2)) {
      if (System.nanoTime() - began > TIMEOUT_NANOS) {
        throw new TimeoutException("messages do not arrive");
      }
    }
  }

  private long begin() {
    out.println("@ begin");
    return System.nanoTime();
  }

  private String end(long messages, long began) {
    double seconds = (System.nanoTime() - began) / 1e9;
    out.println("@ end");
    if (failure.get() != null) {
      throw new IllegalStateException("a request failed: " + failure.get());
    }
    return "\"messages\":" + messages + ",\"seconds\":" + seconds;
  }

  /** `create TOPIC`, or `LOAD TOPIC SIZE BATCH IN_FLIGHT SECONDS MOST`. */
  private String run(String[] words) throws Exception {
    if (words.length == 1) {
      configure(words[0]);
      return "";
    }
    String topic = words[1];
    if (words[0].equals("create")) {
      createTopic(topic);
      return "";
    }
    prepare(topic);
    failure.set(null);
    var sender = new Sender(
        topic, Integer.parseInt(words[2]), Integer.parseInt(words[3]), Integer.parseInt(words[4]));
    double seconds = Double.parseDouble(words[5]);
    long most = Long.parseLong(words[6]);
    return switch (words[0]) {
      case "produce" -> produce(sender, seconds, most);
      case "round-trip" -> roundTrip(sender, seconds);
      case "receive" -> drain(topic, true, seconds, most);
      case "pull" -> drain(topic, false, seconds, most);
      default -> throw new IllegalArgumentException("unknown command " + words[0]);
    };
  }

  /** Runs commands until standard input ends. */
  final void serve() throws Exception {
    System.setOut(System.err);
    var in = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
    for (String line = in.readLine(); line != null; line = in.readLine()) {
      try {
        out.println("@ {" + run(line.split(" ")) + "}");
      } catch (Exception error) {
        error.printStackTrace();
        out.println("@ {\"error\":\"" + error.toString().replaceAll("[\"\\\\\\p{Cntrl}]", " ") + "\"}");
      }
    }
    Runtime.getRuntime().halt(0);
  }
}
