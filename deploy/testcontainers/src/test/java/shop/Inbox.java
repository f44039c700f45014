package shop;

import static java.util.concurrent.TimeUnit.SECONDS;
import static org.awaitility.Awaitility.await;

import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.stream.IntStream;

/** The bodies that a consumer has received, in the order of their arrival. */
class Inbox {
  private final List<String> bodies = new CopyOnWriteArrayList<>();
  private volatile long firstArrivalMillis;

  static List<String> numbered(String prefix, int count) {
    return IntStream.range(0, count).mapToObj(number -> prefix + "-" + number).toList();
  }

  synchronized void add(String body) {
    if (bodies.isEmpty()) {
      firstArrivalMillis = System.currentTimeMillis();
    }
    bodies.add(body);
  }

  /** Waits for this many bodies, and one more second, so that a surplus message shows too. */
  List<String> awaitBodies(int count) {
    await().atMost(60, SECONDS).during(1, SECONDS).until(bodies::size, size -> size >= count);
    return List.copyOf(bodies);
  }

  long firstArrivalMillis() {
    return firstArrivalMillis;
  }
}
