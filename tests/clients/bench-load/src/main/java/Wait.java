import java.util.concurrent.Callable;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;

/** Waits that fail after a time without progress. */
final class Wait {
  /** The clients' requests have this timeout too. */
  static final int TIMEOUT_MS = 20_000;
  static final int POLL_MS = 2;
  /** The interval for a condition that costs the servers a request. */
  static final int REQUEST_POLL_MS = 20;

  private Wait() {}

  /** An exception counts as a condition that does not hold yet. */
  static void until(String subject, int pollMs, Callable<Boolean> condition) throws Exception {
    long deadline = System.nanoTime() + TimeUnit.MILLISECONDS.toNanos(TIMEOUT_MS);
    String reason = "";
    while (System.nanoTime() < deadline) {
      try {
        if (condition.call()) {
          return;
        }
      } catch (Exception error) {
        reason = ": " + error;
      }
      Thread.sleep(pollMs);
    }
    throw new TimeoutException("waiting for " + subject + reason);
  }

  /** Fails only when the count has stood still for too long. */
  static void forCount(String subject, int pollMs, long wanted, Callable<Long> count) throws Exception {
    for (long seen = count.call(); seen < wanted; seen = count.call()) {
      long previous = seen;
      Thread.sleep(pollMs);
      until("more than " + seen + " of " + wanted + " " + subject, pollMs, () -> count.call() > previous);
    }
  }

  static void acquire(Semaphore semaphore, int permits) throws Exception {
    if (!semaphore.tryAcquire(permits, TIMEOUT_MS, TimeUnit.MILLISECONDS)) {
      throw new TimeoutException("operations in flight do not complete");
    }
  }
}
