import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.util.Arrays;
import java.util.Random;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Consumer;
import java.util.function.IntConsumer;

/**
 * Closed-loop benchmark loads over any client library. Reads a command a line, prints "@ begin" and
 * "@ end" around the measured time, and then "@ {json}". One JVM serves a whole run, so it stays warm.
 */
abstract class Loop {
  private static final long TIMEOUT_NANOS = TimeUnit.SECONDS.toNanos(60);
  private final PrintStream out = System.out;

  /** Sends `count` messages in one request, and calls `done` with null or the error. */
  abstract void send(String topic, byte[] body, int count, Consumer<Throwable> done) throws Exception;

  /** Consumes the topic from its start as a new group, until the result is closed. */
  abstract AutoCloseable consume(String topic, IntConsumer received) throws Exception;

  /** Fails until all replicas are up and the topic takes messages. */
  abstract void createTopic(String topic) throws Exception;

  private String produce(String topic, int size, int batch, int inFlight, double seconds, long most)
      throws Exception {
    byte[] body = new byte[size];
    new Random().nextBytes(body);
    var free = new Semaphore(inFlight);
    var stored = new AtomicLong();
    var failure = new AtomicReference<Throwable>();
    Consumer<Throwable> done = error -> {
      if (error == null) {
        stored.addAndGet(batch);
      } else {
        failure.set(error);
      }
      free.release();
    };
    out.println("@ begin");
    long began = System.nanoTime();
    for (long sent = 0; sent < most && System.nanoTime() - began < seconds * 1e9; sent += batch) {
      acquire(free, 1);
      send(topic, body, batch, done);
    }
    acquire(free, inFlight);
    String result = end(stored.get(), began);
    if (failure.get() != null) {
      throw new IllegalStateException("a send failed: " + failure.get());
    }
    return result;
  }

  private static void acquire(Semaphore free, int permits) throws Exception {
    if (!free.tryAcquire(permits, TIMEOUT_NANOS, TimeUnit.NANOSECONDS)) {
      throw new TimeoutException("sends do not complete");
    }
  }

  /** The clock starts at the first message, so joining the group is not counted. */
  private String drain(String topic, long messages) throws Exception {
    var received = new AtomicLong();
    AutoCloseable consumer = consume(topic, received::addAndGet);
    try {
      await(received, 1);
      out.println("@ begin");
      long first = received.get();
      long began = System.nanoTime();
      await(received, messages);
      return end(received.get() - first, began);
    } finally {
      consumer.close();
    }
  }

  private static void await(AtomicLong received, long messages) throws Exception {
    for (long began = System.nanoTime(); received.get() < messages; Thread.sleep(2)) {
      if (System.nanoTime() - began > TIMEOUT_NANOS) {
        throw new TimeoutException("received " + received + " of " + messages + " messages");
      }
    }
  }

  private String end(long messages, long began) {
    double seconds = (System.nanoTime() - began) / 1e9;
    out.println("@ end");
    return "\"messages\":" + messages + ",\"seconds\":" + seconds;
  }

  private String run(String[] words) throws Exception {
    switch (words[0]) {
      case "produce":
        return produce(words[1], Integer.parseInt(words[2]), Integer.parseInt(words[3]),
            Integer.parseInt(words[4]), Double.parseDouble(words[5]), Long.parseLong(words[6]));
      case "drain":
        return drain(words[1], Long.parseLong(words[2]));
      case "create":
        createTopic(words[1]);
        return "";
      default:
        throw new IllegalArgumentException("unknown command " + Arrays.toString(words));
    }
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
